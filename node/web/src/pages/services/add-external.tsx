/** Makes an external service, also as a copy: a name for something outside the cluster. */
import { inEnvironment, store } from "../../context.ts";
import { createService, proposeName } from "../../launch/create.ts";
import { entriesOf, ReachFields, reachFields, reachOf } from "../../launch/reach.tsx";
import { DEFAULT_STACK, StackField } from "../../launch/stack-field.tsx";
import { useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, queryId } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { servicePath } from "./service-menu.tsx";

const words = speak(
  {
    title: "Add external service",
    needsName: "Enter a name",
    needsTarget: "Enter an address or a hostname",
    says: (name: string, stack: string, targets: string) =>
      `In the stack ${stack}, the name ${name} leads to ${targets}.`,
    uses: "It has no containers. Links, aliases and load balancers lead to it as to any other service.",
  },
  {
    title: "添加外部服务",
    needsName: "需要填写名称",
    needsTarget: "需要填写地址或主机名",
    says: (name: string, stack: string, targets: string) => `在应用栈 ${stack} 中，名称 ${name} 指向 ${targets}。`,
    uses: "它没有容器。链接、别名和负载均衡器可以像指向其他服务一样指向它。",
  },
);

export default function AddExternal() {
  return (
    <Known type="externalService" lists={["environments", "services"]}>
      {() => <Form key={queryId("from") || queryId("stackId")} />}
    </Known>
  );
}

function Form() {
  const known = store.value;
  const original = known?.row("services", queryId("from")) ?? null;
  const wished = known?.row("environments", queryId("stackId") || original?.environmentId)?.name ?? DEFAULT_STACK;
  const draft = useDraft(`${known?.projectId}/external/${original?.id ?? queryId("stackId")}`, {
    ...reachOf(original),
    domains: [] as readonly string[],
    stack: wished,
    name: original ? proposeName(wished, original.name ?? "") : "",
  });
  const { value, change } = draft;
  const { name, stack, addresses, health, domains } = value;
  const action = useAction(async () => {
    const copied = original && { description: original.description, launchConfig: original.launchConfig };
    const body = { ...copied, name: name.trim(), ...reachFields({ addresses, health, domains }, original) };
    const made = await createService("externalservices", stack, body, []);
    draft.drop();
    go(servicePath(made));
  });
  const error = action[1];
  const targets = entriesOf(addresses).join(", ");
  const why = !name.trim() ? words.needsName : !targets ? words.needsTarget : null;
  return (
    <LongForm
      title={words.title}
      parent={{ href: inEnvironment("apps/stacks"), label: common.stacks }}
      verb={common.create}
      action={action}
      why={why}
      draft={draft}
      aside={
        <>
          {why === null && <p>{words.says(name, stack, targets)}</p>}
          <p class="soft">{words.uses}</p>
        </>
      }
    >
      <div class="fields">
        <TextField label={common.name} name="name" error={error} value={name} onChange={(name) => change({ name })} />
        <StackField value={stack} onChange={(stack) => change({ stack })} error={error} />
      </div>
      <ReachFields type="externalService" value={value} change={change} error={error} />
    </LongForm>
  );
}
