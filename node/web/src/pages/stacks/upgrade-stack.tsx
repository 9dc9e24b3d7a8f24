/** Upgrades a stack from compose files; the form begins with those that the stack was last given. */
import { useState } from "preact/hooks";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { useDraft } from "../../parts/draft.ts";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, type PageProps } from "../../router.ts";
import { speak } from "../../words/index.ts";
import { bodyOf, FileFields, fileWords, type StackFiles } from "./stack-files.tsx";
import { Plan, usePlan, useSending } from "./stack-plan.tsx";

const words = speak(
  {
    title: "Upgrade from files",
    verb: "Upgrade",
    gone: "Stack not found",
    busy: "Wait until the last upgrade is finished or rolled back",
    says: "Services that differ from the files are upgraded, and new ones are added.",
    kept: "The old containers are kept until you finish the upgrade, and return if it fails. If a file has an error, nothing changes.",
  },
  {
    title: "从文件升级",
    verb: "升级",
    gone: "没有这个应用栈",
    busy: "请等待上一次升级完成或回滚结束",
    says: "与文件不一致的服务将被升级，新的服务将被添加。",
    kept: "旧容器会保留到你完成升级为止，升级失败时会自动恢复。如果文件有错误，则不会有任何更改。",
  },
);

export default function UpgradeStack({ params }: PageProps) {
  const stack = store.value?.row("environments", params["stackId"]);
  return (
    <Known type="environment" lists={["environments"]}>
      {() => (stack ? <Form key={stack.id} stack={stack} /> : <p class="empty">{words.gone}</p>)}
    </Known>
  );
}

function Form({ stack }: { stack: Environment }) {
  const draft = useDraft<StackFiles>(`${store.value?.projectId}/stack/${stack.id}`, {
    dockerCompose: stack.dockerCompose ?? "",
    rancherCompose: stack.rancherCompose ?? "",
    variables: Object.entries(stack.environment ?? {}),
  });
  const href = inEnvironment(`apps/stacks/${stack.id}`);
  const { upgrade } = stack.actions;
  const hasFile = draft.value.dockerCompose.trim() !== "";
  // Not the whole rows: those of a service that fails change all the time.
  const services = store.value?.where("services", "environmentId", stack.id) ?? [];
  const version = JSON.stringify(services.map((each) => [each.name, each.scale, each.launchConfig]));
  // The cluster keeps the variables that a request lacks, so those that were taken out of the form are sent empty.
  const emptied = Object.keys(stack.environment ?? {}).map((name) => [name, ""] as const);
  const [abandonData, setAbandonData] = useState<readonly string[]>([]);
  const files = bodyOf({ ...draft.value, variables: [...emptied, ...draft.value.variables] });
  const body = { ...files, abandonData, releaseKey: "pages", keepOld: true };
  const planned = usePlan(hasFile ? upgrade : undefined, body, version);
  const action = useSending(body, async () => {
    if (!(await planned.apply())) return;
    draft.drop();
    go(href);
  });
  return (
    <LongForm
      title={words.title}
      parent={{ href, label: stack.name ?? stack.id }}
      verb={words.verb}
      action={action}
      why={!upgrade ? words.busy : hasFile ? planned.why : fileWords.needsFile}
      draft={draft}
      aside={
        <>
          {!planned.plan && <p>{words.says}</p>}
          <Plan planned={planned} said={action[1]} stackName={stack.name ?? ""} />
          <AbandonData error={planned.error} value={abandonData} onChange={setAbandonData} />
          <p class="soft">{words.kept}</p>
        </>
      }
    >
      <FileFields value={draft.value} onChange={draft.change} error={action[1]} found={planned.error} />
    </LongForm>
  );
}
