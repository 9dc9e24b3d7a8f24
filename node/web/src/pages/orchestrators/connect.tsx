/** Gives kubectl or Docker's client a new key, in a file that the browser saves. */
import { useState } from "preact/hooks";
import { post, save } from "../../api/client.ts";
import { type ClientFiles, contextScript } from "../../api/swarm.ts";
import { inEnvironment, projectId } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { Dialog } from "../../parts/dialog.tsx";
import { Copyable } from "../../parts/form.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    connect: "Connect",
    kubernetes: "Download a kubeconfig",
    swarm: "Download Docker's context",
    says: "The file has a new API key with your role. Keep it as you would a password; deleting the key ends the access.",
    keys: "API keys",
    run: "Run this in the folder of the file:",
  },
  {
    connect: "连接",
    kubernetes: "下载 kubeconfig",
    swarm: "下载 Docker 上下文",
    says: "文件包含一个具有你的角色的新 API 密钥。请像密码一样保管；删除该密钥即可终止访问。",
    keys: "API 密钥",
    run: "在文件所在目录中运行：",
  },
);

export function Connect({ of }: { of: "kubernetes" | "swarm" }) {
  const [isOpen, setOpen] = useState(false);
  const [command, setCommand] = useState("");
  const download = async () => {
    const made = await post<ClientFiles>(`/v1/projects/${projectId.value}/?action=clientconfig`);
    const { name } = made;
    const [file, text] = of === "swarm" ? [`${name}.sh`, contextScript(made)] : [`${name}.yaml`, made.files["config"]];
    save(new Blob([text ?? ""]), file);
    setCommand(
      of === "swarm" ? `sh ${file} && docker --context ${name} service ls` : `kubectl --kubeconfig ${file} get pods`,
    );
  };
  return (
    <>
      <button type="button" class="button" onClick={() => setOpen(true)}>
        {words.connect}
      </button>
      {isOpen && (
        <Dialog title={words.connect} onClose={() => setOpen(false)}>
          <div class="stack">
            <p>{words.says}</p>
            <div class="line">
              <ActionButton kind="main" act={download}>
                {words[of]}
              </ActionButton>
              <a class="push" href={inEnvironment("api")}>
                {words.keys}
              </a>
            </div>
            {command && <p role="status">{words.run}</p>}
            {command && <Copyable text={command} />}
          </div>
        </Dialog>
      )}
    </>
  );
}
