/** Registries of private images, and the logins for them.  Passwords never come back from the cluster. */
import { ChevronDown, Warehouse } from "lucide";
import { useState } from "preact/hooks";
import { post, put, remove } from "../../api/client.ts";
import type { Registry, RegistryCredential } from "../../api/types.ts";
import { listUrl, mayCreate, store } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Icon } from "../../parts/icon.tsx";
import { plainMessage } from "../../parts/message.tsx";
import { ListPage } from "../../parts/page.tsx";
import { activation, RowMenu } from "../../parts/row-menu.tsx";
import { State, stateWord } from "../../parts/state.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Registries",
    add: "Add registry",
    addLogin: "Add login",
    logins: "Logins",
    noPassword: "no password",
    noLogin: "none: images are pulled without a password",
    address: "Address",
    addressHint: "As in the names of its images: registry.example.org:5000, or docker.io",
    login: "Username",
    email: "Email",
    password: "Password",
    keep: "Leave it empty to keep the one there is",
    none: "No registries yet",
    noneWhy:
      "Public images need none. For private ones, add the registry with a login: all hosts of the environment use it.",
    deleteTitle: (name: string) => `Delete ${name}?`,
    deleteSays: "Hosts cannot pull its private images any more. Containers that run go on.",
  },
  {
    title: "镜像仓库",
    add: "添加镜像仓库",
    addLogin: "添加登录信息",
    logins: "登录信息",
    noPassword: "没有密码",
    noLogin: "无：拉取镜像时不使用密码",
    address: "地址",
    addressHint: "与镜像名称中的一致：registry.example.org:5000 或 docker.io",
    login: "用户名",
    email: "邮箱",
    password: "密码",
    keep: "留空则保留现有密码",
    none: "还没有镜像仓库",
    noneWhy: "公共镜像不需要添加。私有镜像请添加仓库和登录信息，环境中的所有主机都会使用。",
    deleteTitle: (name: string) => `删除 ${name}？`,
    deleteSays: "主机将无法再拉取其中的私有镜像。正在运行的容器不受影响。",
  },
);

type Question =
  | { readonly verb: "add" }
  | { readonly verb: "login"; readonly registry: Registry; readonly login?: RegistryCredential }
  | { readonly verb: "delete"; readonly row: Registry | RegistryCredential; readonly name: string };

export default function Registries() {
  const [asked, setAsked] = useState<Question | null>(null);
  const known = store.value;
  if (!known) return null;
  const close = () => setAsked(null);
  return (
    <ListPage
      words={words}
      icon={Warehouse}
      add={mayCreate("registry") && { label: words.add, to: () => setAsked({ verb: "add" }) }}
      error={known.problem("registries")}
      rows={known.rows("registries")}
      isLoaded={known.isLoaded("registries") && known.isLoaded("registrycredentials")}
      columns={columns(setAsked)}
      keyOf={(row) => row.id}
      textOf={(row) => `${row.serverAddress}\n${row.name}`}
    >
      {(asked?.verb === "add" || asked?.verb === "login") && <Login question={asked} onClose={close} />}
      {asked?.verb === "delete" && (
        <Ask
          title={words.deleteTitle(asked.name)}
          verb={common.delete}
          isBad
          onClose={close}
          act={() => goAway(asked.row)}
        >
          <p>{words.deleteSays}</p>
        </Ask>
      )}
    </ListPage>
  );
}

/** What is in use has to be deactivated first. */
async function goAway(row: Registry | RegistryCredential): Promise<void> {
  const { deactivate } = row.actions;
  if (deactivate) await post(deactivate);
  await remove(row.links["self"] ?? "");
}

const loginsOf = (registry: Registry) => store.value?.where("registrycredentials", "registryId", registry.id) ?? [];

