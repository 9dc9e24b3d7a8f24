/** What differs between two settings of a service: one line for each field, with both values. */
import { useState } from "preact/hooks";
import { type Difference, differences } from "../api/differences.ts";
import { common } from "../words/common.ts";
import { count, speak } from "../words/index.ts";

const words = speak(
  {
    title: "What changes",
    field: "Setting",
    before: "Before",
    after: "After",
    same: "Nothing differs.",
    hidden: "hidden",
    show: "Show the values of variables",
    changes: (n: number) => count(n, "change"),
  },
  {
    title: "变更内容",
    field: "设置",
    before: "之前",
    after: "之后",
    same: "没有差异。",
    hidden: "已隐藏",
    show: "显示变量的值",
    changes: (n: number) => `${n} 处变更`,
  },
);

interface Props {
  readonly before: object;
  readonly after: object;
  /** In place of “Before” and “After”. */
  readonly heads?: readonly [string, string];
}

/** Variables, options of volumes and health commands may hold secrets: their values are shown when asked for. */
const isSecret = (field: string): boolean =>
  /(^|\.)(environment\.|volume_?options|healthCmd|healthcheck\.test)/i.test(field);

export function Diff({ before, after, heads }: Props) {
  return <DiffTable found={differences(before, after)} heads={heads} />;
}

interface TableProps {
  readonly found: readonly Difference[];
  readonly heads?: Props["heads"];
}

export function DiffTable({ found, heads = [words.before, words.after] }: TableProps) {
  const [isOpen, setOpen] = useState(false);
  if (found.length === 0) return <p class="soft">{words.same}</p>;
  const cell = (field: string, text: string | null, kind: string, head: string) => (
    <td role="cell" data-head={head} class={text === null ? "" : kind}>
      {text === null ? (
        <span class="soft">{common.none}</span>
      ) : isSecret(field) && !isOpen ? (
        <span class="soft">{words.hidden}</span>
      ) : (
        <pre>{text.replace(/^docker:/, "")}</pre>
      )}
    </td>
  );
  return (
    <>
      <table role="table" class="diff card" aria-label={`${words.title}: ${words.changes(found.length)}`}>
        <thead role="rowgroup">
          <tr role="row">
            <th role="columnheader">{words.field}</th>
            <th role="columnheader">{heads[0]}</th>
            <th role="columnheader">{heads[1]}</th>
          </tr>
        </thead>
        <tbody role="rowgroup">
          {found.map((each) => (
            <tr role="row" key={each.field}>
              <td role="cell" class="main">
                {each.field}
              </td>
              {cell(each.field, each.before, "is-gone", heads[0])}
              {cell(each.field, each.after, "is-new", heads[1])}
            </tr>
          ))}
        </tbody>
      </table>
      {found.some((each) => isSecret(each.field)) && !isOpen && (
        <button type="button" class="link" onClick={() => setOpen(true)}>
          {words.show}
        </button>
      )}
    </>
  );
}
