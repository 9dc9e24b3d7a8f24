/** The type of the props that each group of the form for a container gets. */
import type { JSX } from "preact";
import type { LaunchForm } from "./form.ts";

type KeysOf<T> = { [K in keyof LaunchForm]: LaunchForm[K] extends T ? K : never }[keyof LaunchForm];
type TextKey = KeysOf<string>;
type FlagKey = KeysOf<boolean>;
type ListKey = Exclude<KeysOf<readonly string[]>, TextKey>;

/** What the groups need to show inputs: the form, and functions that make an input for a field. */
export interface Inputs {
  readonly form: LaunchForm;
  readonly error: Error | null;
  readonly set: <K extends keyof LaunchForm>(name: K, value: LaunchForm[K]) => void;
  readonly text: (name: TextKey, label: string, more?: { hint?: string; placeholder?: string }) => JSX.Element | null;
  readonly flag: (name: FlagKey, label: string) => JSX.Element | null;
  readonly lines: (name: ListKey, label: string, placeholder?: string) => JSX.Element | null;
  readonly several: (name: ListKey, label: string) => JSX.Element | null;
}
