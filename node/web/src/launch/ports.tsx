/** The published ports of a container, a line for each. */
import { Field } from "../parts/form.tsx";
import { moveOn, Remove } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { joinPort, splitPort } from "./names.ts";
import { words } from "./words.ts";

interface Props {
  readonly value: readonly string[];
  readonly onChange: (value: readonly string[]) => void;
  readonly error: Error | null;
}

export function Ports({ value, onChange, error }: Props) {
  const rows = [...value, ""];
  const put = (at: number, ports: readonly string[]) =>
    onChange([...value.slice(0, at), ...ports, ...value.slice(at + 1)]);
  const paste = (at: number) => (event: ClipboardEvent) => {
    const ports = (event.clipboardData?.getData("text") ?? "").split(/[\s,]+/).filter(Boolean);
    if (!ports.some((port) => port.includes(":")) && (ports.length < 2 || value[at])) return;
    event.preventDefault();
    put(at, ports);
  };
  return (
    <Field label={common.ports} name="ports" error={error} hint={words.portHint} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {rows.map((text, at) => {
            const port = splitPort(text);
            const input = (name: "host" | "container", label: string, placeholder: string) => (
              <input
                aria-label={`${label} ${at + 1}`}
                placeholder={placeholder}
                inputMode="numeric"
                autocomplete="off"
                value={port[name]}
                onPaste={name === "host" || !port.host ? paste(at) : undefined}
                onKeyDown={(event) => /^\d+$/.test(port.host) && moveOn(event, ":")}
                onInput={(event) => put(at, [joinPort({ ...port, [name]: event.currentTarget.value })])}
              />
            );
            return (
              <div key={at} class="port">
                {input("host", words.portPublic, common.example("8000"))}
                <span aria-hidden="true">→</span>
                {input("container", words.portPrivate, common.example("80"))}
                <select
                  aria-label={`${words.protocol} ${at + 1}`}
                  value={port.protocol || "tcp"}
                  onChange={(event) => put(at, [joinPort({ ...port, protocol: event.currentTarget.value })])}
                >
                  <option>tcp</option>
                  <option>udp</option>
                </select>
                <Remove name={text} isHidden={at === value.length} onRemove={() => put(at, [])} />
              </div>
            );
          })}
        </div>
      )}
    </Field>
  );
}
