/** The dialog for the options of one domain. */
import { useState } from "preact/hooks";
import { ApiError, get, put } from "../../api/client.ts";
import { changedFields } from "../../api/edits.ts";
import type { Domain, Service } from "../../api/types.ts";
import { entriesOf } from "../../launch/reach.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Choice, Flag, Lines } from "../../parts/inputs.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const optionWords = speak(
  {
    options: "Options",
    allow: "Allowed addresses",
    allowHint: "Addresses or ranges, one per line; empty: all.",
    basicAuth: "Users",
    basicAuthHint: "NAME:HASH, one per line; empty: no login.",
    user: "New user",
    noColon: "A user's name cannot have a colon: browsers would take the rest for the password.",
    password: "Password",
    rateLimit: "Requests per minute and visitor",
    redirect: "Redirect to",
    certificate: "Name of an uploaded certificate",
    stripPrefix: "Strip the path",
    plainHttp: "Serve plain HTTP too",
    logRequests: "Log requests",
    protocol: "Protocol of the containers",
  },
  {
    options: "选项",
    allow: "允许的地址",
    allowHint: "地址或地址范围，每行一个；不填则全部允许。",
    basicAuth: "用户",
    basicAuthHint: "NAME:HASH，每行一个；不填则无需登录。",
    user: "新用户",
    noColon: "用户名不能包含冒号：浏览器会把其后的内容当作密码。",
    password: "密码",
    rateLimit: "每位访客每分钟的请求数",
    redirect: "重定向到",
    certificate: "已上传证书的名称",
    stripPrefix: "去掉路径前缀",
    plainHttp: "同时提供 HTTP",
    logRequests: "记录请求",
    protocol: "容器使用的协议",
  },
);
const words = optionWords;
const PROTOCOLS = [
  { value: "", label: "HTTP" },
  { value: "h2c", label: "gRPC (h2c)" },
  { value: "https", label: "HTTPS" },
];

export function EditDomainOptions({ row, service, onClose }: { row: Domain; service: Service; onClose: () => void }) {
  const key = row.name + (row.path ?? "");
  const old = service.domainOptions?.[key];
  const [first] = useState({
    allow: old?.allow ?? [],
    basicAuth: old?.basicAuth ?? [],
    user: "",
    password: "",
    rateLimit: String(old?.rateLimit ?? ""),
    redirect: old?.redirect ?? "",
    certificate: old?.certificate ?? "",
    protocol: String(old?.protocol ?? ""),
    stripPrefix: old?.stripPrefix ?? false,
    plainHttp: old?.plainHttp ?? false,
    logRequests: old?.logRequests ?? false,
  });
  const [value, setValue] = useState(first);
  const input = <K extends keyof typeof first>(name: K) => ({
    name,
    label: words[name],
    value: value[name],
    onChange: (next: (typeof first)[K]) => setValue({ ...value, [name]: next }),
  });
  const act = async () => {
    const { user = "", password = "", ...changed } = changedFields(first, value);
    if (user.includes(":")) throw new ApiError(422, "InvalidCharacters", words.noColon, "user");
    const fields = Object.entries(changed).map(([name, each]) => [
      name,
      Array.isArray(each) ? entriesOf(each) : each || null,
    ]);
    const url = service.links["self"] ?? "";
    const all = (await get<Service>(url)).domainOptions;
    const own = {
      ...all?.[key],
      ...Object.fromEntries(fields),
      newUser: user || password ? `${user}:${password}` : null,
    };
    await put(url, { domainOptions: { ...all, [key]: own } });
  };
  return (
    <Ask title={key} verb={common.save} onClose={onClose} act={act}>
      <Lines {...input("allow")} hint={words.allowHint} />
      <Lines {...input("basicAuth")} hint={words.basicAuthHint} />
      <div class="fields">
        <TextField {...input("user")} />
        <TextField {...input("password")} type="password" autocomplete="new-password" />
      </div>
      <TextField {...input("rateLimit")} type="number" />
      <TextField {...input("redirect")} placeholder={common.example("example.com")} />
      <TextField {...input("certificate")} />
      <Choice {...input("protocol")} options={PROTOCOLS} />
      {row.path && <Flag {...input("stripPrefix")} />}
      <Flag {...input("plainHttp")} />
      <Flag {...input("logRequests")} />
    </Ask>
  );
}
