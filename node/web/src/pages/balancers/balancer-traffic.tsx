/** The rules of a load balancer, and what its containers tell of requests and targets. */
import type { Balancer } from "../../api/services.ts";
import type { PortRule } from "../../api/types.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { listenerOf, listenerPort } from "../../launch/balancer.ts";
import { Problem } from "../../parts/action.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import type { Tone } from "../../parts/state.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatNumber } from "../../words/index.ts";
import { Domains } from "../services/service-domains.tsx";
import { ServiceLink } from "../services/service-links.tsx";
import { words } from "./words.ts";

const COUNTS = ["requests", "errors", "connections"] as const;
type Counts = Readonly<Record<(typeof COUNTS)[number], number>>;

interface Target extends Counts {
  readonly target: string;
  readonly state: "up" | "draining" | "down";
  readonly serviceId: string | null;
  readonly instanceId: string | null;
  readonly instanceName: string | null;
}

/** The link `status` of a balancer. */
interface Status extends Counts {
  readonly containers: number;
  readonly answered: number;
  readonly targets: readonly Target[];
}

const ASK_EVERY = 3000;
const TONES: Readonly<Record<Target["state"], Tone>> = { up: "good", draining: "busy", down: "bad" };

export function Traffic({ service }: { service: Balancer }) {
  const { value, error } = useLoaded<Status>(`${listUrl("loadbalancerservices")}/${service.id}/status`, [
    service,
    useTurn(ASK_EVERY),
  ]);
  return (
    <>
      {service.builtIn ? <Domains service={service} /> : <Rules service={service} />}
      <h2 class="section">{words.targets}</h2>
      <Problem error={error} />
      {value && value.answered < value.containers && (
        <p class="note section">{words.answered(value.answered, value.containers)}</p>
      )}
      {value && value.answered > 0 && <Totals status={value} />}
      {!value && !error && <p class="soft">{common.loading}</p>}
      {value && (value.answered > 0 || value.containers === 0) && (
        <Table
          label={words.targets}
          name="targets-"
          rows={value.targets}
          columns={targetColumns(service)}
          keyOf={(row) => row.target}
          empty={<p class="empty">{value.containers === 0 ? words.notRunning : words.noTargets}</p>}
        />
      )}
    </>
  );
}

function Totals({ status }: { status: Status }) {
  return (
    <dl class="facts card">
      {COUNTS.map((name) => (
        <div key={name}>
          <dt>{words[name]}</dt>
          <dd class={name === "errors" && status.errors > 0 ? "count bad" : "count"}>{formatNumber(status[name])}</dd>
        </div>
      ))}
      <div>
        <dt>{words.counted}</dt>
        <dd class="soft">{words.since}</dd>
      </div>
    </dl>
  );
}

const targetColumns = (service: Balancer): readonly Column<Target>[] => [
  {
    id: "target",
    head: words.target,
    class: "main",
    cell: ({ instanceId, instanceName, target }) =>
      instanceId ? <a href={inEnvironment(`infra/containers/${instanceId}`)}>{instanceName ?? target}</a> : target,
  },
  {
    id: "state",
    head: common.state,
    // The worst come first.
    by: (row) => row.state,
    cell: (row) => (
      <span class={`state is-${TONES[row.state]}`}>
        <i class="post" aria-hidden="true" />
        <span>{words[row.state]}</span>
      </span>
    ),
  },
  {
    id: "service",
    head: common.service,
    cell: (row) => row.serviceId && <ServiceLink id={row.serviceId} stackId={service.environmentId} />,
  },
  { id: "address", head: common.address, by: (row) => row.target, cell: (row) => <code>{row.target}</code> },
  ...COUNTS.map((id) => ({
    id,
    head: words[id],
    isNumber: true,
    by: (row: Target) => row[id],
    cell: (row: Target) => formatNumber(row[id]),
  })),
];

function Rules({ service }: { service: Balancer }) {
  const rules = service.portRules ?? [];
  const open = new Set(service.launchConfig?.ports?.map(listenerPort));
  const ids = [service.defaultCertificateId ?? [], service.certificateIds ?? []].flat();
  const names = ids.map((id) => store.value?.row("certificates", id)?.name ?? id);
  const columns: readonly Column<PortRule>[] = [
    { id: "listener", head: words.listener, class: "main", cell: (row) => <code>{listenerOf(row)}</code> },
    { id: "access", head: words.access, cell: (row) => (open.has(row.sourcePort) ? words.public : words.inside) },
    {
      id: "target",
      head: words.target,
      cell: ({ serviceId, selector }) =>
        serviceId ? <ServiceLink id={serviceId} stackId={service.environmentId} /> : <code>{selector}</code>,
    },
    { id: "port", head: words.targetPort, cell: (row) => `${row.targetPort}${row.sendProxy ? " (PROXY)" : ""}` },
    { id: "priority", head: words.priority, cell: (row) => row.priority },
  ];
  return (
    <>
      <Table
        label={words.rules}
        name="rules-"
        rows={rules}
        columns={columns}
        keyOf={(row) => String(rules.indexOf(row))}
        empty={<p class="empty">{words.noRules}</p>}
      />
      <p class="soft section">
        {names.length > 0 && `${words.served(names.join(", "))} `}
        {service.loadBalancerConfig?.lbCookieStickinessPolicy && `${words.stickyHint} `}
        {service.loadBalancerConfig?.haproxyConfig && words.hasCustom}
      </p>
    </>
  );
}
