/** One template: what it is, the form that launches it, and its README.  With `stackId` the form upgrades that stack. */
import { useRef } from "preact/hooks";
import {
  type Origin,
  pathPart,
  TEMPLATES,
  type Template,
  type TemplateVersion,
  type VersionName,
} from "../../api/catalog.ts";
import { getText } from "../../api/client.ts";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, mayCreate, me, projectId, schemas, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Choice } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Markdown, WebLink } from "../../parts/markdown.tsx";
import { useTitle } from "../../parts/title.ts";
import { type PageProps, queryId, queryOf, setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { Icon } from "./icon.tsx";
import { LaunchForm } from "./launch.tsx";
import { SwarmLaunchForm } from "./launch-swarm.tsx";
import { catalogWords, originsUrl } from "./origin.tsx";

const words = speak(
  {
    version: "Version",
    current: (version: string) => `${version} (current)`,
    major: "A new major version may convert the data, which a rollback does not undo. Back up the volumes first.",
    website: "Website",
    source: (name: string) => `Source: ${name}`,
    mayNot: "In this environment you may look, but not launch anything.",
    noUpgrade: "This template has no version for that stack.",
  },
  {
    version: "版本",
    current: (version: string) => `${version}（当前）`,
    major: "新的主版本可能会转换数据，回滚无法撤销。请先备份存储卷。",
    website: "网站",
    source: (name: string) => `来源：${name}`,
    mayNot: "你在此环境中只能查看，不能启动应用。",
    noUpgrade: "此模板没有适用于该应用栈的版本。",
  },
);

export default function TemplatePage({ params }: PageProps) {
  const stackId = queryId("stackId");
  const { value: template, error } = useLoaded<Template>(`${TEMPLATES}/${params["templateId"]}`);
  const origins = useLoaded<{ data: Origin[] }>(stackId ? originsUrl() : undefined);
  useTitle(template?.name ?? catalogWords.catalog);
  const isReady = me.value && schemas.value && store.value?.isLoaded("environments") && (!stackId || origins.value);
  if (error || origins.error) return <Problem error={error ?? origins.error} />;
  if (!template || !isReady) return <p class="loading">{common.loading}</p>;
  const key = `${store.value?.projectId}/${template.id}/${stackId}`;
  if (!stackId)
    return (
      <Versions key={key} template={template} versions={template.versions} usual={template.defaultTemplateVersionId} />
    );
  const stack = store.value?.row("environments", stackId);
  const origin = origins.value?.data.find((each) => each.id === stackId && each.templateId === template.id);
  const own = template.versions.filter((each) => each.version === origin?.version);
  const minor = [...own, ...(origin?.upgrades ?? [])];
  const major = origin?.majorUpgrades ?? [];
  const versions = [...minor, ...major];
  const usual = minor.at(-1) ?? major[0];
  if (!stack || !usual) return <p class="empty">{words.noUpgrade}</p>;
  return <Versions key={key} template={template} versions={versions} major={major} usual={usual.id} stack={stack} />;
}

interface Props {
  readonly template: Template;
  /** The oldest first. */
  readonly versions: readonly VersionName[];
  /** The versions among them that change the stack's major version. */
  readonly major?: readonly VersionName[];
  /** The id of the one to show if the address names none. */
  readonly usual: string;
  readonly stack?: Environment;
}

function Versions({ template, versions, major, usual, stack }: Props) {
  const chosen =
    versions.find((each) => each.version === queryOf("version")) ?? versions.find((each) => each.id === usual);
  const query = `stack=${encodeURIComponent(stack?.name ?? "")}&projectId=${projectId.value ?? ""}`;
  const { value, error } = useLoaded<TemplateVersion>(chosen && `${TEMPLATES}/${pathPart(chosen.id)}?${query}`);
  // The form stays while another version is on its way.
  const last = useRef(value);
  last.current = value ?? last.current;
  const version = last.current;
  const readme = useLoaded(version?.links.readme, [], getText).value;
  const options = versions.toReversed().map(({ id, version }) => ({
    value: version,
    label: stack?.externalId === `catalog://${id}` ? words.current(version) : version,
  }));
  const choice = (
    <Choice
      label={words.version}
      hint={chosen && major?.includes(chosen) ? words.major : ""}
      options={options}
      value={chosen?.version ?? ""}
      onChange={(name) => setQuery("version", name)}
    />
  );
  const about = <About template={template} />;
  const problem = error ?? (template.problem ? new Error(template.problem) : null);
  if (!version && !problem) return <p class="loading">{common.loading}</p>;
  const [Form, type] =
    template.templateBase === "swarm" ? [SwarmLaunchForm, "composeProject"] : [LaunchForm, "environment"];
  return (
    <div class="template-page">
      {version && !problem && mayCreate(type) ? (
        <Form version={version} isCurrent={version === value} stack={stack} about={about} choice={choice} />
      ) : (
        <>
          <header class="page-head">
            <nav class="crumb">
              <a href={inEnvironment("catalog")}>{catalogWords.catalog}</a> <span class="soft">/</span>
            </nav>
            <h1>{template.name}</h1>
          </header>
          <div class="card stack">
            {about}
            {chosen && choice}
            {problem ? <Problem error={problem} /> : <p class="soft">{words.mayNot}</p>}
          </div>
        </>
      )}
      {readme && (
        <section class="card readme" aria-label="README">
          <h2 class="soft">README</h2>
          <Markdown text={readme} />
        </section>
      )}
    </div>
  );
}

function About({ template }: { template: Template }) {
  const facts = [words.source(template.catalogId), template.maintainer, template.license].filter(Boolean);
  return (
    <div class="template-about">
      <Icon template={template} />
      <p>{template.description}</p>
      <p class="line soft">
        {facts.join(" · ")}
        {template.projectURL && <WebLink href={template.projectURL}>{words.website} ↗</WebLink>}
      </p>
    </div>
  );
}
