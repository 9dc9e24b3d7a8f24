/** What can be done with a host, for its row and for its own page: the entries of its menu, and their dialogs. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, post, put, remove } from "../api/client.ts";
import { changedFields, withChanges } from "../api/edits.ts";
import { drainOf, isAway, labelsOf, nameOf } from "../api/hosts.ts";
import { amountOf } from "../api/numbers.ts";
import type { Host, HostData } from "../api/types.ts";
import { store } from "../context.ts";
import { common } from "../words/common.ts";
import { count, speak } from "../words/index.ts";
import { ActionButton, Problem } from "./action.tsx";
import { Ask } from "./dialog.tsx";
import { TextField } from "./form.tsx";
import { DemoteHost, PromoteHost, roleWords } from "./host-roles.tsx";
import { type Pairs, PairsField } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";
import { Fate, useMachines, verbOf } from "./machines.tsx";
import type { MenuItem } from "./menu.tsx";
import { openRemedy, Remedies, remedyLabel, type Wanted } from "./remedy.tsx";

const words = speak(
  {
    activate: "Activate",
    deactivate: "Deactivate",
    drain: "Drain",
    drainTitle: (name: string) => `Drain ${name}?`,
    drainSays:
      "Containers of services move to other hosts: each new one runs before the old one stops. Nothing new is placed here until you end the drain.",
    drainStays: "Containers with data on this host, those of global services and standalone ones stay.",
    deadline: "Stop what is left after … minutes",
    deadlineHint: "Empty: never. What is stopped starts again when the drain ends.",
    endDrain: "End the drain",
    editTitle: (name: string) => `Edit ${name}`,
    labelNames: "Each label needs a name of its own.",
    labelsHint: "Services can ask for hosts with a label.",
    deleteTitle: (name: string) => `Delete ${name}?`,
    deleteData: "Only this host has the following data. If you delete it, its services start elsewhere, empty:",
    deleteSafe: "To keep the data, keep the host, or bring it back if it is down.",
    deleteRescue: "If it is lost for good, a rescue brings its data back from standby copies and backups.",
    loseData: "Delete and lose the data",
    deleteEmpty: "It has no containers.",
    deleteServices: (n: number) =>
      `${count(n, "container")} of services will be gone. Services that need new ones start them on other hosts.`,
    deleteAlone: (n: number) => `${count(n, "standalone container")} will be gone, with all data.`,
    deleteAway: "It does not answer: if it comes back, it has to join again.",
  },
  {
    activate: "启用",
    deactivate: "停用",
    drain: "排空",
    drainTitle: (name: string) => `排空 ${name}？`,
    drainSays: "服务的容器会迁移到其他主机：新容器运行后，旧容器才停止。结束排空之前，不会在此主机上放置新容器。",
    drainStays: "数据在此主机上的容器、全局服务的容器以及独立容器会留下。",
    deadline: "多少分钟后停止剩余容器",
    deadlineHint: "留空：从不停止。被停止的容器会在排空结束后重新启动。",
    endDrain: "结束排空",
    editTitle: (name: string) => `编辑 ${name}`,
    labelNames: "每个标签都需要一个不重复的名称。",
    labelsHint: "服务可以要求主机带有某个标签。",
    deleteTitle: (name: string) => `删除 ${name}？`,
    deleteData: "以下数据只存在于此主机上。删除主机后，相关服务将在其他主机上以空数据启动：",
    deleteSafe: "要保留数据，请保留此主机；如果它已宕机，请先将其恢复。",
    deleteRescue: "如果它已永久丢失，抢救可以从备用副本和备份中找回其数据。",
    loseData: "删除并丢弃数据",
    deleteEmpty: "它没有容器。",
    deleteServices: (n: number) => `${n} 个服务容器将被删除。需要新容器的服务会在其他主机上启动它们。`,
    deleteAlone: (n: number) => `${n} 个独立容器及其全部数据将会丢失。`,
    deleteAway: "它没有响应：如果它恢复，需要重新加入。",
  },
);

type Kind = "edit" | "drain" | "promote" | "demote" | "delete";

const rescueOf = (host: Host): Wanted => ({ action: "rescue", resourceId: host.id, resourceName: nameOf(host) });

/** Return the entries of a host's menu, and what the page must show for them: a dialog, or what went wrong. */
export function useHostActions(): readonly [(host: Host) => readonly (MenuItem | null)[], ComponentChildren] {
  const [open, setOpen] = useState<{ kind: Kind; host: Host } | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const ask = (link: string) => {
    setError(null);
    void post(link).catch(setError);
  };
  const items = (host: Host) => {
    const { activate, deactivate, demote, evacuate, planrescue, promote, update } = host.actions;
    const isDrained = drainOf(host) !== null;
    return [
      update ? { label: `${common.edit}…`, act: () => setOpen({ kind: "edit", host }) } : null,
      activate ? { label: isDrained ? words.endDrain : words.activate, act: () => ask(activate) } : null,
      deactivate ? { label: words.deactivate, act: () => ask(deactivate) } : null,
      evacuate && !isDrained ? { label: `${words.drain}…`, act: () => setOpen({ kind: "drain", host }) } : null,
      promote ? { label: `${roleWords.promote}…`, act: () => setOpen({ kind: "promote", host }) } : null,
      demote ? { label: `${roleWords.demote}…`, act: () => setOpen({ kind: "demote", host }) } : null,
      planrescue ? { label: `${remedyLabel(rescueOf(host))}…`, act: () => (openRemedy.value = rescueOf(host)) } : null,
      mayDelete(host)
        ? { label: `${common.delete}…`, act: () => setOpen({ kind: "delete", host }), isBad: true }
        : null,
    ];
  };
  const close = () => setOpen(null);
  const shown = (
    <>
      <Problem error={error} />
      {open?.kind === "edit" && <EditHost host={open.host} onClose={close} />}
      {open?.kind === "drain" && <DrainHost host={open.host} onClose={close} />}
      {open?.kind === "promote" && <PromoteHost host={open.host} onClose={close} />}
      {open?.kind === "demote" && <DemoteHost host={open.host} onClose={close} />}
      {open?.kind === "delete" && <DeleteHost host={open.host} onClose={close} />}
    </>
  );
  return [items, shown];
}

