/** All environments: each has its own hosts, stacks and members. */
import { Boxes } from "lucide";
import { useState } from "preact/hooks";
import type { Project } from "../../api/types.ts";
import { homeOf, isAdmin, openAny, projects, readProjects, store } from "../../context.ts";
import { AskWithEffects, removalOf } from "../../parts/dry-run.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { ListPage } from "../../parts/page.tsx";
import { activation, RowMenu } from "../../parts/row-menu.tsx";
import { State } from "../../parts/state.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { choiceWords, ORCHESTRATIONS } from "./choice.tsx";

const words = speak(
  {
    title: "Environments",
    add: "Add environment",
    open: "Open",
    isOpen: "open",
    isDefault: "default",
    privileged: "host privileges",
    defaultSays: "Used when no environment is named",
    none: "No environments yet",
    deleteTitle: (name: string) => `Delete the environment ${name}?`,
    deactivate: "Deactivate",
    deactivateTitle: (name: string) => `Deactivate the environment ${name}?`,
    deactivateSays:
      "Nobody can open it until an owner or an administrator activates it again. Its containers keep running.",
  },
  {
    title: "环境",
    add: "添加环境",
    open: "打开",
    isOpen: "已打开",
    isDefault: "默认",
    privileged: "主机特权",
    defaultSays: "未指定环境时，主机和应用栈会放在这里",
    none: "还没有环境",
    deleteTitle: (name: string) => `删除环境 ${name}？`,
    deactivate: "停用",
    deactivateTitle: (name: string) => `停用环境 ${name}？`,
    deactivateSays: "在所有者或管理员重新启用之前，任何人都无法打开它。其容器继续运行。",
  },
);

/** Where things go that name no environment. */
const DEFAULT = "1a5";

/** The switcher above the page knows each change at once, and never shows an environment that is gone. */
async function readAgain(): Promise<void> {
  await readProjects();
  await openAny();
}

/** These pages need one that is active. */
const isLast = (row: Project): boolean =>
  row.state === "active" && !projects.value?.some((other) => other.state === "active" && other.id !== row.id);

type Question = { readonly verb: "delete" | "deactivate"; readonly row: Project };

export default function Environments() {
  const [asked, setAsked] = useState<Question | null>(null);
  const close = () => setAsked(null);
  // Administrators see those of others, too.
  const { value, error } = useLoaded<{ data: Project[] }>("/v1/projects?all=true&limit=-1", [projects.value]);
  const creators = useLoaded<{ activeValue: string }>("/v1/settings/environment.creators").value?.activeValue;
  const rows = value?.data.filter((row) => row.state !== "removed" && row.state !== "purged") ?? [];
  return (
    <ListPage
      words={words}
      icon={Boxes}
      add={(isAdmin() || creators === "users") && { label: words.add, to: "/settings/env/add" }}
      error={error}
      rows={rows}
      isLoaded={value !== null || error !== null}
      columns={columns(setAsked)}
      keyOf={(row) => row.id}
      textOf={(row) => `${row.name}\n${row.description}\n${row.id}`}
    >
      {asked?.verb === "delete" && <Delete row={asked.row} onClose={close} />}
      {asked?.verb === "deactivate" && <Deactivate row={asked.row} onClose={close} />}
    </ListPage>
  );
}

interface Props {
  readonly row: Project;
  readonly onClose: () => void;
}

function Delete({ row, onClose }: Props) {
  const name = row.name ?? row.id;
  return (
    <AskWithEffects
      title={words.deleteTitle(name)}
      verb={common.delete}
      isBad
      changes={[removalOf(row)]}
      nameFor={() => name}
      onClose={onClose}
      onDone={readAgain}
    />
  );
}

function Deactivate({ row, onClose }: Props) {
  return (
    <AskWithEffects
      title={words.deactivateTitle(row.name ?? row.id)}
      verb={words.deactivate}
      isBad
      says={words.deactivateSays}
      changes={[{ method: "POST", url: row.actions["deactivate"] ?? "" }]}
      onClose={onClose}
      onDone={readAgain}
    />
  );
}

const columns = (onAsk: (question: Question) => void): readonly Column<Project>[] => [
  {
    id: "name",
    head: common.name,
    class: "main",
    by: (row) => row.name ?? "",
    cell: (row) => (
      <div class="line">
        <a href={`/settings/env/${row.id}`}>{row.name || row.id}</a>
        {row.id === store.value?.projectId && <span class="tag">✓ {words.isOpen}</span>}
        {row.allowHostPrivileges && <span class="tag">{words.privileged}</span>}
        {row.id === DEFAULT && (
          <span class="tag" title={words.defaultSays}>
            {words.isDefault}
          </span>
        )}
      </div>
    ),
  },
  { id: "state", head: common.state, by: (row) => row.state, cell: (row) => <State row={row} /> },
  {
    id: "orchestration",
    head: choiceWords.orchestration,
    by: (row) => row.orchestration,
    cell: (row) => ORCHESTRATIONS[row.orchestration],
  },
  { id: "description", head: common.description, cell: (row) => row.description },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.name ?? row.id}
        items={[
          row.state === "active" && { label: words.open, href: homeOf(row) },
          "update" in row.actions && { label: `${common.edit}…`, href: `/settings/env/${row.id}` },
          ...(row.state === "active" ? [] : activation(row, readAgain)),
          "deactivate" in row.actions &&
            !isLast(row) && { label: `${words.deactivate}…`, act: () => onAsk({ verb: "deactivate", row }) },
          "remove" in row.actions &&
            !isLast(row) && { label: `${common.delete}…`, isBad: true, act: () => onAsk({ verb: "delete", row }) },
        ]}
      />
    ),
  },
];
