/** A window above the page.  Esc closes it, and the focus returns to where it was: the browser sees to both. */

import { X } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { isReadOnly } from "../context.ts";
import { isPageHeld } from "../router.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { actionWords, Problem, useAction } from "./action.tsx";
import { FormError } from "./field-errors.ts";
import { Icon } from "./icon.tsx";
import { plainMessage } from "./message.tsx";

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
  readonly isWide?: boolean;
  /** It cannot be closed yet, nor the page be left: something in it would be lost for good. */
  readonly isHeld?: boolean;
}

export function Dialog({ title, onClose, children, isWide = false, isHeld = false }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const isGone = useRef(false);
  useEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    // Browsers would begin with the cross.
    dialog?.querySelector<HTMLElement>("input:not([type=checkbox]), select, textarea")?.focus();
    return () => {
      // The browser still tells of this, when another dialog may have taken the place.
      isGone.current = true;
      dialog?.close();
    };
  }, []);
  useLayoutEffect(() => {
    if (!isHeld) return;
    isPageHeld.value = true;
    return () => {
      isPageHeld.value = false;
    };
  }, [isHeld]);
  const leave = () => {
    if (isGone.current) return;
    if (!isHeld) onClose();
    // Browsers close it at the second Esc, whatever the page says.
    else element.current?.showModal();
  };
  return (
    <dialog
      ref={element}
      class={`dialog ${isWide ? "is-wide" : ""}`}
      aria-label={title}
      onCancel={(event) => isHeld && event.preventDefault()}
      onClose={leave}
    >
      <header class="line">
        <h2>{title}</h2>
        {!isHeld && (
          <button type="button" class="button is-small is-icon push" aria-label={common.close} onClick={onClose}>
            <Icon of={X} />
          </button>
        )}
      </header>
      {children}
    </dialog>
  );
}

export interface AskProps {
  readonly title: string;
  readonly onClose: () => void;
  /** What the button does, `Delete`. */
  readonly verb: string;
  /** While it is in `holdPage`, the dialog cannot be closed. */
  readonly act: () => Promise<unknown>;
  /** Inputs may show the error that names them. */
  readonly children?: ComponentChildren | ((error: Error | null) => ComponentChildren);
  readonly isBad?: boolean;
  /** For what cannot be taken back: the name to type first. */
  readonly name?: string;
  /** What is missing in the form; the button waits for it. */
  readonly why?: string | null;
  readonly isWide?: boolean;
  /** It does not close when it is done, since `act` puts the next step in its place. */
  readonly staysOpen?: boolean;
}

const words = speak(
  {
    typeName: (name: string) => (
      <>
        Type <b>{name}</b> to confirm
      </>
    ),
  },
  {
    typeName: (name: string) => (
      <>
        输入 <b>{name}</b> 以确认
      </>
    ),
  },
);

/** A question, or a short form, with one button that does it; closes when it is done. */
export function Ask({
  title,
  onClose,
  verb,
  act,
  children,
  isBad = false,
  name,
  why = null,
  isWide = false,
  staysOpen = false,
}: AskProps) {
  const [isAsked, error, run] = useAction(act);
  const [typed, setTyped] = useState("");
  const isReady = !isAsked && !isReadOnly.value && why === null && (name === undefined || typed === name);
  const isHeld = isAsked && isPageHeld.value;
  const submit = async (event: Event) => {
    event.preventDefault();
    if (isReady && (await run()) && !staysOpen) onClose();
  };
  return (
    <Dialog title={title} onClose={onClose} isWide={isWide} isHeld={isHeld}>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        <FormError value={error}>{typeof children === "function" ? children(error) : children}</FormError>
        {name !== undefined && (
          <label class="field">
            <span>{words.typeName(name)}</span>
            <input value={typed} autocomplete="off" onInput={(event) => setTyped(event.currentTarget.value)} />
          </label>
        )}
        <Problem error={error} />
        <footer class="line">
          <button type="button" class="button push" disabled={isHeld} onClick={onClose}>
            {common.cancel}
          </button>
          <button
            class={`button ${isBad ? "is-bad" : "is-main"}`}
            disabled={!isReady}
            title={isReadOnly.value ? actionWords.noChanges : plainMessage(why)}
          >
            {isAsked ? common.asked : verb}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
