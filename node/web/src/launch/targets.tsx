/** To which services something leads: a line for each. */
import { store } from "../context.ts";
import { Field } from "../parts/form.tsx";
import { type Option, Remove } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import type { Target } from "./create.ts";

const words = speak({ as: "as", choose: "Choose a service…" }, { as: "名为", choose: "选择服务…" });

interface Props {
  readonly label: string;
  readonly hint: string;
  readonly value: readonly Target[];
  readonly onChange: (value: readonly Target[]) => void;
  readonly error: Error | null;
  /** Whether they may be found under other names. */
  readonly hasNames?: boolean;
}

/** Return the services of the environment, to choose from. */
export function serviceOptions(): readonly Option[] {
  const stacks = new Map(store.value?.rows("environments").map((stack) => [stack.id, stack.name]));
  return (store.value?.rows("services") ?? [])
    .map((service) => ({ value: service.id, label: `${stacks.get(service.environmentId) ?? "?"}/${service.name}` }))
    .sort((a, b) => a.label.localeCompare(b.label));
}

export function Targets({ label, hint, value, onChange, error, hasNames = false }: Props) {
  const services = serviceOptions();
  const put = (at: number, targets: readonly Target[]) =>
    onChange([...value.slice(0, at), ...targets, ...value.slice(at + 1)]);
  return (
    <Field label={label} hint={hint} name="serviceLinks" error={error} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {[...value, { serviceId: "", name: "" }].map((target, at) => (
            <div key={at} class={hasNames ? "target has-name" : "target"}>
              <select
                aria-label={`${common.service} ${at + 1}`}
                value={target.serviceId}
                onChange={(event) => put(at, [{ ...target, serviceId: event.currentTarget.value }])}
              >
                <option value="">{words.choose}</option>
                {services.map((service) => (
                  <option key={service.value} value={service.value}>
                    {service.label}
                  </option>
                ))}
              </select>
              {hasNames && (
                <input
                  aria-label={`${words.as} ${at + 1}`}
                  placeholder={words.as}
                  value={target.name}
                  disabled={at === value.length}
                  onInput={(event) => put(at, [{ ...target, name: event.currentTarget.value }])}
                />
              )}
              <Remove name="" isHidden={at === value.length} onRemove={() => put(at, [])} />
            </div>
          ))}
        </div>
      )}
    </Field>
  );
}
