/** Light or dark: as the system says, unless it is chosen here. */
import { signal } from "@preact/signals";
import { inBrowser } from "../memory.ts";

export type Theme = "system" | "light" | "dark";
const KEPT = "corral.theme";
const said = inBrowser.get(KEPT);

export const theme = signal<Theme>(said === "light" || said === "dark" ? said : "system");
show(theme.value);

export function setTheme(chosen: Theme): void {
  theme.value = chosen;
  inBrowser.set(KEPT, chosen);
  show(chosen);
}

function show(chosen: Theme): void {
  if (chosen === "system") delete document.documentElement.dataset["theme"];
  else document.documentElement.dataset["theme"] = chosen;
}
