/** Services and the links between them.  Names and ports are always written: nothing has to be hunted with the mouse. */
import type { graphlib } from "@dagrejs/dagre";
import { useEffect, useState } from "preact/hooks";
import { dependenciesOf, isBalancer, sourceOf } from "../api/services.ts";
import type { Service, ServiceConsumeMap } from "../api/types.ts";
import { inEnvironment, listUrl, store } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { useLoaded } from "./loaded.ts";
import { ServiceFence } from "./service-fence.tsx";

interface Edge {
  readonly from: string;
  readonly to: string;
  readonly name: string;
}
interface Layout {
  readonly width: number;
  readonly height: number;
  /** The middle of each service's box. */
  readonly places: readonly { readonly id: string; readonly x: number; readonly y: number }[];
  readonly lines: readonly { readonly path: string; readonly name: string; readonly x: number; readonly y: number }[];
}

/** Of a box, in rem; as in graph.css. */
const WIDTH = 13;
const HEIGHT = 5;

const words = speak(
  {
    free: "Without links",
    freeWhy: "Services find each other by their names; links only give them other ones.",
    graph: "Services and their links",
    depends: "depends on",
  },
  {
    free: "没有链接",
    freeWhy: "服务通过名称互相找到；链接只是提供另外的名称。",
    graph: "服务及其链接",
    depends: "依赖于",
  },
);

/** Place linked services in rows, and lead the lines around them; the library comes when it is needed. */
async function arrange(ids: readonly string[], edges: readonly Edge[]): Promise<Layout> {
  const { default: dagre } = await import("@dagrejs/dagre");
  const rem = Number.parseFloat(getComputedStyle(document.documentElement).fontSize);
  const graph: graphlib.Graph = new dagre.graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir: innerWidth < 50 * rem ? "TB" : "LR", nodesep: rem * 1.5, ranksep: rem * 3 });
  for (const id of ids) graph.setNode(id, { width: WIDTH * rem, height: HEIGHT * rem });
  for (const { from, to, name } of edges) {
    graph.setEdge(from, to, { width: (name.length + 2) * rem * 0.5, height: rem * 1.5, labelpos: "c" }, name);
  }
  dagre.layout(graph);
  const { width = 0, height = 0 } = graph.graph() as { width?: number; height?: number };
  return {
    width,
    height,
    places: graph.nodes().map((id) => {
      const { x, y } = graph.node(id) as { x: number; y: number };
      return { id, x, y };
    }),
    lines: graph.edges().map((edge) => {
      const line = graph.edge(edge) as { points: { x: number; y: number }[]; x: number; y: number };
      return { path: curve(line.points), name: edge.name ?? "", x: line.x, y: line.y };
    }),
  };
}

/** A line through points, with round corners. */
function curve(points: readonly { x: number; y: number }[]): string {
  const [first, ...rest] = points;
  const last = rest.pop();
  if (!first || !last) return "";
  const bends = rest.map(({ x, y }, number) => {
    const next = rest[number + 1] ?? last;
    return `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}`;
  });
  return `M${first.x} ${first.y}${bends.join("")}L${last.x} ${last.y}`;
}

/** Return a line for each port on which a balancer sends to a service. */
const ruleEdges = (): readonly Edge[] =>
  (store.value?.rows("services") ?? [])
    .filter(isBalancer)
    .flatMap(({ id, portRules }) =>
      (portRules ?? []).flatMap(({ serviceId: to, sourcePort }) =>
        to ? [{ from: id, to, name: `:${sourcePort}` }] : [],
      ),
    );

/** Return a line for each `depends_on`. */
const dependencyEdges = (services: readonly Service[]): readonly Edge[] =>
  services.flatMap((service) =>
    dependenciesOf(service, store.value?.where("services", "environmentId", service.environmentId ?? "") ?? []).map(
      ({ id }) => ({ from: service.id, to: id, name: words.depends }),
    ),
  );

interface GraphProps {
  readonly services: readonly Service[];
  /** Whether they are of several stacks, so that their names need those of the stacks. */
  readonly hasStacks?: boolean;
}

