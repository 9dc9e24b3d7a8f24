/** The inputs for how a service is reached and what its name leads to.  All of them change without new containers. */
import { isExternal } from "../api/services.ts";
import type { Service } from "../api/types.ts";
import { schemas } from "../context.ts";
import { TextField } from "../parts/form.tsx";
import { Flag, Lines } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { DomainsField } from "./domains.tsx";
import { type Config, configOf, formOf, type Health } from "./form.ts";

export const reachWords = speak(
  {
    title: "Domains, stable address and selectors",
    stable: "Stable address",
    stableHint: "Its name has one address, which stays when containers are replaced.",
    selectorLink: "Link to services with these labels",
    selectorContainer: "Lead to containers with these labels too",
    addresses: "Points to",
    addressesHint: "IPv4 addresses, one per line; or one host name.",
    healthPort: "Health check port",
    healthPortHint: "Only load balancers make it; empty: no check",
    healthPath: "Health check path",
  },
  {
    title: "域名、固定地址与选择器",
    stable: "固定地址",
    stableHint: "其名称只对应一个地址，容器被替换时地址不变。",
    selectorLink: "链接带有这些标签的服务",
    selectorContainer: "同时指向带有这些标签的容器",
    addresses: "指向",
    addressesHint: "IPv4 地址，每行一个；或一个主机名。",
    healthPort: "健康检查的端口",
    healthPortHint: "仅由负载均衡器执行；不填则不检查",
    healthPath: "健康检查的路径",
  },
);
const words = reachWords;

export interface Reach {
  readonly domains: readonly string[];
  readonly assignServiceIpAddress: boolean;
  readonly selectorLink: string;
  readonly selectorContainer: string;
  /** Of an external service: addresses, or a host name. */
  readonly addresses: readonly string[];
  readonly health: Health;
}

const checkOf = (service: Service | null): Config =>
  service && isExternal(service) && service.healthCheck ? { healthCheck: service.healthCheck } : {};

/** Return what the inputs show of a service, or of none. */
export const reachOf = (service: Service | null): Reach => ({
  domains: service?.domains ?? [],
  assignServiceIpAddress: service?.assignServiceIpAddress ?? false,
  selectorLink: service?.selectorLink ?? "",
  selectorContainer: service?.selectorContainer ?? "",
  addresses: service && isExternal(service) ? (service.externalIpAddresses ?? [service.hostname ?? ""]) : [],
  health: formOf(checkOf(service)).health,
});

export const entriesOf = (lines: readonly string[]): string[] => lines.flatMap((line) => line.match(/[^\s,]+/g) ?? []);

/** Return the fields of the API for some of the inputs.  A health check keeps what `old` has and they do not show. */
export function reachFields({ domains, addresses, health, ...rest }: Partial<Reach>, old: Service | null) {
  const [first = "", ...others] = entriesOf(addresses ?? []);
  const isName = others.length === 0 && !/^[\d.]*$/.test(first);
  return {
    ...rest,
    ...(domains && { domains: entriesOf(domains) }),
    ...(addresses && { hostname: isName ? first : null, externalIpAddresses: isName ? null : entriesOf(addresses) }),
    ...(health && { healthCheck: configOf(checkOf(old), { health })["healthCheck"] ?? null }),
  };
}

interface Props {
  /** Of the service: it decides which inputs there are. */
  readonly type: string;
  readonly value: Reach;
  readonly change: (patch: Partial<Reach>) => void;
  readonly error: Error | null;
}

export function ReachFields({ type, value, change, error }: Props) {
  const has = (name: string) => name in (schemas.value?.get(type)?.resourceFields ?? {});
  const input = <K extends keyof Reach>(name: K) => ({
    name,
    error,
    value: value[name],
    onChange: (next: Reach[K]) => change({ [name]: next }),
  });
  return (
    <>
      {type === "externalService" && <External type={type} value={value} change={change} error={error} />}
      {has("domains") && <DomainsField {...input("domains")} />}
      {has("vip") && <Flag {...input("assignServiceIpAddress")} label={words.stable} hint={words.stableHint} />}
      {has("selectorLink") && (
        <TextField
          {...input("selectorLink")}
          label={words.selectorLink}
          placeholder={common.example("tier=db")}
          isMono
        />
      )}
      {has("selectorContainer") && (
        <TextField
          {...input("selectorContainer")}
          label={words.selectorContainer}
          placeholder={common.example("role=worker")}
          isMono
        />
      )}
    </>
  );
}

function External({ value: { addresses, health }, change, error }: Props) {
  return (
    <>
      <Lines
        label={words.addresses}
        hint={words.addressesHint}
        name={addresses.length > 1 || /^[\d.]+$/.test(addresses[0] ?? "") ? "externalIpAddresses" : "hostname"}
        error={error}
        placeholder={common.example("db.example.com")}
        value={addresses}
        onChange={(addresses) => change({ addresses })}
      />
      <div class="fields">
        <TextField
          label={words.healthPort}
          hint={words.healthPortHint}
          name="port"
          type="number"
          error={error}
          value={health.port}
          onChange={(port) => change({ health: { ...health, port } })}
        />
        <TextField
          label={words.healthPath}
          name="requestLine"
          error={error}
          placeholder={common.example("/ping")}
          value={health.request}
          onChange={(request) => change({ health: { ...health, request } })}
        />
      </div>
    </>
  );
}
