/** A stack's domains by service, with the requests and errors that the built-in balancer has counted for each. */
import { isBuiltIn, mayHaveDomains } from "../../api/services.ts";
import type { Service } from "../../api/types.ts";
import { listUrl, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { State } from "../../parts/state.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatNumber, speak } from "../../words/index.ts";
import { DomainLink } from "../services/service-domains.tsx";

const words = speak(
  {
    domains: "Domains",
    requests: "Requests",
    errors: "Errors (5xx)",
    counted: (answered: number, all: number) => `Counted by ${answered} of ${all} balancers, since their last reload.`,
  },
  {
    domains: "域名",
    requests: "请求",
    errors: "错误（5xx）",
    counted: (answered: number, all: number) => `由 ${all} 个负载均衡器中的 ${answered} 个自上次重载起统计。`,
  },
);

/** The part of a balancer's link `status` that is shown here. */
interface Status {
  readonly containers: number;
  readonly answered: number;
  readonly services: readonly { serviceId: string; requests: number; errors: number }[];
}

const POLL_INTERVAL = 5000;

const domainsOf = (service: Service) => store.value?.where("domains", "serviceId", service.id) ?? [];

export function StackDomains({ services }: { services: readonly Service[] }) {
  const rows = services.filter((each) => mayHaveDomains(each) && domainsOf(each).length > 0);
  const balancer = rows.length > 0 ? store.value?.rows("services").find(isBuiltIn) : undefined;
  const url = balancer && `${listUrl("loadbalancerservices")}/${balancer.id}/status`;
  const { value, error } = useLoaded<Status>(url, [useTurn(POLL_INTERVAL)]);
  if (rows.length === 0) return null;
  return (
    <>
      <Table label={words.domains} name="domains-" rows={rows} columns={columns(value)} keyOf={(row) => row.id} />
      <Problem error={error} />
      {value && <p class="soft">{words.counted(value.answered, value.containers)}</p>}
    </>
  );
}

const columns = (status: Status | null): readonly Column<Service>[] => [
  {
    id: "domains",
    head: words.domains,
    class: "main",
    cell: (row) =>
      domainsOf(row).map((domain) => (
        <div key={domain.id} class="line">
          <DomainLink row={domain} /> <State row={domain} says />
        </div>
      )),
  },
  { id: "service", head: common.service, cell: (row) => row.name },
  ...(["requests", "errors"] as const).map((id) => ({
    id,
    head: words[id],
    cell: (row: Service) => {
      const count = status?.services.find((each) => each.serviceId === row.id)?.[id];
      return (
        <span class={id === "errors" && count ? "bad" : ""}>{count === undefined ? "–" : formatNumber(count)}</span>
      );
    },
  })),
];