/** A host that runs must be inactive first; one that is down is deactivated on the way. */
const mayDelete = (host: Host): boolean => "remove" in host.actions || (isAway(host) && "deactivate" in host.actions);

export function EndDrain({ host }: { host: Host }) {
  const { activate } = host.actions;
  if (!activate || !drainOf(host)) return null;
  return (
    <ActionButton kind="link" act={() => post(activate)} label={`${words.endDrain}: ${nameOf(host)}`}>
      {words.endDrain}
    </ActionButton>
  );
}

function EditHost({ host, onClose }: { host: Host; onClose: () => void }) {
  const [name, setName] = useState(nameOf(host));
  const [description, setDescription] = useState(host.description ?? "");
  const [labels, setLabels] = useState<Pairs>(labelsOf(host));
  const [first] = useState({ names: { name, description }, labels });
  const save = async () => {
    const url = host.links["self"] ?? "";
    const named = labels.map(([key, text]) => [key.trim(), text.trim()] as const).filter(([key, text]) => key || text);
    if (named.some(([key]) => !key) || new Map(named).size < named.length) throw new Error(words.labelNames);
    const merged = withChanges(first.labels, named, labelsOf(await get<Host>(url)), ([key]) => key);
    await put(url, { ...changedFields(first.names, { name, description }), labels: Object.fromEntries(merged) });
  };
  return (
    <Ask title={words.editTitle(nameOf(host))} verb={common.save} onClose={onClose} act={save}>
      <TextField label={common.name} name="name" value={name} onChange={setName} isRequired />
      <TextField label={common.description} name="description" value={description} onChange={setDescription} />
      <PairsField label={common.labels} name="labels" value={labels} onChange={setLabels} hint={words.labelsHint} />
    </Ask>
  );
}

function DrainHost({ host, onClose }: { host: Host; onClose: () => void }) {
  const [minutes, setMinutes] = useState("");
  const drain = () =>
    post(host.actions["evacuate"] ?? "", minutes.trim() ? { deadlineMillis: amountOf(minutes, 60_000) } : {});
  return (
    <Ask title={words.drainTitle(nameOf(host))} verb={words.drain} onClose={onClose} act={drain}>
      <p>{words.drainSays}</p>
      <p>{words.drainStays}</p>
      <TextField
        label={words.deadline}
        name="deadlineMillis"
        type="number"
        value={minutes}
        onChange={setMinutes}
        hint={words.deadlineHint}
      />
    </Ask>
  );
}

function DeleteHost({ host, onClose }: { host: Host; onClose: () => void }) {
  const containers = store.value?.where("containers", "hostId", host.id) ?? [];
  const alone = containers.filter((each) => each.serviceId === null).length;
  const others = containers.length - alone;
  const data = useLoaded<HostData>(host.links["localData"], [store.value?.rows("containers")]);
  const lost = data.value?.volumes ?? [];
  const machines = useMachines();
  const machine = machines.value?.find((each) => each.hostId === host.id);
  const [isKept, setKept] = useState(false);
  const act = async () => {
    const { deactivate } = host.actions;
    if (!host.actions["remove"] && deactivate) await post(deactivate);
    const query = [lost.length > 0 && "loseData=true", machine && `machine=${isKept ? "keep" : "destroy"}`];
    await remove(`${host.links["self"]}?${query.filter(Boolean).join("&")}`);
  };
  return (
    <Ask
      title={words.deleteTitle(nameOf(host))}
      verb={machine ? verbOf(isKept) : lost.length > 0 ? words.loseData : common.delete}
      why={machines.value || machines.error ? null : common.loading}
      isBad
      {...((alone > 0 || lost.length > 0 || machine) && { name: nameOf(host) })}
      onClose={onClose}
      act={act}
    >
      <Problem error={data.error ?? machines.error} />
      {machine && <Fate machine={machine} isKept={isKept} onChange={setKept} />}
      {lost.length > 0 && (
        <>
          <p>{words.deleteData}</p>
          <ul>
            {lost.map((each) => (
              <li key={each}>
                <code>{each}</code>
              </li>
            ))}
            {(data.value?.count ?? 0) > lost.length && <li>…</li>}
          </ul>
          <p>{words.deleteSafe}</p>
          {host.actions["planrescue"] && (
            <>
              <p>{words.deleteRescue}</p>
              <Remedies of={[rescueOf(host)]} onOpen={onClose} />
            </>
          )}
        </>
      )}
      {containers.length === 0 && <p>{words.deleteEmpty}</p>}
      {others > 0 && <p>{words.deleteServices(others)}</p>}
      {alone > 0 && <p>{words.deleteAlone(alone)}</p>}
      {isAway(host) && <p>{words.deleteAway}</p>}
    </Ask>
  );
}
