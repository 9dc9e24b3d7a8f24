/** What a new service will be, what stands in its way as far as this page can know, and the command that does the same. */
import { isBalancer, isNoImage } from "../api/services.ts";
import type { Service } from "../api/types.ts";
import { store } from "../context.ts";
import { Copyable } from "../parts/form.tsx";
import { Fold } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { listenerPort } from "./balancer.ts";
import { hostPorts, sharedPorts } from "./checks.ts";
import { createCommand, type ServiceWish } from "./command.ts";
import { stackNamed } from "./create.ts";
import type { Config } from "./form.ts";
import { formOf } from "./form.ts";
import { whatPortsLack } from "./missing.ts";

const words = speak(
  {
    containers: (n: number) => `${common.countContainers(n)} of`,
    everywhere: (n: number) => `one container on each host (${n} now) of`,
    inStack: " in the stack",
    inNewStack: " in the new stack",
    end: ".",
    beside: (names: string) => `Beside each of them: ${names}.`,
    opens: (ports: string) => `Port ${ports} opens on each host that runs one.`,
    tooFew: (scale: number, hosts: number) =>
      `A host can open a port only once: ${scale} containers need ${scale} hosts, and ${hosts} can take them.`,
    shared: (port: string, name: string) => `${name} wants port ${port} too: they never run on the same host.`,
    command: "Copy as command",
    unsaid: (fields: string) => `The command has no option for: ${fields}.`,
  },
  {
    containers: (n: number) => `${common.countContainers(n)}，镜像`,
    everywhere: (n: number) => `每台主机一个容器（目前 ${n} 台），镜像`,
    inStack: "，位于应用栈",
    inNewStack: "，位于新的应用栈",
    end: "。",
    beside: (names: string) => `每个容器旁边运行：${names}。`,
    opens: (ports: string) => `运行该容器的每台主机都会开放端口 ${ports}。`,
    tooFew: (scale: number, hosts: number) =>
      `同一端口在一台主机上只能开放一次：${scale} 个容器需要 ${scale} 台主机，目前可用 ${hosts} 台。`,
    shared: (port: string, name: string) => `${name} 也使用端口 ${port}：两者不会运行在同一主机上。`,
    command: "复制为命令",
    unsaid: (fields: string) => `该命令没有对应以下设置的选项：${fields}。`,
  },
);

interface Props extends Omit<ServiceWish, "isNewStack"> {
  readonly sidekicks: readonly string[];
  /** What the command cannot say, besides fields of the launchConfig. */
  readonly unsaid: readonly string[];
}

export function Summary({ unsaid, sidekicks, ...wish }: Props) {
  const { config, scale, stack } = wish;
  const { image, isGlobal } = formOf(config);
  const isNewStack = stackNamed(stack) === undefined;
  const hosts = (store.value?.rows("hosts") ?? []).filter((host) => host.state === "active").length;
  if (!image) return null;
  const { line, missing } = createCommand({ ...wish, isNewStack });
  const all = [...unsaid, ...(sidekicks.length > 0 ? ["sidekicks"] : []), ...missing];
  return (
    <>
      <p>
        {isNoImage(image) ? words.containers(0) : isGlobal ? words.everywhere(hosts) : words.containers(scale)}{" "}
        <b class="mono">{image}</b>
        {isNewStack ? words.inNewStack : words.inStack} <b>{stack}</b>
        {words.end}
      </p>
      {sidekicks.length > 0 && <p>{words.beside(sidekicks.join(", "))}</p>}
      <PortNotes config={config} scale={isGlobal ? hosts : scale} hosts={hosts} />
      <Fold title={words.command}>
        <Copyable text={line} />
        {all.length > 0 && <p class="soft">{words.unsaid(all.join(", "))}</p>}
      </Fold>
    </>
  );
}

/** Return the launchConfig of a service; `80` is a port of the hosts for a balancer, and of the container for others. */
function publishing(service: Service): Config {
  if (!isBalancer(service)) return service.launchConfig as unknown as Config;
  return { ports: service.launchConfig?.ports?.map(listenerPort).map((port) => `${port}:${port}`) };
}

/** What the ports of the hosts mean for where containers can run. */
export function PortNotes({
  config,
  scale,
  hosts,
  id = "",
}: {
  config: Config;
  scale: number;
  hosts: number;
  id?: string;
}) {
  const all = formOf(config).ports;
  if (all.length === 0 || whatPortsLack(all)) return null;
  const ports = hostPorts(config);
  const others = (store.value?.rows("services") ?? [])
    .filter((service) => service.id !== id && service.launchConfig)
    .map((service) => ({ name: service.name ?? service.id, config: publishing(service) }));
  return (
    <>
      {ports.length > 0 && <p>{words.opens(ports.join(", "))}</p>}
      {scale > hosts && <p class="note">{words.tooFew(scale, hosts)}</p>}
      {sharedPorts(config, others).map(([port, name]) => (
        <p key={port} class="note">
          {words.shared(port, name)}
        </p>
      ))}
    </>
  );
}
