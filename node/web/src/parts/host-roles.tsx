/** What is asked before a host becomes a manager or a worker. */
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import { nameOf } from "../api/hosts.ts";
import type { Host, HostDemotion } from "../api/types.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Ask, Dialog } from "./dialog.tsx";

export const roleWords = speak(
  {
    promote: "Make manager",
    promoteTitle: (name: string) => `Make ${name} a manager?`,
    promoteSays: "It may then vote, and root on it controls the whole cluster. Its containers keep running.",
    demote: "Make worker",
    demoteTitle: (name: string) => `Make ${name} a worker?`,
    demoteSays: "Root on it then controls only this environment. Its containers keep running.",
    replaces:
      "It has known the cluster's keys and its CA, so these are replaced: everybody is logged out, join tokens and the API keys of running containers end, and clients that have pinned the CA need the new one.",
    demoted: (name: string) => `${name} is a worker`,
    renew: "It could read these secrets. Renew them where they were issued; this list is not shown again.",
    nothing: "It could read no secret that you have to renew.",
  },
  {
    promote: "设为管理节点",
    promoteTitle: (name: string) => `将 ${name} 设为管理节点？`,
    promoteSays: "之后它可以参与投票，其 root 可以控制整个集群。其容器继续运行。",
    demote: "设为工作节点",
    demoteTitle: (name: string) => `将 ${name} 设为工作节点？`,
    demoteSays: "之后其 root 只能控制此环境。其容器继续运行。",
    replaces:
      "它曾掌握集群的密钥和 CA，因此这些都会被更换：所有人都将被登出，加入令牌和运行中容器的 API 密钥将失效，固定了 CA 的客户端需要使用新的 CA。",
    demoted: (name: string) => `${name} 已成为工作节点`,
    renew: "它曾能读取以下机密。请在其签发处更换；此列表不会再次显示。",
    nothing: "它未能读取任何需要你更换的机密。",
  },
);
const words = roleWords;

interface Props {
  readonly host: Host;
  readonly onClose: () => void;
}

export function PromoteHost({ host, onClose }: Props) {
  const act = () => post(host.actions["promote"] ?? "");
  return (
    <Ask title={words.promoteTitle(nameOf(host))} verb={words.promote} onClose={onClose} act={act}>
      <p>{words.promoteSays}</p>
    </Ask>
  );
}

export function DemoteHost({ host, onClose }: Props) {
  const [answer, setAnswer] = useState<HostDemotion | null>(null);
  const name = nameOf(host);
  if (answer) return <Demoted name={name} secrets={answer.secretsToRenew} onClose={onClose} />;
  const act = async () => setAnswer(await post<HostDemotion>(host.actions["demote"] ?? ""));
  return (
    <Ask title={words.demoteTitle(name)} verb={words.demote} name={name} isBad onClose={onClose} act={act} staysOpen>
      <p>{words.demoteSays}</p>
      <p class="note">{words.replaces}</p>
    </Ask>
  );
}

function Demoted({ name, secrets, onClose }: { name: string; secrets: readonly string[]; onClose: () => void }) {
  return (
    <Dialog title={words.demoted(name)} onClose={onClose}>
      <div class="stack">
        <p>{secrets.length > 0 ? words.renew : words.nothing}</p>
        <ul class="goes">
          {secrets.map((text) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
        <footer class="line">
          <button type="button" class="button push" onClick={onClose}>
            {common.close}
          </button>
        </footer>
      </div>
    </Dialog>
  );
}
