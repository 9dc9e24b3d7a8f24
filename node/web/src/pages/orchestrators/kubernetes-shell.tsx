/** A shell in a pod's container.  Each message of the websocket begins with the number of its channel. */

import { withSession } from "../../api/session.ts";
import type { Ending } from "../../api/shell.ts";
import { type OpenShell, ShellPage } from "../../parts/shell.tsx";
import { speak } from "../../words/index.ts";
import { usePod } from "./kubernetes-pod.tsx";
import { Only } from "./start.tsx";

const words = speak(
  { refused: "No shell could be opened: the container does not run, or your role does not allow it." },
  { refused: "无法打开命令行：容器未运行，或你的角色不允许此操作。" },
);
const [INPUT, STATUS, RESIZE] = [0, 3, 4];

export default () => (
  <Only of="kubernetes">
    <PodShell />
  </Only>
);

function PodShell() {
  const { url, name, container, head } = usePod();
  const exec = `${url}/exec?container=${container}&stdin=true&stdout=true&tty=true`;
  return container ? (
    <ShellPage id={exec} name={name} open={execIn(exec)}>
      {head}
    </ShellPage>
  ) : (
    head
  );
}

function endingOf(text: string): Ending {
  const said = JSON.parse(text) as {
    status: string;
    message?: string;
    details?: { causes?: { reason?: string; message: string }[] };
  };
  const code =
    said.status === "Success" ? "0" : said.details?.causes?.find((each) => each.reason === "ExitCode")?.message;
  return code ? { code: Number(code), reason: "" } : { code: null, reason: said.message ?? "" };
}

const execIn =
  (url: string): OpenShell =>
  (command, onOutput, onEnd) =>
    new Promise((resolve, reject) => {
      const query = command.map((part) => `&command=${encodeURIComponent(part)}`).join("");
      const socket = new WebSocket(
        withSession(`${location.origin.replace(/^http/, "ws")}${url}${query}`),
        "v4.channel.k8s.io",
      );
      socket.binaryType = "arraybuffer";
      let ending: Ending = { code: null, reason: "" };
      const send = (channel: number, text: string) =>
        socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
      socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
        const bytes = new Uint8Array(data);
        if (bytes[0] !== STATUS) onOutput(bytes.subarray(1));
        else if (bytes.length > 1) ending = endingOf(new TextDecoder().decode(bytes.subarray(1)));
      };
      // Browsers do not tell why a websocket was refused.
      socket.onclose = () => reject(new Error(words.refused));
      socket.onopen = () => {
        socket.onclose = () => onEnd(ending);
        resolve({
          write: (text) => send(INPUT, text),
          resize: (Width, Height) => send(RESIZE, JSON.stringify({ Width, Height })),
          close: () => {
            socket.onmessage = socket.onclose = null;
            socket.close();
          },
        });
      };
    });
