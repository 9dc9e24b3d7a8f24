/** Buttons that ask the cluster for something.  They say "asked" until it has answered, and keep an error beside them. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../api/client.ts";
import { isReadOnly } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { isShownAtField } from "./field-errors.ts";
import { Message } from "./message.tsx";
import { Remedies } from "./remedy.tsx";

export const actionWords = speak(
  {
    mayHaveHappened: "It may have happened anyway: check before you try again.",
    noChanges: "The cluster is read-only right now",
  },
  {
    mayHaveHappened: "操作可能已经生效，请先确认再重试。",
    noChanges: "集群目前不接受更改",
  },
);

/** Say what went wrong, and what to do. */
export function Problem({ error }: { error: Error | null }) {
  if (error === null) return null;
  const api = error instanceof ApiError ? error : null;
  if (isShownAtField(error)) return api && <Remedies of={api.remedies} />;
  return (
    <div class="problem" role="alert">
      <p>
        <Message text={error.message} />
      </p>
      {api?.mayHaveHappened && <p>{actionWords.mayHaveHappened}</p>}
      {api && <Remedies of={api.remedies} />}
    </div>
  );
}

/** Run something once at a time; returns whether it runs, what went wrong the last time, and how to start it and to forget that. */
export function useAction<Given extends unknown[]>(
  act: (...given: Given) => unknown,
): readonly [boolean, Error | null, (...given: Given) => Promise<boolean>, () => void] {
  const [isAsked, setAsked] = useState(false);
  const [error, setError] = useState<Error | null>(null);
  const run = async (...given: Given) => {
    if (isAsked) return false;
    setAsked(true);
    setError(null);
    try {
      await act(...given);
      return true;
    } catch (problem) {
      setError(problem as Error);
      return false;
    } finally {
      setAsked(false);
    }
  };
  return [isAsked, error, run, () => setError(null)];
}

interface Props {
  readonly act: () => Promise<unknown>;
  readonly children: ComponentChildren;
  readonly kind?: "main" | "bad" | "plain" | "link";
  readonly title?: string;
  readonly label?: string;
  /** Why it cannot be used now. */
  readonly why?: string | null;
}

/** A button for one change. */
export function ActionButton({ act, children, kind = "plain", title, label, why = null }: Props) {
  const [isAsked, error, run] = useAction(act);
  const reason = isReadOnly.value ? actionWords.noChanges : why;
  return (
    <>
      <button
        type="button"
        class={`button is-${kind}`}
        disabled={isAsked || reason !== null}
        title={reason ?? title ?? ""}
        {...(label && { "aria-label": label })}
        onClick={() => void run()}
      >
        {isAsked ? common.asked : children}
      </button>
      <Problem error={error} />
    </>
  );
}
