/** On which hosts a container may run.  The rules are labels; here users need not know their names. */
import { store } from "../context.ts";
import { Field } from "../parts/form.tsx";
import { Choice, Flag, Remove } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { APART, isSame, type Rule, type RuleKind, type RuleWish } from "./form.ts";
import type { Inputs } from "./inputs.ts";
import { words } from "./words.ts";

export function Scheduling({ form, set, error, isSidekick }: Inputs & { isSidekick: boolean }) {
  const hosts = store.value?.rows("hosts") ?? [];
  const others = form.rules.filter((rule) => !isSame(rule, APART));
  const isApart = others.length < form.rules.length;
  return (
    <>
      {!isSidekick && (
        <div>
          <Flag label={words.everywhere} value={form.isGlobal} onChange={(value) => set("isGlobal", value)} />
          <Flag
            label={words.apart}
            value={isApart}
            onChange={(value) => set("rules", value ? [APART, ...others] : others)}
          />
        </div>
      )}
      <Rules value={others} onChange={(value) => set("rules", isApart ? [APART, ...value] : value)} />
      <div class="fields">
        <Choice
          label={words.requestedHost}
          name="requestedHostId"
          error={error}
          value={form.requestedHostId}
          options={[
            { value: "", label: words.anyHost },
            ...hosts.map((host) => ({ value: host.id, label: host.name ?? host.hostname ?? host.id })),
          ]}
          onChange={(value) => set("requestedHostId", value)}
        />
      </div>
    </>
  );
}

function Rules({ value, onChange }: { value: readonly Rule[]; onChange: (value: readonly Rule[]) => void }) {
  const put = (at: number, rules: readonly Rule[]) =>
    onChange([...value.slice(0, at), ...rules, ...value.slice(at + 1)]);
  const wishes: Readonly<Record<RuleWish, string>> = {
    "": words.must,
    _ne: words.mustNot,
    _soft: words.should,
    _soft_ne: words.shouldNot,
  };
  const kinds: Readonly<Record<RuleKind, string>> = {
    host_label: words.haveLabel,
    container_label: words.runLabel,
    container: words.runContainer,
  };
  return (
    <Field label={words.rules} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {value.map((rule, at) => (
            <div key={at} class="rule">
              <span>{words.theHost}</span>
              <select
                aria-label={`${words.wish} ${at + 1}`}
                value={rule.wish}
                onChange={(event) => put(at, [{ ...rule, wish: event.currentTarget.value as RuleWish }])}
              >
                {Object.entries(wishes).map(([wish, label]) => (
                  <option key={wish} value={wish}>
                    {label}
                  </option>
                ))}
              </select>
              <select
                aria-label={`${words.about} ${at + 1}`}
                value={rule.kind}
                onChange={(event) => put(at, [{ ...rule, kind: event.currentTarget.value as RuleKind }])}
              >
                {Object.entries(kinds).map(([kind, label]) => (
                  <option key={kind} value={kind}>
                    {label}
                  </option>
                ))}
              </select>
              <input
                class="mono"
                aria-label={`${words.ruleValue} ${at + 1}`}
                placeholder={common.example(rule.kind === "container" ? "shop_db_1" : "ssd=true")}
                value={rule.value}
                onInput={(event) => put(at, [{ ...rule, value: event.currentTarget.value }])}
              />
              <Remove name={rule.value} onRemove={() => put(at, [])} />
            </div>
          ))}
          <div>
            <button
              type="button"
              class="button is-small"
              onClick={() => onChange([...value, { kind: "host_label", wish: "", value: "" }])}
            >
              {words.addRule}
            </button>
          </div>
        </div>
      )}
    </Field>
  );
}
