/** Evens out the hosts: shows first which containers would move where and why, then moves them. */
import { useEffect, useState } from "preact/hooks";
import { get, post } from "../api/client.ts";
import { listUrl, store } from "../context.ts";
import { common } from "../words/common.ts";
import { count, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask, Dialog } from "./dialog.tsx";
import { Message } from "./message.tsx";

interface Move {
  readonly containerId: string;
  readonly name: string;
  readonly hostId: string;
  readonly toHostId: string;
  readonly toHost: string;
  readonly why: string;
}

const words = speak(
  {
    title: "Rebalance the hosts",
    nothing: "Nothing to move: all hosts have their share, as far as containers can move.",
    says: "Each new container runs before the old one stops. Containers with data on their host stay.",
    move: (n: number) => `Move ${count(n, "container")}`,
    from: "From",
    to: "To",
    why: "Why",
  },
  {
    title: "重新均衡主机",
    nothing: "无需迁移：在容器可迁移的范围内，各主机已均衡。",
    says: "新容器运行后，旧容器才停止。数据在主机上的容器会留下。",
    move: (n: number) => `迁移 ${n} 个容器`,
    from: "从",
    to: "到",
    why: "原因",
  },
);

export function Rebalance({ onClose }: { onClose: () => void }) {
  const [moves, setMoves] = useState<readonly Move[] | null>(null);
  const [error, setError] = useState<Error | null>(null);
  useEffect(() => {
    get<{ moves: Move[] }>(listUrl("moves")).then((found) => setMoves(found.moves), setError);
  }, []);
  if (!moves?.length) {
    return (
      <Dialog title={words.title} onClose={onClose}>
        <Problem error={error} />
        {!error && <p>{moves ? words.nothing : common.loading}</p>}
      </Dialog>
    );
  }
  const act = async () => {
    for (const { containerId, toHostId } of moves) {
      await post(`${listUrl("containers")}/${containerId}?action=migrate`, { hostId: toHostId });
    }
  };
  return (
    <Ask title={words.title} verb={words.move(moves.length)} onClose={onClose} act={act} isWide>
      <p>{words.says}</p>
      <table class="moves">
        <thead>
          <tr>
            {[common.container, words.from, words.to, words.why].map((head) => (
              <th key={head}>{head}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {moves.map((move) => (
            <tr key={move.containerId}>
              <td class="main">{move.name}</td>
              <td data-head={words.from}>{store.value?.row("hosts", move.hostId)?.name}</td>
              <td data-head={words.to}>{move.toHost}</td>
              <td data-head={words.why} class="soft">
                <Message text={move.why} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </Ask>
  );
}
