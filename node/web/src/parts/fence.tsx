/** The containers of something, each a post: one look tells how many there are and how many are ill. */
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { type Stateful, type Tone, toneOf } from "./state.tsx";

const MOST = 30;
const WORST_FIRST: readonly Tone[] = ["bad", "busy", "off", "good"];

const words = speak(
  { bad: "in trouble", busy: "changing", off: "stopped", good: "running", none: "no containers" },
  { bad: "异常", busy: "变化中", off: "已停止", good: "运行中", none: "没有容器" },
);

export function Fence({ rows }: { rows: readonly Stateful[] }) {
  if (rows.length === 0) return <span class="soft">{words.none}</span>;
  const found = Map.groupBy(rows, toneOf);
  const counts = WORST_FIRST.map((tone) => [tone, found.get(tone)?.length ?? 0] as const);
  const tones = counts.flatMap(([tone, number]) => new Array<Tone>(Math.min(number, MOST)).fill(tone));
  const said = counts.filter(([, number]) => number).map(([tone, number]) => `${number} ${words[tone]}`);
  const label = `${common.countContainers(rows.length)}: ${said.join(", ")}`;
  return (
    <span class="fence" role="img" aria-label={label} title={label}>
      {tones.slice(0, MOST).map((tone, number) => (
        <i key={number} class={`post is-${tone}`} />
      ))}
      {rows.length > MOST && <span class="fence-more">+{rows.length - MOST}</span>}
    </span>
  );
}
