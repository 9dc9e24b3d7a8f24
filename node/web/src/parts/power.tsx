/** The mark of containers and services with privileges on their hosts. */
import { speak } from "../words/index.ts";

const words = speak(
  {
    power: "host access",
    says: (why: string) => `It has privileges on its host, so restricted members may only read it: ${why}`,
  },
  {
    power: "可控制主机",
    says: (why: string) => `它拥有主机上的特权，因此受限成员只能查看：${why}`,
  },
);

export function Power({ row }: { row: { readonly hostPrivileges: readonly string[] } }) {
  if (!row.hostPrivileges?.length) return null;
  return (
    <span class="power" title={words.says(row.hostPrivileges.join(", "))}>
      {words.power}
    </span>
  );
}
