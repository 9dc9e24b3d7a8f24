/** An icon of Lucide: `<Icon of={Plus} />`.  Only those that are imported are bundled.  What it means is said by a text or a label. */
import type { IconNode } from "lucide";
import { h } from "preact";

export function Icon({ of }: { of: IconNode }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      {of.map(([tag, attributes]) => h(tag, attributes))}
    </svg>
  );
}
