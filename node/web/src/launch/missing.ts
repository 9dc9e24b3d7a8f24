/** What the form of a container lacks before it can be sent. */
import { impossiblePort, unfinishedPort } from "./checks.ts";
import { type Changes, type Config, formOf } from "./form.ts";
import { secretWords } from "./secrets.tsx";
import { splitWords } from "./shell.ts";
import { words } from "./words.ts";

/** Return what to say beside the button, or null; `parts` are the containers of a unit. */
export function whatIsMissing(parts: readonly { config: Config; changes: Changes }[]): string | null {
  const forms = parts.map((part) => formOf(part.config, part.changes));
  if (forms.some((form) => !form.image.trim())) return words.needsImage;
  if (forms.some((form) => !splitWords(form.command) || !splitWords(form.entryPoint))) return words.needsQuote;
  const secrets = forms.flatMap((form) => [...form.secretFiles, ...form.secretVariables]);
  const unplaced = secrets.find(([place]) => !place.trim());
  if (unplaced) return secretWords.needsPlace(unplaced[1]);
  return whatPortsLack(forms.flatMap((form) => form.ports));
}

/** Return why these ports cannot be published, or null. */
export function whatPortsLack(ports: readonly string[]): string | null {
  if (unfinishedPort(ports)) return words.needsPort;
  const wrong = impossiblePort(ports);
  return wrong ? words.noPort(wrong) : null;
}
