/** What runs in the environment's swarm. */
import { get, post, remove } from "../../api/client.ts";
import type { Look } from "../../api/kubernetes.ts";
import {
  imageOf,
  isRunning,
  isWanted,
  nodeLook,
  portsOf,
  type SwarmNode,
  type SwarmService,
  serviceLook,
  stackOf,
  type Task,
  taskLook,
} from "../../api/swarm.ts";
import { inEnvironment, listUrl, mayCreate } from "../../context.ts";
import { Counter } from "../../parts/scale.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { Connect } from "./connect.tsx";
import { age, List, Ports, pageOf, state, text } from "./lists.tsx";
import { readAgain, swarmUrl, usePolled } from "./proxy.ts";
import { Only, Started } from "./start.tsx";
import { Deployed, deployWords } from "./swarm-deploy.tsx";

const words = speak(
  {
    tasks: "Tasks",
    nodes: "Nodes",
    role: "Role",
    leader: "leading manager",
    manager: "manager",
    worker: "worker",
    global: "on each host",
    noStacks: "No stacks yet. Paste a compose file, take one from the catalog, or connect Docker's client.",
    stackGoes: "Its services, networks, secrets and configs go with it. Volumes stay on the hosts.",
    serviceGoes: "Its tasks stop, and their logs go with them. Volumes stay on the hosts.",
  },
  {
    tasks: "任务",
    nodes: "节点",
    role: "角色",
    leader: "主管理节点",
    manager: "管理节点",
    worker: "工作节点",
    global: "每台主机一个",
    noStacks: "还没有应用栈。请粘贴 Compose 文件、从应用商店选择，或连接 Docker 客户端。",
    stackGoes: "其服务、网络、密文和配置将一并删除。卷会保留在主机上。",
    serviceGoes: "其任务将停止，日志也随之删除。卷会保留在主机上。",
  },
);

/** Any change of a swarm is as good as root on its hosts, so one right stands for all. */
const mayChange = (): boolean => mayCreate("composeProject");

export default function Swarm() {
  const tools = (
    <>
      <Connect of="swarm" />
      {mayChange() && (
        <a class="button is-main" href={inEnvironment("swarm/deploy")}>
          {deployWords.add}
        </a>
      )}
    </>
  );
  return (
    <Only of="swarm">
      <Started of="swarm" tools={tools}>
        <Deployed />
        <Lists />
      </Started>
    </Only>
  );
}

function useSwarm() {
  const { value, error } = usePolled<[SwarmService[], Task[], SwarmNode[]]>(
    ["services", "tasks", "nodes"].map(swarmUrl),
  );
  const [services = null, tasks = null, nodes = null] = value ?? [];
  const groups = Map.groupBy(tasks ?? [], (task) => task.ServiceID);
  return { services, tasks, nodes, error, tasksOf: (service: SwarmService) => groups.get(service.ID) ?? [] };
}
type Known = ReturnType<typeof useSwarm>;

function Lists() {
  const known = useSwarm();
  const tabs = [
    { id: "stacks", label: common.stacks, show: () => <Stacks {...known} /> },
    { id: "services", label: common.services, show: () => <Services {...known} /> },
    { id: "tasks", label: words.tasks, show: () => <Tasks {...known} /> },
    { id: "nodes", label: words.nodes, show: () => <Nodes {...known} /> },
  ];
  return <Tabs label="Swarm" tabs={tabs} />;
}

const link = (href: string, label: string) => <a href={href}>{label}</a>;

function Stacks({ services, nodes, error, tasksOf }: Known) {
  const stacks = Map.groupBy(services?.filter(stackOf) ?? [], stackOf);
  const own = (name: string) => stacks.get(name) ?? [];
  const lookOf = (name: string): Look => {
    const looks = own(name).map((service) => ({ ...serviceLook(service, tasksOf(service)), service }));
    const worst = (["bad", "busy", "good"] as const).flatMap((tone) => looks.filter((each) => each.tone === tone))[0];
    const fine = looks.filter(({ tone }) => tone === "good" || tone === "off").length;
    const why = worst?.why ? `${worst.service.Spec.Name}: ${worst.why}` : "";
    return { word: `${fine}/${common.countServices(looks.length)}`, tone: worst?.tone ?? "off", why };
  };
  const ports = (name: string) => own(name).flatMap((service) => portsOf(service, tasksOf(service), nodes ?? []));
  return (
    <List
      label={common.stacks}
      rows={services && [...stacks.keys()]}
      error={error}
      keyOf={String}
      empty={words.noStacks}
      columns={[
        text("name", common.name, String, (name) =>
          link(pageOf("swarm", { tab: "services", "services.filter": `${name}_` }), name),
        ),
        state(lookOf),
        { id: "ports", head: common.ports, cell: (name) => <Ports ports={ports(name)} /> },
      ]}
      menuOf={(stack: string) => [
        mayChange() && { label: `${deployWords.again}…`, href: pageOf("swarm/deploy", { stack }) },
      ]}
      deletionOf={(name) =>
        mayChange() && {
          name,
          says: words.stackGoes,
          act: () => remove(`${listUrl("composeprojects")}/${encodeURIComponent(name)}`),
        }
      }
    />
  );
}

