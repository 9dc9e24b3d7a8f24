/** The keys that depend on an account: its own, and those of environments that it made.  They work while it is active. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { Account, ApiKey } from "../../api/types.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Dialog } from "../../parts/dialog.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { speak } from "../../words/index.ts";
import { DeleteKey, Keys } from "../environments/key-table.tsx";

export const accountKeyWords = speak(
  {
    keys: "Keys",
    title: (name: string) => `Keys of ${name}`,
    own: "Account keys",
    made: "Keys of environments, made by this account",
    again: "Its active keys work again as soon as the account does. First delete those that should not.",
    activate: "Activate",
  },
  {
    keys: "密钥",
    title: (name: string) => `${name} 的 key`,
    own: "账号的 key",
    made: "此账号创建的环境 key",
    again: "账号启用后，其处于启用状态的 key 会立即恢复可用。请先删除不应恢复的 key。",
    activate: "启用",
  },
);
const words = accountKeyWords;

/** Return the keys of environments that an account has made, also by way of another key. */
function madeBy(accountId: string, all: readonly ApiKey[]): readonly ApiKey[] {
  const direct = all.filter((row) => row.createdBy === accountId || row.accountId === accountId);
  const makers = new Set([accountId, ...direct.map((row) => row.id)]);
  return all.filter((row) => row.accountId !== accountId && makers.has(row.createdBy ?? ""));
}

interface Props {
  readonly account: Account;
  readonly name: string;
  readonly onActivated: () => Promise<unknown>;
  readonly onClose: () => void;
}

export function AccountKeys({ account, name, onActivated, onClose }: Props) {
  const [turn, setTurn] = useState(0);
  const [doomed, setDoomed] = useState<ApiKey | null>(null);
  const { value, error } = useLoaded<{ data: ApiKey[] }>("/v1/apikeys?limit=-1", [turn]);
  const all = value?.data.filter((row) => row.state !== "removed") ?? [];
  const after = () => setTurn((known) => known + 1);
  const { activate } = account.actions;
  const groups = [
    ["own-", words.own, all.filter((row) => row.accountId === account.id)],
    ["made-", words.made, madeBy(account.id, all)],
  ] as const;
  return (
    <Dialog title={words.title(name)} onClose={onClose} isWide>
      <div class="stack">
        <Problem error={error} />
        {groups.map(([id, title, rows]) => (
          <section key={id} class="stack">
            <h3>{title}</h3>
            <Keys label={title} name={id} rows={rows} isLoaded={value !== null} onDelete={setDoomed} after={after} />
          </section>
        ))}
        {activate && (
          <footer class="stack">
            <p>{words.again}</p>
            <div class="line">
              <ActionButton kind="main" act={() => post(activate).then(onActivated).then(onClose)}>
                {words.activate}
              </ActionButton>
            </div>
          </footer>
        )}
      </div>
      {doomed && <DeleteKey row={doomed} after={after} onClose={() => setDoomed(null)} />}
    </Dialog>
  );
}
