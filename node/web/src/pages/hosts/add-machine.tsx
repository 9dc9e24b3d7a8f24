/** Hosts in a cloud: the form for the providers that have a driver, and the user data for all others. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { clusterNow } from "../../api/clock.ts";
import { nameOf } from "../../api/hosts.ts";
import { namesFor, type Provider } from "../../api/machines.ts";
import type { Machine, RegistrationToken } from "../../api/types.ts";
import { inEnvironment, listUrl, schemas, store } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { Choice, Flag, Fold, type Pairs, PairsField } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useMachines } from "../../parts/machines.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { count, formatTime, speak } from "../../words/index.ts";
import { chosenRole } from "./role-choice.tsx";

const words = speak(
  {
    costs: (name: string) => `Machines cost money at ${name} until you delete them.`,
    untried:
      "No driver has been run against the real cloud, only against emulators. Look at the provider's console after the first try.",
    keys: "Keys",
    keysOf: (name: string) => `Those of ${name}`,
    newKeys: "Other keys",
    sealed:
      "Keys are stored encrypted and never shown again. Root on any manager can read them: give them a project of their own.",
    plain: "This page came over plain HTTP, so the keys travel unencrypted.",
    more: "More settings",
    connect: "Show regions and sizes",
    region: "Region",
    size: "Size",
    number: "How many",
    numberHint: "From 1 to 50",
    ports: "Open TCP ports",
    portsHint: "Besides Corral's own, such as 80, 443",
    create: (n: number) => `Create ${count(n, "machine")}`,
    made: (names: string) => `Already asked for: ${names}`,
    other:
      "Give this text to the provider as the user data of a new machine with Ubuntu 24.04, Debian 12 or newer. You open the ports (TCP 8090, UDP 8090 and the overlay's), and you delete the machines.",
    show: "Generate user data",
    valid: (until: string) => `It is valid until ${until}, for one host. Generate another for each further machine.`,
  },
  {
    costs: (name: string) => `删除之前，机器会在 ${name} 持续产生费用。`,
    untried: "所有驱动都只在模拟器上运行过，从未在真实的云上运行。首次尝试后请查看云服务商的控制台。",
    keys: "密钥",
    keysOf: (name: string) => `沿用 ${name} 的密钥`,
    newKeys: "其他密钥",
    sealed: "密钥加密保存，不再显示。任何管理节点上的 root 都能读取它们：请为其单独建立项目。",
    plain: "此页面通过明文 HTTP 传输，密钥在传输中不会加密。",
    more: "更多设置",
    connect: "显示区域和规格",
    region: "区域",
    size: "规格",
    number: "数量",
    numberHint: "1 到 50",
    ports: "开放的 TCP 端口",
    portsHint: "Corral 自身端口之外的端口，例如 80, 443",
    create: (n: number) => `创建 ${n} 台机器`,
    made: (names: string) => `已提交：${names}`,
    other:
      "把这段文本作为新机器的用户数据交给云服务商，系统须为 Ubuntu 24.04、Debian 12 或更高版本。端口（TCP 8090、UDP 8090 和覆盖网络的端口）由你开放，机器也由你删除。",
    show: "生成用户数据",
    valid: (until: string) => `在 ${until} 之前有效，仅可用于一台主机。请为每台机器分别生成。`,
  },
);

type Config = Readonly<Record<string, string | boolean>>;
type Offers = Record<"regions" | "sizes" | "images", readonly { id: string; description: string }[]>;
type Settings = Readonly<Record<string, { type: string; maxLength?: number; default?: string | null }>>;

/** Return the number of machines, or 0 if the text is none. */
const numberOf = (text: string): number => (/^\d+$/.test(text.trim()) && Number(text) <= 50 ? Number(text) : 0);

