/** The secrets of a container: a line for each file and each variable. */
import { inEnvironment, mayCreate, store } from "../context.ts";
import { Field } from "../parts/form.tsx";
import { Remove } from "../parts/inputs.tsx";
import { speak } from "../words/index.ts";
import type { Pairs } from "./form.ts";
import type { Inputs } from "./inputs.ts";

export const secretWords = speak(
  {
    title: "Secrets",
    files: "Secrets as files",
    fileSecret: "Secret of file",
    path: "Path",
    variables: "Secrets as variables",
    variablesHint: "Root on the host sees variables with `docker inspect`: prefer files.",
    variableSecret: "Secret of variable",
    variable: "Variable",
    choose: "Choose a secret…",
    none: "This environment has no secrets yet.",
    add: "Add a secret",
    needsPlace: (name: string) => `The secret ${name} needs a path or a variable`,
  },
  {
    title: "密文",
    files: "作为文件的密文",
    fileSecret: "文件的密文",
    path: "路径",
    variables: "作为变量的密文",
    variablesHint: "主机上的 root 可以通过 `docker inspect` 看到变量：建议使用文件。",
    variableSecret: "变量的密文",
    variable: "变量",
    choose: "选择密文…",
    none: "此环境还没有密文。",
    add: "添加密文",
    needsPlace: (name: string) => `密文 ${name} 需要路径或变量名`,
  },
);
const words = secretWords;

const usualPath = (secret: string): string => `/run/secrets/${secret}`;
const usualVariable = (secret: string): string => secret.toUpperCase().replace(/\W/g, "_");

export function Secrets({ form, set, error }: Inputs) {
  const isEmpty = store.value?.isLoaded("secrets") && store.value.rows("secrets").length === 0;
  return (
    <>
      <Field label={words.files} name="secrets" error={error} isGroup>
        {(attributes) => (
          <div {...attributes} role="group" class="pairs">
            <Rows
              labels={[words.fileSecret, words.path]}
              usualPlace={usualPath}
              value={form.secretFiles}
              onChange={(value) => set("secretFiles", value)}
            />
          </div>
        )}
      </Field>
      <Field label={words.variables} name="secretReferences" error={error} hint={words.variablesHint} isGroup>
        {(attributes) => (
          <div {...attributes} role="group" class="pairs">
            <Rows
              labels={[words.variableSecret, words.variable]}
              usualPlace={usualVariable}
              value={form.secretVariables}
              onChange={(value) => set("secretVariables", value)}
            />
          </div>
        )}
      </Field>
      <p class="soft">
        {isEmpty && `${words.none} `}
        {mayCreate("secret") && (
          <a href={inEnvironment("infra/secrets")} target="_blank" rel="noopener">
            {words.add} ↗
          </a>
        )}
      </p>
    </>
  );
}

interface RowsProps {
  /** Of the choice, and of the input. */
  readonly labels: readonly [string, string];
  readonly usualPlace: (secret: string) => string;
  /** Each place with the name of its secret. */
  readonly value: Pairs;
  readonly onChange: (value: Pairs) => void;
}

function Rows({ labels: [secretLabel, placeLabel], usualPlace, value, onChange }: RowsProps) {
  const names = store.value?.rows("secrets").map((each) => each.name) ?? [];
  const rows: Pairs = [...value, ["", ""]];
  const put = (at: number, pairs: Pairs) => onChange(value.toSpliced(at, 1, ...pairs));
  return rows.map(([place, secret], at) => {
    const choose = (name: string) =>
      put(at, [[secret && place !== usualPlace(secret) ? place : usualPlace(name), name]]);
    return (
      <div key={at} class="pair is-secret">
        <select
          aria-label={`${secretLabel} ${at + 1}`}
          value={secret}
          onChange={(event) => choose(event.currentTarget.value)}
        >
          {[...new Set([secret, ...names])].sort().map((name) => (
            <option key={name} value={name}>
              {name || words.choose}
            </option>
          ))}
        </select>
        <input
          class="mono"
          aria-label={`${placeLabel} ${at + 1}`}
          placeholder={placeLabel}
          spellcheck={false}
          autocomplete="off"
          disabled={!secret}
          value={place}
          onInput={(event) => put(at, [[event.currentTarget.value, secret]])}
        />
        <Remove name={secret} isHidden={at === value.length} onRemove={() => put(at, [])} />
      </div>
    );
  });
}
