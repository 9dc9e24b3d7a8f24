/** Makes an alias: a name that stands for other services. */
import { inEnvironment, store } from "../../context.ts";
import { createService, type Target } from "../../launch/create.ts";
import { DEFAULT_STACK, StackField } from "../../launch/stack-field.tsx";
import { Targets } from "../../launch/targets.tsx";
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
    title: "Add alias",
    targets: "Target services",
    targetsHint: "It answers with the addresses of the containers of all these services.",
    needsName: "Enter a name",
    needsTarget: "Choose a service",
    says: (name: string, stack: string) => (
      <>
        In the stack <b>{stack}</b>, the name <b class="mono">{name}</b> leads to:
      </>
    ),
    elsewhere: (name: string) => (
      <>
        Services of other stacks say <b class="mono">{name}</b>.
      </>
    ),
  },
  {
    title: "添加别名",
    targets: "指向",
    targetsHint: "解析结果为所有这些服务的容器地址。",
    needsName: "需要填写名称",
    needsTarget: "请选择服务",
    says: (name: string, stack: string) => (
      <>
        在应用栈 <b>{stack}</b> 中，名称 <b class="mono">{name}</b> 指向：
      </>
    ),
    elsewhere: (name: string) => (
      <>
        其他应用栈的服务使用 <b class="mono">{name}</b>。
      </>
    ),
  },
);

interface Draft {
  readonly stack: string | null;
  readonly name: string;
  readonly description: string;
  readonly targets: readonly Target[];
}

const EMPTY: Draft = { stack: null, name: "", description: "", targets: [] };

export default function AddAlias() {
  return (
    <Known type="dnsService" lists={["environments", "services"]}>
      {() => <Form key={queryId("stackId")} />}
    </Known>
  );
}

function Form() {
  const known = store.value;
  const draft = useDraft(`${known?.projectId}/alias/${queryId("stackId")}`, EMPTY);
  const { value, change } = draft;
  const stack = value.stack ?? known?.row("environments", queryId("stackId"))?.name ?? DEFAULT_STACK;
  const action = useAction(async () => {
    const body = { name: value.name.trim(), ...(value.description && { description: value.description }) };
    const made = await createService("dnsservices", stack, body, value.targets);
    draft.drop();
    go(servicePath(made));
  });
  const error = action[1];
  const targets = value.targets.flatMap((target) => known?.row("services", target.serviceId) ?? []);
  const why = !value.name.trim() ? words.needsName : targets.length === 0 ? words.needsTarget : null;
  return (
    <LongForm
      title={words.title}
      parent={{ href: inEnvironment("apps/stacks"), label: common.stacks }}
      verb={common.create}
      action={action}
      why={why}
      draft={draft}
      aside={
        why === null && (
          <>
            <p>{words.says(value.name, stack)}</p>
            <ul>
              {targets.map((service) => (
                <li key={service.id}>
                  {known?.row("environments", service.environmentId)?.name}/<b>{service.name}</b>
                </li>
              ))}
            </ul>
            <p class="soft">{words.elsewhere(`${value.name}.${stack}`)}</p>
          </>
        )
      }
    >
      <div class="fields">
        <TextField
          label={common.name}
          name="name"
          error={error}
          value={value.name}
          onChange={(name) => change({ name })}
          isRequired
        />
        <StackField value={stack} onChange={(stack) => change({ stack })} error={error} />
      </div>
      <Targets
        label={words.targets}
        hint={words.targetsHint}
        error={error}
        value={value.targets}
        onChange={(targets) => change({ targets })}
      />
      <TextField
        label={common.description}
        name="description"
        error={error}
        value={value.description}
        onChange={(description) => change({ description })}
      />
    </LongForm>
  );
}
