/** What has been typed into a long form.  It survives reloads and the end of a session, and is asked about before it is lost. */
import { useLayoutEffect, useState } from "preact/hooks";
import { me } from "../context.ts";
import { inTab } from "../memory.ts";
import { leaving, place } from "../router.ts";
import { speak } from "../words/index.ts";

const words = speak(
  { lost: "What you have typed here will be lost. Leave this page?" },
  { lost: "此处填写的内容将会丢失。要离开此页面吗？" },
);

export interface Draft<T> {
  readonly value: T;
  readonly isChanged: boolean;
  readonly change: (patch: Partial<T>) => void;
  /** Forget it, because it has been sent or is not wanted any more. */
  readonly drop: () => void;
}

const ask = (): string => words.lost;

let unsavedForms = 0;
const askIfUnsaved = (): string | null => (unsavedForms > 0 ? words.lost : null);

/** Ask before the page is left, but keep nothing: for small forms, of which a page may have many. */
export function useUnsaved(isChanged: boolean): void {
  useLayoutEffect(() => {
    if (!isChanged) return;
    unsavedForms++;
    leaving.value = askIfUnsaved;
    return () => {
      unsavedForms--;
    };
  });
}

/** Keep the values of a form under a name; `first` are those of the untouched form.  Each account has its own. */
export function useDraft<T extends object>(name: string, first: T): Draft<T> {
  const key = `corral.draft.${me.value?.accountId ?? ""}.${name}`;
  const [value, setValue] = useState<T>(() => ({ ...first, ...JSON.parse(inTab.get(key) ?? "{}") }));
  const [isChanged, setChanged] = useState(() => inTab.get(key) !== null);
  const [path] = useState(place.value.path);
  // Not after the next picture: a click may come before it.
  useLayoutEffect(() => {
    // The page is still here for a moment after it was left.
    if (isChanged && place.value.path === path) leaving.value = ask;
  });
  useLayoutEffect(
    () => () => {
      // The Back button does not ask, so it must not lose anything.
      if (leaving.value === ask) leaving.value = null;
      else inTab.drop(key);
    },
    [],
  );
  const change = (patch: Partial<T>) => {
    const next = { ...value, ...patch };
    inTab.set(key, JSON.stringify(next));
    leaving.value = ask;
    setValue(next);
    setChanged(true);
  };
  const drop = () => {
    inTab.drop(key);
    leaving.value = null;
    setValue(first);
    setChanged(false);
  };
  return { value, isChanged, change, drop };
}
