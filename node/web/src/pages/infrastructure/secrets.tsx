/** Secrets that containers get as files, and the services that use them.  A value is never shown, nor kept as a draft. */

import { KeyRound } from "lucide";
import { useState } from "preact/hooks";
import { post, put, remove } from "../../api/client.ts";
import { changedFields } from "../../api/edits.ts";
import type { Secret, SecretUse } from "../../api/types.ts";
import { clock, inEnvironment, listUrl, mayCreate, store } from "../../context.ts";
import { ChooseFile } from "../../parts/choose-file.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Field, TextField } from "../../parts/form.tsx";
import { Remove } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { ListPage } from "../../parts/page.tsx";
import { RowMenu } from "../../parts/row-menu.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { count, speak } from "../../words/index.ts";
import { servicePath } from "../services/service-menu.tsx";

const MAX_KIB = 500;

const words = speak(
  {
    title: "Secrets",
    add: "Add secret",
    editTitle: (name: string) => `Edit ${name}`,
    value: "Value",
    valueHint: "It is kept encrypted, and is never shown again.",
    valueKeep: "Leave it empty to keep the value.",
    version: "Version",
    unused: "no service",
    bytes: (n: number) => count(n, "byte"),
    tooLarge: `A secret has at most ${MAX_KIB} KiB. Put larger files into a volume.`,
    restarts: "A new value restarts the containers that use it, one after the other in each service.",
    none: "No secrets yet",
    noneWhy:
      "A secret is a password, a key or a configuration that containers get as a file. Name it in a compose file, or with --secret.",
    deleteTitle: (name: string) => `Delete the secret ${name}?`,
  },
  {
    title: "密文",
    add: "添加密文",
    editTitle: (name: string) => `编辑 ${name}`,
    value: "值",
    valueHint: "值会加密保存，不会再次显示。",
    valueKeep: "留空则保留原值。",
    version: "版本",
    unused: "无服务使用",
    bytes: (n: number) => `${n} 字节`,
    tooLarge: `密文最大为 ${MAX_KIB} KiB。更大的文件请放入卷中。`,
    restarts: "设置新值后，使用它的容器会重启；每个服务中的容器逐个重启。",
    none: "还没有密文",
    noneWhy: "密文是以文件形式提供给容器的密码、密钥或配置。可在 compose 文件中或通过 --secret 引用。",
    deleteTitle: (name: string) => `删除密文 ${name}？`,
  },
);

type Question = { readonly verb: "add" } | { readonly verb: "edit" | "delete"; readonly row: Secret };

export default function Secrets() {
  const [asked, setAsked] = useState<Question | null>(null);
  const known = store.value;
  const versions = [known?.rows("secrets"), known?.rows("services"), clock.value];
  const uses = useLoaded<{ data: SecretUse[] }>(`${listUrl("secretuses")}?limit=-1`, versions);
  if (!known) return null;
  const close = () => setAsked(null);
  return (
    <ListPage
      words={words}
      icon={KeyRound}
      add={mayCreate("secret") && { label: words.add, to: () => setAsked({ verb: "add" }) }}
      error={known.problem("secrets") ?? uses.error}
      rows={known.rows("secrets")}
      isLoaded={known.isLoaded("secrets")}
      columns={columns(uses.value?.data ?? null, setAsked)}
      keyOf={(row) => row.id}
      textOf={(row) => `${row.name}\n${row.description ?? ""}`}
    >
      {asked?.verb === "add" && <Edit onClose={close} />}
      {asked?.verb === "edit" && <Edit row={asked.row} onClose={close} />}
      {asked?.verb === "delete" && (
        <Ask
          title={words.deleteTitle(asked.row.name)}
          verb={common.delete}
          isBad
          onClose={close}
          act={() => remove(asked.row.links["self"] ?? "")}
        />
      )}
    </ListPage>
  );
}

function pathOf({ serviceId, instanceId }: SecretUse): string {
  const service = store.value?.row("services", serviceId);
  return service ? servicePath(service) : inEnvironment(`infra/containers/${instanceId}`);
}

