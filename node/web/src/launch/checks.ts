/** What a form can know of its wish before anybody is asked.  Pure. */
import type { Config } from "./form.ts";
import { splitPort } from "./names.ts";

/** Return the ports of the hosts that a launchConfig wants: `10086`, `53/udp`. */
export function hostPorts(config: Config): readonly string[] {
  return ((config["ports"] ?? []) as string[]).map(splitPort).flatMap(({ host, protocol }) => {
    const port = host.split(":").at(-1);
    return port ? [protocol === "udp" ? `${port}/udp` : port] : [];
  });
}

interface Other {
  readonly name: string;
  readonly config: Config;
}

/** Return the ports that other services want too, each with one of them: two such containers never share a host. */
export function sharedPorts(config: Config, others: readonly Other[]): readonly (readonly [string, string])[] {
  return hostPorts(config).flatMap((port) => {
    const other = others.find((each) => hostPorts(each.config).includes(port));
    return other ? [[port, other.name] as const] : [];
  });
}

/** Return the first port that lacks its second half, or is a list. */
export function unfinishedPort(ports: readonly string[]): string | undefined {
  return ports.map((port) => port.trim()).find((port) => port && (!splitPort(port).container || /[\s,，]/.test(port)));
}

const isPort = (text: string): boolean => /^\d{1,5}$/.test(text) && Number(text) >= 1 && Number(text) <= 65535;

/** Return the first number in some ports that is none. */
export function impossiblePort(ports: readonly string[]): string | undefined {
  const numbers = ports
    .map((port) => splitPort(port.trim()))
    .flatMap((each) => [each.host.split(":").at(-1), each.container]);
  return numbers.find((number) => number && !isPort(number));
}
