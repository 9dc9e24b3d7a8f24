/** Keys for programs, and the command line that uses them.  A key's secret is shown once. */

import { useRef, useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { withSession } from "../../api/session.ts";
import type { ApiKey, Resource } from "../../api/types.ts";
import { clientOrigin, clock, listUrl, mayCreate, me, projectId, projects, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask, Dialog } from "../../parts/dialog.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { Choice, Flag, Fold } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Page } from "../../parts/page.tsx";
import { queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { DeleteKey, Keys, keyWords } from "./key-table.tsx";

const words = speak(
  {
    title: "API",
    endpoint: "Endpoint",
    keys: (environment: string) => `Keys of ${environment}`,
    keysSay: "For programs that work in this environment only.",
    own: "Account keys",
    ownSay: "They may do what you may, in all your environments.",
    add: "Add key",
    addOwn: "Add account key",
    role: "Role",
    roleHint: "The key never has more rights than you, and stops working if you leave the environment.",
    yours: "the same as yours",
    stack: "May change",
    stackHint: "It can read all stacks in any case.",
    allStacks: "all stacks",
    expires: "Expires",
    never: "never",
    inDays: (days: number) => `in ${days} days`,
    metricsHint: "For Prometheus: it can read /metrics, and nothing else.",
    secret: "Secret key",
    copyAccess: "Copy the access key",
    copySecret: "Copy the secret key",
    made: "Save this key now",
    madeSays: "The secret is shown only here, and never again. It is all that is needed to use the key.",
    tryIt: "Try it",
    copyCurl: "Copy the curl command",
    compose: "Deploy a compose file",
    copyCompose: "Copy the rancher-compose command",
    saved: "I have saved the secret",
    done: "Done",
    program: "Command line",
    programSays: "Install it on any machine with Python 3.15 or later. The line is valid for a few minutes.",
    copyInstall: "Copy the command",
    download: "Download the package",
  },
  {
    title: "API",
    endpoint: "接口地址",
    keys: (environment: string) => `${environment} 的 key`,
    keysSay: "供只在此环境中工作的程序使用。",
    own: "你的账号的 key",
    ownSay: "拥有你在所有环境中的权限。",
    add: "添加 key",
    addOwn: "添加账号 key",
    role: "角色",
    roleHint: "此 key 的权限不会超过你的权限；你离开环境后，它即失效。",
    yours: "与你相同",
    stack: "可以更改",
    stackHint: "它始终可以读取所有应用栈。",
    allStacks: "所有应用栈",
    expires: "过期时间",
    never: "永不",
    inDays: (days: number) => `${days} 天后`,
    metricsHint: "供 Prometheus 使用：只能读取 /metrics。",
    secret: "Secret key",
    copyAccess: "复制 access key",
    copySecret: "复制 secret key",
    made: "请立即保存此 key",
    madeSays: "Secret 只在这里显示一次。任何拥有它的人都可以使用此 key。",
    tryIt: "试一试",
    copyCurl: "复制 curl 命令",
    compose: "部署 compose 文件",
    copyCompose: "复制 rancher-compose 命令",
    saved: "我已保存 secret",
    done: "完成",
    program: "命令行工具",
    programSays: "可安装在任何有 Python 3.15 或更高版本的机器上。此命令几分钟内有效。",
    copyInstall: "复制命令",
    download: "下载安装包",
  },
);

/** The owner of keys without an environment while access control is off. */
const FIRST = "1a1";

type Question =
  | { readonly verb: "add"; readonly list: string; readonly after: () => unknown }
  | { readonly verb: "delete"; readonly row: ApiKey; readonly after: () => unknown };

export default function ApiKeys() {
  const [asked, setAsked] = useState<Question | null>(null);
  const [made, setMade] = useState<ApiKey | null>(null);
  const known = store.value;
  if (!known) return null;
  const environment = projects.value?.find((project) => project.id === projectId.value);
  const refresh = () => known.refresh("apikeys");
  const list = listUrl("apikeys");
  return (
    <Page
      title={words.title}
      add={mayCreate("apiKey") && { label: words.add, to: () => setAsked({ verb: "add", list, after: refresh }) }}
    >
      <div class="stack api-page">
        <div class="field">
          <span>{words.endpoint}</span>
          <Copyable text={endpoint()} />
        </div>
        <section class="stack" aria-label={words.keys(environment?.name ?? "")}>
          <header>
            <h2>{words.keys(environment?.name || projectId.value)}</h2>
            <p class="soft">{words.keysSay}</p>
          </header>
          <Problem error={known.problem("apikeys")} />
          <Keys
            label={words.title}
            rows={known.rows("apikeys")}
            isLoaded={known.isLoaded("apikeys")}
            name=""
            onDelete={(row) => setAsked({ verb: "delete", row, after: refresh })}
            after={refresh}
          />
        </section>
        <div class="folds">
          <Fold title={words.own}>
            <OwnKeys onAsk={setAsked} />
          </Fold>
          <Fold title={words.program} isOpen={queryOf("open") === "command-line"}>
            <CommandLine />
          </Fold>
        </div>
      </div>
      {asked?.verb === "add" && <AddKey question={asked} onClose={() => setAsked(null)} onMade={setMade} />}
      {asked?.verb === "delete" && <DeleteKey row={asked.row} after={asked.after} onClose={() => setAsked(null)} />}
      {made && <Secret row={made} onClose={() => setMade(null)} />}
    </Page>
  );
}

const endpoint = (): string => `${clientOrigin()}/v1/projects/${projectId.value}`;
const stacks = () => store.value?.rows("environments") ?? [];

function OwnKeys({ onAsk }: { onAsk: (question: Question) => void }) {
  const [turn, setTurn] = useState(0);
  const { value, error } = useLoaded<{ data: ApiKey[] }>("/v1/apikeys?limit=-1", [turn]);
  const owner = me.value?.accountId ?? FIRST;
  const rows = value?.data.filter((row) => row.accountId === owner && row.state !== "removed") ?? [];
  const after = () => setTurn((known) => known + 1);
  return (
    <>
      <p class="soft">{words.ownSay}</p>
      <Problem error={error} />
      <Keys
        label={words.title}
        rows={rows}
        isLoaded={value !== null || error !== null}
        name="own-"
        onDelete={(row) => onAsk({ verb: "delete", row, after })}
        after={after}
      />
      <div>
        <button type="button" class="button" onClick={() => onAsk({ verb: "add", list: "/v1/apikeys", after })}>
          {words.addOwn}
        </button>
      </div>
    </>
  );
}

interface AddProps {
  readonly question: Question & { readonly verb: "add" };
  readonly onClose: () => void;
  readonly onMade: (row: ApiKey) => void;
}

const ROLES = ["member", "restricted", "readonly"];
const LIFETIMES_DAYS = [7, 30, 90, 365];
const DAY_MS = 86_400_000;

function AddKey({ question, onClose, onMade }: AddProps) {
  const [name, setName] = useState("");
  const [description, setDescription] = useState("");
  const [metricsOnly, setMetricsOnly] = useState(false);
  const [role, setRole] = useState("");
  const [stackId, setStackId] = useState("");
  const [days, setDays] = useState("");
  const made = useRef<ApiKey | null>(null);
  const add = async () => {
    const expires = days ? Math.round(clock.value) + Number(days) * DAY_MS : null;
    const limits = { role: role || null, stackId: stackId || null, expires, metricsOnly };
    made.current = await post<ApiKey>(question.list, { name, description: description || null, ...limits });
    await question.after();
  };
  // One window at a time, or the focus would leave the second one when the first closes.
  const close = () => {
    onClose();
    if (made.current) onMade(made.current);
  };
  return (
    <Ask title={words.add} verb={common.create} onClose={close} act={add}>
      <TextField label={common.name} value={name} onChange={setName} isRequired />
      <TextField label={common.description} value={description} onChange={setDescription} />
      {question.list === listUrl("apikeys") && (
        <>
          <Choice
            label={words.role}
            hint={words.roleHint}
            value={role}
            onChange={setRole}
            options={[{ value: "", label: words.yours }, ...ROLES.map((value) => ({ value, label: value }))]}
          />
          <Choice
            label={words.stack}
            hint={words.stackHint}
            value={stackId}
            onChange={setStackId}
            options={[
              { value: "", label: words.allStacks },
              ...stacks().map((row) => ({ value: row.id, label: row.name ?? row.id })),
            ]}
          />
        </>
      )}
      <Choice
        label={words.expires}
        value={days}
        onChange={setDays}
        options={[
          { value: "", label: words.never },
          ...LIFETIMES_DAYS.map((each) => ({ value: `${each}`, label: words.inDays(each) })),
        ]}
      />
      <Flag label={keyWords.metrics} hint={words.metricsHint} value={metricsOnly} onChange={setMetricsOnly} />
    </Ask>
  );
}

/** The only place where a secret is: it goes with the window, which therefore waits until the secret is saved. */
function Secret({ row, onClose }: { row: ApiKey; onClose: () => void }) {
  const [isSaved, setSaved] = useState(false);
  const { publicValue: access, secretValue: secret } = row;
  const isOfEnvironment = row.accountId === projectId.value;
  const api = isOfEnvironment ? endpoint() : `${clientOrigin()}/v1/projects`;
  const curl = `curl -u ${access}:${secret} ${row.metricsOnly ? `${clientOrigin()}/metrics` : api}`;
  const compose = `rancher-compose --url ${endpoint()} --access-key ${access} --secret-key ${secret} up -d`;
  return (
    <Dialog title={words.made} onClose={onClose} isWide isHeld={!isSaved}>
      <div class="stack">
        <p>{words.madeSays}</p>
        <div class="field">
          <span>{keyWords.access}</span>
          <Copyable text={access ?? ""} label={words.copyAccess} />
        </div>
        <div class="field">
          <span>{words.secret}</span>
          <Copyable text={secret ?? ""} label={words.copySecret} />
        </div>
        <div class="field">
          <span>{words.tryIt}</span>
          <Copyable text={curl} label={words.copyCurl} />
        </div>
        {!row.metricsOnly && (
          <div class="field">
            <span>{words.compose}</span>
            <Copyable text={compose} label={words.copyCompose} />
          </div>
        )}
        <footer class="line">
          <Flag label={words.saved} value={isSaved} onChange={setSaved} />
          <button type="button" class="button is-main push" disabled={!isSaved} onClick={onClose}>
            {words.done}
          </button>
        </footer>
      </div>
    </Dialog>
  );
}

interface CommandLineAnswer extends Resource {
  readonly command: string;
  readonly fileName: string;
}

/** The line has a ticket that is valid for five minutes. */
const NEW_EVERY = 240_000;

function CommandLine() {
  const { value, error } = useLoaded<CommandLineAnswer>("/v1/commandline", [Math.floor(clock.value / NEW_EVERY)]);
  return (
    <>
      <p class="soft">{words.programSays}</p>
      <Problem error={error} />
      {value && (
        <>
          <Copyable text={value.command} label={words.copyInstall} />
          <p>
            <a href={withSession(new URL(value.links["package"] ?? "").pathname)} download={value.fileName}>
              {words.download}
            </a>{" "}
            <code class="soft">{value.fileName}</code>
          </p>
        </>
      )}
    </>
  );
}