/** Show services of one stack, or of all; what they are linked to is shown too. */
export function ServiceGraph({ services, hasStacks = false }: GraphProps) {
  const { value, error } = useLoaded<{ data: ServiceConsumeMap[] }>(`${listUrl("serviceconsumemaps")}?limit=-1`, [
    services,
  ]);
  const [layout, setLayout] = useState<Layout | null>(null);
  const own = new Set(services.map((each) => each.id));
  const links = (value?.data ?? [])
    .filter((map) => !map.removed)
    .map((map) => ({ from: map.serviceId ?? "", to: map.consumedServiceId ?? "", name: map.name ?? "" }));
  const edges = [...links, ...ruleEdges(), ...dependencyEdges(services)].filter(
    (edge) => own.has(edge.from) || own.has(edge.to),
  );
  const linked = [...new Set(edges.flatMap((edge) => [edge.from, edge.to]))];
  const shape = JSON.stringify(edges);
  useEffect(() => {
    let isOver = false;
    void arrange(linked, edges).then((found) => !isOver && setLayout(found));
    return () => {
      isOver = true;
    };
  }, [shape]);
  if (error) return <Problem error={error} />;
  if (value === null || layout === null) return <p class="soft">{common.loading}</p>;
  const free = services.filter((each) => !linked.includes(each.id));
  return (
    <>
      {layout.places.length > 0 && <Sheet layout={layout} own={own} hasStacks={hasStacks} />}
      {free.length > 0 && (
        <>
          {layout.places.length > 0 && <h2 class="section">{words.free}</h2>}
          <p class="soft">{words.freeWhy}</p>
          <div class="graph-free section">
            {free.map((each) => (
              <Box key={each.id} id={each.id} hasStack={hasStacks} />
            ))}
          </div>
        </>
      )}
    </>
  );
}

function Sheet({ layout, own, hasStacks }: { layout: Layout; own: ReadonlySet<string>; hasStacks: boolean }) {
  return (
    <section class="graph card" aria-label={words.graph} tabIndex={0}>
      <div class="graph-sheet" style={{ width: `${layout.width}px`, height: `${layout.height}px` }}>
        <svg width={layout.width} height={layout.height} aria-hidden="true">
          <defs>
            <marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8" markerHeight="8" orient="auto">
              <path d="M0 0L8 4L0 8z" />
            </marker>
          </defs>
          {layout.lines.map((line) => (
            <path
              key={line.path}
              class={line.name === words.depends ? "is-dependency" : ""}
              d={line.path}
              marker-end="url(#arrow)"
            />
          ))}
        </svg>
        {layout.lines.map((line) => (
          <span key={line.path} class="graph-name" style={{ left: `${line.x}px`, top: `${line.y}px` }}>
            {line.name}
          </span>
        ))}
        {layout.places.map(({ id, x, y }) => (
          <Box
            key={id}
            id={id}
            isOutside={!own.has(id)}
            hasStack={hasStacks}
            place={{ left: `${x}px`, top: `${y}px` }}
          />
        ))}
      </div>
    </section>
  );
}

interface BoxProps {
  readonly id: string;
  readonly isOutside?: boolean;
  readonly hasStack?: boolean;
  /** Of its middle. */
  readonly place?: { readonly left: string; readonly top: string };
}

function Box({ id, isOutside = false, hasStack = false, place }: BoxProps) {
  const service = store.value?.row("services", id);
  if (!service) return null;
  const stack = isOutside || hasStack ? `${store.value?.row("environments", service.environmentId)?.name}/` : "";
  const ports = (service.launchConfig?.ports ?? []).map((port) => port.replace("/tcp", "")).join(", ");
  return (
    <a
      class={`graph-box ${isOutside ? "is-outside" : ""}`}
      href={inEnvironment(`apps/stacks/${service.environmentId}/services/${id}`)}
      {...(place && { style: place })}
    >
      <b title={`${stack}${service.name}`}>
        <bdi>{`${stack}${service.name}`}</bdi>
      </b>
      <span>
        <ServiceFence service={service} />
      </span>
      <span class="soft">{ports || sourceOf(service)}</span>
    </a>
  );
}
