/** The dialogs that add domains to a service, and remove one.  They leave what others have changed meanwhile. */
import { useState } from "preact/hooks";
import { get, put } from "../../api/client.ts";
import type { Domain, Service } from "../../api/types.ts";
import { DomainsField, splitDomain } from "../../launch/domains.tsx";
import { entriesOf } from "../../launch/reach.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const domainDialogWords = speak(
  {
    add: "Add domain",
    addSays: "Point its DNS records at your hosts. A certificate is then requested for it.",
    remove: "Remove",
    removeTitle: (name: string) => `Remove the domain ${name}?`,
    removeSays: "It is no longer served, and its options go with it.",
  },
  {
    add: "添加域名",
    addSays: "请把它的 DNS 记录指向你的主机，之后会为它申请证书。",
    remove: "移除",
    removeTitle: (name: string) => `移除域名 ${name}？`,
    removeSays: "它将无法再访问，其选项也会一并删除。",
  },
);
const words = domainDialogWords;

interface Props {
  readonly service: Service;
  readonly onClose: () => void;
}

async function changeDomains(service: Service, change: (now: readonly string[]) => readonly string[]): Promise<void> {
  const url = service.links["self"] ?? "";
  await put(url, { domains: change((await get<Service>(url)).domains ?? []) });
}

export function AddDomain({ service, onClose }: Props) {
  const [typed, setTyped] = useState<readonly string[]>([]);
  const added = entriesOf(typed);
  const act = () => changeDomains(service, (now) => [...now, ...added]);
  return (
    <Ask title={words.add} verb={common.add} onClose={onClose} act={act} why={added.length > 0 ? null : ""}>
      {(error) => (
        <>
          <DomainsField value={typed} onChange={setTyped} error={error} />
          <p class="soft">{words.addSays}</p>
        </>
      )}
    </Ask>
  );
}

export function RemoveDomain({ row, service, onClose }: Props & { readonly row: Domain }) {
  const address = row.name + (row.path ?? "");
  const act = () => changeDomains(service, (now) => now.filter((each) => splitDomain(each).address !== address));
  return (
    <Ask title={words.removeTitle(address)} verb={words.remove} isBad onClose={onClose} act={act}>
      <p>{words.removeSays}</p>
    </Ask>
  );
}
