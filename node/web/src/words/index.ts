/** English and Chinese.  Each page has its texts beside it; a text that one language lacks does not compile. */
import { computed, signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { inBrowser } from "../memory.ts";

export type Language = "en" | "zh";
type Text = string | ((...values: never[]) => ComponentChildren);
type Same<T> = { readonly [K in keyof T]: T[K] extends string ? string : T[K] };

const KEPT = "corral.language";

function firstLanguage(): Language {
  const said = inBrowser.get(KEPT) ?? navigator.language;
  return said.toLowerCase().startsWith("zh") ? "zh" : "en";
}

export const language = signal<Language>(firstLanguage());

/** Change the language of all pages, and remember it in this browser. */
export function setLanguage(chosen: Language): void {
  language.value = chosen;
  inBrowser.set(KEPT, chosen);
}

/** Return the texts of a page or part, each in the current language when it is read. */
export function speak<T extends Record<string, Text>>(en: T, zh: Same<T>): Same<T> {
  return new Proxy(en as Same<T>, {
    get: (_, name) => (language.value === "zh" ? zh : (en as Same<T>))[name as keyof T],
  });
}

/** `2 hosts`, `1 host`. */
export function count(number: number, one: string, many = `${one}s`): string {
  return `${formatNumber(number)} ${number === 1 ? one : many}`;
}

const locale = computed(() => (language.value === "zh" ? "zh-CN" : "en-GB"));
const numbers = computed(() => new Intl.NumberFormat(locale.value));
const days = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "medium", timeStyle: "medium" }));
const zoned = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "medium", timeStyle: "long" }));
const hours = computed(() => new Intl.DateTimeFormat(locale.value, { timeStyle: "medium" }));
const minutes = computed(() => new Intl.DateTimeFormat(locale.value, { timeStyle: "short" }));
const spans = computed(() => new Intl.RelativeTimeFormat(locale.value, { numeric: "auto", style: "short" }));

export const formatNumber = (number: number): string => numbers.value.format(number);
export const formatTime = (ms: number): string => days.value.format(ms);
/** With the reader's time zone: for what a schedule says, which may be written in another. */
export const formatZonedTime = (ms: number): string => zoned.value.format(ms);
export const formatHour = (ms: number): string => hours.value.format(ms);
export const formatMinute = (ms: number): string => minutes.value.format(ms);

const ISO = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g;

/** Write the times in a message of the cluster as those of the reader; those of today without the date. */
export function localTimes(message: string, now: number): string {
  const today = new Date(now).toDateString();
  return message.replace(ISO, (text) => {
    const time = new Date(text);
    return (time.toDateString() === today ? formatHour : formatTime)(time.getTime());
  });
}

const UNITS = [
  ["day", 86_400],
  ["hour", 3_600],
  ["minute", 60],
] as const;

/** `5 min ago`; both times in milliseconds. */
export function formatAgo(then: number, now: number): string {
  const seconds = Math.round((then - now) / 1000);
  const [unit, size] = UNITS.find(([, size]) => Math.abs(seconds) >= size) ?? ["second", 1];
  return spans.value.format(Math.trunc(seconds / size), unit);
}

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];

/** `1.5 GiB`. */
export function formatBytes(bytes: number): string {
  const power = Math.min(SIZES.length - 1, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  const value = bytes / 1024 ** power;
  return `${formatNumber(value < 10 && power ? Math.round(value * 10) / 10 : Math.round(value))} ${SIZES[power]}`;
}
