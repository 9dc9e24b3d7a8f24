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
  readonly value: boolean;
  readonly onChange: (value: boolean) => void;
}

export function AbandonData({ error, value, onChange }: Props) {
  if (!value && !(error instanceof ApiError && error.field === "abandonData")) return null;
  return <Flag label={words.label} hint={words.hint} value={value} onChange={onChange} />;
}