/** `uses` are those of all secrets, or null until the cluster has told them. */
function Users({ row, uses }: { row: Secret; uses: readonly SecretUse[] | null }) {
  const own = uses?.filter((each) => each.secretId === row.id);
  if (own?.length === 0) return <span class="soft">{words.unused}</span>;
  return (
    <span>
      {own?.map((use, at) => (
        <span key={use.id}>
          {at > 0 && ", "}
          <a href={pathOf(use)}>{use.name}</a>
        </span>
      ))}
    </span>
  );
}

const columns = (uses: readonly SecretUse[] | null, onAsk: (question: Question) => void): readonly Column<Secret>[] => [
  { id: "name", head: common.name, class: "main", by: (row) => row.name, cell: (row) => row.name },
  {
    id: "description",
    head: common.description,
    cell: (row) =>
      row.transitioningMessage ? (
        <span class="bad">
          <Message text={row.transitioningMessage} />
        </span>
      ) : (
        row.description
      ),
  },
  { id: "version", head: words.version, by: (row) => row.version, cell: (row) => row.version },
  { id: "services", head: common.services, cell: (row) => <Users row={row} uses={uses} /> },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.name}
        items={[
          "update" in row.actions && { label: `${common.edit}…`, act: () => onAsk({ verb: "edit", row }) },
          "remove" in row.actions && {
            label: `${common.delete}…`,
            isBad: true,
            act: () => onAsk({ verb: "delete", row }),
          },
        ]}
      />
    ),
  },
];

/** A file stays bytes: it may be no text. */
type Value = string | File;

async function toBase64(value: Value): Promise<string> {
  const blob = new Blob([value]);
  if (blob.size > MAX_KIB * 1024) throw new Error(words.tooLarge);
  return btoa(Array.from(new Uint8Array(await blob.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
}

function Edit({ row, onClose }: { row?: Secret; onClose: () => void }) {
  const [name, setName] = useState("");
  const [description, setDescription] = useState(row?.description ?? "");
  const [first] = useState({ description });
  const [value, setValue] = useState<Value>("");
  const save = async () =>
    row
      ? put(row.links["self"] ?? "", {
          ...changedFields(first, { description }),
          value: value === "" ? null : await toBase64(value),
        })
      : post(listUrl("secrets"), { name: name.trim(), description, value: await toBase64(value) });
  return (
    <Ask
      title={row ? words.editTitle(row.name) : words.add}
      verb={row ? common.save : common.add}
      onClose={onClose}
      act={save}
    >
      {(error) => (
        <>
          {!row && (
            <TextField label={common.name} name="name" error={error} value={name} onChange={setName} isRequired />
          )}
          <ValueField isNew={!row} value={value} onChange={setValue} />
          <TextField
            label={common.description}
            name="description"
            error={error}
            value={description}
            onChange={setDescription}
          />
          {row && value !== "" && <p class="note">{words.restarts}</p>}
        </>
      )}
    </Ask>
  );
}

function ValueField({ isNew, value, onChange }: { isNew: boolean; value: Value; onChange: (value: Value) => void }) {
  return (
    <Field label={words.value} hint={isNew ? words.valueHint : words.valueKeep} isGroup={value instanceof File}>
      {(attributes) => (
        <>
          {value instanceof File ? (
            <div {...attributes} role="group" class="line">
              <code>{value.name}</code>
              <span class="soft">{words.bytes(value.size)}</span>
              <Remove name={value.name} onRemove={() => onChange("")} />
            </div>
          ) : (
            <textarea
              {...attributes}
              class="mono"
              rows={4}
              required={isNew}
              autocomplete="off"
              spellcheck={false}
              value={value}
              onInput={(event) => onChange(event.currentTarget.value)}
            />
          )}
          <ChooseFile label={words.value} onChoose={onChange} />
        </>
      )}
    </Field>
  );
}
