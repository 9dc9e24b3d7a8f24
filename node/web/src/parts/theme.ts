/** Light or dark: as the system says, unless it is chosen here. */
import { computed, signal } from "@preact/signals";
import { inBrowser } from "../memory.ts";

export type Theme = "system" | "light" | "dark";
const KEPT = "corral.theme";
const said = inBrowser.get(KEPT);

export const theme = signal<Theme>(said === "light" || said === "dark" ? said : "system");
show(theme.value);

const system = matchMedia("(prefers-color-scheme: dark)");
const isSystemDark = signal(system.matches);
system.addEventListener("change", () => (isSystemDark.value = system.matches));

/** For what is painted by scripts, and so does not follow the style sheets. */
export const isDark = computed(() => (theme.value === "system" ? isSystemDark.value : theme.value === "dark"));

export function setTheme(chosen: Theme): void {
  theme.value = chosen;
  inBrowser.set(KEPT, chosen);
  show(chosen);
}

function show(chosen: Theme): void {
  if (chosen === "system") delete document.documentElement.dataset["theme"];
  else document.documentElement.dataset["theme"] = chosen;
}
