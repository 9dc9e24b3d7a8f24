/** What to ask for to get another container like one that is there.  Pure. */
import type { Container } from "./types.ts";

/** What Corral writes into a container's labels; users' own, also those that place it, are copied. */
const OURS = /^io\.(corral\.|rancher\.(container|stack|stack_service|project|project_service|service)[.$])/;
/** Not the settings of the container, but what it is and where. */
const OWN: ReadonlySet<string> = new Set([
  "count",
  "requestedHostId",
  "networkContainerId",
  "dataVolumesFrom",
  "instanceLinks",
]);

type Field = { readonly create?: boolean };

/** `8080:80` → `80`; `127.0.0.1:8080:80` → `127.0.0.1::80`, which still answers only there. */
const withoutHostPort = (port: string): string => port.replace(/^\d+:([^:]+)$/, "$1").replace(/:\d+:([^:]+)$/, "::$1");

/** Return what can be set of a container when it is made; `fields` are those of its schema. */
export function copyOf(container: Container, fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const copy: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(container)) {
    const isSettable = (fields[name] as Field | undefined)?.create === true && !OWN.has(name);
    if (isSettable && value !== null) copy[name] = value;
  }
  copy["labels"] = Object.fromEntries(Object.entries(container.labels ?? {}).filter(([name]) => !OURS.test(name)));
  if (container.labels?.["io.rancher.container.hostname_override"]) delete copy["hostname"];
  // Both can't have the same ports of one host: Docker chooses others.
  if (container.ports) copy["ports"] = container.ports.map(withoutHostPort);
  return copy;
}
