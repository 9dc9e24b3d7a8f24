/** Settings of the whole cluster.  Those that only clients of Rancher read are folded. */
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { Setting } from "../../api/types.ts";
import { mayCreate } from "../../context.ts";
import { ActionButton, Problem, useAction } from "../../parts/action.tsx";
import { useUnsaved } from "../../parts/draft.ts";
import { withLabel } from "../../parts/field-errors.ts";
import { TextField } from "../../parts/form.tsx";
import { Choice, Fold, Lines } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useTitle } from "../../parts/title.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Settings",
    "api.host": "Registration URL",
    "api.hostSays":
      "New hosts join at this address, such as http://corral.example.org:8080. If it is empty, they join at the one in your browser.",
    "host.dockersocket": "Access to the hosts' Docker",
    "host.dockersocketSays":
      "Administrators, and owners of environments with host privileges, may use a host's Docker, which is root there.",
    "environment.creators": "Who may create environments",
    "environment.creatorsSays": "A user's environment runs nothing until an administrator adds a host to it.",
    "stack.isolated": "Isolation of new stacks",
    "stack.isolatedSays":
      "Other stacks reach an isolated stack only by a link or a shared network. Existing stacks do not change.",
    someStacks: "from the catalog, or with networks",
    allStacks: "all",
    admins: "administrators",
    users: "all users",
    true: "allowed",
    false: "not allowed",
    "host.move.delay.seconds": "Failover delay, in seconds",
    "host.move.delay.secondsSays":
      "How long a host may be down before its containers start on others. A service that has lost half or more of its containers does not wait.",
    "alert.delay.seconds": "Alert delay, in seconds",
    "alert.delay.secondsSays": "A problem is sent when it has lasted so long, and its end when it is gone as long.",
    "password.min.length": "Minimum password length",
    "password.min.lengthSays": "For new passwords. Below 8, a password may also be the login.",
    "quota.environment.mib": "Environment quota, in MiB",
    "quota.environment.mibSays": "How much of the cluster's state one environment may use.",
    "logs.kept.days": "Logs of removed containers, in days",
    "logs.kept.daysSays": "How long hosts keep them. They are shown with the logs of their service and stack.",
    "logs.kept.mib": "Logs of removed containers, in MiB",
    "logs.kept.mibSays": "How much disk space each host gives to them. With 0, none are kept.",
    "lb.image": "Load balancer image",
    "lb.imageSays": "HAProxy 2.6 or later, for new balancers. Those that exist keep theirs until they are upgraded.",
    "acme.directory": "ACME server for the certificates of domains",
    "acme.directorySays":
      "The URL of its directory. After a change, all public names are ordered there. With “off”, each environment signs them itself.",
    "domain.suffix": "Suffix of proposed domains",
    "domain.suffixSays": "Templates propose a name below it. {ip} stands for the address of a host.",
    "acme.email": "Email address for the ACME server",
    "acme.emailSays": "Its operator may write to it. Optional.",
    "acme.ca": "Authority of a private ACME server",
    "acme.caSays": "The certificates to trust for it, in PEM.",
    "trusted.proxies": "Trusted proxies",
    "trusted.proxiesSays":
      "The address ranges of your CDN or load balancer, which may name the visitor. Write proxy-protocol:RANGE for the PROXY protocol.",
    more: "More",
    others: "Settings for clients of Rancher",
    othersSay: "Corral keeps them for its clients, and does nothing with most of them.",
    useDefault: "Use the default",
    saved: "Saved",
  },
  {
    title: "设置",
    "api.host": "注册地址",
    "api.hostSays": "新主机通过此地址加入，例如 http://corral.example.org:8080。留空则使用你的浏览器所用的地址。",
    "host.dockersocket": "访问主机的 Docker",
    "host.dockersocketSays": "管理员以及允许主机特权的环境的所有者可以使用主机上的 Docker，因此拥有那里的 root 权限。",
    "environment.creators": "谁可以创建环境",
    "environment.creatorsSays": "在管理员添加主机之前，用户创建的环境不会运行任何东西。",
    "stack.isolated": "新应用栈的隔离",
    "stack.isolatedSays": "其他应用栈只能通过链接或共享网络访问已隔离的应用栈。现有应用栈不受影响。",
    someStacks: "来自应用商店或声明了网络的",
    allStacks: "全部",
    admins: "管理员",
    users: "所有用户",
    true: "允许",
    false: "任何人都不可以",
    "host.move.delay.seconds": "等待失联主机的时间（秒）",
    "host.move.delay.secondsSays": "此后其容器会在其他主机上启动。失去一半或更多容器的服务不会等待。",
    "alert.delay.seconds": "发送告警前的等待时间（秒）",
    "alert.delay.secondsSays": "问题持续这么久才会发送；消失同样久之后，才发送其结束的通知。",
    "password.min.length": "密码最短长度（字符）",
    "password.min.lengthSays": "仅适用于新密码。小于 8 时，密码也可以与登录名相同。",
    "quota.environment.mib": "环境大小上限（MiB）",
    "quota.environment.mibSays": "一个环境最多可以占用的集群状态空间。",
    "logs.kept.days": "已删除容器的日志保留天数",
    "logs.kept.daysSays": "主机保留这些日志的时间。它们会与所属服务和应用栈的日志一起显示。",
    "logs.kept.mib": "已删除容器的日志空间（MiB）",
    "logs.kept.mibSays": "每台主机为这些日志提供的磁盘空间。设为 0 则不保留。",
    "lb.image": "负载均衡器的镜像",
    "lb.imageSays": "HAProxy 2.6 或更高版本，用于新的负载均衡器。已有的负载均衡器在升级前保持原镜像。",
    "acme.directory": "签发域名证书的 ACME 服务器",
    "acme.directorySays": "其目录的 URL。更改后，所有公开域名都会向它申请证书。填“off”则由各环境自行签发。",
    "domain.suffix": "建议域名的后缀",
    "domain.suffixSays": "模板会建议此后缀下的域名。{ip} 代表某台主机的地址。",
    "acme.email": "提供给 ACME 服务器的邮箱",
    "acme.emailSays": "其运营方可能向此地址发信。可不填。",
    "acme.ca": "私有 ACME 服务器的证书机构",
    "acme.caSays": "需要信任的证书，PEM 格式。",
    "trusted.proxies": "受信任的代理",
    "trusted.proxiesSays":
      "CDN 或负载均衡器的地址范围，它们可以告知访客地址。使用 PROXY 协议时写 proxy-protocol:RANGE。",
    more: "更多",
    others: "供 Rancher 客户端使用的设置",
    othersSay: "Corral 为客户端保留这些设置，大多数对 Corral 本身没有作用。",
    useDefault: "恢复默认值",
    saved: "已保存",
  },
);

