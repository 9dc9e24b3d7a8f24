/** The templates of all sources as cards.  They are read once, and searched in the browser. */
import { matching, TEMPLATES, type Template } from "../../api/catalog.ts";
import { orchestration, schemas } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { useTitle } from "../../parts/title.ts";
import { queryOf, setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { count, speak } from "../../words/index.ts";
import { choiceWords } from "../environments/choice.tsx";
import { Icon } from "./icon.tsx";
import { catalogWords, templatePath } from "./origin.tsx";

const words = speak(
  {
    search: "Search",
    count: (n: number) => count(n, "template"),
    categories: "Categories",
    all: "All",
    other: "More…",
    source: "Source",
    allSources: "All sources",
    noMatch: "No matching templates",
    showAll: "Show all",
    missing: (source: string, why: string) => `The templates of ${source} are missing: ${why}`,
    more: "Hundreds of other applications are one click away.",
    addSource: "Add a source",
  },
  {
    search: "搜索",
    count: (n: number) => `${n} 个模板`,
    categories: "分类",
    all: "全部",
    other: "更多…",
    source: "来源",
    allSources: "所有来源",
    noMatch: "没有符合条件的模板",
    showAll: "显示全部",
    missing: (source: string, why: string) => `缺少 ${source} 的模板：${why}`,
    more: "只需一次点击，即可获得数百个其他应用。",
    addSource: "添加来源",
  },
);

/** Categories that have a button; the others are in a list. */
const FEW = 8;

const categoriesOf = (template: Template) => new Set(template.categories.map((name) => name.toLowerCase()));

export default function Catalog() {
  useTitle(catalogWords.catalog);
  type Listed = { data: Template[]; problems: Record<string, string> };
  const isSwarm = orchestration.value === "swarm";
  const base = isSwarm ? queryOf("base", "swarm") : "";
  const { value, error } = useLoaded<Listed>(base === "swarm" ? `${TEMPLATES}?templateBase=swarm` : TEMPLATES, [
    useTurn(60_000),
  ]);
  const [source, category] = [queryOf("source"), queryOf("category")];
  const sources = [...new Set(value?.data.map((each) => each.catalogId))];
  const found = matching(value?.data ?? [], queryOf("q")).filter((each) => !source || each.catalogId === source);
  const shown = found.filter((each) => !category || categoriesOf(each).has(category));
  return (
    <>
      <Head base={base} sources={sources} says={value ? words.count(shown.length) : common.loading} />
      <div class="stack">
        <Problem error={error} />
        {Object.entries(value?.problems ?? {}).map(([name, why]) => (
          <p key={name} class="note">
            <Message text={words.missing(name, why)} />
          </p>
        ))}
        {value && <Categories templates={found} chosen={category} />}
        {value && shown.length === 0 && (
          <div class="empty">
            <h2>{words.noMatch}</h2>
            <a href={location.pathname}>{words.showAll}</a>
          </div>
        )}
        <ul class="templates">
          {shown.map((each) => (
            <Card key={each.id} template={each} />
          ))}
        </ul>
        {sources.length === 1 && schemas.value?.has("localAuthConfig") && (
          <p class="empty">
            {words.more}{" "}
            <a class="button" href="/admin/catalogs">
              {words.addSource}
            </a>
          </p>
        )}
      </div>
    </>
  );
}

/** `base` is empty where there is only one kind of templates. */
function Head({ base, sources, says }: { base: string; sources: readonly string[]; says: string }) {
  return (
    <div class="page-head catalog-head">
      <h1>{catalogWords.catalog}</h1>
      <input
        type="search"
        class="filter"
        placeholder={words.search}
        aria-label={words.search}
        data-key="/"
        value={queryOf("q")}
        onInput={(event) => setQuery("q", event.currentTarget.value)}
      />
      {base && (
        <select
          aria-label={choiceWords.orchestration}
          value={base}
          onChange={(event) => setQuery("base", event.currentTarget.value, "swarm")}
        >
          <option value="swarm">Swarm</option>
          <option value="cattle">Cattle</option>
        </select>
      )}
      {sources.length > 1 && <Narrow name="source" label={words.source} none={words.allSources} options={sources} />}
      <span class="soft push" role="status">
        {says}
      </span>
    </div>
  );
}

function Narrow({
  name,
  label,
  none,
  options,
}: {
  name: string;
  label: string;
  none: string;
  options: readonly string[];
}) {
  const value = options.includes(queryOf(name)) ? queryOf(name) : "";
  return (
    <select aria-label={label} value={value} onChange={(event) => setQuery(name, event.currentTarget.value)}>
      <option value="">{none}</option>
      {options.map((each) => (
        <option key={each}>{each}</option>
      ))}
    </select>
  );
}

function Categories({ templates, chosen }: { templates: readonly Template[]; chosen: string }) {
  const counts = new Map<string, number>();
  for (const name of templates.flatMap((each) => [...categoriesOf(each)]))
    counts.set(name, (counts.get(name) ?? 0) + 1);
  const names = [...counts.keys()].sort();
  const largest = names.toSorted((a, b) => (counts.get(b) ?? 0) - (counts.get(a) ?? 0)).slice(0, FEW);
  const buttons = new Set(["", ...largest, chosen]);
  const others = names.filter((name) => !buttons.has(name));
  return (
    <nav class="line categories" aria-label={words.categories}>
      {[...buttons].map((name) => (
        <button
          key={name}
          type="button"
          class="button"
          aria-pressed={name === chosen}
          onClick={() => setQuery("category", name)}
        >
          {name || words.all} <small>{name ? (counts.get(name) ?? 0) : templates.length}</small>
        </button>
      ))}
      {others.length > 0 && <Narrow name="category" label={words.categories} none={words.other} options={others} />}
    </nav>
  );
}

function Card({ template }: { template: Template }) {
  return (
    <li class="card">
      <Icon template={template} />
      <h2 class="clip">
        <a href={templatePath(template.id)}>{template.name}</a>
      </h2>
      <small class="soft clip">{[template.catalogId, template.defaultVersion].filter(Boolean).join(" · ")}</small>
      <p class="soft">{template.description}</p>
    </li>
  );
}
