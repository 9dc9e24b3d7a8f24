/** The git repositories that the catalog reads, for administrators. */
import { GitBranch } from "lucide";
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { CatalogSource, KnownCatalogSource } from "../../api/types.ts";
import { clock, inEnvironment } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { ListPage } from "../../parts/page.tsx";
import { RowMenu } from "../../parts/row-menu.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatAgo, speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Sources",
    says: "The catalog has a built-in library, and the templates of these git repositories. They are checked every five minutes.",
    none: "No sources yet",
    add: "Add source",
    addKnown: (name: string) => `Add ${name}`,
    known: "Public catalogs",
    strangers: "Their templates are other people's programs: read the plan before you launch one.",
    templates: "Templates",
    commit: "Commit",
    fetched: "Fetched",
    refresh: "Refresh",
    branch: "Branch",
    branchHint: "Leave it empty for that of the repository.",
    username: "Username",
    password: "Password or access token",
    passwordHint: "For a private repository. It is sealed, and never shown again.",
    waits: "The repository is fetched first, which can take two minutes.",
    deleteTitle: (name: string) => `Delete the source ${name}?`,
    deleteSays: "Its templates leave the catalog. Stacks stay, but get no upgrades.",
  },
  {
    title: "来源",
    says: "应用商店包含内置模板库，以及这些 git 仓库中的模板。每五分钟检查一次更新。",
    none: "还没有来源：添加之前不会拉取任何内容。",
    add: "添加来源",
    addKnown: (name: string) => `添加 ${name}`,
    known: "公共应用商店",
    strangers: "其中的模板是他人的程序：启动前请先阅读计划。",
    templates: "模板",
    commit: "提交",
    fetched: "拉取时间",
    refresh: "刷新",
    branch: "分支",
    branchHint: "留空则使用仓库的默认分支。",
    username: "用户名",
    password: "密码或访问令牌",
    passwordHint: "用于私有仓库。它会加密保存，不会再次显示。",
    waits: "将先拉取仓库，最多需要两分钟。",
    deleteTitle: (name: string) => `删除来源 ${name}？`,
    deleteSays: "其模板将从应用商店移除。应用栈会保留，但不再获得升级。",
  },
);

const SOURCES = "/v1/catalogsources";

export default function Sources() {
  const [asked, setAsked] = useState<CatalogSource | "add" | null>(null);
  const [changes, setChanges] = useState(0);
  const { value, error } = useLoaded<{ data: CatalogSource[] }>(`${SOURCES}?removed_null=true`, [
    changes,
    useTurn(10_000),
  ]);
  const change = (done: Promise<unknown>) => done.finally(() => setChanges((known) => known + 1));
  const close = () => setAsked(null);
  return (
    <ListPage
      words={words}
      icon={GitBranch}
      add={value && { label: words.add, to: () => setAsked("add") }}
      error={error}
      rows={value?.data ?? []}
      isLoaded={value !== null || error !== null}
      columns={columns(change, setAsked)}
      keyOf={(row) => row.id}
    >
      {value && <KnownSources added={value.data} add={(body) => change(post(SOURCES, body))} />}
      {asked === "add" && <AddSource add={(body) => change(post(SOURCES, body))} onClose={close} />}
      {asked && asked !== "add" && (
        <Ask
          title={words.deleteTitle(asked.name)}
          verb={common.delete}
          isBad
          onClose={close}
          act={() => change(remove(asked.links["self"] ?? ""))}
        >
          <p>{words.deleteSays}</p>
        </Ask>
      )}
    </ListPage>
  );
}

const columns = (
  change: (done: Promise<unknown>) => unknown,
  onDelete: (row: CatalogSource) => void,
): readonly Column<CatalogSource>[] => [
  {
    id: "name",
    head: common.name,
    class: "main nowrap",
    cell: (row) => <a href={inEnvironment(`catalog?source=${row.name}`)}>{row.name}</a>,
  },
  {
    id: "url",
    head: "URL",
    cell: (row) => (
      <div>
        <code>{row.url}</code> {row.branch && <span class="tag">{row.branch}</span>}
        {row.error && <p class="bad">{row.error}</p>}
      </div>
    ),
  },
  { id: "templates", head: words.templates, cell: (row) => row.templateCount },
  {
    id: "commit",
    head: words.commit,
    class: "nowrap",
    cell: (row) => <code title={row.commit}>{row.commit.slice(0, 10)}</code>,
  },
  {
    id: "fetched",
    head: words.fetched,
    class: "nowrap",
    cell: (row) => row.fetchedTS && formatAgo(Math.min(row.fetchedTS, clock.value), clock.value),
  },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.name}
        items={[
          { label: words.refresh, act: () => change(post(row.actions["refresh"] ?? "")) },
          { label: `${common.delete}…`, isBad: true, act: () => onDelete(row) },
        ]}
      />
    ),
  },
];

type Add = (body: object) => Promise<unknown>;

function KnownSources({ added, add }: { added: readonly CatalogSource[]; add: Add }) {
  const known = useLoaded<{ data: KnownCatalogSource[] }>("/v1/knowncatalogsources").value?.data ?? [];
  const offered = known.filter((each) => !added.some((row) => row.url === each.url));
  if (offered.length === 0) return null;
  return (
    <section class="stack known-sources">
      <h2>{words.known}</h2>
      <p class="soft">{words.strangers}</p>
      <div class="fields">
        {offered.map(({ id, name, url, description }) => (
          <div key={id} class="card stack">
            <h3>{description}</h3>
            <code class="soft">{url}</code>
            <ActionButton act={() => add({ name, url })}>{words.addKnown(name)}</ActionButton>
          </div>
        ))}
      </div>
    </section>
  );
}

function AddSource({ add, onClose }: { add: Add; onClose: () => void }) {
  const [typed, setTyped] = useState({ name: "", url: "", branch: "", username: "", password: "" });
  const body = { ...typed, name: typed.name.trim(), url: typed.url.trim() };
  const field = (name: keyof typeof typed, error: Error | null) => ({
    name,
    error,
    value: typed[name],
    onChange: (text: string) => setTyped({ ...typed, [name]: text }),
  });
  const act = () => add(Object.fromEntries(Object.entries(body).filter(([, text]) => text)));
  return (
    <Ask title={words.add} verb={common.add} onClose={onClose} act={act}>
      {(error) => (
        <>
          <TextField label={common.name} {...field("name", error)} isRequired />
          <TextField
            label="URL"
            {...field("url", error)}
            placeholder={common.example("https://git.example.com/catalog.git")}
            isRequired
          />
          <TextField label={words.branch} {...field("branch", error)} hint={words.branchHint} />
          <TextField label={words.username} {...field("username", error)} />
          <TextField
            label={words.password}
            {...field("password", error)}
            hint={words.passwordHint}
            type="password"
            autocomplete="new-password"
          />
          <p class="soft">{words.waits}</p>
        </>
      )}
    </Ask>
  );
}
