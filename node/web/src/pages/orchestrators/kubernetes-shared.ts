/** What the pages of Kubernetes share: the namespace, and what the user may do in it. */
import { post } from "../../api/client.ts";
import type { Rule } from "../../api/kubernetes.ts";
import { orchestration, schemas } from "../../context.ts";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { speak } from "../../words/index.ts";
import { kubeUrl, queryName } from "./proxy.ts";
import { allHosts, hasApi, isReady } from "./start.tsx";

export const kubeWords = speak(
  { apply: "Apply YAML", namespace: "Namespace", shell: "Shell" },
  { apply: "应用 YAML", namespace: "命名空间", shell: "命令行" },
);

export const ALL = "*";
/** Nothing stands for all. */
export const chosenNamespace = (): string => queryName("namespace", "default");

/** Ask Kubernetes what the user may do.  In a namespace that does not exist, the rules are those that hold in all. */
export function useRules(): readonly Rule[] {
  const namespace = chosenNamespace() || "no-such-namespace";
  const url = kubeUrl("apis/authorization.k8s.io/v1/selfsubjectrulesreviews");
  const ask = () => post<{ status: { resourceRules: Rule[] } }>(url, { spec: { namespace } });
  const ready = allHosts().filter(isReady).length;
  const isUp = orchestration.value === "kubernetes" && allHosts().some(hasApi);
  const { value } = useLoaded(isUp ? `${url} ${namespace}` : undefined, [schemas.value, ready, useTurn(20_000)], ask);
  return value?.status.resourceRules ?? [];
}
