/** A form that fills a page: inputs on the left, and beside them what will happen and the button that does it. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { ListName } from "../api/store.ts";
import { isReadOnly, mayCreate, me, schemas, store } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { actionWords, Problem, type useAction } from "./action.tsx";
import type { Draft } from "./draft.ts";

const words = speak(
  {
    whatHappens: "What will happen",
    startOver: "Start over",
    mayNot: "In this environment you may look, but not change anything.",
  },
  { whatHappens: "将要执行的操作", startOver: "重新填写", mayNot: "你在此环境中只能查看，不能更改。" },
);

interface KnownProps {
  /** What the form makes, or changes: the caller must be allowed to make such things. */
  readonly type: string;
  readonly lists: readonly ListName[];
  readonly children: () => ComponentChildren;
}

/** Shows a form as soon as it is known who fills it in, and the lists that it needs are there. */
export function Known({ type, lists, children }: KnownProps) {
  const known = store.value;
  const missing = lists.filter((list) => !known?.isLoaded(list));
  if (!me.value || !schemas.value || missing.length > 0) return <p class="soft">{common.loading}</p>;
  return mayCreate(type) ? children() : <p class="empty">{words.mayNot}</p>;
}

interface Props {
  readonly title: string;
  /** The page that this one belongs to. */
  readonly parent: { readonly href: string; readonly label: string };
  /** What the button does. */
  readonly verb: string;
  readonly action: ReturnType<typeof useAction>;
  /** What is missing; the button waits for it. */
  readonly why: string | null;
  readonly draft: Pick<Draft<object>, "isChanged" | "drop">;
  readonly aside: ComponentChildren;
  readonly children: ComponentChildren;
}

export function LongForm({ title, parent, verb, action, why, draft, aside, children }: Props) {
  const [isAsked, error, run, forgetError] = action;
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    // The field that is wrong, also if its group has just opened.
    if (error) form.current?.querySelector<HTMLElement>("[aria-invalid]")?.focus();
  }, [error]);
  const reason = isReadOnly.value ? actionWords.noChanges : why;
  const submit = (event: Event) => {
    event.preventDefault();
    if (!isAsked && reason === null) void run();
  };
  const startOver = () => {
    draft.drop();
    forgetError();
  };
  return (
    <form ref={form} class="long-form" noValidate onSubmit={submit}>
      <header class="page-head">
        <nav class="crumb">
          <a href={parent.href}>{parent.label}</a> <span class="soft">/</span>
        </nav>
        <h1>{title}</h1>
        {draft.isChanged && (
          <button type="button" class="link push" onClick={startOver}>
            {words.startOver}
          </button>
        )}
      </header>
      <div class="card long-form-inputs stack">{children}</div>
      <aside class="card stack" aria-label={words.whatHappens}>
        <h2>{words.whatHappens}</h2>
        {aside}
        <footer class="stack">
          <Problem error={error} />
          <div class="line">
            <button class="button is-main" disabled={isAsked || reason !== null}>
              {isAsked ? common.asked : verb}
            </button>
            {reason && <span class="soft">{reason}</span>}
          </div>
        </footer>
      </aside>
    </form>
  );
}
