/** An error that names a field is shown once: at that field, and with the field's label in place of its name in the API. */
import { signal } from "@preact/signals";
import { createContext } from "preact";
import { useLayoutEffect } from "preact/hooks";

/** The error of the form around a field, for fields that are not given one. */
export const FormError = createContext<Error | null>(null);

const atFields = signal<readonly Error[]>([]);

/** Whether a field that can be seen shows this error, so that nothing else should. */
export const isShownAtField = (error: Error): boolean => atFields.value.includes(error);

/** Note that the calling field shows `error`, for as long as it does. */
export function useShownAtField(error: Error | null): void {
  useLayoutEffect(() => {
    if (!error) return;
    atFields.value = [...atFields.peek(), error];
    return () => {
      atFields.value = atFields.peek().toSpliced(atFields.peek().indexOf(error), 1);
    };
  }, [error]);
}

/** Return a message about the API's field `name`, as it reads below the input with this label. */
export function withLabel(message: string, name: string, label: string): string {
  const text = message.startsWith(`${name}: `) ? message.slice(name.length + 2) : message;
  // Names such as `command` are plain words, and may be meant as such.
  if (!/^[a-z]+[A-Z.][\w.]*$/.test(name)) return text;
  // The input may take seconds or minutes.
  const withUnit = name.endsWith("Millis") ? text.replace(/ at (least|most) \d+$/, "$& ms") : text;
  const pattern = name.replaceAll(".", "\\.");
  return withUnit.replace(new RegExp(`(?<![\\w\`'])${pattern}(?![\\w\`'])`), () => label);
}
