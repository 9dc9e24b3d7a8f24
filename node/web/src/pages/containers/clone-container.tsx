/** Makes a stand-alone container like another one. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { copyOf } from "../../api/copies.ts";
import { copyName } from "../../api/services.ts";
import type { Container } from "../../api/types.ts";
import { inEnvironment, listUrl, schemas, store } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    says: "The new container belongs to no service, and gets an address of its own.",
    title: (name: string) => `Clone ${name}`,
    withPorts: "It publishes other ports of its host.",
    shares: (volumes: string) => `On the same host, both use ${volumes}.`,
  },
  {
    says: "新容器不属于任何服务，并拥有自己的地址。",
    title: (name: string) => `克隆 ${name}`,
    withPorts: "它会发布主机上的其他端口。",
    shares: (volumes: string) => `在同一主机上，两者共用 ${volumes}。`,
  },
);

export function Clone({ container, onClose }: { container: Container; onClose: () => void }) {
  const taken = (store.value?.rows("containers") ?? []).map((row) => row.name);
  const [name, setName] = useState(copyName(container.name ?? "", taken));
  const [error, setError] = useState<Error | null>(null);
  const shared = (container.dataVolumes ?? []).filter((each) => each.includes(":")).map((each) => each.split(":")[0]);
  const act = async () => {
    const fields = schemas.value?.get("container")?.resourceFields ?? {};
    try {
      const made = await post<Container>(listUrl("containers"), { ...copyOf(container, fields), name });
      go(inEnvironment(`infra/containers/${made.id}`));
    } catch (problem) {
      setError(problem as Error);
      throw problem;
    }
  };
  return (
    <Ask title={words.title(container.name ?? container.id)} verb={common.create} onClose={onClose} act={act}>
      <p>
        {words.says} {container.ports?.length ? words.withPorts : ""}
      </p>
      {shared.length > 0 && <p class="note">{words.shares(shared.join(", "))}</p>}
      <TextField label={common.name} name="name" value={name} onChange={setName} error={error} isRequired />
    </Ask>
  );
}
