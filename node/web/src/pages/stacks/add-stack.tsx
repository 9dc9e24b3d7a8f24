/** Makes a stack: from a git repository, from compose files, or an empty one. */
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, listUrl, mayCreate, store } from "../../context.ts";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { type GitDraft, GitFields, gitBodyOf, gitDraftOf } from "./git-fields.tsx";
import { bodyOf, FileFields, fileWords, type StackFiles } from "./stack-files.tsx";
import { Plan, usePlan, useSending } from "./stack-plan.tsx";

const words = speak(
  {
    title: "Add stack",
    needsName: "Enter a name",
    says: "An empty stack is created. Its services find each other by name.",
    follows: "The stack is created, and the branch is built and deployed.",
    start: "Start services",
    starts: "The stack is created, and its services start.",
    waits: "The stack is created. Its services stay stopped until you start them.",
    checked: "If a file has an error, nothing is created.",
    service: "A stack is also made with the first service that names it.",
  },
  {
    title: "添加应用栈",
    needsName: "需要填写名称",
    says: "将创建一个空的应用栈。其中的服务可以直接用名称互相访问。",
    follows: "将创建应用栈，然后构建并部署该分支。",
    start: "启动服务",
    starts: "将按文件创建应用栈及其服务，并启动这些服务。",
    waits: "将按文件创建应用栈及其服务。服务保持停止，直到你启动它们。",
    checked: "如果文件有错误，则不会创建任何内容。",
    service: "添加服务时填写新的应用栈名称，也会一并创建应用栈。",
  },
);

interface Draft extends StackFiles {
  readonly name: string;
  readonly description: string;
  readonly startOnCreate: boolean;
  readonly git: GitDraft;
}

const EMPTY: Draft = {
  name: "",
  description: "",
  dockerCompose: "",
  rancherCompose: "",
  variables: [],
  startOnCreate: true,
  git: gitDraftOf(),
};

export default function AddStack() {
  return (
    <Known type="environment" lists={[]}>
      {() => <Form />}
    </Known>
  );
}

/** Let a new stack follow a branch. If that is refused, the stack goes, so that the form can be sent again. */
async function addSource(stack: Environment, source: object): Promise<void> {
  try {
    await post(listUrl("gitsources"), { ...source, environmentId: stack.id });
  } catch (error) {
    await remove(stack.links["self"] ?? "");
    throw error;
  }
}

function Form() {
  const draft = useDraft(`${store.value?.projectId}/stack`, EMPTY);
  const { value, change } = draft;
  const [token, setToken] = useState("");
  const source = value.git.url.trim() ? gitBodyOf(value.git, token) : null;
  const hasFiles = !source && value.dockerCompose.trim() !== "";
  const lacksFile = !source && !hasFiles && value.rancherCompose.trim() !== "";
  const { description, startOnCreate } = value;
  const name = value.name.trim();
  const files = hasFiles && { ...bodyOf(value), startOnCreate, releaseKey: "pages" };
  const body = { name, ...(description && { description }), ...files };
  const url = listUrl("environments");
  const planned = usePlan(name && hasFiles ? url : undefined, body);
  const action = useSending({ body, source }, async () => {
    const made = await (hasFiles ? planned.apply<Environment>() : post<Environment>(url, body));
    if (!made) return;
    if (source) await addSource(made, source);
    draft.drop();
    go(inEnvironment(`apps/stacks/${made.id}`));
  });
  return (
    <LongForm
      title={words.title}
      parent={{ href: inEnvironment("apps/stacks"), label: common.stacks }}
      verb={common.create}
      action={action}
      why={!name ? words.needsName : lacksFile ? fileWords.needsFile : planned.why}
      draft={draft}
      aside={
        <>
          <p>{source ? words.follows : !hasFiles ? words.says : value.startOnCreate ? words.starts : words.waits}</p>
          {!planned.plan && !source && <p class="soft">{hasFiles ? words.checked : words.service}</p>}
          <Plan planned={planned} said={action[1]} />
        </>
      }
    >
      <div class="fields">
        <TextField
          label={common.name}
          name="name"
          error={action[1]}
          value={value.name}
          onChange={(name) => change({ name })}
          isRequired
        />
        <TextField
          label={common.description}
          name="description"
          error={action[1]}
          value={value.description}
          onChange={(description) => change({ description })}
        />
      </div>
      {mayCreate("gitSource") && (
        <GitFields
          value={value.git}
          onChange={(patch) => change({ git: { ...value.git, ...patch } })}
          token={token}
          onToken={setToken}
          error={action[1]}
        />
      )}
      {!source && (
        <>
          <FileFields value={value} onChange={change} error={action[1]} found={planned.error} />
          <Flag
            label={words.start}
            value={value.startOnCreate}
            onChange={(startOnCreate) => change({ startOnCreate })}
          />
        </>
      )}
    </LongForm>
  );
}