export function AddMachine({ driver, provider }: { driver: string; provider: Provider }) {
  const machines = useMachines().value ?? [];
  const earlier = machines.findLast((each) => each.driver === driver);
  const [hasOwnKeys, setOwnKeys] = useState(false);
  const [config, setConfig] = useState<Config>({});
  const [tries, setTries] = useState(0);
  const settings = (schemas.value?.get(`${driver}Config`)?.resourceFields ?? {}) as Settings;
  const keysFrom = hasOwnKeys ? undefined : earlier?.id;
  const account = { [`${driver}Config`]: config, keysFrom };
  const url = tries ? `/v1/cloudproviders/${driver}?action=offers` : undefined;
  const offers = useLoaded(url, [tries, config[provider.region]], (path) => post<Offers>(path, account));
  const set = (name: string) => (value: string | boolean) => setConfig((known) => ({ ...known, [name]: value }));
  // Settings have the names of the API.
  const input = (name: string) => {
    const [{ type, default: usual } = { type: "string" }, value] = [settings[name], config[name]];
    if (type === "boolean") return <Flag key={name} label={name} value={value === true} onChange={set(name)} />;
    return (
      <TextField
        key={name}
        label={name}
        type={type === "password" ? type : "text"}
        placeholder={usual ?? ""}
        value={String(value ?? "")}
        onChange={set(name)}
      />
    );
  };
  const choice = (label: string, name: string, offered: Offers["sizes"], onChange = set(name)) => {
    const usual = settings[name]?.default ?? "";
    const options = offered.map(({ id, description }) => ({
      value: id,
      label: description ? `${id}: ${description}` : id,
    }));
    if (!options.some(({ value }) => value === usual)) options.unshift({ value: usual, label: usual || "Debian 13" });
    return <Choice label={label} options={options} value={String(config[name] || usual)} onChange={onChange} />;
  };
  // Sizes and images are those of one region.
  const move = (region: string | boolean) =>
    setConfig({ ...config, [provider.region]: region, [provider.size]: "", [provider.image]: "" });
  // Where the usual region does not answer, another one must be typed.
  const shown = [...provider.keys, offers.value && provider.region, provider.size, provider.image];
  // The schema also has the fields of Rancher that are refused: texts without a length.
  const isTaken = (name: string) => settings[name]?.type === "boolean" || settings[name]?.maxLength;
  const isOfKeys = (name: string) => name === "endpoint" || settings[name]?.type === "password";
  const others = Object.keys(settings).filter(
    (name) => isTaken(name) && !shown.includes(name) && !(keysFrom && isOfKeys(name)),
  );
  const sources = earlier && [
    { value: earlier.id, label: words.keysOf(earlier.name) },
    { value: "", label: words.newKeys },
  ];
  const isWaiting = tries > 0 && !offers.value && !offers.error;
  return (
    <div class="stack">
      <div class="reach">
        <b>{words.costs(provider.name)}</b>
        <p>{words.untried}</p>
      </div>
      {sources && (
        <Choice label={words.keys} options={sources} value={keysFrom ?? ""} onChange={(id) => setOwnKeys(!id)} />
      )}
      {!keysFrom && provider.keys.map(input)}
      {!keysFrom && (
        <p class="soft">
          {words.sealed} {location.protocol === "http:" && words.plain}
        </p>
      )}
      <Fold title={words.more}>{others.map(input)}</Fold>
      <Problem error={offers.error} />
      {(!offers.value || offers.error) && (
        <p>
          <button type="button" class="button is-main" disabled={isWaiting} onClick={() => setTries(tries + 1)}>
            {isWaiting ? common.asked : words.connect}
          </button>
        </p>
      )}
      {offers.value && (
        <>
          {choice(words.region, provider.region, offers.value.regions, move)}
          {choice(words.size, provider.size, offers.value.sizes)}
          {choice(common.image, provider.image, offers.value.images)}
          <Order driver={driver} account={account} machines={machines} />
        </>
      )}
    </div>
  );
}

/** What the hosts are called and how many there are; after a refusal, only the missing ones are asked for again. */
function Order({ driver, account, machines }: { driver: string; account: object; machines: readonly Machine[] }) {
  const [name, setName] = useState("");
  const [number, setNumber] = useState("1");
  const [ports, setPorts] = useState("");
  const [labels, setLabels] = useState<Pairs>([]);
  const [made, setMade] = useState<readonly string[]>([]);
  const taken = [...(store.value?.rows("hosts") ?? []).map(nameOf), ...machines.map((each) => each.name)];
  const names = namesFor(
    name.trim() || driver,
    numberOf(number),
    taken.filter((each) => !made.includes(each)),
  );
  const missing = names.filter((each) => !made.includes(each));
  const create = async () => {
    const [url, hosts] = [listUrl("machines"), inEnvironment("infra/hosts")];
    const openPorts = ports
      .split(/[\s,]+/)
      .filter(Boolean)
      .map((port) => Number(port) || port);
    for (const each of missing) {
      await post(url, {
        ...account,
        name: each,
        role: chosenRole(),
        openPorts,
        labels: Object.fromEntries(labels.filter(([key]) => key)),
      });
      setMade((known) => [...known, each]);
    }
    if (location.pathname === `${hosts}/add`) go(hosts);
  };
  return (
    <>
      <TextField label={common.name} placeholder={driver} hint={names.join(", ")} value={name} onChange={setName} />
      <TextField label={words.number} hint={words.numberHint} type="number" value={number} onChange={setNumber} />
      <TextField label={words.ports} hint={words.portsHint} value={ports} onChange={setPorts} />
      <PairsField label={common.labels} value={labels} onChange={setLabels} />
      {made.length > 0 && <p role="status">{words.made(made.join(", "))}</p>}
      <div class="line">
        <ActionButton kind="main" act={create} why={missing.length ? null : words.numberHint}>
          {words.create(missing.length)}
        </ActionButton>
      </div>
    </>
  );
}

export function UserData() {
  const [token, setToken] = useState<RegistrationToken | null>(null);
  const make = async () =>
    setToken(
      await post(listUrl("registrationTokens"), { expires: clusterNow() + 3_600_000, usesLeft: 1, role: chosenRole() }),
    );
  return (
    <section class="stack">
      <p>{words.other}</p>
      <div class="line">
        <ActionButton kind="main" act={make}>
          {words.show}
        </ActionButton>
      </div>
      {token && <p class="soft">{words.valid(formatTime(token.expiresTS ?? 0))}</p>}
      {token?.userData && <Copyable text={token.userData} />}
    </section>
  );
}