/** Docker takes only a whole service, of the version that it has now. */
async function scale(id: string, Replicas: number): Promise<void> {
  const { Version, Spec } = await get<SwarmService>(swarmUrl(`services/${id}`));
  await post(swarmUrl(`services/${id}/update?version=${Version.Index}`), {
    ...Spec,
    Mode: { Replicated: { Replicas } },
  });
  await readAgain();
}

function Replicas({ service: { ID, Spec } }: { service: SwarmService }) {
  const value = Spec.Mode.Replicated?.Replicas;
  if (value === undefined || !mayChange()) return <>{Spec.Mode.Global ? words.global : value}</>;
  return <Counter name={Spec.Name} value={value} set={(count) => scale(ID, count)} />;
}

function Services({ services, nodes, error, tasksOf }: Known) {
  const nameOf = (row: SwarmService) => row.Spec.Name;
  return (
    <List<SwarmService>
      label={common.services}
      rows={services}
      error={error}
      keyOf={(row) => row.ID}
      columns={[
        text("name", common.name, nameOf, (row) =>
          link(pageOf("swarm", { tab: "tasks", "tasks.filter": `${nameOf(row)}.` }), nameOf(row)),
        ),
        state((row) => serviceLook(row, tasksOf(row))),
        text("image", common.image, imageOf),
        { id: "ports", head: common.ports, cell: (row) => <Ports ports={portsOf(row, tasksOf(row), nodes ?? [])} /> },
        { id: "scale", head: common.scale, cell: (row) => <Replicas service={row} /> },
      ]}
      menuOf={(row) => [{ label: common.logs, href: pageOf("swarm/logs", { service: nameOf(row) }) }]}
      deletionOf={(row) =>
        mayChange() && { name: nameOf(row), says: words.serviceGoes, act: () => remove(swarmUrl(`services/${row.ID}`)) }
      }
    />
  );
}

function Tasks({ services, tasks, nodes, error }: Known) {
  const names = new Map(services?.map((service) => [service.ID, service.Spec.Name]));
  const hostOf = (task: Task) => nodes?.find((node) => node.ID === task.NodeID)?.Description.Hostname ?? "";
  const nameOf = (task: Task) => `${names.get(task.ServiceID)}.${task.Slot || hostOf(task)}`;
  const logsOf = (task: Task) => pageOf("swarm/logs", { service: names.get(task.ServiceID), task: task.ID });
  // A task on a lost host was last heard of as running.
  const lookOf = (task: Task): Look =>
    !isWanted(task) && task.Status.State === "running"
      ? { word: task.DesiredState, tone: "off", why: "" }
      : taskLook(task);
  const rows = tasks
    ?.filter((task) => names.has(task.ServiceID))
    .sort((a, b) => b.CreatedAt.localeCompare(a.CreatedAt));
  return (
    <List<Task>
      label={words.tasks}
      rows={rows ?? null}
      error={error}
      keyOf={(row) => row.ID}
      columns={[
        text("name", common.name, nameOf, (row) => link(logsOf(row), nameOf(row))),
        state(lookOf),
        text("host", common.host, hostOf),
        text(
          "id",
          "ID",
          (row) => row.ID.slice(0, 12),
          (row) => <code>{row.ID.slice(0, 12)}</code>,
        ),
        age(common.created, (row) => row.CreatedAt),
      ]}
    />
  );
}

function Nodes({ tasks, nodes, error }: Known) {
  const count = (node: SwarmNode) => tasks?.filter((task) => task.NodeID === node.ID && isRunning(task)).length ?? 0;
  return (
    <List<SwarmNode>
      label={words.nodes}
      rows={nodes}
      error={error}
      keyOf={(row) => row.ID}
      columns={[
        text("name", common.name, (row) => row.Description.Hostname ?? row.ID),
        state(nodeLook),
        text("role", words.role, ({ ManagerStatus }) =>
          ManagerStatus?.Leader ? words.leader : ManagerStatus ? words.manager : words.worker,
        ),
        text("address", common.address, (row) => row.Status.Addr ?? ""),
        text("engine", "Docker", (row) => row.Description.Engine?.EngineVersion ?? ""),
        { id: "tasks", head: words.tasks, isNumber: true, by: count, cell: count },
      ]}
    />
  );
}
