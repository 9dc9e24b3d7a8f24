/** Who has a login: people of this cluster, and its administrators. */
import { Users } from "lucide";
import { useState } from "preact/hooks";
import { post, put, remove } from "../../api/client.ts";
import { changedFields } from "../../api/edits.ts";
import type { Account, Password, SecondFactor } from "../../api/types.ts";
import { mayCreate, me, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { ListPage } from "../../parts/page.tsx";
import { ChangePassword, NewPassword } from "../../parts/password.tsx";
import { activation, RowMenu } from "../../parts/row-menu.tsx";
import { State } from "../../parts/state.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { AccountKeys, accountKeyWords } from "./account-keys.tsx";

const words = speak(
  {
    title: "Accounts",
    add: "Add account",
    login: "Username",
    fullName: "Name",
    kind: "Kind",
    admin: "administrator",
    user: "user",
    you: "you",
    noLogin: "no login yet",
    external: "through a provider",
    isAdmin: "Administrator",
    isAdminSays: "May do everything in the whole cluster. Others see the environments whose members they are.",
    taken: "This username is taken",
    setPassword: "Set password…",
    setTitle: (name: string) => `Password of ${name}`,
    setSays: "This ends all sessions of the account.",
    reset: "Reset two-factor authentication…",
    resetVerb: "Reset",
    resetSays: "For a lost phone: the password alone will then be enough to log in.",
    noFactor: "This account has no two-factor authentication.",
    deleteTitle: (name: string) => `Delete the account ${name}?`,
    deleteSays: "Its password, keys and sessions go with it, and it leaves all environments.",
    none: "No accounts yet",
    noneWhy: "Everybody who uses the cluster should have a login of their own: then the audit log says who did what.",
  },
  {
    title: "账号",
    add: "添加账号",
    login: "用户名",
    fullName: "姓名",
    kind: "类型",
    admin: "管理员",
    user: "普通用户",
    you: "你",
    noLogin: "还没有用户名",
    external: "通过提供方登录",
    isAdmin: "管理员",
    isAdminSays: "可以管理整个集群。普通用户只能看到自己所属的环境。",
    taken: "此用户名已被使用",
    setPassword: "设置密码…",
    setTitle: (name: string) => `${name} 的密码`,
    setSays: "此操作会结束该账号的所有会话。",
    reset: "重置两步验证…",
    resetVerb: "重置",
    resetSays: "用于手机丢失的情况：之后仅凭密码即可登录。",
    noFactor: "此账号未开启两步验证。",
    deleteTitle: (name: string) => `删除账号 ${name}？`,
    deleteSays: "其密码、key 和会话将一并删除，并退出所有环境。",
    none: "还没有账号",
    noneWhy: "每个使用集群的人都应有自己的账号，这样审计日志才能说明是谁做的操作。",
  },
);

/** An account with its login. */
interface Person {
  readonly account: Account;
  readonly password: Password | undefined;
  readonly name: string;
}

/** The cluster's own administrator, which can be deactivated, but not deleted. */
const FIRST = "1a1";

const isExternal = (account: Account): boolean => account.externalIdType?.endsWith("_user") ?? false;

function people(): readonly Person[] {
  const known = store.value;
  const passwords = new Map(known?.rows("passwords").map((row) => [row.accountId, row]));
  return (known?.rows("accounts") ?? [])
    .filter((account) => account.kind === "admin" || account.kind === "user")
    .map((account) => {
      const password = passwords.get(account.id);
      return { account, password, name: password?.publicValue ?? account.name ?? account.id };
    });
}

/** The cluster tells nothing of changed accounts. */
const readAgain = () => Promise.all([store.value?.refresh("accounts"), store.value?.refresh("passwords")]);

type Question =
  | { readonly verb: "add" }
  | { readonly verb: "edit" | "keys" | "password" | "reset" | "delete"; readonly person: Person };

export default function Accounts() {
  const [asked, setAsked] = useState<Question | null>(null);
  const known = store.value;
  if (!known) return null;
  const close = () => setAsked(null);
  return (
    <ListPage
      words={words}
      icon={Users}
      add={mayCreate("account") && { label: words.add, to: () => setAsked({ verb: "add" }) }}
      error={known.problem("accounts")}
      rows={people()}
      isLoaded={known.isLoaded("accounts") && known.isLoaded("passwords")}
      columns={columns(setAsked)}
      keyOf={(row) => row.account.id}
      textOf={(row) => `${row.name}\n${row.account.name}\n${row.account.id}`}
    >
      {asked?.verb === "add" && <AddAccount onClose={close} />}
      {asked?.verb === "edit" && <EditAccount person={asked.person} onClose={close} />}
      {asked?.verb === "keys" && (
        <AccountKeys account={asked.person.account} name={asked.person.name} onActivated={readAgain} onClose={close} />
      )}
      {asked?.verb === "password" && <SetPassword person={asked.person} onClose={close} />}
      {asked?.verb === "reset" && <ResetFactor person={asked.person} onClose={close} />}
      {asked?.verb === "delete" && <DeleteAccount person={asked.person} onClose={close} />}
    </ListPage>
  );
}

const columns = (onAsk: (question: Question) => void): readonly Column<Person>[] => [
  {
    id: "login",
    head: words.login,
    class: "main",
    by: (row) => row.name,
    cell: ({ account, password }) => (
      <div class="line">
        {password ? (
          <span>{password.publicValue}</span>
        ) : (
          <span class="soft">{isExternal(account) ? words.external : words.noLogin}</span>
        )}
        {account.id === me.value?.accountId && <span class="tag">{words.you}</span>}
      </div>
    ),
  },
  { id: "name", head: words.fullName, by: (row) => row.account.name ?? "", cell: (row) => row.account.name },
  {
    id: "kind",
    head: words.kind,
    class: "nowrap",
    by: (row) => row.account.kind ?? "",
    cell: (row) => (row.account.kind === "admin" ? words.admin : words.user),
  },
  { id: "state", head: common.state, by: (row) => row.account.state, cell: (row) => <State row={row.account} /> },
  { id: "tools", head: "", class: "tools", cell: (row) => <Tools person={row} onAsk={onAsk} /> },
];

/** Users must not lock themselves out: the own account cannot be deactivated or deleted here. */
function Tools({ person, onAsk }: { person: Person; onAsk: (question: Question) => void }) {
  const { account, password } = person;
  const isOwn = account.id === me.value?.accountId;
  const mayChange = "update" in account.actions;
  const mayGo = mayChange && !isOwn && account.id !== FIRST;
  const maySet = mayChange && !isExternal(account) && (!password || "changesecret" in password.actions);
  const [, deactivate] = activation(account, readAgain);
  const showKeys = () => onAsk({ verb: "keys", person });
  return (
    <RowMenu
      name={person.name}
      items={[
        mayChange && { label: `${common.edit}…`, act: () => onAsk({ verb: "edit", person }) },
        maySet && { label: words.setPassword, act: () => onAsk({ verb: "password", person }) },
        mayChange && !isOwn && !!password && { label: words.reset, act: () => onAsk({ verb: "reset", person }) },
        { label: `${accountKeyWords.keys}…`, isLocal: true, act: showKeys },
        "activate" in account.actions && { label: `${accountKeyWords.activate}…`, act: showKeys },
        !isOwn && deactivate,
        mayGo && { label: `${common.delete}…`, isBad: true, act: () => onAsk({ verb: "delete", person }) },
      ]}
    />
  );
}

function ResetFactor({ person, onClose }: { person: Person; onClose: () => void }) {
  const { value, error } = useLoaded<SecondFactor>(`/v1/secondfactors/${person.account.id}`);
  const reset = value?.actions["reset"];
  return (
    <Ask
      title={person.name}
      verb={words.resetVerb}
      isBad
      onClose={onClose}
      act={() => post(reset ?? "")}
      why={reset ? null : ""}
    >
      {value && <p>{value.enabled ? words.resetSays : words.noFactor}</p>}
      <Problem error={error} />
    </Ask>
  );
}

function AddAccount({ onClose }: { onClose: () => void }) {
  const [login, setLogin] = useState("");
  const [name, setName] = useState("");
  const [secret, setSecret] = useState<string | null>(null);
  const [isAdmin, setAdmin] = useState(false);
  const isTaken =
    login !== "" &&
    people().some(({ password }) => password?.publicValue?.toLowerCase() === login.trim().toLowerCase());
  const why = isTaken ? words.taken : secret === null ? "" : null;
  const add = async () => {
    const made = await post<Account>("/v1/accounts", {
      kind: isAdmin ? "admin" : "user",
      name: name.trim() || login.trim(),
    });
    try {
      await post("/v1/passwords", { accountId: made.id, publicValue: login.trim(), secretValue: secret });
    } catch (error) {
      // Without a password it would be of no use, and in the way of the next attempt.
      await remove(made.links["self"] ?? "").catch(() => {});
      throw error;
    }
    await readAgain();
  };
  return (
    <Ask title={words.add} verb={common.create} onClose={onClose} act={add} why={why}>
      {(error) => (
        <>
          <TextField
            label={words.login}
            name="publicValue"
            error={error}
            value={login}
            onChange={setLogin}
            isRequired
            {...(isTaken && { hint: words.taken })}
          />
          <TextField label={words.fullName} value={name} onChange={setName} />
          <NewPassword error={error} onChange={setSecret} />
          <Flag label={words.isAdmin} hint={words.isAdminSays} value={isAdmin} onChange={setAdmin} />
        </>
      )}
    </Ask>
  );
}

function EditAccount({ person: { account, name: title }, onClose }: { person: Person; onClose: () => void }) {
  const [name, setName] = useState(account.name ?? "");
  const [isAdmin, setAdmin] = useState(account.kind === "admin");
  const isOwn = account.id === me.value?.accountId;
  const values = { name, kind: isAdmin ? "admin" : "user" };
  const [first] = useState(values);
  const save = async () => {
    await put(account.links["self"] ?? "", changedFields(first, values));
    await readAgain();
  };
  return (
    <Ask title={title} verb={common.save} onClose={onClose} act={save}>
      <TextField label={words.fullName} value={name} onChange={setName} />
      {!isOwn && account.id !== FIRST && (
        <Flag label={words.isAdmin} hint={words.isAdminSays} value={isAdmin} onChange={setAdmin} />
      )}
    </Ask>
  );
}

/** Set another one's password; an account without a login gets one. */
function SetPassword({ person, onClose }: { person: Person; onClose: () => void }) {
  const { account, password, name } = person;
  const [login, setLogin] = useState("");
  const [secret, setSecret] = useState<string | null>(null);
  if (password && account.id === me.value?.accountId) {
    return <ChangePassword accountId={account.id} onClose={onClose} />;
  }
  const save = async () => {
    // The API wants an old password, even where it does not check it.
    if (password) await post(password.actions["changesecret"] ?? "", { oldSecret: "-", newSecret: secret });
    else await post("/v1/passwords", { accountId: account.id, publicValue: login, secretValue: secret });
    await readAgain();
  };
  return (
    <Ask title={words.setTitle(name)} verb={common.save} onClose={onClose} act={save} why={secret === null ? "" : null}>
      {(error) => (
        <>
          {!password && (
            <TextField label={words.login} name="publicValue" value={login} onChange={setLogin} isRequired />
          )}
          <NewPassword error={error} onChange={setSecret} />
          {password && <p class="soft">{words.setSays}</p>}
        </>
      )}
    </Ask>
  );
}

function DeleteAccount({ person: { account, name }, onClose }: { person: Person; onClose: () => void }) {
  const act = async () => {
    await remove(account.links["self"] ?? "");
    await readAgain();
  };
  return (
    <Ask title={words.deleteTitle(name)} verb={common.delete} isBad onClose={onClose} act={act}>
      <p>{words.deleteSays}</p>
    </Ask>
  );
}
