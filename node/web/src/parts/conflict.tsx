/** What others have changed while a form was open.  The form waits until its user has seen that. */
import { speak } from "../words/index.ts";
import { Diff } from "./diff.tsx";

export const conflictWords = speak(
  {
    title: "Changed by somebody else since you began",
    began: "When you began",
    now: "Now",
    merge: "Keep these changes, and add mine",
    mergeHint: "Where both changed the same setting, yours counts.",
    waits: "Look at the other changes first",
  },
  {
    title: "在你开始编辑之后，其他人做了更改",
    began: "开始时",
    now: "当前",
    merge: "保留这些更改，并加上我的更改",
    mergeHint: "双方都更改了同一设置时，以你的为准。",
    waits: "请先查看其他人的更改",
  },
);
const words = conflictWords;

interface Props {
  readonly began: object;
  readonly now: object;
  readonly onMerge: () => void;
}

export function Conflict({ began, now, onMerge }: Props) {
  return (
    <section class="note stack" role="alert" aria-label={words.title}>
      <h3>{words.title}</h3>
      <Diff before={began} after={now} heads={[words.began, words.now]} />
      <div>
        <button type="button" class="button" onClick={onMerge}>
          {words.merge}
        </button>
      </div>
      <p>{words.mergeHint}</p>
    </section>
  );
}
