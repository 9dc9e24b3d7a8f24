/** In which stack something new goes: one that is there, or a new one by its name. */
import { store } from "../context.ts";
import { Field } from "../parts/form.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { stackNamed } from "./create.ts";

const words = speak(
  { isNew: "A new stack", has: (services: string) => `Has ${services}` },
  { isNew: "新的应用栈", has: (services: string) => `已有 ${services}` },
);

/** As Rancher calls the stack of services that name none. */
export const DEFAULT_STACK = "Default";

interface Props {
  readonly value: string;
  readonly onChange: (value: string) => void;
  readonly error: Error | null;
}

export function StackField({ value, onChange, error }: Props) {
  const stacks = store.value?.rows("environments") ?? [];
  const chosen = stackNamed(value);
  const services = chosen && store.value?.where("services", "environmentId", chosen.id).length;
  const hint = services === undefined ? words.isNew : words.has(common.countServices(services));
  return (
    <Field label={common.stack} name="environmentId" error={error} hint={value.trim() ? hint : ""}>
      {(attributes) => (
        <>
          <input
            {...attributes}
            list="known-stacks"
            autocomplete="off"
            spellcheck={false}
            value={value}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          <datalist id="known-stacks">
            {stacks.map((stack) => (
              <option key={stack.id} value={stack.name ?? ""} />
            ))}
          </datalist>
        </>
      )}
    </Field>
  );
}
