/** What the containers of a service are given: variables, volumes and limits. */
import type { LaunchConfig, Service } from "../../api/types.ts";
import { Facts, Pairs } from "../../parts/facts.tsx";
import { common } from "../../words/common.ts";
import { formatBytes, formatNumber, speak } from "../../words/index.ts";

export const configWords = speak(
  {
    title: "Configuration",
    usage: "Usage",
    variables: "Environment variables",
    volumes: "Volumes",
    anonymous: "anonymous volume",
    readOnly: "read-only",
    limits: "Limits of each container",
    memory: "Memory limit",
    cpus: "CPU limit",
    memoryReserved: "Memory reserved",
    cpusReserved: "CPUs reserved",
    processes: "Process limit",
    unlimited: "no limit",
    sidekick: (name: string) => `Sidekick ${name}`,
  },
  {
    title: "配置",
    usage: "用量",
    variables: "环境变量",
    volumes: "卷",
    anonymous: "匿名卷",
    readOnly: "只读",
    limits: "每个容器的限制",
    memory: "内存上限",
    cpus: "CPU 上限",
    memoryReserved: "预留内存",
    cpusReserved: "预留 CPU",
    processes: "进程数上限",
    unlimited: "不限",
    sidekick: (name: string) => `从容器 ${name}`,
  },
);
const words = configWords;

/** Docker's, in microseconds. */
const CPU_PERIOD = 100_000;

type Config = Omit<LaunchConfig, "type">;

export function Configuration({ service }: { service: Service }) {
  return (
    <div class="service-config">
      {service.launchConfig && <Unit config={service.launchConfig} />}
      {service.secondaryLaunchConfigs?.map((sidekick) => (
        <details key={sidekick.name} class="service-config">
          <summary>{words.sidekick(sidekick.name ?? "")}</summary>
          <Unit config={sidekick} />
        </details>
      ))}
    </div>
  );
}

/** `data:/var/lib/db:ro` → the folder in the container, and what is there. */
function mountOf(text: string): readonly [string, string] {
  const [source = "", path, options = ""] = text.split(":");
  if (path === undefined) return [source, words.anonymous];
  return [path, options.split(",").includes("ro") ? `${source} (${words.readOnly})` : source];
}

function Unit({ config }: { config: Config }) {
  const { memory, cpuQuota, cpuPeriod, memoryReservation, milliCpuReservation, pidsLimit } = config;
  const cpus = Math.max(0, cpuQuota ?? 0) / (cpuPeriod || CPU_PERIOD);
  return (
    <>
      <h2>{words.variables}</h2>
      <Pairs pairs={config.environment ?? {}} areSecret />
      <h2>{words.volumes}</h2>
      <Pairs pairs={Object.fromEntries((config.dataVolumes ?? []).map(mountOf))} />
      <h2>{words.limits}</h2>
      <Facts
        facts={[
          [words.memory, memory ? formatBytes(memory) : words.unlimited],
          [words.cpus, cpus ? formatNumber(cpus) : words.unlimited],
          [words.memoryReserved, memoryReservation ? formatBytes(memoryReservation) : common.none],
          [words.cpusReserved, milliCpuReservation ? formatNumber(milliCpuReservation / 1000) : common.none],
          [words.processes, (pidsLimit ?? 0) > 0 && pidsLimit],
        ]}
      />
    </>
  );
}
