/** Applies YAML on the server, as `kubectl apply --server-side` does, once a dry run of all objects has passed. */
import { useState } from "preact/hooks";
import { ApiError, accepted, get } from "../../api/client.ts";
import { type Manifest, ManifestError, readManifests } from "../../api/manifests.ts";
import { projectId } from "../../context.ts";
import { useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { FileField } from "../../parts/file-field.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { LongForm } from "../../parts/long-form.tsx";
import { useTitle } from "../../parts/title.ts";
import { go } from "../../router.ts";
import { speak } from "../../words/index.ts";
import { chosenNamespace, kubeWords } from "./kubernetes-shared.ts";
import { Looks, pageOf, Trouble } from "./lists.tsx";
import { kubeUrl } from "./proxy.ts";
import { Only } from "./start.tsx";

const words = speak(
  {
    check: "Check",
    apply: "Apply",
    needsYaml: "Paste at least one object",
    hint: (namespace: string) => `Separate objects with ---. Those that name no namespace go to ${namespace}.`,
    dry: "Kubernetes checks all objects first. Nothing changes until you apply them.",
    incomplete: "An object needs a valid apiVersion, kind and metadata.name",
    unknown: (kind: string) => `Kubernetes knows no ${kind}`,
    force: "Take over fields that others have set",
    create: "will be created",
    change: "exists, will be updated",
    later: "is checked when it is applied",
    applied: "applied",
    refused: "refused",
  },
  {
    check: "检查",
    apply: "应用",
    needsYaml: "请至少粘贴一个对象",
    hint: (namespace: string) => `用 --- 分隔多个对象。未指定命名空间的对象将放入 ${namespace}。`,
    dry: "Kubernetes 会先检查所有对象。应用之前不会有任何更改。",
    incomplete: "对象需要有效的 apiVersion、kind 和 metadata.name",
    unknown: (kind: string) => `Kubernetes 中没有 ${kind}`,
    force: "接管由他人设置的字段",
    create: "将创建",
    change: "已存在，将更新",
    later: "应用时再检查",
    applied: "已应用",
    refused: "被拒绝",
  },
);

interface Result {
  readonly manifest: Manifest;
  readonly outcome: "create" | "change" | "later" | "applied" | "refused";
  readonly error?: ApiError;
}

const namespaceOf = (manifest?: Manifest): string => manifest?.namespace || chosenNamespace() || "default";
/** The field marks the line that such an error names. */
const errorAt = (line: number, message: string) =>
  new ApiError(422, "Invalid", `objects.yml:${line}: ${message}`, "yaml");

/** Return whether the object is new. */
async function send(manifest: Manifest, query: string): Promise<boolean> {
  const { apiVersion, kind, name, text } = manifest;
  const base = kubeUrl(`${apiVersion.includes("/") ? "apis" : "api"}/${apiVersion}`);
  const { resources } = await get<{ resources: { name: string; kind: string; namespaced: boolean }[] }>(base).catch(
    (error: ApiError) => {
      if (error.status !== 404) throw error;
      return { resources: [] };
    },
  );
  const resource = resources.find((each) => each.kind === kind && !each.name.includes("/"));
  if (!resource) throw new ApiError(404, "NotFound", words.unknown(`${apiVersion} ${kind}`));
  const path = `${resource.namespaced ? `namespaces/${namespaceOf(manifest)}/` : ""}${resource.name}/${encodeURIComponent(name)}`;
  const url = `${base}/${path}?fieldManager=corral&fieldValidation=Strict${query}`;
  return (await accepted("PATCH", url, text, { type: "application/apply-patch+yaml" })).status === 201;
}

/** A dry run tries all objects; a real one stops at the first refusal. */
async function sendAll(manifests: readonly Manifest[], isDry: boolean, force: boolean): Promise<Result[]> {
  const results: Result[] = [];
  for (const manifest of manifests) {
    try {
      const isNew = await send(manifest, `&force=${force}${isDry ? "&dryRun=All" : ""}`);
      results.push({ manifest, outcome: !isDry ? "applied" : isNew ? "create" : "change" });
    } catch (problem) {
      const error = problem as ApiError;
      // A dry run has not made the namespace or the kind that this one needs.
      const isNeeded = ({ manifest: { kind, name, defines } }: Result) =>
        defines === manifest.kind || (kind === "Namespace" && name === namespaceOf(manifest));
      const isLater = isDry && error.status === 404 && results.some(isNeeded);
      results.push(isLater ? { manifest, outcome: "later" } : { manifest, outcome: "refused", error });
      if (!isDry) break;
    }
  }
  return results;
}

function read(yaml: string): Manifest[] {
  try {
    const manifests = readManifests(yaml);
    if (manifests.length === 0) throw new ManifestError(1, words.needsYaml);
    return manifests;
  } catch (error) {
    throw error instanceof ManifestError ? errorAt(error.line, error.message || words.incomplete) : error;
  }
}

export default () => (
  <Only of="kubernetes">
    <Form />
  </Only>
);

function Form() {
  useTitle(kubeWords.apply);
  const draft = useDraft(`${projectId.value}/kubernetes`, { yaml: "" });
  const { yaml } = draft.value;
  const [force, setForce] = useState(false);
  const [tried, setTried] = useState({ yaml: "", results: [] as readonly Result[] });
  const results = tried.yaml === yaml ? tried.results : [];
  const isChecked = results.length > 0 && results.every((each) => !each.error);
  const action = useAction(async () => {
    const manifests = read(yaml);
    const now = await sendAll(manifests, !isChecked, force);
    setTried({ yaml, results: now });
    const wrong = now.find((each) => each.error)?.manifest;
    if (wrong) throw errorAt(wrong.line, `${wrong.kind} ${wrong.name}: ${words.refused}`);
    if (!isChecked) return;
    draft.drop();
    go(pageOf("kubernetes", { namespace: namespaceOf(manifests.find((each) => each.namespace)) }));
  });
  const parent = { href: pageOf("kubernetes", { namespace: namespaceOf() }), label: "Kubernetes" };
  const aside = (
    <>
      {results.length === 0 && <p class="soft">{words.dry}</p>}
      <ul class="stack" aria-live="polite">
        {results.map((result, at) => (
          <Outcome key={at} {...result} />
        ))}
      </ul>
      {(force || results.some((each) => each.error?.status === 409)) && (
        <Flag label={words.force} value={force} onChange={setForce} />
      )}
    </>
  );
  return (
    <LongForm
      title={kubeWords.apply}
      parent={parent}
      verb={isChecked ? words.apply : words.check}
      action={action}
      why={yaml.trim() ? null : words.needsYaml}
      draft={draft}
      aside={aside}
    >
      <FileField
        label="objects.yml"
        name="yaml"
        rows={20}
        hint={words.hint(namespaceOf())}
        error={action[1]}
        value={yaml}
        onChange={(yaml) => draft.change({ yaml })}
      />
    </LongForm>
  );
}

const Outcome = ({ manifest: { kind, name }, outcome, error }: Result) => (
  <li>
    <p>
      {kind} <b>{name}</b>
    </p>
    <Looks look={{ word: words[outcome], tone: error ? "bad" : outcome === "later" ? "off" : "good", why: "" }} />
    <Trouble error={error ?? null} />
  </li>
);
