/** The settings of a login provider.  Its schema says which there are; those that few people change are folded away. */
import { ApiError } from "../../api/client.ts";
import type { Provider } from "../../api/providers.ts";
import { Copyable, Field, TextField } from "../../parts/form.tsx";
import { Choice, Flag, Fold, Lines } from "../../parts/inputs.tsx";
import { speak } from "../../words/index.ts";

/** In the order of the form. */
const labels = speak(
  {
    siteUrl: "Address of Corral",
    issuer: "Issuer",
    hostname: "GitHub Enterprise Server",
    clientId: "Client ID",
    clientSecret: "Client secret",
    groupsClaim: "Claim with the groups",
    server: "Servers",
    tls: "Encryption",
    certificateAuthority: "Certificate authority",
    domain: "Search base",
    serviceAccountUsername: "Service account",
    serviceAccountPassword: "Password of the service account",
  },
  {
    siteUrl: "Corral 的地址",
    issuer: "颁发者（Issuer）",
    hostname: "GitHub Enterprise Server",
    clientId: "客户端 ID",
    clientSecret: "客户端密钥",
    groupsClaim: "包含组的声明",
    server: "服务器",
    tls: "加密",
    certificateAuthority: "证书颁发机构",
    domain: "搜索起点",
    serviceAccountUsername: "服务账号",
    serviceAccountPassword: "服务账号的密码",
  },
);

const words = speak(
  {
    siteUrl: "Logins end here, wherever they begin. Best is a name that leads to several hosts.",
    issuer: "Exactly as the provider writes it, such as https://id.example.org/realms/staff",
    hostname: "Its host name; empty for github.com.",
    server: "HOST or HOST:PORT, separated by commas. Every host of the cluster must reach them.",
    domain: "Such as dc=example,dc=com. People and groups must be below it.",
    serviceAccountUsername: "Such as cn=corral,dc=example,dc=com. It only needs to read.",
    connectionTimeout: "In milliseconds.",
    port: "For servers that name none; 0 is the usual one.",
    loginDomain: "Active Directory only: its short name, such as EXAMPLE.",
    scopes: "Besides openid; empty for profile, email, groups and offline_access.",
    secret: "It is never shown. Give it again with every change of the settings.",
    authority: "In PEM; empty if the hosts trust it anyway.",
    callback: "Callback URL",
    register: (name: string) => `Register an OAuth app at ${name} with this URL. You get the ID and the secret there.`,
    plain: "None: others on the network can read passwords",
    more: "More settings",
  },
  {
    siteUrl: "无论从哪里开始，登录都在此地址完成。最好使用指向多台主机的域名。",
    issuer: "须与提供方的写法完全一致，例如 https://id.example.org/realms/staff",
    hostname: "其主机名；使用 github.com 时留空。",
    server: "HOST 或 HOST:PORT，用逗号分隔。集群的每台主机都必须能访问。",
    domain: "例如 dc=example,dc=com。人和组都必须位于其下。",
    serviceAccountUsername: "例如 cn=corral,dc=example,dc=com。只需要读权限。",
    connectionTimeout: "单位为毫秒。",
    port: "用于未指定端口的服务器；0 表示默认端口。",
    loginDomain: "仅用于 Active Directory：其短名称，例如 EXAMPLE。",
    scopes: "openid 之外的范围；留空表示 profile、email、groups 和 offline_access。",
    secret: "不会再次显示。每次修改设置都需要重新输入。",
    authority: "PEM 格式；如果主机已信任则留空。",
    callback: "回调 URL",
    register: (name: string) => `用此 URL 在 ${name} 注册 OAuth 应用，即可获得 ID 和密钥。`,
    plain: "不加密：网络上的其他人可以读取密码",
    more: "更多设置",
  },
);

export interface Setting {
  readonly type: string;
  readonly required?: boolean;
  readonly options?: readonly string[];
}
export type Values = Readonly<Record<string, unknown>>;

interface Props {
  readonly provider: Provider;
  readonly settings: Readonly<Record<string, Setting>>;
  readonly values: Values;
  readonly error: Error | null;
  readonly onChange: (changed: Values) => void;
}

const ELSEWHERE = [
  "id",
  "name",
  "enabled",
  "accessMode",
  "allowedIdentities",
  "setUpUrl",
  "startTls",
  "allowPlaintext",
];

export function ProviderFields(props: Props) {
  const { settings, error } = props;
  const usual = Object.keys(labels).filter((name) => name in settings);
  const others = Object.keys(settings).filter((name) => !usual.includes(name) && !ELSEWHERE.includes(name));
  const input = (name: string) => <Input key={name} name={name} {...props} />;
  return (
    <>
      {usual.map(input)}
      <Fold title={words.more} isOpen={error instanceof ApiError && others.includes(error.field ?? "")}>
        {others.map(input)}
      </Fold>
    </>
  );
}

function Input({ name, provider, settings, values, error, onChange }: Props & { name: string }) {
  const { type = "string", required = false, options = [] } = settings[name] ?? {};
  const text = String(values[name] ?? "");
  const set = (value: unknown) => onChange({ [name]: value });
  const hint = type === "password" ? words.secret : (words as Values)[name];
  const field = { name, error, label: String((labels as Values)[name] ?? name), hint: hint as string | undefined };
  if (name === "tls") return <Encryption values={values} onChange={onChange} />;
  if (type === "boolean") return <Flag {...field} value={values[name] === true} onChange={set} />;
  if (type === "enum")
    return (
      <Choice {...field} value={text} onChange={set} options={options.map((value) => ({ value, label: value }))} />
    );
  if (/authority$/i.test(name))
    return <Lines {...field} hint={words.authority} value={text.split("\n")} onChange={(all) => set(all.join("\n"))} />;
  const secret = { type: "password", autocomplete: "new-password" } as const;
  return (
    <>
      <TextField {...field} {...(type === "password" && secret)} value={text} onChange={set} isRequired={required} />
      {name === "siteUrl" && (
        <Field label={words.callback} hint={words.register(provider.name)} isGroup>
          {() => <Copyable text={`${text.replace(/\/$/, "") || location.origin}/v1/login/callback`} />}
        </Field>
      )}
    </>
  );
}

/** Three flags of the API are one choice. */
function Encryption({ values, onChange }: Pick<Props, "values" | "onChange">) {
  const options = [
    { value: "startTls", label: "StartTLS (389)" },
    { value: "tls", label: "LDAPS (636)" },
    { value: "allowPlaintext", label: words.plain },
  ];
  const chosen = values["tls"] ? "tls" : values["startTls"] ? "startTls" : "allowPlaintext";
  const choose = (flag: string) => onChange(Object.fromEntries(options.map(({ value }) => [value, value === flag])));
  return <Choice label={labels.tls} value={chosen} options={options} onChange={choose} />;
}
