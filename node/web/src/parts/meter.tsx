/** How much of something is used, as a bar with its numbers; a notch shows what is reserved. */
import type { Use } from "../api/hosts.ts";

interface Props extends Use {
  readonly label: string;
  readonly format: (value: number) => string;
  readonly reserved?: number;
  /** How `reserved` is said. */
  readonly says?: string;
}

/** From here on, a bar warns. */
const FULL = 0.9;

export function Meter({ used, total, label, format, reserved = 0, says = "" }: Props) {
  if (total === null) return null;
  const share = used === null ? 0 : Math.min(1, used / total);
  const text = `${used === null ? "–" : format(used)} / ${format(total)}`;
  const title = [label, text, reserved > 0 && says].filter(Boolean).join(", ");
  return (
    <span class={`meter ${share > FULL ? "is-full" : ""}`} title={title}>
      <span class="nowrap">{text}</span>
      <i aria-hidden="true">
        <b style={{ width: `${share * 100}%` }} />
        {reserved > 0 && <u style={{ left: `${Math.min(1, reserved / total) * 100}%` }} />}
      </i>
      {reserved > 0 && <span class="heard">{says}</span>}
    </span>
  );
}
