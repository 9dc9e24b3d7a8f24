/** Makes a service, also as a copy of another one.  Says what will be made before it is. */
import { ApiError } from "../../api/client.ts";
import { countOf } from "../../api/numbers.ts";
import type { Service, ServiceConsumeMap } from "../../api/types.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { createService, proposeName, type Target } from "../../launch/create.ts";
import { type Config, configOf, formOf } from "../../launch/form.ts";
import { whatIsMissing } from "../../launch/missing.ts";
import { nameOfImage } from "../../launch/names.ts";
import { entriesOf, type Reach, ReachFields, reachOf, reachWords } from "../../launch/reach.tsx";
import { type ScheduleDraft, ScheduleFields, scheduleBody, scheduleOf, scheduleWords } from "../../launch/schedule.tsx";
import { DEFAULT_STACK, StackField } from "../../launch/stack-field.tsx";
import { Summary } from "../../launch/summary.tsx";
import { Targets } from "../../launch/targets.tsx";
import { type Part, Unit } from "../../launch/unit.tsx";
import { Problem, useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag, Fold } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, queryId } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { servicePath } from "./service-menu.tsx";

const words = speak(
  {
    title: "Add service",
    copyOf: (name: string) => `Copy of ${name}`,
    gone: "The service to copy is not there any more.",
    scaleHint: "Containers",
    everywhere: "One on each host",
    retainIp: "A container that replaces another on its host gets its address",
    links: "Links",
    linksTitle: "Description, links and addresses",
    linksHint: "Services of the environment find each other by name without links: these are further names.",
    needsScale: "The scale must be a whole number",
    needsName: "Enter a name",
  },
  {
    title: "添加服务",
    copyOf: (name: string) => `${name} 的副本`,
    gone: "要复制的服务已不存在。",
    scaleHint: "容器数量",
    everywhere: "每台主机一个",
    retainIp: "替换同一主机上的容器时沿用其地址",
    links: "链接",
    linksTitle: "描述、链接与地址",
    linksHint: "同一环境中的服务无需链接即可通过名称互相访问：此处可以添加其他名称。",
    needsScale: "容器数量须为整数",
    needsName: "需要填写名称",
  },
);

interface Draft extends Reach {
  /** Null: as proposed. */
  readonly stack: string | null;
  readonly name: string | null;
  readonly description: string;
  readonly scale: string;
  readonly schedule: ScheduleDraft;
  readonly retainIp: boolean;
  readonly links: readonly Target[];
  readonly parts: readonly Part[];
}

const EMPTY: Draft = {
  ...reachOf(null),
  stack: null,
  name: null,
  description: "",
  scale: "1",
  schedule: scheduleOf(null),
  retainIp: false,
  links: [],
  parts: [{ name: "", config: {}, changes: {} }],
};

/** Return the draft of a copy. */
function draftOf(service: Service, links: readonly ServiceConsumeMap[]): Draft {
  const sidekicks = service.secondaryLaunchConfigs as unknown as readonly (Config & { name: string })[];
  return {
    ...EMPTY,
    ...reachOf(service),
    // The original has them.
    domains: [],
    description: service.description ?? "",
    scale: service.schedule ? EMPTY.scale : String(service.scale),
    schedule: scheduleOf(service),
    retainIp: service.retainIp ?? false,
    links: links
      .filter((link) => !link.selected)
      .map((link) => ({ serviceId: link.consumedServiceId ?? "", name: link.name ?? "" })),
    parts: [
      { name: "", config: (service.launchConfig ?? {}) as unknown as Config, changes: {} },
      ...sidekicks.map((config) => ({ name: config.name, config, changes: {} })),
    ],
  };
}

export default function AddService() {
  const from = queryId("from");
  return (
    <Known type="service" lists={["environments", "services"]}>
      {() => (from ? <Copy key={from} id={from} /> : <Form key={queryId("stackId")} first={EMPTY} original={null} />)}
    </Known>
  );
}

function Copy({ id }: { id: string }) {
  const original = store.value?.row("services", id);
  const links = useLoaded<{ data: ServiceConsumeMap[] }>(`${listUrl("serviceconsumemaps")}?serviceId=${id}`);
  if (!original) return <p class="empty">{words.gone}</p>;
  if (links.error) return <Problem error={links.error} />;
  if (!links.value) return <p class="soft">{common.loading}</p>;
  return <Form first={draftOf(original, links.value.data)} original={original} />;
}

/** Return what the API is asked to make; `parts` are the containers of a unit, the first of which has the service's name. */
function bodyOf(value: Draft, parts: readonly Part[], original: Service | null) {
  const [launchConfig = {}, ...sidekicks] = parts.map((part) => configOf(part.config, part.changes));
  return {
    name: parts[0]?.name.trim() ?? "",
    description: value.description,
    scale: countOf(value.scale) ?? 0,
    ...(value.schedule.cron.trim() && { schedule: scheduleBody(value.schedule) }),
    retainIp: value.retainIp,
    domains: entriesOf(value.domains),
    assignServiceIpAddress: value.assignServiceIpAddress,
    selectorLink: value.selectorLink.trim() || null,
    selectorContainer: value.selectorContainer.trim() || null,
    ...(original?.metadata && { metadata: original.metadata }),
    ...(original?.networks && { networks: original.networks }),
    ...(original?.dependsOn && { dependsOn: original.dependsOn }),
    launchConfig,
    secondaryLaunchConfigs: sidekicks.map((each, at) => ({ ...each, name: parts[at + 1]?.name.trim() })),
  };
}

