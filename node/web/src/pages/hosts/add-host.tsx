/** One line to paste on a new host, or a machine in a cloud; the page says when it has joined. */

import { useEffect, useRef, useState } from "preact/hooks";
import { get, post } from "../../api/client.ts";
import { clusterNow } from "../../api/clock.ts";
import { nameOf } from "../../api/hosts.ts";
import { PROVIDERS } from "../../api/machines.ts";
import type { Cluster, Host, RegistrationToken } from "../../api/types.ts";
import { inEnvironment, listUrl, mayCreate, store } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { type Pairs, PairsField } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { State } from "../../parts/state.tsx";
import { useTitle } from "../../parts/title.ts";
import { queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { count, formatTime, speak } from "../../words/index.ts";
import { AddMachine, UserData } from "./add-machine.tsx";
import { chosenRole, type HostRole, RoleChoice } from "./role-choice.tsx";

const words = speak(
  {
    title: "Add host",
    custom: "Your own machine",
    customSays: "Any Linux machine with Docker",
    cloudSays: "Corral creates the machine",
    other: "Any other cloud",
    otherSays: "User data for cloud-init",
    choices: "Provider",
    needs: (url: string) => `The new host needs Docker, curl and nftables, and must reach ${url}.`,
    ports: (overlay: number) =>
      `The other hosts must reach its ports: TCP 8080 and 8090, UDP 8090 and ${overlay}. \`corral join\` has options for other ones.`,
    address: "Address for the other hosts",
    addressHint: "Only if the machine has several",
    paste: "Run this command on the new host",
    orJoin: "Where Corral is installed, this does the same:",
    orImage: (image: string) =>
      `Or as a container, on a host that has the image ${image} or can pull it (setting host.image):`,
    copyImage: "Copy the line for docker run",
    copyLine: "Copy the line",
    copyJoin: "Copy the line for corral join",
    valid: (until: string, hosts: string) => `The command is valid until ${until}, for ${hosts}.`,
    validAlways: (hosts: string) => `The command does not expire, and is valid for ${hosts}.`,
    anyHosts: "as many hosts as you like",
    someHosts: (n: number) => count(n, "host"),
    once: "one host",
    another: "Create one valid for:",
    hour: "an hour",
    day: "a day",
    week: "a week",
    always: "no limit",
    waiting: "Waiting for hosts…",
    joined: "has joined",
    joinedSince: (n: number) => `${count(n, "host")} joined since you opened this page`,
    loopback: (host: string) => `Other machines cannot reach ${host}. Say under which address they find this cluster:`,
    shortName: (host: string) => `The new host must know the name ${host}. If it does not, say another address:`,
    apiHost: "Address of the cluster (setting api.host)",
  },
  {
    title: "添加主机",
    custom: "自有机器",
    customSays: "任何装有 Docker 的 Linux 机器",
    cloudSays: "由 Corral 创建机器",
    other: "其他云",
    otherSays: "cloud-init 用户数据",
    choices: "主机在哪里",
    needs: (url: string) => `新主机需要 Docker、curl 和 nftables，并且必须能访问 ${url}。`,
    ports: (overlay: number) =>
      `其他主机必须能访问它的端口：TCP 8080 和 8090，UDP 8090 和 ${overlay}。\`corral join\` 的选项可以指定其他端口。`,
    address: "供其他主机使用的地址",
    addressHint: "仅当机器有多个地址时需要",
    paste: "在新主机上粘贴这行命令",
    orJoin: "如果已安装 Corral，下面这行效果相同：",
    orImage: (image: string) => `或以容器方式运行，主机须已有或能拉取镜像 ${image}（设置 host.image）：`,
    copyImage: "复制 docker run 命令",
    copyLine: "复制命令",
    copyJoin: "复制 corral join 命令",
    valid: (until: string, hosts: string) => `此命令在 ${until} 之前有效，可用于${hosts}。`,
    validAlways: (hosts: string) => `此命令永久有效，可用于${hosts}。`,
    anyHosts: "任意多台主机",
    someHosts: (n: number) => ` ${n} 台主机`,
    once: "一台主机",
    another: "生成新命令，限于",
    hour: "一小时",
    day: "一天",
    week: "一周",
    always: "永久",
    waiting: "正在等待主机加入…",
    joined: "已加入",
    joinedSince: (n: number) => `打开此页面后已有 ${n} 台主机加入`,
    loopback: (host: string) => `其他机器无法访问 ${host}。请填写它们可以访问此集群的地址：`,
    shortName: (host: string) => `新主机必须能解析名称 ${host}。如果不能，请填写其他地址：`,
    apiHost: "集群地址（设置 api.host）",
  },
);

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
/** For how long a new line is valid, and for how many hosts. */
const LIMITS = [
  ["once", DAY, 1],
  ["hour", HOUR, null],
  ["day", DAY, null],
  ["week", 7 * DAY, null],
  ["always", null, null],
] as const;
/** By the overlay of the cluster.  A new host takes the default ports, whichever ones the others have. */
const OVERLAY_PORTS: Readonly<Record<string, number>> = { wireguard: 51820, vxlan: 4789 };
/** As `run_line` in node/installation/container.py; a test compares them. */
const RUN_OPTIONS = [
  "-d --name corral --restart=always --network host --pid host",
  "--cap-add NET_ADMIN --cap-add SYS_ADMIN --cap-add SYS_PTRACE --security-opt apparmor=unconfined",
  ...["/var/run/docker.sock", "/var/lib/corral", "/run/corral"].map((path) => `-v ${path}:${path}`),
];

export default function AddHost() {
  useTitle(words.title);
  const [token, setToken] = useState<RegistrationToken | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const projectId = store.value?.projectId;
  const role = chosenRole();
  // The answer for an earlier choice may come last.
  const show = (found: RegistrationToken) => {
    if (found.role === chosenRole()) setToken(found);
  };
  const load = () => findToken(role).then(show, setError);
  useEffect(() => {
    setToken(null);
    setError(null);
    void load();
  }, [projectId, role]);
  const clouds = mayCreate("machine") ? [...PROVIDERS] : [];
  const places = [
    { id: "", name: words.custom, says: words.customSays },
    ...clouds.map(([id, { name }]) => ({ id, name, says: words.cloudSays })),
    { id: "other", name: words.other, says: words.otherSays },
  ];
  const driver = places.find(({ id }) => id === queryOf("driver"))?.id ?? "";
  const provider = PROVIDERS.get(driver);
  return (
    <>
      <div class="page-head">
        <h1>{words.title}</h1>
      </div>
      <ul class="places" aria-label={words.choices}>
        {places.map(({ id, name, says }) => (
          <li key={id}>
            <a
              class="card"
              href={inEnvironment(`infra/hosts/add${id && `?driver=${id}`}`)}
              aria-current={id === driver}
            >
              <b>{name}</b>
              <small>{says}</small>
            </a>
          </li>
        ))}
      </ul>
      <RoleChoice />
      <Problem error={error} />
      {driver ? (
        <div key={`${projectId} ${driver}`} class="in-cloud stack">
          {token && <Reach url={urlOf(token)} onChange={load} />}
          {provider ? <AddMachine driver={driver} provider={provider} /> : <UserData key={role} />}
          {!provider && <Joined />}
        </div>
      ) : token?.role === role ? (
        <Line token={token} onToken={setToken} reload={load} />
      ) : (
        !error && <p>{common.loading}</p>
      )}
    </>
  );
}

const urlOf = (token: RegistrationToken): string => (token.registrationUrl ?? "").replace(/\/v1\/scripts\/.*/, "");

const make = (role: HostRole, span: number | null, usesLeft: number | null) =>
  post<RegistrationToken>(listUrl("registrationTokens"), { expires: span && clusterNow() + span, usesLeft, role });

/** Return the newest line for any number of hosts that is good for a while and at most about a day, or a new one. */
async function findToken(wanted: HostRole): Promise<RegistrationToken> {
  const { data } = await get<{ data: RegistrationToken[] }>(`${listUrl("registrationTokens")}?state=active`);
  const good = data.filter(({ command, expiresTS, role, usesLeft }) => {
    if (role !== wanted) return false;
    const left = (expiresTS ?? Number.POSITIVE_INFINITY) - clusterNow();
    return command && !usesLeft && left >= HOUR / 2 && left <= DAY + HOUR;
  });
  return good.at(-1) ?? make(wanted, DAY, null);
}

interface LineProps {
  readonly token: RegistrationToken;
  readonly onToken: (token: RegistrationToken) => void;
  readonly reload: () => Promise<void>;
}

function Line({ token, onToken, reload }: LineProps) {
  const [labels, setLabels] = useState<Pairs>([]);
  const [address, setAddress] = useState("");
  const chosen = labels.filter(([name]) => name).map(([name, value]) => `${name}=${value}`);
  const url = urlOf(token);
  const cluster = useLoaded<Cluster>(`${listUrl("clusters")}/cluster?fields=overlay`).value;
  const image = useLoaded<{ value: string }>("/v1/settings/host.image").value?.value;
  const hosts = token.usesLeft ? words.someHosts(token.usesLeft) : words.anyHosts;
  const overlayPort = OVERLAY_PORTS[cluster?.overlay["mode"] ?? ""];
  return (
    <div class="add-host">
      <section class="stack">
        <h2>{words.paste}</h2>
        <Reach url={url} onChange={reload} />
        <Copyable label={words.copyLine} text={scriptLine(token.command ?? "", chosen, address.trim())} />
        {image && (
          <>
            <p class="soft">{words.orImage(image)}</p>
            <Copyable label={words.copyImage} text={imageLine(image, url, token.token ?? "", chosen, address.trim())} />
          </>
        )}
        <p class="soft">{words.orJoin}</p>
        <Copyable label={words.copyJoin} text={joinLine(url, token.token ?? "", chosen, address.trim())} />
        <p class="line soft">
          {token.expiresTS ? words.valid(formatTime(token.expiresTS), hosts) : words.validAlways(hosts)}
          <span class="line">
            {words.another}
            {LIMITS.map(([name, span, uses]) => (
              <ActionButton key={name} kind="link" act={async () => onToken(await make(chosenRole(), span, uses))}>
                {words[name]}
              </ActionButton>
            ))}
          </span>
        </p>
      </section>
      <section class="stack">
        <p class="soft">
          {words.needs(url)} {overlayPort && <Message text={words.ports(overlayPort)} />}
        </p>
        <PairsField label={common.labels} value={labels} onChange={setLabels} />
        <TextField label={words.address} hint={words.addressHint} value={address} onChange={setAddress} isMono />
        <Joined />
      </section>
    </div>
  );
}

/** Quote a word for a shell, if it needs that. */
const quote = (word: string): string => (/^[\w.:/=@%+,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Rancher's names, which the script and the image know. */
function variables(labels: readonly string[], address: string): string[] {
  return [
    labels.length > 0 &&
      `CATTLE_HOST_LABELS=${quote(labels.map((label) => label.replace(/[%&]/g, encodeURIComponent)).join("&"))}`,
    address && `CATTLE_AGENT_IP=${quote(address)}`,
  ].filter((each): each is string => Boolean(each));
}

function imageLine(image: string, url: string, token: string, labels: readonly string[], address: string): string {
  const given = variables(labels, address).map((each) => `-e ${each}`);
  return ["sudo docker run", ...RUN_OPTIONS, ...given, quote(image), "join", quote(url), "--token", token].join(" ");
}

function scriptLine(command: string, labels: readonly string[], address: string): string {
  const given = variables(labels, address);
  return given.length ? command.replace("| sudo sh", () => `| sudo env ${given.join(" ")} sh`) : command;
}

function joinLine(url: string, token: string, labels: readonly string[], address: string): string {
  const given = [...labels.map((label) => `--label ${quote(label)}`), address && `--advertise ${quote(address)}`];
  return [`corral join ${url} --token ${token}`, ...given.filter(Boolean), "--detach"].join(" ");
}

/** Warns if other machines cannot reach the address in the line, and changes it. */
function Reach({ url, onChange }: { url: string; onChange: () => Promise<void> }) {
  const host = URL.canParse(url) ? new URL(url).hostname : "";
  const isLoopback = /^(localhost|127\..*|\[::1\])$/.test(host);
  const [address, setAddress] = useState("");
  if (!isLoopback && (host.includes(".") || host.includes(":"))) return null;
  const save = async () => {
    await post("/v1/settings", { name: "api.host", value: address });
    await onChange();
  };
  return (
    <div class={isLoopback ? "reach is-wrong" : "reach"}>
      <p>{isLoopback ? words.loopback(host) : words.shortName(host)}</p>
      <div class="line">
        <input
          class="mono"
          aria-label={words.apiHost}
          placeholder={common.example("http://192.0.2.10:8080")}
          value={address}
          onInput={(event) => setAddress(event.currentTarget.value)}
        />
        <ActionButton act={save} why={address ? null : words.apiHost}>
          {common.save}
        </ActionButton>
      </div>
    </div>
  );
}

/** The hosts that have joined since the page was opened. */
function Joined() {
  const known = store.value;
  const hosts = known?.rows("hosts") ?? [];
  const before = useRef<{ store: unknown; ids: ReadonlySet<string> } | null>(null);
  if (known?.isLoaded("hosts") && before.current?.store !== known) {
    before.current = { store: known, ids: new Set(hosts.map((host) => host.id)) };
  }
  const joined = hosts.filter((host) => before.current && !before.current.ids.has(host.id));
  return (
    <div class="joined" role="status">
      {joined.length > 1 && <p class="soft">{words.joinedSince(joined.length)}</p>}
      {joined.map((host) => (
        <JoinedHost key={host.id} host={host} />
      ))}
      <p class="state is-busy">
        <i class="post" aria-hidden="true" />
        {words.waiting}
      </p>
    </div>
  );
}

function JoinedHost({ host }: { host: Host }) {
  return (
    <p class="line">
      <span>
        <a href={inEnvironment(`infra/hosts/${host.id}`)}>{nameOf(host)}</a> {words.joined}
      </span>
      <State row={host} />
    </p>
  );
}
