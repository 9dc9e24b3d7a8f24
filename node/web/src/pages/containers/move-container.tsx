/** Moves a container of a service to another host: a new one takes its place there, then the old one goes. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { Container } from "../../api/types.ts";
import { store } from "../../context.ts";
import { nameOf } from "../../parts/containers.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { hostName } from "../../parts/host-name.ts";
import { Choice } from "../../parts/inputs.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    any: "The best other host",
    says: "A new container takes its place there, then this one goes. Its data does not move.",
    title: (name: string) => `Move ${name}`,
    verb: "Move",
  },
  {
    any: "最合适的其他主机",
    says: "新容器先在那里接替它，然后删除此容器。数据不会迁移。",
    title: (name: string) => `迁移 ${name}`,
    verb: "迁移",
  },
);

export const moveTitle = (): string => `${words.verb}…`;

export function Move({ container, onClose }: { container: Container; onClose: () => void }) {
  const [hostId, setHostId] = useState("");
  const others = (store.value?.rows("hosts") ?? []).filter(
    (host) => host.state === "active" && host.id !== container.hostId,
  );
  return (
    <Ask
      title={words.title(nameOf(container))}
      verb={words.verb}
      onClose={onClose}
      act={() => post(container.actions["migrate"] ?? "", hostId ? { hostId } : {})}
    >
      <p>{words.says}</p>
      <Choice
        label={common.host}
        name="hostId"
        value={hostId}
        onChange={setHostId}
        options={[{ value: "", label: words.any }, ...others.map(({ id }) => ({ value: id, label: hostName(id) }))]}
      />
    </Ask>
  );
}
