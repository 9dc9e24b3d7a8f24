/** A list of containers, of an environment, a host or a service, with what can be done to each. */

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { get, post, remove } from "../api/client.ts";
import type { Lists } from "../api/store.ts";
import type { Container } from "../api/types.ts";
import { inEnvironment, mayUse, schemas, store } from "../context.ts";
import { common } from "../words/common.ts";
import { language, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Bulk } from "./bulk.tsx";
import { Ask } from "./dialog.tsx";
import { hostName } from "./host-name.ts";
import { Menu, type MenuItem } from "./menu.tsx";
import { Power } from "./power.tsx";
import { State, wordOf } from "./state.tsx";
import { type Column, Table } from "./table.tsx";

export type ListedContainer = Lists["containers"];

export const containerWords = speak(
  {
    alone: "standalone",
    deleteSays: "Data that is not in a volume is lost.",
    deleteOfService: "Its service replaces it with a new one.",
    deleteTitle: (name: string) => `Delete the container ${name}?`,
    nothing: "No actions available",
    restart: "Restart",
    shell: "Shell",
    kill: "Kill",
    killSays: "It ends at once, with its sidekicks. What they have not saved yet is lost.",
    killTitle: (name: string) => `Kill the container ${name}?`,
    stopSays: "What it serves is not available until it is started again.",
    stopTitle: (name: string) => `Stop the container ${name}?`,
  },
  {
    alone: "独立容器",
    deleteSays: "卷以外写入的内容将会丢失。",
    deleteOfService: "所属服务会用新容器替换它。",
    deleteTitle: (name: string) => `删除容器 ${name}？`,
    nothing: "当前没有可用操作",
    restart: "重启",
    shell: "命令行",
    kill: "强制终止",
    killSays: "它及其伴随容器会立即结束，尚未保存的内容将丢失。",
    killTitle: (name: string) => `强制终止容器 ${name}？`,
    stopSays: "在重新启动之前，它提供的服务不可用。",
    stopTitle: (name: string) => `停止容器 ${name}？`,
  },
);

export const nameOf = (container: Pick<Container, "id" | "name">): string => container.name || container.id;

/** `docker:nginx:1.30` → `nginx:1.30`. */
export const imageOf = (container: Pick<Container, "imageUuid">): string =>
  (container.imageUuid ?? "").replace(/^docker:/, "");

