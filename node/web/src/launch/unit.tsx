/** The containers that run together: that of the service, and its sidekicks.  One of them is shown at a time. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { TextField } from "../parts/form.tsx";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { LaunchFields, specOf } from "./fields.tsx";
import type { Changes, Config } from "./form.ts";
import { words as launchWords } from "./words.ts";

const words = speak(
  {
    containers: "Containers of the service",
    add: "Add sidekick",
    remove: "Remove this sidekick",
    name: "Sidekick name",
    sidekick: "A sidekick runs beside each container of the service, on the same host.",
  },
  {
    containers: "服务的容器",
    add: "添加伴随容器",
    remove: "移除此伴随容器",
    name: "伴随容器名称",
    sidekick: "伴随容器与服务的每个容器一起运行在同一主机上。",
  },
);

export interface Part {
  readonly name: string;
  readonly config: Config;
  readonly changes: Changes;
}

interface Props {
  /** The first is that of the service. */
  readonly parts: readonly Part[];
  readonly onChange: (parts: readonly Part[]) => void;
  readonly error: Error | null;
  /** Upgrades neither add nor remove sidekicks. */
  readonly isFixed?: boolean;
  /** Inputs of the service, below its image. */
  readonly children?: ComponentChildren;
  /** More groups of the service. */
  readonly groups?: ComponentChildren;
}

export function Unit({ parts, onChange, error, isFixed = false, children, groups }: Props) {
  const [chosen, setChosen] = useState(0);
  const at = Math.min(chosen, parts.length - 1);
  const part = parts[at];
  if (!part) return null;
  const put = (patch: Partial<Part>) => onChange(parts.map((each, n) => (n === at ? { ...each, ...patch } : each)));
  const set = (image: string) => put({ changes: { ...part.changes, image } });
  const add = () => {
    onChange([...parts, { name: "", config: {}, changes: {} }]);
    setChosen(parts.length);
  };
  const remove = () => {
    onChange(parts.filter((_, n) => n !== at));
    setChosen(0);
  };
  const image = part.changes.image ?? String(part.config["imageUuid"] ?? "").replace(/^docker:/, "");
  const mayAdd = !isFixed && specOf("secondaryLaunchConfigs", "service")?.create;
  return (
    <>
      {parts.length > 1 && (
        <div class="line unit" role="group" aria-label={words.containers}>
          {parts.map((each, n) => (
            <button key={n} type="button" class="button is-small" aria-pressed={n === at} onClick={() => setChosen(n)}>
              {each.name || `${n + 1}`}
            </button>
          ))}
        </div>
      )}
      {at > 0 && !isFixed && (
        <div class="line">
          <TextField
            label={words.name}
            hint={words.sidekick}
            value={part.name}
            onChange={(name) => put({ name })}
            isRequired
          />
          <button type="button" class="button is-small push" onClick={remove}>
            {words.remove}
          </button>
        </div>
      )}
      <TextField
        label={launchWords.image}
        name="imageUuid"
        error={error}
        placeholder={common.example("nginx:1.30-alpine")}
        value={image}
        onChange={set}
        isMono
        isRequired
      />
      {at === 0 && children}
      <LaunchFields
        key={at}
        config={part.config}
        changes={part.changes}
        onChange={(changes) => put({ changes })}
        error={error}
        peers={parts.map((each) => each.name).filter((name, n) => n !== at && name)}
        isSidekick={at > 0}
      >
        {at === 0 && groups}
      </LaunchFields>
      {mayAdd && (
        <div>
          <button type="button" class="button is-small" onClick={add}>
            {words.add}
          </button>
        </div>
      )}
    </>
  );
}
