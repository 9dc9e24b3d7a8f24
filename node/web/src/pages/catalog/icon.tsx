/** A template's icon, or its first letter.  Only ever an `img`: there an SVG runs no script and loads nothing. */
import { useState } from "preact/hooks";
import type { Template } from "../../api/catalog.ts";
import { localPath } from "../../api/client.ts";
import { withSession } from "../../api/session.ts";

export function Icon({ template }: { template: Template }) {
  const [broken, setBroken] = useState("");
  const { icon } = template.links;
  if (icon && icon !== broken) {
    return (
      <img
        class="template-icon"
        src={withSession(localPath(icon))}
        alt=""
        loading="lazy"
        onError={() => setBroken(icon)}
      />
    );
  }
  return (
    <span class="template-icon" aria-hidden="true">
      {[...template.name][0]?.toUpperCase()}
    </span>
  );
}