function whatServiceLacks(parts: readonly Part[], scale: string): string | null {
  if (parts.some((part) => !part.name.trim())) return words.needsName;
  return countOf(scale) === null ? words.needsScale : null;
}

function Form({ first, original }: { first: Draft; original: Service | null }) {
  const known = store.value;
  const draft = useDraft(`${known?.projectId}/service/${original?.id ?? queryId("stackId")}`, first);
  const { value, change } = draft;
  const wished = queryId("stackId") || original?.environmentId;
  const stack = value.stack ?? known?.row("environments", wished)?.name ?? DEFAULT_STACK;
  const main = value.parts[0] as Part;
  const form = formOf(main.config, main.changes);
  const name = value.name ?? proposeName(stack, original?.name ?? nameOfImage(form.image));
  const parts = value.parts.map((part, at) => (at === 0 ? { ...part, name } : part));
  const body = bodyOf(value, parts, original);
  const action = useAction(async () => {
    const made = await createService("services", stack, body, value.links);
    draft.drop();
    go(servicePath(made));
  });
  const props = { value: { ...value, stack, name }, change, error: action[1] };
  const sidekicks = parts.slice(1).map((part) => part.name);
  return (
    <LongForm
      title={original ? words.copyOf(original.name ?? original.id) : words.title}
      parent={{ href: inEnvironment("apps/stacks"), label: common.stacks }}
      verb={common.create}
      action={action}
      why={whatIsMissing(parts) ?? whatServiceLacks(parts, value.scale)}
      draft={draft}
      aside={
        <Summary
          {...body}
          stack={stack}
          config={body.launchConfig}
          sidekicks={sidekicks}
          unsaid={value.links.length > 0 ? ["links"] : []}
        />
      }
    >
      <Unit
        parts={parts}
        onChange={(parts) => change({ parts })}
        error={action[1]}
        groups={
          <>
            <Reached {...props} />
            <Scheduled {...props} />
            <More {...props} />
          </>
        }
      >
        <Basics {...props} isGlobal={form.isGlobal} />
      </Unit>
    </LongForm>
  );
}

interface FieldsProps {
  readonly value: Draft;
  readonly change: (patch: Partial<Draft>) => void;
  readonly error: Error | null;
}

function Basics({ value, change, error, isGlobal }: FieldsProps & { isGlobal: boolean }) {
  return (
    <div class="fields">
      <TextField
        label={common.name}
        name="name"
        error={error}
        value={value.name ?? ""}
        onChange={(name) => change({ name })}
      />
      <StackField value={value.stack ?? ""} onChange={(stack) => change({ stack })} error={error} />
      <TextField
        label={common.scale}
        name="scale"
        type="number"
        error={error}
        hint={isGlobal ? words.everywhere : words.scaleHint}
        value={value.scale}
        onChange={(scale) => change({ scale })}
      />
    </div>
  );
}

function Reached(props: FieldsProps) {
  const { value, error } = props;
  const stable = value.assignServiceIpAddress && reachWords.stable;
  const says = [...value.domains, stable, value.selectorLink, value.selectorContainer].filter(Boolean).join(", ");
  return (
    <Fold
      title={reachWords.title}
      says={says}
      isOpen={error instanceof ApiError && (error.field ?? "") in reachOf(null)}
    >
      <ReachFields type="service" {...props} />
    </Fold>
  );
}

function Scheduled({ value, change, error }: FieldsProps) {
  const isWrong = error instanceof ApiError && error.field === "schedule";
  return (
    <Fold title={scheduleWords.title} says={value.schedule.cron} isOpen={isWrong}>
      <ScheduleFields value={value.schedule} onChange={(schedule) => change({ schedule })} error={error} />
    </Fold>
  );
}

function More({ value, change, error }: FieldsProps) {
  const says = [value.links.length > 0 ? String(value.links.length) : "", value.description].filter(Boolean).join(", ");
  const isWrong = error instanceof ApiError && ["serviceLinks", "description"].includes(error.field ?? "");
  return (
    <Fold title={words.linksTitle} says={says} isOpen={isWrong}>
      <TextField
        label={common.description}
        name="description"
        error={error}
        value={value.description}
        onChange={(description) => change({ description })}
      />
      <Flag
        label={words.retainIp}
        name="retainIp"
        error={error}
        value={value.retainIp}
        onChange={(retainIp) => change({ retainIp })}
      />
      <Targets
        label={words.links}
        hint={words.linksHint}
        hasNames
        error={error}
        value={value.links}
        onChange={(links) => change({ links })}
      />
    </Fold>
  );
}
