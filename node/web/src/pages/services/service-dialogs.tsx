/** What is asked before a service is changed, stopped or deleted. */

import { useState } from "preact/hooks";
import { get, post, put } from "../../api/client.ts";
import { changedFields, merged, withChanges } from "../../api/edits.ts";
import { isBuiltIn, runsContainers } from "../../api/services.ts";
import type { Environment, Service } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { splitDomain } from "../../launch/domains.tsx";
import { entriesOf, ReachFields, reachFields, reachOf } from "../../launch/reach.tsx";
import { ScheduleFields, scheduleBody, scheduleOf } from "../../launch/schedule.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { AskWithEffects, removalOf } from "../../parts/dry-run.tsx";
import { TextField } from "../../parts/form.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

interface Props {
  readonly service: Service;
  readonly onClose: () => void;
}

const words = speak(
  {
    editTitle: (name: string) => `Edit ${name}`,
    nameHint: "Other containers find it by this name.",
    renameHint: "Its volumes follow a new name: files that are deployed under that name find their data.",
    stopTitle: (name: string) => `Stop ${name}?`,
    stopSays: (containers: number) => `${common.countContainers(containers)} will stop. You can start them again.`,
    deleteTitle: (name: string) => `Delete the service ${name}?`,
    leadsNowhere: "Its name leads nowhere until you start it again.",
    noDomains: "Until then, no domain of this environment is served.",
    comesAgain: "The cluster makes it again, as long as a service has a domain.",
  },
  {
    editTitle: (name: string) => `编辑 ${name}`,
    nameHint: "其他容器通过此名称找到它。",
    renameHint: "其卷会跟随新名称：以该名称部署的文件能找到原有数据。",
    stopTitle: (name: string) => `停止 ${name}？`,
    stopSays: (containers: number) => `${common.countContainers(containers)}将停止，之后可以重新启动。`,
    deleteTitle: (name: string) => `删除服务 ${name}？`,
    leadsNowhere: "重新启动之前，其名称不指向任何地址。",
    noDomains: "在此之前，此环境的所有域名都无法访问。",
    comesAgain: "只要还有服务带有域名，集群就会重新创建它。",
  },
);

const countOf = (service: Service): number => store.value?.where("containers", "serviceId", service.id).length ?? 0;

/** Change the name and the description of a stack. */
export function EditNames({ row, onClose }: { row: Environment; onClose: () => void }) {
  const [name, setName] = useState(row.name ?? "");
  const [description, setDescription] = useState(row.description ?? "");
  const [first] = useState({ name, description });
  return (
    <Ask
      title={words.editTitle(row.name ?? row.id)}
      verb={common.save}
      onClose={onClose}
      act={() => put(row.links["self"] ?? "", changedFields(first, { name, description }))}
    >
      <TextField label={common.name} name="name" hint={words.renameHint} value={name} onChange={setName} isRequired />
      <TextField label={common.description} name="description" value={description} onChange={setDescription} />
    </Ask>
  );
}

const editableOf = (service: Service) => ({
  name: service.name ?? "",
  description: service.description ?? "",
  schedule: scheduleOf(service),
  ...reachOf(service),
});
type Editable = ReturnType<typeof editableOf>;

/** Apply the changes that led from `first` to `mine` to the service as it is now. */
async function saveChanges(url: string, first: Editable, mine: Editable): Promise<void> {
  const service = await get<Service>(url);
  const now = editableOf(service);
  const addressOf = (domain: string) => splitDomain(domain).address;
  const domains = withChanges(first.domains, entriesOf(mine.domains), now.domains, addressOf);
  const { schedule, ...others } = changedFields(now, { ...merged(first, mine, now), domains });
  await put(url, { ...reachFields(others, service), ...(schedule && { schedule: scheduleBody(schedule) }) });
}

/** Change all of a service that needs no new containers. */
export function EditService({ service, onClose }: Props) {
  const [first] = useState(() => editableOf(service));
  const [value, setValue] = useState(first);
  const change = (patch: Partial<Editable>) => setValue({ ...value, ...patch });
  const act = () => saveChanges(service.links["self"] ?? "", first, value);
  return (
    <Ask title={words.editTitle(service.name ?? service.id)} verb={common.save} onClose={onClose} act={act}>
      {(error: Error | null) => (
        <>
          <TextField
            label={common.name}
            hint={words.nameHint}
            value={value.name}
            onChange={(name) => change({ name })}
            isRequired
          />
          <TextField
            label={common.description}
            value={value.description}
            onChange={(description) => change({ description })}
          />
          {service.schedule && (
            <ScheduleFields value={value.schedule} onChange={(schedule) => change({ schedule })} error={error} />
          )}
          <ReachFields type={service.type} value={value} change={change} error={error} />
        </>
      )}
    </Ask>
  );
}

export function StopService({ service, onClose }: Props) {
  return (
    <Ask
      title={words.stopTitle(service.name ?? service.id)}
      verb={common.stop}
      onClose={onClose}
      act={() => post(service.actions["deactivate"] ?? "")}
    >
      <p>{runsContainers(service) ? words.stopSays(countOf(service)) : words.leadsNowhere}</p>
      {isBuiltIn(service) && <p>{words.noDomains}</p>}
    </Ask>
  );
}

/** Whether its containers have volumes without a name, also from their images: no other service gets those. */
const losesData = (service: Service): boolean =>
  Boolean(service.anonymousVolumes?.length) ||
  [service.launchConfig, ...(service.secondaryLaunchConfigs ?? [])].some((config) =>
    (config?.dataVolumes ?? []).some((volume) => !volume.includes(":")),
  );

export function DeleteService({ service, onClose }: Props) {
  const name = service.name ?? service.id;
  return (
    <AskWithEffects
      title={words.deleteTitle(name)}
      verb={common.delete}
      isBad
      says={isBuiltIn(service) && words.comesAgain}
      changes={[removalOf(service)]}
      nameFor={() => losesData(service) && name}
      onClose={onClose}
      onDone={() => go(inEnvironment(`apps/stacks/${service.environmentId}`))}
    />
  );
}
