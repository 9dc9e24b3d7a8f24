/** Makes a running copy of a stack, with empty volumes or with those of its newest snapshots. */
import { useState } from "preact/hooks";
import { get, post, put } from "../../api/client.ts";
import { restore, type Snapshot } from "../../api/data-tasks.ts";
import { nameOf } from "../../api/hosts.ts";
import { copyName } from "../../api/services.ts";
import type { ClonePlan, Environment, Service } from "../../api/types.ts";
import { inEnvironment, listUrl, mayCreate, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { formatAge } from "../../parts/failover.tsx";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { go, holdPage } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const cloneWords = speak(
  {
    verb: "Clone",
    title: (name: string) => `Clone ${name}`,
    says: "The clone has volumes of its own. Variables and secrets stay the same, so it can still reach what they name, such as a mail server.",
    withData: "Fill its volumes from the newest snapshots or backups",
    withDataHint: "It starts when they are restored. Keep this page open until then.",
    noBackup: "This stack has no snapshot or backup yet.",
    isEmpty: (volume: string) => `${volume} starts empty`,
    gets: (volume: string, source: string, age: string) => `${volume} gets the data of ${source} as of ${age}`,
    leftOut: "Left out of",
    unfilled:
      "This clone has not got its data, and would start empty. If its cloning was interrupted, delete it, and clone again.",
    stopped: (name: string, why: string) => `${why}; ${name} stays stopped: delete it, and clone again`,
  },
  {
    verb: "克隆",
    title: (name: string) => `克隆 ${name}`,
    says: "克隆拥有自己的卷。变量和密文保持不变，因此它仍能访问其中指定的目标，例如邮件服务器。",
    withData: "用最新的快照或备份填充其卷",
    withDataHint: "恢复完成后它才会启动。在此之前请不要关闭此页面。",
    noBackup: "此应用栈还没有快照或备份。",
    isEmpty: (volume: string) => `${volume} 以空数据启动`,
    gets: (volume: string, source: string, age: string) => `${volume} 将获得 ${source} 在 ${age} 的数据`,
    leftOut: "未包含：",
    unfilled: "此克隆尚未获得数据，启动后数据为空。如果克隆已中断，请删除它，然后重新克隆。",
    stopped: (name: string, why: string) => `${why}；${name} 保持停止：请删除它，然后重新克隆`,
  },
);
const words = cloneWords;

type Restore = { readonly host: string; readonly snapshots: Record<string, string> };

/** Restore the volumes of a stopped clone, and start it.  Until then its description warns, in case this page goes. */
async function fill(clone: Environment, { restores, services }: ClonePlan): Promise<void> {
  const url = listUrl(`environments/${clone.id}`);
  await put(url, { description: words.unfilled });
  for (const { host, snapshots } of (restores?.tasks ?? []) as readonly Restore[]) {
    await restore(store.value?.rows("hosts").find((each) => nameOf(each) === host)?.id ?? host, snapshots);
  }
  await put(url, { description: clone.description });
  const made = await get<{ data: Service[] }>(`${listUrl("services")}?environmentId=${clone.id}&limit=-1`);
  for (const { name, actions } of made.data) {
    if (services.includes(name ?? "") && actions["activate"]) await post(actions["activate"]);
  }
}

export function CloneStack({ stack, onClose }: { stack: Environment; onClose: () => void }) {
  const taken = (store.value?.rows("environments") ?? []).map((each) => each.name);
  const [name, setName] = useState(copyName(stack.name ?? "", taken));
  const [withData, setWithData] = useState(false);
  // With the input as the key, the plan for one name is never shown for another.
  const { value: plan, error } = useLoaded(name && `${name}/${withData}`, [], () =>
    post<ClonePlan>(stack.actions["planclone"] ?? "", { name, planData: withData }),
  );
  const make = async () => {
    const clone = await post<Environment>(stack.actions["clone"] ?? "", { name, forRestore: withData });
    if (plan?.restores) {
      await fill(clone, plan).catch((failure: Error) =>
        Promise.reject(new Error(words.stopped(name, failure.message))),
      );
    }
    return clone;
  };
  const act = async () => {
    const clone = await holdPage(make);
    go(inEnvironment(`apps/stacks/${clone.id}`));
  };
  const lacksBackup = plan?.restores?.snapshots.length === 0;
  const why = !plan ? (error?.message ?? common.loading) : lacksBackup ? words.noBackup : null;
  return (
    <Ask title={words.title(stack.name ?? stack.id)} verb={words.verb} onClose={onClose} act={act} why={why} isWide>
      <p>{words.says}</p>
      <TextField label={common.name} value={name} onChange={setName} isRequired />
      {mayCreate("volumeTask") && (
        <Flag label={words.withData} hint={words.withDataHint} value={withData} onChange={setWithData} />
      )}
      <Problem error={lacksBackup ? new Error(words.noBackup) : error} />
      {plan ? <Outcome plan={plan} /> : name && !error && <p class="soft">{common.loading}</p>}
    </Ask>
  );
}

function Outcome({ plan }: { plan: ClonePlan }) {
  const snapshots = (plan.restores?.snapshots ?? []) as readonly Snapshot[];
  return (
    <>
      <ul class="goes">
        {Object.entries(plan.volumes).map(([source, volume]) => {
          const snapshot = snapshots.find((each) => each.volume === source);
          return (
            <li key={volume}>
              {snapshot ? words.gets(volume, source, formatAge(snapshot.time)) : words.isEmpty(volume)}
            </li>
          );
        })}
        {plan.leftOut.map((text) => (
          <li key={text}>
            {words.leftOut} <Message text={text} />
          </li>
        ))}
      </ul>
      {[...plan.warnings, ...(plan.restores?.warnings ?? [])].map((text) => (
        <p key={text} class="note">
          <Message text={text} />
        </p>
      ))}
    </>
  );
}
