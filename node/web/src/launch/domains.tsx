/** The domains of a service, a line for each.  The API writes them as `NAME[:PORT][/PATH]`. */
import { useState } from "preact/hooks";
import { Field } from "../parts/form.tsx";
import { Remove } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";

export const domainWords = speak(
  {
    domains: "Domains",
    domain: "Domain",
    port: "Port of the domain",
    portExample: "Port",
    hint: "Every host serves it with HTTPS; a path such as /api may follow. Without a port, requests go to the container's only port, or to 80.",
  },
  {
    domains: "域名",
    domain: "域名",
    port: "域名的端口",
    portExample: "端口",
    hint: "每台主机都通过 HTTPS 提供服务；后面可以加 /api 这样的路径。不填端口时，请求发往容器唯一的端口，否则发往 80。",
  },
);
const words = domainWords;

/** Return the name with its path, and the port. */
export function splitDomain(text: string): { readonly address: string; readonly port: string } {
  const [, name = "", port = "", path = ""] = /^([^:/]*)(?::([^/]*))?(.*)$/s.exec(text) ?? [];
  return { address: name + path, port };
}

/** The opposite of `splitDomain`.  A pasted address may have a scheme, and a port of its own. */
function joinDomain(typed: string, port: string): string {
  const own = splitDomain(typed.replace(/^https?:\/\//i, ""));
  const chosen = own.port || port;
  return chosen ? own.address.replace(/^[^/]*/, (name) => `${name}:${chosen}`) : own.address;
}

type Part = keyof ReturnType<typeof splitDomain>;

/** Return the domains that one becomes with this text in one of its inputs.  Several may be pasted at once. */
function withTyped(domain: string, part: Part, text: string): readonly string[] {
  const { address, port } = splitDomain(domain);
  if (part === "port") return [joinDomain(address, text.trim())];
  return (text.match(/[^\s,]+/g) ?? [""]).map((each) => joinDomain(each, port));
}

/** An input shows its text as typed until it is left: half of an address, such as `https:`, cannot be split yet. */
interface Typing {
  readonly at: number;
  readonly part: Part;
  readonly text: string;
  /** The domains before the first key. */
  readonly before: readonly string[];
}

interface Props {
  readonly value: readonly string[];
  readonly onChange: (value: readonly string[]) => void;
  readonly error: Error | null;
}

export function DomainsField({ value, onChange, error }: Props) {
  const [typing, setTyping] = useState<Typing | null>(null);
  const input = (at: number, part: Part) => {
    const own = typing?.at === at && typing.part === part ? typing : null;
    const before = own?.before ?? value;
    return {
      value: own?.text ?? splitDomain(value[at] ?? "")[part],
      onInput: ({ currentTarget: { value: text } }: { currentTarget: HTMLInputElement }) => {
        setTyping({ at, part, text, before });
        onChange(before.toSpliced(at, 1, ...withTyped(before[at] ?? "", part, text)));
      },
      onBlur: () => setTyping(null),
    };
  };
  return (
    <Field label={words.domains} name="domains" error={error} hint={words.hint} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {[...value, ""].map((text, at) => (
            <div key={at} class="domain">
              <input
                class="mono"
                aria-label={`${words.domain} ${at + 1}`}
                placeholder={common.example("shop.example.com")}
                spellcheck={false}
                autocomplete="off"
                {...input(at, "address")}
              />
              <span aria-hidden="true">→</span>
              <input
                aria-label={`${words.port} ${at + 1}`}
                placeholder={words.portExample}
                inputMode="numeric"
                autocomplete="off"
                {...input(at, "port")}
              />
              <Remove
                name={splitDomain(text).address}
                isHidden={at === value.length}
                onRemove={() => onChange(value.toSpliced(at, 1))}
              />
            </div>
          ))}
        </div>
      )}
    </Field>
  );
}
