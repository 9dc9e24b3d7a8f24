/** The inputs for a stack's compose files and their variables.  The cluster reads the files; the page only sends them. */
import { useEffect, useRef } from "preact/hooks";
import { ApiError } from "../../api/client.ts";
import { ChooseFile } from "../../parts/choose-file.tsx";
import { Field } from "../../parts/form.tsx";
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
}

export function FileFields({ value, onChange, error }: Props) {
  return (
    <>
      <FileField
        label="docker-compose.yml"
        name="dockerCompose"
        rows={12}
        error={error}
        value={value.dockerCompose}
        onChange={(dockerCompose) => onChange({ dockerCompose })}
      />
      <FileField
        label="rancher-compose.yml"
        name="rancherCompose"
        rows={4}
        hint={fileWords.rancherHint}
        error={error}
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

interface FileProps {
  readonly label: string;
  readonly name: string;
  readonly rows: number;
  readonly hint?: string;
  readonly error: Error | null;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

/** One file, pasted or chosen.  An error such as `docker-compose.yml:3:5: …` selects its line. */
export function FileField({ value, onChange, rows, ...field }: FileProps) {
  const area = useRef<HTMLTextAreaElement>(null);
  const { error, name } = field;
  useEffect(() => {
    const line = error instanceof ApiError && error.field === name && /\.yml:(\d+)/.exec(error.message)?.[1];
    if (line && area.current) selectLine(area.current, Number(line) - 1);
  }, [error, name]);
  return (
    <Field {...field}>
      {(attributes) => (
        <>
          <textarea
            {...attributes}
            ref={area}
            class="mono compose-file"
            rows={rows}
            spellcheck={false}
            autocapitalize="off"
            value={value}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          <ChooseFile label={field.label} onChoose={async (file) => onChange(await file.text())} />
        </>
      )}
    </Field>
  );
}

function selectLine(area: HTMLTextAreaElement, index: number): void {
  const lines = area.value.split("\n");
  const start = lines.slice(0, index).reduce((sum, line) => sum + line.length + 1, 0);
  area.focus();
  area.setSelectionRange(start, start + (lines[index]?.length ?? 0));
  area.scrollTop = (area.scrollHeight * index) / lines.length - area.clientHeight / 2;
}
