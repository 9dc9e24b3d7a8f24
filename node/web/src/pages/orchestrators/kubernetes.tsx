/** What runs in the environment's Kubernetes, in one namespace or in all: `?namespace=default`. */
import { accepted, remove } from "../../api/client.ts";
import { nameOf } from "../../api/hosts.ts";
import {
  allows,
  type Claim,
  type Item,
  imagesOf,
  type KubeEvent,
  type KubeService,
  type Pod,
  pathOf,
  phaseLook,
  podLook,
  type Rule,
  WORKLOADS,
  type Workload,
  workloadLook,
} from "../../api/kubernetes.ts";
import { Counter } from "../../parts/scale.tsx";
import type { Column } from "../../parts/table.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { Connect } from "./connect.tsx";
import { ALL, chosenNamespace, kubeWords, useRules } from "./kubernetes-shared.ts";
import { age, List, Ports, pageOf, state, text } from "./lists.tsx";
import { kubeUrl, readAgain, usePolled } from "./proxy.ts";
import { allHosts, isReady, Only, Started } from "./start.tsx";

const words = speak(
  {
    all: "All namespaces",
    workloads: "Workloads",
    pods: "Pods",
    claims: "Volume claims",
    events: "Events",
    namespaces: "Namespaces",
    kind: "Kind",
    restarts: "Restarts",
    size: "Size",
    seen: "Last seen",
    object: "Object",
    cut: (n: number) => `Only the first ${n} are listed. Choose a namespace, or use kubectl.`,
    noWorkloads: "No workloads here. Apply YAML, or connect kubectl.",
    workload: "Its pods go with it.",
    Pod: "If it belongs to a workload, another pod takes its place.",
    Service: "Its address and its ports stop answering. The pods stay.",
    PersistentVolumeClaim: "The data in its volume may be deleted with it, for good.",
    Namespace: "All that is in it is deleted for good: workloads, secrets, and volume claims with their data.",
  },
  {
    all: "所有命名空间",
    workloads: "工作负载",
    pods: "容器组",
    claims: "卷声明",
    events: "事件",
    namespaces: "命名空间",
    kind: "类型",
    restarts: "重启次数",
    size: "容量",
    seen: "最近发生",
    object: "对象",
    cut: (n: number) => `仅列出前 ${n} 项。请选择命名空间，或使用 kubectl。`,
    noWorkloads: "这里没有工作负载。请应用 YAML，或连接 kubectl。",
    workload: "其容器组将一并删除。",
    Pod: "如果它属于某个工作负载，会有新的容器组接替它。",
    Service: "其地址和端口将不再响应，容器组会保留。",
    PersistentVolumeClaim: "卷中的数据可能随之永久删除。",
    Namespace: "其中的所有内容将被永久删除：工作负载、密文、卷声明及其数据。",
  },
);

const MOST = 1000;
type Listed<T> = { kind: string; items: T[]; metadata: { continue?: string } };

function useItems<T extends Item>(kinds: readonly string[], namespace: string) {
  const { value, error } = usePolled<Listed<T>[]>(
    kinds.map((kind) => kubeUrl(`${pathOf(kind, namespace)}?limit=${MOST}`)),
  );
  const rows = value?.flatMap(({ kind, items }) => items.map((item) => ({ ...item, kind: kind.replace(/List$/, "") })));
  return { rows: rows ?? null, error, isCut: value?.some((list) => list.metadata.continue) };
}

export default function Kubernetes() {
  const apply = pageOf("kubernetes/apply", { namespace: chosenNamespace() });
  const rules = useRules();
  const tools = (
    <>
      <Picker />
      <Connect of="kubernetes" />
      {allows(rules, "patch", "Deployment") && (
        <a class="button is-main" href={apply}>
          {kubeWords.apply}
        </a>
      )}
    </>
  );
  const tab = <T extends Item>(id: string, label: string, kinds: readonly string[], columns: Columns<T>) => ({
    id,
    label,
    show: () => <Items key={id} label={label} kinds={kinds} columns={columns} rules={rules} />,
  });
  const tabs = [
    tab("workloads", words.workloads, WORKLOADS, workloadColumns(rules)),
    tab("pods", words.pods, ["Pod"], podColumns()),
    tab("services", common.services, ["Service"], serviceColumns()),
    tab<Claim>(
      "claims",
      words.claims,
      ["PersistentVolumeClaim"],
      [
        name(),
        state(phaseLook),
        text("size", words.size, (row) => row.spec.resources?.requests?.storage ?? ""),
        created(),
      ],
    ),
    tab("events", words.events, ["Event"], eventColumns()),
    tab(
      "namespaces",
      words.namespaces,
      ["Namespace"],
      [name((row) => pageOf("kubernetes", { namespace: row.metadata.name })), state(phaseLook), created()],
    ),
  ];
  return (
    <Only of="kubernetes">
      <Started of="kubernetes" tools={tools}>
        <Tabs label="Kubernetes" tabs={tabs} />
      </Started>
    </Only>
  );
}

function Picker() {
  const { rows } = useItems(["Namespace"], "");
  const chosen = chosenNamespace();
  const names = new Set([...(rows ?? []).map((row) => row.metadata.name), chosen || "default"]);
  return (
    <label class="picker">
      <span class="soft">{kubeWords.namespace}</span>
      <select value={chosen || ALL} onChange={(event) => setQuery("namespace", event.currentTarget.value, "default")}>
        <option value={ALL}>{words.all}</option>
        {[...names].map((each) => (
          <option key={each}>{each}</option>
        ))}
      </select>
    </label>
  );
}

