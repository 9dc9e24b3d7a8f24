/** People and groups: their names, and the search for them among accounts and at the login provider. */
import { useState } from "preact/hooks";
import type { Identity } from "../api/types.ts";
import { provider } from "../context.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Field } from "./form.tsx";
import { useLoaded } from "./loaded.ts";

const words = speak(
  { group: "group", noMatch: (text: string) => `No one else was found for “${text}”.` },
  { group: "组", noMatch: (text: string) => `没有找到其他与“${text}”匹配的人或组。` },
);

type Named = Pick<Identity, "externalId" | "externalIdType">;
export const keyOf = (who: Named): string => `${who.externalIdType}:${who.externalId}`;
const isAccount = (who: Named): boolean => who.externalIdType === "rancher_id";

/** A person, a group and a local account may all have the same login. */
export function nameOf(who: Identity): string {
  const kind = !who.user ? words.group : !isAccount(who) && provider.value?.name;
  const more = [who.name !== who.login && who.name, kind].filter(Boolean).join(", ");
  return `${who.login ?? who.externalId}${more && ` (${more})`}`;
}

/** People of OpenID Connect may choose any name: only the id tells them apart. */
const hasChosenName = (who: Named): boolean => who.externalIdType === "oidc_user";

const FEW = 8;

interface Props {
  readonly label: string;
  readonly known: readonly Named[];
  readonly onFound: (who: Identity) => void;
  readonly hasAccounts?: boolean;
}

export function Finder({ label, known, onFound, hasAccounts = true }: Props) {
  const [text, setText] = useState("");
  const path = text.trim() ? `/v1/identities?name=${encodeURIComponent(text.trim())}` : undefined;
  const { value, error } = useLoaded<{ data: Identity[] }>(path);
  const found = value?.data.filter((who) => (hasAccounts || !isAccount(who)) && !known.map(keyOf).includes(keyOf(who)));
  const take = (who: Identity) => {
    onFound(who);
    setText("");
  };
  // Enter would send the form around it, without this member.
  const takeOnly = (event: KeyboardEvent) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    if (found?.length === 1 && found[0] && !hasChosenName(found[0])) take(found[0]);
  };
  return (
    <div class="stack">
      <Field label={label}>
        {(attributes) => (
          <input
            {...attributes}
            type="search"
            autocomplete="off"
            value={text}
            onKeyDown={takeOnly}
            onInput={(event) => setText(event.currentTarget.value)}
          />
        )}
      </Field>
      <Problem error={error} />
      {found && (
        <div class="line found" role="status">
          {found.slice(0, FEW).map((who) => (
            <button key={who.id} type="button" class="button is-small" onClick={() => take(who)}>
              + {hasChosenName(who) ? `${who.externalId}: ${nameOf(who)}` : nameOf(who)}
            </button>
          ))}
          {found.length === 0 && <span class="soft">{words.noMatch(text)}</span>}
        </div>
      )}
    </div>
  );
}
