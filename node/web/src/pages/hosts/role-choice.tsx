/** Whether new hosts join as managers or as workers.  The choice is in the address. */
import { projectId } from "../../context.ts";
import { Choice } from "../../parts/inputs.tsx";
import { queryOf, setQuery } from "../../router.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    role: "Role",
    manager: "Manager",
    worker: "Worker",
    managerSays: "It joins as a manager: root on it controls the whole cluster.",
    workerSays: "It joins as a worker: root on it controls only this environment.",
  },
  {
    role: "角色",
    manager: "管理节点",
    worker: "工作节点",
    managerSays: "它将作为管理节点加入：其 root 可以控制整个集群。",
    workerSays: "它将作为工作节点加入：其 root 只能控制此环境。",
  },
);

const ROLES = ["manager", "worker"] as const;
export type HostRole = (typeof ROLES)[number];

/** Its hosts are managers by default, and those of other environments are workers. */
const FIRST_ENVIRONMENT = "1a5";

const usualRole = (): HostRole => (projectId.value === FIRST_ENVIRONMENT ? "manager" : "worker");

export const chosenRole = (): HostRole => ROLES.find((role) => role === queryOf("role")) ?? usualRole();

export function RoleChoice() {
  return (
    <div class="role-choice">
      <Choice
        label={words.role}
        hint={words[`${chosenRole()}Says`]}
        value={chosenRole()}
        options={ROLES.map((value) => ({ value, label: words[value] }))}
        onChange={(role) => setQuery("role", role, usualRole())}
      />
    </div>
  );
}