type Columns<T> = readonly Column<T>[];
const urlOf = ({ kind, metadata }: Item): string =>
  kubeUrl(`${pathOf(kind, metadata.namespace)}/${encodeURIComponent(metadata.name)}`);
const podPage = (page: string, { metadata }: Item): string =>
  pageOf(`kubernetes/${page}`, { namespace: metadata.namespace, pod: metadata.name });

function Items<T extends Item>({
  label,
  kinds,
  columns,
  rules,
}: {
  label: string;
  kinds: readonly string[];
  columns: Columns<T>;
  rules: readonly Rule[];
}) {
  const [kind = ""] = kinds;
  const namespace = kind === "Namespace" ? "" : chosenNamespace();
  const { rows, error, isCut } = useItems<T>(kinds, namespace);
  const where =
    !namespace &&
    kind !== "Namespace" &&
    text<T>("namespace", kubeWords.namespace, (row) => row.metadata.namespace ?? "");
  const menuOf = (row: T) => [
    kind === "Pod" && allows(rules, "get", kind, "/log") && { label: common.logs, href: podPage("logs", row) },
    kind === "Pod" && allows(rules, "create", kind, "/exec") && { label: kubeWords.shell, href: podPage("shell", row) },
  ];
  const deletionOf = (row: T) =>
    allows(rules, "delete", row.kind) && {
      name: where ? `${row.metadata.namespace}/${row.metadata.name}` : row.metadata.name,
      says: kinds === WORKLOADS ? words.workload : words[kind as "Pod"],
      losesData: kind === "Namespace" || kind === "PersistentVolumeClaim",
      // Else a job would leave its pods behind.
      act: () => remove(`${urlOf(row)}?propagationPolicy=Background`),
    };
  return (
    <div class="stack">
      {isCut && <p class="note">{words.cut(MOST)}</p>}
      <List
        label={label}
        rows={rows}
        error={error}
        columns={[...columns.slice(0, 1), where, ...columns.slice(1)]}
        keyOf={(row) => row.metadata.uid}
        {...(kind !== "Event" && { menuOf, deletionOf })}
        {...(kinds === WORKLOADS && { empty: words.noWorkloads })}
      />
    </div>
  );
}

const name = (linkOf?: (row: Item) => string) =>
  text<Item>(
    "name",
    common.name,
    (row) => row.metadata.name,
    (row) => (linkOf ? <a href={linkOf(row)}>{row.metadata.name}</a> : row.metadata.name),
  );
const created = () => age<Item>(common.created, (row) => row.metadata.creationTimestamp);

function workloadColumns(rules: readonly Rule[]): Columns<Workload> {
  const scale = (row: Workload) => {
    const set = (replicas: number) =>
      accepted("PATCH", `${urlOf(row)}/scale`, JSON.stringify({ spec: { replicas } }), {
        type: "application/merge-patch+json",
      }).then(readAgain);
    const value = row.spec.replicas;
    return value !== undefined && allows(rules, "patch", row.kind, "/scale") ? (
      <Counter name={row.metadata.name} value={value} set={set} />
    ) : (
      value
    );
  };
  return [
    name(({ metadata }) =>
      pageOf("kubernetes", { namespace: metadata.namespace, tab: "pods", "pods.filter": `${metadata.name}-` }),
    ),
    text("kind", words.kind, (row) => row.kind),
    state(workloadLook),
    text("image", common.image, imagesOf),
    { id: "scale", head: common.scale, cell: scale },
    created(),
  ];
}

const restartsOf = (pod: Pod): number =>
  (pod.status.containerStatuses ?? []).reduce((sum, each) => sum + each.restartCount, 0);
function hostOf({ spec }: Pod): string {
  const host = allHosts().find((each) => `host-${each.id}` === spec.nodeName);
  return host ? nameOf(host) : (spec.nodeName ?? "");
}

const podColumns = (): Columns<Pod> => [
  name((row) => podPage("logs", row)),
  state(podLook),
  { id: "restarts", head: words.restarts, isNumber: true, by: restartsOf, cell: restartsOf },
  text("host", common.host, hostOf),
  text("address", common.address, (row) => row.status.podIP ?? ""),
  created(),
];

function serviceColumns(): Columns<KubeService> {
  const address = allHosts().find(isReady)?.agentIpAddress ?? undefined;
  const portsOf = ({ spec }: KubeService) =>
    (spec.ports ?? []).map(({ port, nodePort, protocol }) => ({ address, port: nodePort, target: port, protocol }));
  return [
    name(),
    text("kind", words.kind, (row) => row.spec.type ?? ""),
    text("address", common.address, (row) => row.spec.clusterIP ?? ""),
    { id: "ports", head: common.ports, cell: (row) => <Ports ports={portsOf(row)} /> },
    created(),
  ];
}

const eventColumns = (): Columns<KubeEvent> => [
  age(words.seen, (row) => row.lastTimestamp ?? row.metadata.creationTimestamp),
  text("object", words.object, ({ involvedObject }) => `${involvedObject.kind} ${involvedObject.name}`),
  state(({ type, reason = "", count = 1, message = "" }) => ({
    word: count > 1 ? `${reason} ×${count}` : reason,
    tone: type === "Warning" ? "bad" : "off",
    why: message,
  })),
];
