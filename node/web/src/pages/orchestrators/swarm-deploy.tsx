/** Deploys a compose file as a stack of the swarm; with `?stack=shop`, in the place of that one. */
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { post, put } from "../../api/client.ts";
import { inEnvironment, listUrl, me, projectId } from "../../context.ts";
import { inTab } from "../../memory.ts";
import { useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { FileField } from "../../parts/file-field.tsx";
import { TextField } from "../../parts/form.tsx";
import { Fold, type Pairs, PairsField } from "../../parts/inputs.tsx";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { useTitle } from "../../parts/title.ts";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { bodyOf, fileWords } from "../stacks/stack-files.tsx";
import { pageOf } from "./lists.tsx";
import { queryName } from "./proxy.ts";
import { Only } from "./start.tsx";

export const deployWords = speak(
  {
    add: "Add stack",
    again: "Redeploy",
    deploy: "Deploy",
    needsName: "Enter a name",
    says: "Swarm gets the services of the file, and starts their tasks. A stack can have root on the hosts.",
    replaces: "Services that the file changes are updated. Those that it no longer has are removed; volumes stay.",
    notKept: "The cluster does not keep the file. This tab remembers it until it is closed.",
  },
  {
    add: "添加应用栈",
    again: "重新部署",
    deploy: "部署",
    needsName: "需要填写名称",
    says: "Swarm 将创建文件中的服务并启动其任务。应用栈可以获得主机的 root 权限。",
    replaces: "文件中有变化的服务将被更新，不再包含的服务将被删除；卷会保留。",
    notKept: "集群不保存此文件。当前标签页在关闭前会记住它。",
  },
);

const warnings = signal<readonly string[]>([]);

/** What Docker has said of the last deployment, until the page is left. */
export function Deployed() {
  useEffect(
    () => () => {
      warnings.value = [];
    },
    [],
  );
  return (
    <>
      {warnings.value.map((warning) => (
        <p key={warning} class="note">
          {warning}
        </p>
      ))}
    </>
  );
}

/** Deploy a stack; returns the address that shows its services. */
export async function deploy(name: string, body: object, isAgain = false): Promise<string> {
  type Made = { warnings?: string[] };
  const url = listUrl("composeprojects");
  const made = await (isAgain ? put<Made>(`${url}/${name}`, body) : post<Made>(url, { name, ...body }));
  warnings.value = made.warnings ?? [];
  return pageOf("swarm", { tab: "services", "services.filter": `${name}_` });
}

export default function Deploy() {
  const stack = queryName("stack");
  return (
    <Only of="swarm">
      <Known type="composeProject" lists={[]}>
        {() => <Form key={stack} stack={stack} />}
      </Known>
    </Only>
  );
}

const keyOf = (stack: string): string => `corral.swarm.${me.value?.accountId}.${projectId.value}.${stack}`;

function Form({ stack }: { stack: string }) {
  const title = stack ? `${deployWords.again} ${stack}` : deployWords.add;
  useTitle(title);
  const draft = useDraft(`${projectId.value}/swarm/${stack}`, {
    name: stack,
    dockerCompose: inTab.get(keyOf(stack)) ?? "",
    variables: [] as Pairs,
  });
  const { value, change } = draft;
  const name = value.name.trim();
  const action = useAction(async () => {
    const { dockerCompose, environment } = bodyOf({ ...value, rancherCompose: "" });
    const next = await deploy(name, { templates: { "docker-compose.yml": dockerCompose }, environment }, stack !== "");
    inTab.set(keyOf(name), dockerCompose);
    draft.drop();
    go(next);
  });
  const [, error] = action;
  return (
    <LongForm
      title={title}
      parent={{ href: inEnvironment("swarm"), label: "Swarm" }}
      verb={stack ? deployWords.again : deployWords.deploy}
      action={action}
      why={!name ? deployWords.needsName : value.dockerCompose.trim() ? null : fileWords.needsFile}
      draft={draft}
      aside={<p>{stack ? deployWords.replaces : deployWords.says}</p>}
    >
      {!stack && (
        <TextField
          label={common.name}
          name="name"
          error={error}
          value={value.name}
          onChange={(name) => change({ name })}
        />
      )}
      <FileField
        label="docker-compose.yml"
        name="templates"
        rows={16}
        hint={deployWords.notKept}
        error={error}
        value={value.dockerCompose}
        onChange={(dockerCompose) => change({ dockerCompose })}
      />
      <Fold title={fileWords.variables} isOpen={value.dockerCompose.includes("$")}>
        <PairsField
          label={fileWords.values}
          name="environment"
          error={error}
          value={value.variables}
          onChange={(variables) => change({ variables })}
        />
      </Fold>
    </LongForm>
  );
}
