/** Makes a load balancer, also as a copy of another one. */
import { countOf } from "../../api/numbers.ts";
import { type Balancer, isBalancer, isGlobal } from "../../api/services.ts";
import type { ServiceConsumeMap } from "../../api/types.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { balancerForm, fieldsOf, listenerPort, publicPorts } from "../../launch/balancer.ts";
import { createService, proposeName } from "../../launch/create.ts";
import { type Config, configOf } from "../../launch/form.ts";
import { DEFAULT_STACK, StackField } from "../../launch/stack-field.tsx";
import { PortNotes } from "../../launch/summary.tsx";
import { Problem, useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, queryId } from "../../router.ts";
import { common } from "../../words/common.ts";
import { servicePath } from "../services/service-menu.tsx";
import { BalancerFields, RulesSummary, whatBalancerLacks } from "./balancer-fields.tsx";
import { words } from "./words.ts";

export default function AddBalancer() {
  const from = queryId("from");
  return (
    <Known type="loadBalancerService" lists={["environments", "services", "certificates"]}>
      {() => (from ? <Copy key={from} id={from} /> : <Form key={queryId("stackId")} original={null} links={[]} />)}
    </Known>
  );
}

function Copy({ id }: { id: string }) {
  const original = store.value?.row("services", id);
  const links = useLoaded<{ data: ServiceConsumeMap[] }>(`${listUrl("serviceconsumemaps")}?serviceId=${id}&limit=-1`);
  if (!original || !isBalancer(original)) return <p class="empty">{words.gone}</p>;
  if (links.error) return <Problem error={links.error} />;
  if (!links.value) return <p class="soft">{common.loading}</p>;
  return <Form original={original} links={links.value.data} />;
}

const draftOf = (original: Balancer | null) => ({
  ...balancerForm(original),
  /** Null: as proposed. */
  stack: null as string | null,
  name: null as string | null,
  scale: String(original?.scale ?? 1),
  isGlobal: original !== null && isGlobal(original),
});
type Draft = ReturnType<typeof draftOf>;

function Form({ original, links }: { original: Balancer | null; links: readonly ServiceConsumeMap[] }) {
  const known = store.value;
  const draft = useDraft(`${known?.projectId}/balancer/${original?.id ?? queryId("stackId")}`, draftOf(original));
  const { value, change } = draft;
  const wished = queryId("stackId") || original?.environmentId;
  const stack = value.stack ?? known?.row("environments", wished)?.name ?? DEFAULT_STACK;
  const name = value.name ?? proposeName(stack, original?.name ?? "lb");
  const ports = publicPorts(value, original, links.length > 0);
  const scale = value.isGlobal ? 1 : countOf(value.scale);
  const action = useAction(async () => {
    const launchConfig = configOf((original?.launchConfig ?? {}) as Config, { ports, isGlobal: value.isGlobal });
    const { description, selectorLink, assignServiceIpAddress } = original ?? {};
    const copied = { description, selectorLink, assignServiceIpAddress };
    const body = { ...copied, ...fieldsOf(value, original), name: name.trim(), scale, launchConfig };
    const targets = links
      .filter((link) => !link.selected)
      .map((link) => ({ serviceId: link.consumedServiceId ?? "", name: "", ports: link.ports }));
    const made = await createService("loadbalancerservices", stack, body, targets);
    draft.drop();
    go(servicePath(made));
  });
  const hosts = (known?.rows("hosts") ?? []).filter((host) => host.state === "active").length;
  const config = { ports: ports.map(listenerPort).map((port) => `${port}:${port}`) };
  return (
    <LongForm
      title={original ? words.copyOf(original.name ?? original.id) : words.add}
      parent={{ href: inEnvironment("apps/stacks"), label: common.stacks }}
      verb={common.create}
      action={action}
      why={!name.trim() ? words.needsName : scale === null ? words.needsScale : whatBalancerLacks(value)}
      draft={draft}
      aside={
        <>
          <p>{words.runs(common.countContainers(value.isGlobal ? hosts : (scale ?? 0)), stack)}</p>
          <RulesSummary form={value} ports={ports} />
          <PortNotes config={config} scale={value.isGlobal ? hosts : (scale ?? 0)} hosts={hosts} />
        </>
      }
    >
      <Basics value={{ ...value, stack, name }} change={change} error={action[1]} />
      <BalancerFields value={value} change={change} error={action[1]} hasLinks={links.length > 0} />
    </LongForm>
  );
}

function Basics(props: { value: Draft; change: (patch: Partial<Draft>) => void; error: Error | null }) {
  const { value, change, error } = props;
  return (
    <>
      <div class="fields">
        <TextField
          label={common.name}
          name="name"
          error={error}
          value={value.name ?? ""}
          onChange={(name) => change({ name })}
        />
        <StackField value={value.stack ?? ""} onChange={(stack) => change({ stack })} error={error} />
        <fieldset disabled={value.isGlobal}>
          <TextField
            label={common.scale}
            name="scale"
            type="number"
            error={error}
            value={value.scale}
            onChange={(scale) => change({ scale })}
          />
        </fieldset>
      </div>
      <Flag label={words.everywhere} value={value.isGlobal} onChange={(isGlobal) => change({ isGlobal })} />
    </>
  );
}