const OWN = [
  "api.host",
  "host.dockersocket",
  "environment.creators",
  "stack.isolated",
  "host.move.delay.seconds",
  "alert.delay.seconds",
  "password.min.length",
  "quota.environment.mib",
  "logs.kept.days",
  "logs.kept.mib",
  "domain.suffix",
  "lb.image",
  "acme.directory",
  "acme.email",
  "acme.ca",
  "trusted.proxies",
] as const;
/** The values of each setting that is a choice, with the keys of their labels. */
const CHOICES: Readonly<
  Record<string, Record<string, "true" | "false" | "admins" | "users" | "someStacks" | "allStacks">>
> = {
  "host.dockersocket": { true: "true", false: "false" },
  "environment.creators": { admins: "admins", users: "users" },
  "stack.isolated": { false: "someStacks", true: "allStacks" },
};
/** Access control has a page of its own, and backups are on that of the cluster. */
const ELSEWHERE = /^(api\.auth|api\.security|backup)\./;

export default function Settings() {
  const [turn, setTurn] = useState(0);
  const { value, error } = useLoaded<{ data: Setting[] }>("/v1/settings?limit=-1", [turn]);
  useTitle(words.title);
  const rows = new Map(value?.data.map((row) => [row.name ?? "", row]));
  const others = [...rows.values()].filter(
    ({ name }) => !OWN.some((own) => own === name) && !ELSEWHERE.test(name ?? ""),
  );
  const after = () => setTurn((known) => known + 1);
  return (
    <div class="panels">
      <h1>{words.title}</h1>
      <Problem error={error} />
      {!value && !error && <p class="soft">{common.loading}</p>}
      {OWN.map((name) => {
        const row = rows.get(name);
        return (
          row && <SettingForm key={name} row={row} label={words[name]} hint={words[`${name}Says`]} after={after} />
        );
      })}
      {value && (
        <section class="stack">
          <h2>{words.more}</h2>
          <Fold title={words.others}>
            <p class="soft">{words.othersSay}</p>
            {others.map((row) => (
              <SettingForm key={row.name} row={row} label={row.name ?? ""} after={after} />
            ))}
          </Fold>
        </section>
      )}
    </div>
  );
}

interface OneProps {
  readonly row: Setting;
  readonly label: string;
  readonly hint?: string;
  readonly after: () => void;
}

export function SettingForm({ row, label, hint, after }: OneProps) {
  const known = row.activeValue ?? "";
  const [typed, setTyped] = useState<string | null>(null);
  const [isSaved, setSaved] = useState(false);
  const [isAsked, error, run] = useAction(async () => {
    await post("/v1/settings", { name: row.name, value: typed?.trim() }).catch((problem: Error) => {
      // The field that is wrong is `value`, but the message names the setting.
      problem.message = withLabel(problem.message, row.name ?? "", label);
      throw problem;
    });
    setTyped(null);
    setSaved(true);
    after();
  });
  const isChanged = typed !== null && typed !== known;
  useUnsaved(isChanged);
  const submit = (event: Event) => {
    event.preventDefault();
    if (isChanged) void run();
  };
  const reset = async () => {
    await remove(row.links["self"] ?? "");
    setTyped(null);
    after();
  };
  const choices = CHOICES[row.name ?? ""];
  const field = {
    label,
    name: "value",
    error,
    value: typed ?? known,
    onChange: (text: string) => {
      setTyped(text);
      setSaved(false);
    },
    ...(hint && { hint }),
  };
  return (
    <form class={hint ? "card stack" : "stack"} onSubmit={submit} aria-label={label}>
      <fieldset disabled={!mayCreate("setting")}>
        {choices ? (
          <Choice {...field} options={Object.entries(choices).map(([value, key]) => ({ value, label: words[key] }))} />
        ) : row.name === "acme.ca" ? (
          <Lines
            {...field}
            value={field.value ? field.value.split("\n") : []}
            onChange={(lines) => field.onChange(lines.join("\n"))}
          />
        ) : (
          <TextField {...field} isMono />
        )}
      </fieldset>
      <Problem error={error} />
      {(isChanged || row.inDb || isSaved) && (
        <div class="line">
          {isChanged && <button class="button is-main">{isAsked ? common.asked : common.save}</button>}
          {row.inDb && (
            <ActionButton act={reset} kind="link">
              {words.useDefault}
            </ActionButton>
          )}
          {isSaved && <span class="soft">{words.saved}</span>}
        </div>
      )}
    </form>
  );
}
