/** What the form of a container lacks before it can be sent. */
import { unfinishedPort } from "./checks.ts";
import { type Changes, type Config, formOf } from "./form.ts";
import { words } from "./words.ts";

/** Return what to say beside the button, or null; `parts` are the containers of a unit. */
export function whatIsMissing(parts: readonly { config: Config; changes: Changes }[]): string | null {
  const forms = parts.map((part) => formOf(part.config, part.changes));
  if (forms.some((form) => !form.image.trim())) return words.needsImage;
  return unfinishedPort(forms.flatMap((form) => form.ports)) ? words.needsPort : null;
}
