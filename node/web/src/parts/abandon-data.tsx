/** Asks for a person's word once the API has refused an upgrade that leaves data behind. */
import { ApiError } from "../api/client.ts";
import { speak } from "../words/index.ts";
import { Flag } from "./inputs.tsx";

const words = speak(
  {
    label: "Start the new containers without this data",
    hint: "The data stays on its host until you remove it.",
  },
  {
    label: "新容器不使用这些数据",
    hint: "数据会保留在原主机上，直到你将其删除。",
  },
);

interface Props {
  readonly error: Error | null;
  /** The names of the data that is given up. */
  readonly value: readonly string[];
  readonly onChange: (value: readonly string[]) => void;
}

/** The tick holds for the names that it shows: a refusal with further names takes it away. */
export function AbandonData({ error, value, onChange }: Props) {
  const missing = error instanceof ApiError && error.field === "abandonData" ? error.missing : [];
  const names = [...new Set([...value, ...missing])];
  if (names.length === 0) return null;
  return (
    <Flag
      label={`${words.label}: ${names.join(", ")}`}
      hint={words.hint}
      value={names.length === value.length}
      onChange={(isOn) => onChange(isOn ? names : [])}
    />
  );
}
