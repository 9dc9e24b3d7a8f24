/** The inputs for a stack's compose files and their variables.  The cluster reads the files; the page only sends them. */
import { FileField } from "../../parts/file-field.tsx";
import { Fold, type Pairs, PairsField } from "../../parts/inputs.tsx";
import { speak } from "../../words/index.ts";

export const fileWords = speak(
  {
    rancherHint: "Optional: health checks, and the scales of new services, as Rancher writes them.",
    variables: "Variables",
    values: "Values for $NAME in the files",
    needsFile: "Add a docker-compose.yml",
  },
  {
    rancherHint: "可选：Rancher 格式的健康检查，以及新服务的容器数量。",
    variables: "变量",
    values: "文件中 $NAME 的值",
    needsFile: "需要 docker-compose.yml",
  },
);

export interface StackFiles {
  readonly dockerCompose: string;
  readonly rancherCompose: string;
  readonly variables: Pairs;
}

/** Return the fields for the API. */
export function bodyOf({ dockerCompose, rancherCompose, variables }: StackFiles) {
  const named = variables.map(([name, value]) => [name.trim(), value] as const).filter(([name]) => name);
  return { dockerCompose, rancherCompose, environment: Object.fromEntries(named) };
}

interface Props {
  readonly value: StackFiles;
  readonly onChange: (patch: Partial<StackFiles>) => void;
  readonly error: Error | null;
  /** That of the plan. */
  readonly found: Error | null;
}

export function FileFields({ value, onChange, error, found }: Props) {
  return (
    <>
      <FileField
        label="docker-compose.yml"
        name="dockerCompose"
        rows={12}
        error={error}
        found={found}
        value={value.dockerCompose}
        onChange={(dockerCompose) => onChange({ dockerCompose })}
      />
      <FileField
        label="rancher-compose.yml"
        name="rancherCompose"
        rows={4}
        hint={fileWords.rancherHint}
        error={error}
        found={found}
        value={value.rancherCompose}
        onChange={(rancherCompose) => onChange({ rancherCompose })}
      />
      <Fold
        title={fileWords.variables}
        says={value.variables.map(([name]) => name).join(", ")}
        isOpen={`${value.dockerCompose}${value.rancherCompose}`.includes("$")}
      >
        <PairsField
          label={fileWords.values}
          name="environment"
          error={error}
          value={value.variables}
          onChange={(variables) => onChange({ variables })}
        />
      </Fold>
    </>
  );
}