const columns = (onAsk: (question: Question) => void): readonly Column<Registry>[] => [
  {
    id: "address",
    head: words.address,
    class: "main",
    by: (row) => row.serverAddress,
    cell: (row) => row.serverAddress,
  },
  { id: "state", head: common.state, by: (row) => row.state, cell: (row) => <State row={row} /> },
  {
    id: "logins",
    head: words.logins,
    cell: (row) => {
      const logins = loginsOf(row);
      if (logins.length === 0) return <span class="soft">{words.noLogin}</span>;
      return (
        <span class="line">
          {logins.map((login) => (
            <LoginMenu key={login.id} registry={row} login={login} onAsk={onAsk} />
          ))}
        </span>
      );
    },
  },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.serverAddress}
        items={[
          mayCreate("registryCredential") && {
            label: `${words.addLogin}…`,
            act: () => onAsk({ verb: "login", registry: row }),
          },
          ...activation(row),
          "update" in row.actions && {
            label: `${common.delete}…`,
            isBad: true,
            act: () => onAsk({ verb: "delete", row, name: row.serverAddress }),
          },
        ]}
      />
    ),
  },
];

interface LoginMenuProps {
  readonly registry: Registry;
  readonly login: RegistryCredential;
  readonly onAsk: (question: Question) => void;
}

function LoginMenu({ registry, login, onAsk }: LoginMenuProps) {
  const name = login.publicValue || login.email;
  const shown = (
    <>
      {name}
      {login.state !== "active" && ` (${stateWord(login.state)})`}
      {login.transitioningMessage && (
        <span class="bad" title={plainMessage(login.transitioningMessage)}>
          {" "}
          · {words.noPassword}
        </span>
      )}{" "}
      <Icon of={ChevronDown} />
    </>
  );
  if (!("update" in login.actions)) return shown;
  return (
    <RowMenu
      name={name}
      items={[
        { label: `${common.edit}…`, act: () => onAsk({ verb: "login", registry, login }) },
        ...activation(login),
        { label: `${common.delete}…`, isBad: true, act: () => onAsk({ verb: "delete", row: login, name }) },
      ]}
    >
      {shown}
    </RowMenu>
  );
}

/** A login; without a registry to add it to, also the registry. */
function Login({ question, onClose }: { question: Question & { verb: "add" | "login" }; onClose: () => void }) {
  const login = question.verb === "login" ? question.login : undefined;
  const [made, setMade] = useState(question.verb === "login" ? question.registry : null);
  const [address, setAddress] = useState("");
  const [user, setUser] = useState(login?.publicValue ?? "");
  const [email, setEmail] = useState(login?.email ?? "");
  const [password, setPassword] = useState("");
  const isNew = question.verb === "add";
  const save = async () => {
    const registry = made ?? (await post<Registry>(listUrl("registries"), { serverAddress: address.trim() }));
    // If only the login is refused, the next attempt must not add the registry again.
    setMade(registry);
    if (isNew && !user && !password) return;
    const values = { publicValue: user, email: email || `${user}@${registry.serverAddress}` };
    const secret = password ? { secretValue: password } : {};
    if (login) await put(login.links["self"] ?? "", { ...values, ...secret });
    else await post(listUrl("registrycredentials"), { ...values, ...secret, registryId: registry.id });
  };
  return (
    <Ask
      title={isNew ? words.add : (made?.serverAddress ?? "")}
      verb={login ? common.save : common.add}
      onClose={onClose}
      act={save}
    >
      {(error) => (
        <>
          {isNew && (
            <TextField
              label={words.address}
              name="serverAddress"
              error={error}
              hint={words.addressHint}
              value={address}
              onChange={setAddress}
              isRequired
            />
          )}
          <TextField
            label={words.login}
            name="publicValue"
            error={error}
            value={user}
            onChange={setUser}
            isRequired={!isNew}
          />
          <TextField
            label={words.password}
            name="secretValue"
            error={error}
            type="password"
            autocomplete="new-password"
            value={password}
            onChange={setPassword}
            {...(login && { hint: words.keep })}
          />
          <TextField label={words.email} name="email" error={error} value={email} onChange={setEmail} />
        </>
      )}
    </Ask>
  );
}
