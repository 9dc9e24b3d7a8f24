/** Makes a stand-alone container: one that belongs to no service, and that nothing replaces. */
import { post } from "../../api/client.ts";
import type { Container } from "../../api/types.ts";
import { inEnvironment, listUrl } from "../../context.ts";
import { configOf, formOf } from "../../launch/form.ts";
import { whatIsMissing } from "../../launch/missing.ts";
import { nameOfImage } from "../../launch/names.ts";
import { type Part, Unit } from "../../launch/unit.tsx";
import { useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    alone: "It belongs to no service: if its host fails, no other host runs it.",
    title: "Add container",
  },
  {
    alone: "它不属于任何服务：主机故障时，不会在其他主机上重新运行。",
    title: "添加容器",
  },
);

interface Draft {
  /** Null: as the image is called. */
  readonly name: string | null;
  readonly parts: readonly Part[];
}

export default function AddContainer() {
  return (
    <Known type="container" lists={["hosts"]}>
      {() => <Form />}
    </Known>
  );
}

function Form() {
  const hostId = queryOf("hostId");
  const config = hostId ? { requestedHostId: hostId } : {};
  const draft = useDraft<Draft>(`container/${hostId}`, { name: null, parts: [{ name: "", config, changes: {} }] });
  const { value, change } = draft;
  const part = value.parts[0] as Part;
  const { image } = formOf(part.config, part.changes);
  const name = value.name ?? nameOfImage(image);
  const action = useAction(async () => {
    const body = { ...configOf(part.config, part.changes), name: name.trim() };
    const made = await post<Container>(listUrl("containers"), body);
    draft.drop();
    go(inEnvironment(`infra/containers/${made.id}`));
  });
  const error = action[1];
  return (
    <LongForm
      title={words.title}
      parent={{ href: inEnvironment("infra/containers"), label: common.containers }}
      verb={common.create}
      action={action}
      why={whatIsMissing([part])}
      draft={draft}
      aside={<p class="soft">{words.alone}</p>}
    >
      <Unit parts={value.parts} onChange={(parts) => change({ parts })} error={error} isFixed>
        <div class="fields">
          <TextField label={common.name} name="name" error={error} value={name} onChange={(name) => change({ name })} />
        </div>
      </Unit>
    </LongForm>
  );
}
