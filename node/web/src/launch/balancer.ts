/** What the form of a load balancer shows, and how its changes become fields of the API.  Pure. */
import { amountOf, countOf } from "../api/numbers.ts";
import type { LoadBalancerService, PortRule } from "../api/types.ts";

export interface RuleForm {
  readonly protocol: string;
  readonly hostname: string;
  readonly sourcePort: string;
  readonly path: string;
  /** The id of a service, or `BY_LABELS`. */
  readonly target: string;
  readonly selector: string;
  readonly targetPort: string;
  readonly priority: string;
  readonly sendProxy: boolean;
}

export interface BalancerForm {
  readonly rules: readonly RuleForm[];
  readonly isInternal: boolean;
  readonly defaultCertificateId: string;
  readonly certificateIds: readonly string[];
  readonly isSticky: boolean;
  readonly global: string;
  readonly defaults: string;
}

type Balancer = Pick<
  LoadBalancerService,
  "certificateIds" | "defaultCertificateId" | "launchConfig" | "loadBalancerConfig" | "portRules"
>;

export const BY_LABELS = "@";
export const NEW_RULE: RuleForm = {
  protocol: "http",
  hostname: "",
  sourcePort: "",
  path: "",
  target: "",
  selector: "",
  targetPort: "",
  priority: "",
  sendProxy: false,
};
/** As `node lb create --sticky` sets it. */
const COOKIE = { cookie: "corral-lb", mode: "insert", indirect: true, nocache: true };

export const isHttp = (rule: { readonly protocol: string }): boolean => rule.protocol.startsWith("http");
export const endsTls = (rule: { readonly protocol: string }): boolean => ["https", "tls"].includes(rule.protocol);

/** Return the ports of a rule; those that are left empty are the usual ones, if there are any. */
export function portsOf(rule: RuleForm): readonly [source: string, target: string] {
  const source = rule.sourcePort.trim() || (isHttp(rule) ? (endsTls(rule) ? "443" : "80") : "");
  return [source, rule.targetPort.trim() || (isHttp(rule) ? "80" : source)];
}

/** Whether a rule has its ports and its target; the API knows all other faults. */
export const isComplete = (rule: RuleForm): boolean =>
  portsOf(rule).every((port) => countOf(port) !== null) &&
  (rule.target === BY_LABELS ? rule.selector.trim() : rule.target) !== "";

const ruleForm = (rule: PortRule): RuleForm => ({
  protocol: rule.protocol,
  hostname: rule.hostname ?? "",
  sourcePort: String(rule.sourcePort),
  path: rule.path ?? "",
  target: rule.serviceId ?? BY_LABELS,
  selector: rule.selector ?? "",
  targetPort: String(rule.targetPort),
  priority: String(rule.priority ?? ""),
  sendProxy: rule.sendProxy,
});

/** Return a rule as the API takes it. */
export function ruleOf(rule: RuleForm) {
  const [source, target] = portsOf(rule);
  return {
    protocol: rule.protocol,
    hostname: (isHttp(rule) && rule.hostname.trim()) || null,
    sourcePort: countOf(source) ?? 0,
    path: (isHttp(rule) && rule.path.trim()) || null,
    serviceId: rule.target === BY_LABELS ? null : rule.target,
    selector: rule.target === BY_LABELS ? rule.selector.trim() : null,
    targetPort: countOf(target) ?? 0,
    priority: rule.priority.trim() ? amountOf(rule.priority) : null,
    sendProxy: rule.sendProxy,
  };
}

/** Return what the form shows of a balancer, or of none. */
export function balancerForm(old: Balancer | null): BalancerForm {
  const rules = old?.portRules ?? [];
  const custom = old?.loadBalancerConfig?.haproxyConfig;
  const listens = rules.length > 0 || !!old?.launchConfig?.expose?.length;
  return {
    rules: old ? rules.map(ruleForm) : [NEW_RULE],
    isInternal: listens && !old?.launchConfig?.ports?.length,
    defaultCertificateId: old?.defaultCertificateId ?? "",
    certificateIds: old?.certificateIds ?? [],
    isSticky: !!old?.loadBalancerConfig?.lbCookieStickinessPolicy,
    global: custom?.global ?? "",
    defaults: custom?.defaults ?? "",
  };
}

/** Return the fields that change without new containers.  A cookie keeps the settings that it has. */
export function fieldsOf(form: BalancerForm, old: Balancer | null) {
  const policy = old?.loadBalancerConfig?.lbCookieStickinessPolicy ?? COOKIE;
  // The API shows null for what a cookie lacks, and does not take that for a new balancer.
  const cookie = Object.fromEntries(Object.entries(policy).filter(([, value]) => value !== null));
  return {
    portRules: form.rules.map(ruleOf),
    defaultCertificateId: form.defaultCertificateId || null,
    certificateIds: form.certificateIds,
    loadBalancerConfig: {
      haproxyConfig: { global: form.global, defaults: form.defaults },
      lbCookieStickinessPolicy: form.isSticky ? cookie : null,
    },
  };
}

/** Return the port on which an entry of `ports` listens: `[address:]port[:target][/tcp]`. */
export const listenerPort = (entry: string): number =>
  Number(entry.replace(/\/.*/, "").split(":").slice(-2).find(Boolean));

/**
 * Return the `ports` of the launchConfig, which say what is public.  A port stays as it is, unless "internal" is changed.
 * It closes with its last rule, except if the balancer has links: they use all ports.
 */
export function publicPorts(form: BalancerForm, old: Balancer | null, hasLinks: boolean): readonly string[] {
  const entries = old?.launchConfig?.ports ?? [];
  const before = new Set(old?.portRules?.map((rule) => rule.sourcePort));
  const wanted = new Map(form.rules.map(ruleOf).map((rule) => [rule.sourcePort, isHttp(rule) ? "" : "/tcp"]));
  if (form.isInternal) return [];
  const kept = entries.filter((each) => hasLinks || wanted.has(listenerPort(each)) || !before.has(listenerPort(each)));
  const hidden = balancerForm(old).isInternal
    ? []
    : [...before, ...(old?.launchConfig?.expose ?? []).map(listenerPort)];
  const known = new Set([...entries.map(listenerPort), ...hidden]);
  return [...kept, ...[...wanted].filter(([port]) => port && !known.has(port)).map(([port, end]) => `${port}${end}`)];
}

/** `https://shop.example.com:443/api`, or `tcp://*:5432`. */
export const listenerOf = (rule: Pick<PortRule, "hostname" | "sourcePort" | "path"> & { protocol: string }): string =>
  `${rule.protocol}://${rule.hostname ?? "*"}:${rule.sourcePort}${rule.path ?? ""}`;