/** `10.0.0.1:8080:80/tcp` → `8080 → 80`; the protocol is said if it is another one. */
export function portText(port: string): string {
  const [mapping = "", protocol = "tcp"] = port.split("/");
  const [inside, outside] = mapping.split(":").reverse();
  return `${outside ? `${outside} → ` : ""}${inside}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

/** `web/nginx`, or null for a stand-alone container. */
export function ownerOf(container: Pick<Container, "serviceId" | "environmentId">): string | null {
  const service = store.value?.row("services", container.serviceId);
  const stack = store.value?.row("environments", container.environmentId);
  return container.serviceId ? `${stack?.name ?? "…"}/${service?.name ?? "…"}` : null;
}

const Clip = ({ text, keepsEnd = false }: { text: string; keepsEnd?: boolean }) =>
  text ? (
    <span class={`clip ${keepsEnd ? "is-end" : ""}`} title={text}>
      <bdi dir="ltr">{text}</bdi>
    </span>
  ) : null;

type ColumnName = "state" | "address" | "host" | "image" | "service" | "ports";

/** `without` names columns that say nothing here: all containers of a service have the same image. */
function columnsOf(without: readonly ColumnName[], mark: Props["mark"]): readonly Column<ListedContainer>[] {
  const all: readonly Column<ListedContainer>[] = [
    {
      id: "name",
      head: common.name,
      class: "main",
      by: nameOf,
      cell: (row) => (
        <>
          <a class="clip is-end" title={nameOf(row)} href={inEnvironment(`infra/containers/${row.id}`)}>
            <bdi dir="ltr">{nameOf(row)}</bdi>
          </a>
          <Power row={row} />
          {mark?.(row)}
        </>
      ),
    },
    {
      id: "state",
      head: common.state,
      by: wordOf,
      cell: (row) => <State row={row} />,
    },
    {
      id: "address",
      head: common.address,
      by: (row) => row.primaryIpAddress ?? "",
      cell: (row) => row.primaryIpAddress,
    },
    {
      id: "host",
      head: common.host,
      by: (row) => hostName(row.hostId),
      cell: (row) =>
        row.hostId && (
          <a class="clip" title={hostName(row.hostId)} href={inEnvironment(`infra/hosts/${row.hostId}`)}>
            {hostName(row.hostId)}
          </a>
        ),
    },
    { id: "image", head: common.image, by: imageOf, cell: (row) => <Clip text={imageOf(row)} keepsEnd /> },
    {
      id: "service",
      head: common.service,
      by: (row) => ownerOf(row) ?? "",
      cell: (row) => {
        const owner = ownerOf(row);
        if (owner === null) return <span class="soft">{containerWords.alone}</span>;
        return (
          <a
            class="clip is-end"
            title={owner}
            href={inEnvironment(`apps/stacks/${row.environmentId}/services/${row.serviceId}`)}
          >
            <bdi dir="ltr">{owner}</bdi>
          </a>
        );
      },
    },
    { id: "ports", head: common.ports, cell: (row) => <Clip text={(row.ports ?? []).map(portText).join(", ")} /> },
  ];
  return all.filter((column) => !without.includes(column.id as ColumnName));
}

interface Props {
  readonly rows: readonly ListedContainer[];
  readonly without?: readonly ColumnName[];
  readonly name?: string;
  readonly empty?: ComponentChildren;
  readonly tools?: ComponentChildren;
  /** What else is to be said of a container, beside its name. */
  readonly mark?: (row: ListedContainer) => ComponentChildren;
}

export function ContainerTable({ rows, without = [], name = "", empty, tools, mark }: Props) {
  const [asked, setAsked] = useState<Question>(null);
  const tool: Column<ListedContainer> = {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <>
        {mayUse("container", "logs") && row.hostId && (
          <a href={inEnvironment(`infra/container-log?instanceId=${row.id}`)}>{common.logs}</a>
        )}
        <ContainerMenu container={row} onAsk={setAsked} />
      </>
    ),
  };
  // With the same columns, only rows that have changed are drawn again.
  const columns = useMemo(() => [...columnsOf(without, mark), tool], [without.join(), mark, language.value]);
  return (
    <div class="containers">
      <Table
        label={common.containers}
        rows={rows}
        columns={columns}
        keyOf={(row) => row.id}
        textOf={(row) =>
          [nameOf(row), wordOf(row), row.primaryIpAddress, hostName(row.hostId), imageOf(row), ownerOf(row)].join("\n")
        }
        isLoaded={store.value?.isLoaded("containers") ?? false}
        name={name}
        empty={empty}
        tools={tools}
        bulk={mayDelete() && { nameOf, bar: (rows, ticked) => <Bulk rows={rows} ticked={ticked} /> }}
      />
      <AskFor question={asked} onClose={() => setAsked(null)} />
    </div>
  );
}

/** A change that is asked about first. */
export type Question = { readonly verb: "stop" | "kill" | "delete"; readonly container: Container } | null;

export function AskFor({ question, onClose }: { question: Question; onClose: () => void }) {
  if (question === null) return null;
  const { verb, container } = question;
  if (verb === "kill") {
    const kill = () => post(container.actions["kill"] ?? "");
    return (
      <Ask
        title={containerWords.killTitle(nameOf(container))}
        verb={containerWords.kill}
        isBad
        onClose={onClose}
        act={kill}
      >
        <p>{containerWords.killSays}</p>
      </Ask>
    );
  }
  const isStop = verb === "stop";
  const act = () => (isStop ? post(container.actions["stop"] ?? "") : remove(container.links["self"] ?? ""));
  return (
    <Ask
      title={(isStop ? containerWords.stopTitle : containerWords.deleteTitle)(nameOf(container))}
      verb={isStop ? common.stop : common.delete}
      isBad={!isStop}
      onClose={onClose}
      act={act}
    >
      <p>{isStop ? containerWords.stopSays : containerWords.deleteSays}</p>
      {!isStop && container.serviceId && <p>{containerWords.deleteOfService}</p>}
    </Ask>
  );
}

const mayDelete = (): boolean => schemas.value?.get("container")?.resourceMethods.includes("DELETE") ?? false;

/** What a container's menu has; changes that need no question are made at once. */
export function menuItems(
  container: Container,
  onAsk: (question: Question) => void,
  act: (url: string) => void,
): readonly (MenuItem | null)[] {
  const { start, stop, kill, restart, execute, logs } = container.actions;
  return [
    start ? { label: common.start, act: () => act(start) } : null,
    restart ? { label: containerWords.restart, act: () => act(restart) } : null,
    logs ? { label: common.logs, href: inEnvironment(`infra/container-log?instanceId=${container.id}`) } : null,
    execute ? { label: containerWords.shell, href: inEnvironment(`infra/console?instanceId=${container.id}`) } : null,
    // A service starts its containers again at once.
    stop && !container.serviceId ? { label: `${common.stop}…`, act: () => onAsk({ verb: "stop", container }) } : null,
    kill ? { label: `${containerWords.kill}…`, act: () => onAsk({ verb: "kill", container }), isBad: true } : null,
    mayDelete() ? { label: `${common.delete}…`, act: () => onAsk({ verb: "delete", container }), isBad: true } : null,
  ];
}

/** Rows of the list don't say what can be done to them: that is asked for when the menu opens. */
function ContainerMenu({ container, onAsk }: { container: ListedContainer; onAsk: (question: Question) => void }) {
  const [whole, setWhole] = useState<Container | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const load = () => {
    setWhole(null);
    setError(null);
    get<Container>(`/v1/projects/${store.value?.projectId}/containers/${container.id}`).then(setWhole, setError);
  };
  const act = (url: string) => void post(url).catch(setError);
  const items = whole === null ? [] : menuItems(whole, onAsk, act);
  return (
    <>
      <Menu
        label={`${common.more}: ${nameOf(container)}`}
        items={items}
        onOpen={load}
        instead={whole ? containerWords.nothing : common.loading}
      />
      <Problem error={error} />
    </>
  );
}
