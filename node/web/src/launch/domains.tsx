/** The domains of a service, a line for each.  The API writes them as `NAME[:PORT][/PATH]`. */
import { Field } from "../parts/form.tsx";
import { moveOn, Remove } from "../parts/inputs.tsx";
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
  const text = typed.replace(/^https?:\/\//i, "");
  return port && !splitDomain(text).port ? text.replace(/^[^/]*/, (name) => `${name}:${port}`) : text;
}

interface Props {
  readonly value: readonly string[];
  readonly onChange: (value: readonly string[]) => void;
  readonly error: Error | null;
}

export function DomainsField({ value, onChange, error }: Props) {
  const put = (at: number, domains: readonly string[]) => onChange(value.toSpliced(at, 1, ...domains));
  return (
    <Field label={words.domains} name="domains" error={error} hint={words.hint} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {[...value, ""].map((text, at) => {
            const { address, port } = splitDomain(text);
            // Several may be pasted at once.
            const type = (typed: string) =>
              put(
                at,
                (typed.match(/[^\s,]+/g) ?? [""]).map((each) => joinDomain(each, port)),
              );
            return (
              <div key={at} class="domain">
                <input
                  class="mono"
                  aria-label={`${words.domain} ${at + 1}`}
                  placeholder={common.example("shop.example.com")}
                  spellcheck={false}
                  autocomplete="off"
                  value={address}
                  onKeyDown={(event) => !/^https?$/i.test(address) && moveOn(event, ":")}
                  onInput={(event) => type(event.currentTarget.value)}
                />
                <span aria-hidden="true">→</span>
                <input
                  aria-label={`${words.port} ${at + 1}`}
                  placeholder={words.portExample}
                  inputMode="numeric"
                  autocomplete="off"
                  value={port}
                  onInput={(event) => put(at, [joinDomain(address, event.currentTarget.value.trim())])}
                />
                <Remove name={address} isHidden={at === value.length} onRemove={() => put(at, [])} />
              </div>
            );
          })}
        </div>
      )}
    </Field>
  );
}
