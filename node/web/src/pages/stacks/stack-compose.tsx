/** A stack as compose files: to read, to copy, or to take along. */
import { localPath, post } from "../../api/client.ts";
import { withSession } from "../../api/session.ts";
import type { ComposeConfig, Environment } from "../../api/types.ts";
import { store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Copyable } from "../../parts/form.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    says: "These files make the same stack again: with rancher-compose, here or in another cluster.",
    download: "Download both",
  },
  {
    says: "用 rancher-compose 和这些文件可以在这里或其他集群中重新创建相同的应用栈。",
    download: "下载两个文件",
  },
);

export function Compose({ stack }: { stack: Environment }) {
  const services = store.value?.where("services", "environmentId", stack.id);
  const ask = (path: string) => post<ComposeConfig>(path);
  const { value, error } = useLoaded<ComposeConfig>(stack.actions["exportconfig"], [services], ask);
  if (value === null) return error ? <Problem error={error} /> : <p class="soft">{common.loading}</p>;
  const files = [
    ["docker-compose.yml", value.dockerComposeConfig],
    ["rancher-compose.yml", value.rancherComposeConfig],
  ] as const;
  return (
    <>
      <p class="line section">
        <span class="soft">{words.says}</span>
        <a class="button is-small push" href={withSession(localPath(stack.links["composeConfig"] ?? ""))} download>
          {words.download}
        </a>
      </p>
      {files.map(([name, text]) => (
        <section key={name} class="compose" aria-label={name}>
          <h2>{name}</h2>
          <Copyable text={text} label={`${common.copy}: ${name}`} />
        </section>
      ))}
    </>
  );
}
