/** What is asked before a service is changed, stopped or deleted. */
import { useState } from "preact/hooks";
import { post, put, remove } from "../../api/client.ts";
import { changedFields } from "../../api/edits.ts";
import { endpointUrls } from "../../api/services.ts";
import type { Environment, Service } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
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
    stopTitle: (name: string) => `Stop ${name}?`,
    stopSays: (containers: number) => `${common.countContainers(containers)} will stop. You can start them again.`,
    deleteTitle: (name: string) => `Delete the service ${name}?`,
    deleteSays: "This goes with it:",
    itsContainers: (containers: number) =>
      `${common.countContainers(containers)}, with all files written outside of volumes`,
    itsPorts: (ports: string) => `the addresses ${ports}`,
    itsHistory: "its earlier versions",
    stays: "Volumes with data stay on the hosts. A new service finds those that have a name, and no others.",
  },
  {
    editTitle: (name: string) => `编辑 ${name}`,
    nameHint: "其他容器通过此名称找到它。",
    stopTitle: (name: string) => `停止 ${name}？`,
    stopSays: (containers: number) => `${common.countContainers(containers)}将停止，之后可以重新启动。`,
    deleteTitle: (name: string) => `删除服务 ${name}？`,
    deleteSays: "将一并删除：",
    itsContainers: (containers: number) => `${common.countContainers(containers)}及其在卷以外写入的数据`,
    itsPorts: (ports: string) => `地址 ${ports}`,
    itsHistory: "它的历史版本",
    stays: "有数据的卷会保留在主机上。新服务只能找到其中的命名卷。",
  },
);

const countOf = (service: Service): number => store.value?.where("containers", "serviceId", service.id).length ?? 0;

/** Change the name and the description of a service or a stack. */
export function EditNames({ row, onClose, hint }: { row: Service | Environment; onClose: () => void; hint?: string }) {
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
      <TextField label={common.name} name="name" value={name} onChange={setName} isRequired {...(hint && { hint })} />
      <TextField label={common.description} name="description" value={description} onChange={setDescription} />
    </Ask>
  );
}

export const EditService = ({ service, onClose }: Props) => (
  <EditNames row={service} onClose={onClose} hint={words.nameHint} />
);

export function StopService({ service, onClose }: Props) {
  return (
    <Ask
      title={words.stopTitle(service.name ?? service.id)}
      verb={common.stop}
      onClose={onClose}
      act={() => post(service.actions["deactivate"] ?? "")}
    >
      <p>{words.stopSays(countOf(service))}</p>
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
  const ports = endpointUrls(service).map((url) => url.replace("http://", ""));
  const containers = countOf(service);
  const act = async () => {
    await remove(service.links["self"] ?? "");
    go(inEnvironment(`apps/stacks/${service.environmentId}`));
  };
  return (
    <Ask
      title={words.deleteTitle(service.name ?? service.id)}
      verb={common.delete}
      isBad
      onClose={onClose}
      act={act}
      {...(losesData(service) && { name: service.name ?? service.id })}
    >
      {service.launchConfig && (
        <>
          <p>{words.deleteSays}</p>
          <ul class="goes">
            {containers > 0 && <li>{words.itsContainers(containers)}</li>}
            {ports.length > 0 && <li>{words.itsPorts(ports.join(", "))}</li>}
            <li>{words.itsHistory}</li>
          </ul>
          <p class="soft">{words.stays}</p>
        </>
      )}
    </Ask>
  );
}
