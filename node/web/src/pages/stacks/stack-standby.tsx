/** A stack's standby: the copy of its volumes on a second host, how old that is, and the failover to it. */
import { useState } from "preact/hooks";
import { put } from "../../api/client.ts";
import { nameOf } from "../../api/hosts.ts";
import { amountOf } from "../../api/numbers.ts";
import type { Environment } from "../../api/types.ts";
import { store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { StandbyFacts, useStandbys } from "../../parts/failover.tsx";
import { TextField } from "../../parts/form.tsx";
import { Choice } from "../../parts/inputs.tsx";
import { Message } from "../../parts/message.tsx";
import { Remedies } from "../../parts/remedy.tsx";
import { formatSpan } from "../../parts/timeline.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const standbyWords = speak(
  {
    title: "Standby",
    none: "A standby keeps a copy of this stack's volumes on a second host, so that the stack can start there within moments.",
    set: "Set up a standby",
    editTitle: (name: string) => `Standby of ${name}`,
    repeats: (span: string) => `Its volumes are copied every ${span}.`,
    noData: "It has no data yet.",
    pools:
      "Both hosts need a pool: a folder on btrfs, which the host's label corral.pool names. Volumes that are not in the pool yet move there, so their containers restart once.",
    every: "Seconds between two copies",
    everyHint: "From 5 to 86400. A failover loses at most the writes since the last copy.",
    host: "Host for the copy",
    any: "the cluster chooses",
    end: "End the standby",
    endSays: "Its copy and its snapshots are deleted. The stack keeps running, with its data.",
  },
  {
    title: "备用副本",
    none: "备用副本会将此应用栈的卷复制到第二台主机上，使应用栈可以很快在那里启动。",
    set: "设置备用副本",
    editTitle: (name: string) => `${name} 的备用副本`,
    repeats: (span: string) => `其卷每 ${span} 复制一次。`,
    noData: "它还没有数据。",
    pools:
      "两台主机都需要存储池：由主机标签 corral.pool 指定的 btrfs 目录。尚不在存储池中的卷会移入其中，其容器会重启一次。",
    every: "两次复制之间的秒数",
    everyHint: "5 到 86400。故障转移最多丢失最近一次复制之后写入的数据。",
    host: "存放副本的主机",
    any: "由集群选择",
    end: "结束备用副本",
    endSays: "其副本和快照将被删除。应用栈及其数据照常运行。",
  },
);
const words = standbyWords;

const USUAL_SECONDS = 60;

export function StackStandby({ stack }: { stack: Environment }) {
  const [asked, setAsked] = useState<"edit" | "end" | null>(null);
  const { value, error } = useStandbys([stack]);
  const seconds = stack.standbySeconds;
  const standby = seconds ? value?.data.find((each) => each.environmentId === stack.id) : undefined;
  const close = () => setAsked(null);
  const button = (what: "edit" | "end", label: string) =>
    stack.actions["update"] && (
      <button type="button" class="button" onClick={() => setAsked(what)}>
        {label}…
      </button>
    );
  const says = standby?.problem ?? standby?.transitioningMessage;
  return (
    <section class="stack standby" aria-label={words.title}>
      <p>
        {seconds ? words.repeats(formatSpan(seconds * 1000)) : words.none} {standby && !standby.hostId && words.noData}
      </p>
      <Problem error={error} />
      {standby?.hostId && <StandbyFacts standby={standby} />}
      {says && (
        <p class={standby?.problem ? "problem" : "note"}>
          <Message text={says} />
        </p>
      )}
      <div class="line">
        {standby?.copyHostId && (
          <Remedies of={[{ action: "fail-over", resourceId: stack.id, resourceName: stack.name ?? stack.id }]} />
        )}
        {button("edit", seconds ? common.edit : words.set)}
        {!!seconds && button("end", words.end)}
      </div>
      {asked === "edit" && <EditStandby stack={stack} onClose={close} />}
      {asked === "end" && (
        <Ask title={words.end} verb={words.end} isBad onClose={close} act={() => save(stack, { standbySeconds: 0 })}>
          <p>{words.endSays}</p>
        </Ask>
      )}
    </section>
  );
}

const save = (stack: Environment, fields: object) => put(stack.links["self"] ?? "", fields);

function EditStandby({ stack, onClose }: { stack: Environment; onClose: () => void }) {
  const [seconds, setSeconds] = useState(String(stack.standbySeconds || USUAL_SECONDS));
  const [hostId, setHostId] = useState(stack.standbyHostId ?? "");
  const hosts = (store.value?.rows("hosts") ?? []).map((host) => ({ value: host.id, label: nameOf(host) }));
  const act = () => save(stack, { standbySeconds: amountOf(seconds, 1), standbyHostId: hostId || null });
  return (
    <Ask title={words.editTitle(stack.name ?? stack.id)} verb={common.save} onClose={onClose} act={act}>
      <p>{words.pools}</p>
      <TextField
        label={words.every}
        hint={words.everyHint}
        type="number"
        value={seconds}
        onChange={setSeconds}
        isRequired
      />
      <Choice
        label={words.host}
        value={hostId}
        onChange={setHostId}
        options={[{ value: "", label: words.any }, ...hosts]}
      />
    </Ask>
  );
}
