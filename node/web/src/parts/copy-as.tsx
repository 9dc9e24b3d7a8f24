/** How to get the same elsewhere: as a command, with curl, or in the API's own pages. */

import { localPath } from "../api/client.ts";
import { clientOrigin } from "../context.ts";
import { speak } from "../words/index.ts";
import { Dialog } from "./dialog.tsx";
import { Copyable } from "./form.tsx";

const words = speak(
  {
    command: "Command line",
    curl: "curl, with an API key",
    title: "Copy as",
    view: "View in API",
  },
  {
    command: "命令行",
    curl: "curl（需要 API 密钥）",
    title: "复制为",
    view: "在 API 中查看",
  },
);

export const copyAsTitle = (): string => `${words.title}…`;

/** Names are text of others: quoted, they are one word for each shell. */
export const quote = (text: string): string =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

interface Props {
  /** The resource's own link. */
  readonly self: string;
  readonly commands: readonly string[];
  readonly onClose: () => void;
}

export function CopyAs({ self, commands, onClose }: Props) {
  const path = localPath(self);
  return (
    <Dialog title={words.title} onClose={onClose} isWide>
      <div class="stack">
        <h3>{words.command}</h3>
        <Copyable text={commands.join("\n")} label={`${words.title}: ${words.command}`} />
        <h3>{words.curl}</h3>
        <Copyable
          text={`curl -u "$ACCESS_KEY:$SECRET_KEY" ${quote(`${clientOrigin()}${path}`)}`}
          label={`${words.title}: ${words.curl}`}
        />
        <p>
          <a href={path} target="_blank" rel="noreferrer">
            {words.view}
          </a>
        </p>
      </div>
    </Dialog>
  );
}
