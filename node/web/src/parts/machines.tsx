/** Machines at cloud providers: those without a host, and what a removal means.  Only administrators see them. */
import { useState } from "preact/hooks";
import { post, remove } from "../api/client.ts";
import { PROVIDERS } from "../api/machines.ts";
import type { Machine } from "../api/types.ts";
import { listUrl, mayCreate } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask } from "./dialog.tsx";
import { Flag } from "./inputs.tsx";
import { type Loaded, useLoaded, useTurn } from "./loaded.ts";
import { State } from "./state.tsx";

const words = speak(
  {
    title: "Machines without a host",
    costs: "They may cost money until they are deleted, also after an error.",
    deleteTitle: (name: string) => `Delete ${name}?`,
    destroy: "Destroy the machine",
    forget: "Delete and keep the machine",
    destroyed: (where: string) => `The machine at ${where} is destroyed, with all data on its disk.`,
    kept: (where: string) => `The machine at ${where} stays, and costs money until you delete it there.`,
    keep: "Keep the machine: Corral only forgets it",
  },
  {
    title: "尚无主机的机器",
    costs: "删除之前它们可能持续产生费用，出错后也是如此。",
    deleteTitle: (name: string) => `删除 ${name}？`,
    destroy: "销毁机器",
    forget: "删除但保留机器",
    destroyed: (where: string) => `${where} 上的机器及其磁盘上的全部数据将被销毁。`,
    kept: (where: string) => `${where} 上的机器会保留，在你到那里删除之前持续产生费用。`,
    keep: "保留机器：Corral 只是不再管理它",
  },
);

/** The cluster tells no changes of machines: they are asked for again when one of `versions` changes. */
export function useMachines(versions: readonly unknown[] = []): Loaded<readonly Machine[]> {
  const path = mayCreate("machine") ? `${listUrl("machines")}?removed_null=true&limit=-1` : undefined;
  const { value, error } = useLoaded<{ data: readonly Machine[] }>(path, versions);
  return { value: path ? (value?.data ?? null) : [], error };
}

const placeOf = ({ driver, externalId }: Machine): string =>
  `${PROVIDERS.get(driver ?? "")?.name ?? driver}${externalId ? ` (${externalId})` : ""}`;

/** What the button of a removal says. */
export const verbOf = (isKept: boolean): string => (isKept ? words.forget : words.destroy);

/** Says what becomes of a machine, and offers to keep it. */
export function Fate({
  machine,
  isKept,
  onChange,
}: {
  machine: Machine;
  isKept: boolean;
  onChange: (isKept: boolean) => void;
}) {
  return (
    <>
      <p class="bad">{(isKept ? words.kept : words.destroyed)(placeOf(machine))}</p>
      <Flag label={words.keep} value={isKept} onChange={onChange} />
    </>
  );
}

export function MachinesWithoutHost() {
  const [open, setOpen] = useState<Machine | null>(null);
  const { value, error } = useMachines([useTurn(3000), open]);
  const machines = value?.filter((each) => !each.hostId) ?? [];
  return (
    <>
      {!value && <Problem error={error} />}
      {open && <DeleteMachine machine={open} onClose={() => setOpen(null)} />}
      {machines.length > 0 && (
        <section class="machines card stack" aria-label={words.title}>
          <div>
            <h2>{words.title}</h2>
            <p class="soft">{words.costs}</p>
          </div>
          {machines.map((each) => (
            <div key={each.id} class="line">
              <b>{each.name}</b>
              <span class="soft">
                {placeOf(each)} {each.publicAddress}
              </span>
              <State row={each} says={each.transitioningMessage !== "In Progress"} />
              <button
                type="button"
                class="button is-small push"
                aria-label={`${common.delete}: ${each.name}`}
                onClick={() => setOpen(each)}
              >
                {common.delete}…
              </button>
            </div>
          ))}
        </section>
      )}
    </>
  );
}

function DeleteMachine({ machine, onClose }: { machine: Machine; onClose: () => void }) {
  const [isKept, setKept] = useState(false);
  const act = () => (isKept ? post(machine.actions["forget"] ?? "") : remove(machine.links["self"] ?? ""));
  const why = isKept || machine.actions["remove"] ? null : words.keep;
  return (
    <Ask
      title={words.deleteTitle(machine.name)}
      verb={verbOf(isKept)}
      isBad
      name={machine.name}
      why={why}
      onClose={onClose}
      act={act}
    >
      <Fate machine={machine} isKept={isKept} onChange={setKept} />
    </Ask>
  );
}
