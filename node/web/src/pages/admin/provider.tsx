/** One login provider: its settings, which only a login with them turns on, and who may use the site through it. */
import { useState } from "preact/hooks";
import { post, request } from "../../api/client.ts";
import { PROVIDERS, type Provider } from "../../api/providers.ts";
import type { Identity, Schema } from "../../api/types.ts";
import { forgetAll, isReadOnly, provider as providerInUse } from "../../context.ts";
import { ActionButton, Problem, useAction } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Finder, keyOf, nameOf } from "../../parts/identities.tsx";
import { Choice, Remove } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useTitle } from "../../parts/title.ts";
import type { PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { ProviderFields, type Setting, type Values } from "./provider-fields.tsx";

const words = speak(
  {
    back: "Access control",
    isOn: (name: string) => `On: people log in through ${name}.`,
    off: "Turn off",
    offSays: "Its people lose their access at once; their accounts and memberships are kept. Local logins still work.",
    settings: "Settings",
    test: "Test and turn on",
    testAgain: "Test and apply",
    how: (name: string) =>
      `The settings take effect only once you have logged in through ${name} with them. That account becomes an administrator.`,
    replaces: (name: string) => `${name} is then turned off, and its people lose their access.`,
    login: "Your username",
    password: "Your password",
    site: "Site access",
    who: "Who may log in",
    unrestricted: (name: string) => `Everybody who has an account at ${name}`,
    restricted: "Only administrators, members of environments, and those below",
    allow: "Allow a person or a group",
    saved: "Saved",
  },
  {
    back: "访问控制",
    isOn: (name: string) => `已开启：用户通过 ${name} 登录。`,
    off: "关闭",
    offSays: "其用户会立即失去访问权限；账号和成员关系会保留。本地账号仍可登录。",
    settings: "设置",
    test: "测试并开启",
    testAgain: "测试并应用",
    how: (name: string) => `只有用这些设置通过 ${name} 成功登录后，设置才会生效。该账号将成为管理员。`,
    replaces: (name: string) => `${name} 随后会被关闭，其用户将失去访问权限。`,
    login: "你的用户名",
    password: "你的密码",
    site: "站点访问",
    who: "谁可以登录",
    unrestricted: (name: string) => `所有拥有 ${name} 账号的人`,
    restricted: "仅管理员、环境成员以及下列人和组",
    allow: "允许某个人或组",
    saved: "已保存",
  },
);

interface Config extends Values {
  readonly enabled: boolean;
  readonly accessMode: string;
  readonly allowedIdentities: readonly Identity[];
}
interface Props {
  readonly provider: Provider;
  readonly config: Config;
}

export default function ProviderPage({ params }: PageProps) {
  const provider = PROVIDERS.find((each) => each.page === params["provider"]);
  useTitle(provider?.name ?? words.back);
  return (
    <div class="panels">
      <header class="page-head">
        <nav class="crumb">
          <a href="/admin/access">{words.back}</a>
        </nav>
        <h1>{provider?.name ?? words.back}</h1>
      </header>
      {provider && <Panels key={provider.type} provider={provider} />}
    </div>
  );
}

function Panels({ provider }: { provider: Provider }) {
  const [saved, setSaved] = useState<Config | null>(null);
  const loaded = useLoaded<Config>(`/v1/${provider.type}s/${provider.type}`);
  const schema = useLoaded<Schema>(`/v1/schemas/${provider.type}`);
  const config = saved ?? loaded.value;
  if (!config || !schema.value) return <Problem error={loaded.error ?? schema.error} />;
  return (
    <>
      {config.enabled && <TurnOff provider={provider} />}
      {config.enabled && <SiteAccess provider={provider} config={config} onSaved={setSaved} />}
      <SetUp provider={provider} config={config} settings={schema.value.resourceFields as Record<string, Setting>} />
    </>
  );
}

function TurnOff({ provider: { type, name } }: { provider: Provider }) {
  const [isAsking, setAsking] = useState(false);
  const turnOff = async () => {
    await post(`/v1/${type}s/${type}?action=disable`);
    forgetAll("/admin/access");
  };
  return (
    <div class="card line">
      <i class="post is-good" aria-hidden="true" /> {words.isOn(name)}
      <button type="button" class="button is-bad push" onClick={() => setAsking(true)}>
        {words.off}…
      </button>
      {isAsking && (
        <Ask title={name} verb={words.off} isBad act={turnOff} onClose={() => setAsking(false)}>
          <p>{words.offSays}</p>
        </Ask>
      )}
    </div>
  );
}

function SiteAccess({ provider, config, onSaved }: Props & { onSaved: (config: Config) => void }) {
  const [changed, setChanged] = useState<Config | null>(null);
  const [isSaved, setSaved] = useState(false);
  const shown = changed ?? config;
  const allowed = shown.allowedIdentities;
  const allow = (allowedIdentities: readonly Identity[]) => setChanged({ ...shown, allowedIdentities });
  const save = async () => {
    onSaved(await post<Config>(`/v1/${provider.type}s`, shown));
    setChanged(null);
    setSaved(true);
  };
  const options = [
    { value: "restricted", label: words.restricted },
    { value: "unrestricted", label: words.unrestricted(provider.name) },
  ];
  return (
    <section class="card stack" aria-label={words.site}>
      <h2>{words.site}</h2>
      <Choice
        label={words.who}
        value={shown.accessMode}
        options={options}
        onChange={(accessMode) => setChanged({ ...shown, accessMode })}
      />
      {shown.accessMode === "restricted" && (
        <>
          {allowed.map((who) => (
            <div key={keyOf(who)} class="line">
              <b>{nameOf(who)}</b>
              <Remove name={nameOf(who)} onRemove={() => allow(allowed.filter((other) => other !== who))} />
            </div>
          ))}
          <Finder label={words.allow} known={allowed} hasAccounts={false} onFound={(who) => allow([...allowed, who])} />
        </>
      )}
      <div class="line">
        <ActionButton act={save} why={changed ? null : ""}>
          {common.save}
        </ActionButton>
        {isSaved && !changed && <span class="soft">{words.saved}</span>}
      </div>
    </section>
  );
}

function SetUp({ provider, config, settings }: Props & { settings: Record<string, Setting> }) {
  const isNewSite = !provider.isDirectory && !config["clientId"];
  const [changed, setChanged] = useState<Values>(isNewSite ? { siteUrl: location.origin } : {});
  const [login, setLogin] = useState("");
  const [password, setPassword] = useState("");
  const values: Values = { ...config, ...changed };
  const [isAsked, error, run] = useAction(async () => {
    // The ids of another server mean other people, and it may let in everybody.
    const isSame = ["issuer", "hostname"].every((name) => values[name] === config[name]);
    const wish = { ...values, enabled: false, ...(!isSame && { accessMode: "restricted", allowedIdentities: [] }) };
    const { setUpUrl } = await post<{ setUpUrl: string }>(`/v1/${provider.type}s`, wish);
    if (!provider.isDirectory) return location.assign(`${setUpUrl}&next=${location.pathname}`);
    const proof = { code: `${login}:${password}`, authProvider: provider.type, setUp: true, cookie: true };
    await request("POST", "/v1/token", proof, true);
    forgetAll(location.pathname);
  });
  const submit = (event: Event) => {
    event.preventDefault();
    void run();
  };
  const other = providerInUse.value !== provider && providerInUse.value;
  return (
    <form class="card stack" aria-label={words.settings} onSubmit={submit}>
      <h2>{words.settings}</h2>
      <ProviderFields
        {...{ provider, settings, values, error }}
        onChange={(more) => setChanged((known) => ({ ...known, ...more }))}
      />
      <p>
        {words.how(provider.name)} {other && <b>{words.replaces(other.name)}</b>}
      </p>
      {provider.isDirectory && (
        <>
          <TextField label={words.login} value={login} onChange={setLogin} isRequired />
          <TextField
            label={words.password}
            type="password"
            autocomplete="new-password"
            value={password}
            onChange={setPassword}
            isRequired
          />
        </>
      )}
      <Problem error={error} />
      <div class="line">
        <button class="button is-main" disabled={isAsked || isReadOnly.value}>
          {isAsked ? common.asked : config.enabled ? words.testAgain : words.test}
        </button>
      </div>
    </form>
  );
}
