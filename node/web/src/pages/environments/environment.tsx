import { useEffect, useState } from "preact/hooks";
import { get, post, put } from "../../api/client.ts";
import { changedFields, withChanges } from "../../api/edits.ts";
import type { Identity, Project, ProjectMember } from "../../api/types.ts";
import { isAdmin, me, readProjects } from "../../context.ts";
import { Problem, useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Finder, keyOf, nameOf } from "../../parts/identities.tsx";
import { Flag, Remove } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useTitle } from "../../parts/title.ts";
import { go, type PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { OrchestrationChoice } from "./choice.tsx";

const words = speak(
  {
    add: "Add environment",
    privileges: "Allow host privileges",
    privilegesSay:
      "Privileged containers, host folders, and the clients of Swarm and Kubernetes. Owners, members and keys can then become root on its hosts, and so administer all environments, unless all of these hosts are workers. Only administrators change this.",
    members: "Members",
    open: "Access control is off: everybody may do everything here. Members matter once it is on.",
    find: "Add a member: a person or a group",
    role: (name: string) => `Role of ${name}`,
    owner: "owner: also manages the members",
    member: "member: changes everything else",
    restricted: "restricted: gets no power over hosts",
    readonly: "read-only: looks, and changes nothing",
    noMembers: "No members yet. Administrators have access.",
    unsaved: "Not saved yet",
    saved: "Saved",
    back: "All environments",
  },
  {
    add: "添加环境",
    privileges: "允许主机特权",
    privilegesSay:
      "特权容器、主机目录，以及 Swarm 和 Kubernetes 的客户端。所有者、成员和 key 因此可以成为主机的 root，进而管理所有环境（除非这些主机都是工作节点）。只有管理员可以更改。",
    members: "成员",
    open: "访问控制已关闭：任何人都可以在此执行任何操作。开启后成员设置才会生效。",
    find: "添加成员：人或组",
    role: (name: string) => `${name} 的角色`,
    owner: "所有者：还可以管理成员",
    member: "成员：可以更改其他所有内容",
    restricted: "受限：不能获得主机权限",
    readonly: "只读：只能查看，不能更改",
    noMembers: "除管理员外还没有成员。",
    unsaved: "尚未保存",
    saved: "已保存",
    back: "所有环境",
  },
);

const ROLES = ["owner", "member", "restricted", "readonly"] as const;
type Role = (typeof ROLES)[number];

interface Wanted {
  readonly externalId: string;
  readonly externalIdType: string;
  readonly role: Role;
  readonly name: string;
}

const wanted = (who: Identity, role: Role): Wanted => ({
  externalId: who.externalId,
  externalIdType: who.externalIdType,
  role,
  name: nameOf(who),
});

export default function Environment({ params }: PageProps) {
  const id = params["id"];
  return id ? <Known key={id} id={id} /> : <New />;
}

function Head({ title }: { title: string }) {
  useTitle(title);
  return (
    <header class="page-head">
      <nav class="crumb">
        <a href="/settings/env">{words.back}</a>
      </nav>
      <h1>{title}</h1>
    </header>
  );
}

const BLANK = {
  name: "",
  description: "",
  orchestration: "cattle" as Project["orchestration"],
  members: null as readonly Wanted[] | null,
};

function New() {
  const { value, change, drop } = useDraft("environment", BLANK);
  const { name, description, orchestration, members } = value;
  // Who makes an environment owns it, unless other members are chosen.
  const own = useLoaded<{ data: Identity[] }>("/v1/identities").value?.data[0];
  const shown = members ?? (own && me.value?.accountId ? [wanted(own, "owner")] : []);
  const [isAsked, error, run] = useAction(async () => {
    const made = await post<Project>("/v1/projects", { name: name.trim(), description, orchestration, members: shown });
    const known = await readProjects();
    drop();
    // Its page says what to do next.
    const hasTab = orchestration !== "cattle" && known.some((each) => each.id === made.id);
    go(hasTab ? `/env/${made.id}/${orchestration}` : "/settings/env");
  });
  const submit = (event: Event) => {
    event.preventDefault();
    void run();
  };
  return (
    <form class="panels" onSubmit={submit}>
      <Head title={words.add} />
      <section class="card stack">
        <TextField
          label={common.name}
          name="name"
          error={error}
          value={name}
          onChange={(name) => change({ name })}
          isRequired
        />
        <TextField label={common.description} value={description} onChange={(description) => change({ description })} />
        <OrchestrationChoice value={orchestration} onChange={(orchestration) => change({ orchestration })} />
      </section>
      <Members value={shown} onChange={(members) => change({ members })} />
      <Problem error={error} />
      <div class="line">
        <button class="button is-main" disabled={isAsked}>
          {isAsked ? common.asked : common.create}
        </button>
      </div>
    </form>
  );
}

interface Whole {
  readonly project: Project;
  readonly members: readonly Wanted[];
}

/** Read an environment with its members and their names. */
async function read(id: string): Promise<Whole> {
  const [project, { data }] = await Promise.all([
    get<Project>(`/v1/projects/${id}`),
    get<{ data: ProjectMember[] }>(`/v1/projects/${id}/projectmembers?limit=-1`),
  ]);
  const members = data
    .filter((member) => member.state === "active")
    .map(async ({ externalId, externalIdType, role, name }) => {
      const known = { externalId: externalId ?? "", externalIdType: externalIdType ?? "", role: role ?? "member" };
      const path = `/v1/identities/${externalIdType}:${encodeURIComponent(known.externalId)}`;
      const who = await get<Identity>(path).catch(() => null);
      return who ? wanted(who, known.role) : { ...known, name: name || known.externalId };
    });
  return { project, members: await Promise.all(members) };
}

function Known({ id }: { id: string }) {
  const [whole, setWhole] = useState<Whole | null>(null);
  const [, error, load] = useAction(async () => setWhole(await read(id)));
  useEffect(() => void load(), []);
  if (error) return <Problem error={error} />;
  return whole ? <Edit whole={whole} onSaved={load} /> : <p class="soft">{common.loading}</p>;
}

const settingsOf = ({ name, description, orchestration, allowHostPrivileges }: Project) => ({
  name: name ?? "",
  description: description ?? "",
  orchestration,
  allowHostPrivileges,
});
type Settings = ReturnType<typeof settingsOf>;

/** Only what was changed is kept and sent, so that it undoes nothing that others did meanwhile. */
interface Edits extends Partial<Settings> {
  readonly members?: { readonly first: readonly Wanted[]; readonly mine: readonly Wanted[] };
}

function Edit({ whole: { project, members }, onSaved }: { whole: Whole; onSaved: () => Promise<unknown> }) {
  const draft = useDraft<Edits>(`environment/${project.id}`, {});
  const [isSaved, setSaved] = useState(false);
  const { members: edited, ...typed } = draft.value;
  const value = { ...settingsOf(project), ...typed };
  const changed = changedFields(settingsOf(project), { ...value, name: value.name.trim() });
  const hasChanges = Object.keys(changed).length > 0;
  const { setmembers, update } = project.actions;
  const [isAsked, error, run] = useAction(async () => {
    // First, since owners may take their own role away.
    if (hasChanges) await put(project.links["self"] ?? "", changed);
    if (edited) {
      const merged = withChanges(edited.first, edited.mine, (await read(project.id)).members, keyOf);
      await post(setmembers ?? "", { members: merged });
    }
    await Promise.all([readProjects(), onSaved()]);
    draft.drop();
    setSaved(true);
  });
  const submit = (event: Event) => {
    event.preventDefault();
    void run();
  };
  const changeMembers = (mine: readonly Wanted[]) =>
    draft.change({ members: { first: edited?.first ?? members, mine } });
  return (
    <form class="panels" onSubmit={submit}>
      <Head title={project.name || project.id} />
      <SettingsFields value={value} change={draft.change} error={error} mayChange={!!update} />
      <Members value={edited?.mine ?? members} {...(setmembers && { onChange: changeMembers })} />
      <Problem error={error} />
      {(update || setmembers) && (
        <div class="line">
          <button class="button is-main" disabled={isAsked || !(hasChanges || edited)}>
            {isAsked ? common.asked : common.save}
          </button>
          <span class="soft" role="status">
            {hasChanges || edited ? words.unsaved : isSaved && words.saved}
          </span>
        </div>
      )}
    </form>
  );
}

interface SettingsProps {
  readonly value: Settings;
  readonly change: (patch: Partial<Settings>) => void;
  readonly error: Error | null;
  readonly mayChange: boolean;
}

function SettingsFields({ value, change, error, mayChange }: SettingsProps) {
  const input = <K extends keyof Settings>(name: K) => ({
    value: value[name],
    onChange: (next: Settings[K]) => change({ [name]: next }),
  });
  return (
    <section class="card stack">
      <fieldset class="stack" disabled={!mayChange || !isAdmin()}>
        <TextField label={common.name} name="name" error={error} {...input("name")} isRequired />
      </fieldset>
      <fieldset class="stack" disabled={!mayChange}>
        <TextField label={common.description} {...input("description")} />
        <OrchestrationChoice {...input("orchestration")} />
      </fieldset>
      <fieldset class="stack" disabled={!isAdmin()}>
        <Flag label={words.privileges} hint={words.privilegesSay} {...input("allowHostPrivileges")} />
      </fieldset>
    </section>
  );
}

interface MembersProps {
  readonly value: readonly Wanted[];
  /** Without it, they can only be looked at. */
  readonly onChange?: (value: readonly Wanted[]) => void;
}

function Members({ value, onChange }: MembersProps) {
  const replace = (at: number, by: readonly Wanted[]) =>
    onChange?.([...value.slice(0, at), ...by, ...value.slice(at + 1)]);
  return (
    <section class="card stack" aria-label={words.members}>
      <h2>{words.members}</h2>
      {me.value?.security === false && <p class="soft">{words.open}</p>}
      {value.length === 0 && <p class="soft">{words.noMembers}</p>}
      <ul class="members">
        {value.map((member, at) => (
          <li key={keyOf(member)}>
            <b>{member.name}</b>
            <select
              aria-label={words.role(member.name)}
              disabled={!onChange}
              value={member.role}
              onChange={(event) => replace(at, [{ ...member, role: event.currentTarget.value as Role }])}
            >
              {ROLES.map((role) => (
                <option key={role} value={role}>
                  {words[role]}
                </option>
              ))}
            </select>
            {onChange && <Remove name={member.name} onRemove={() => replace(at, [])} />}
          </li>
        ))}
      </ul>
      {onChange && (
        <Finder label={words.find} known={value} onFound={(who) => onChange([...value, wanted(who, "member")])} />
      )}
    </section>
  );
}
