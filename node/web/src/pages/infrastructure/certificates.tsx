/** TLS certificates for services: until when they are valid, and for which names. */
import { ShieldCheck } from "lucide";
import { useState } from "preact/hooks";
import { post, put, remove } from "../../api/client.ts";
import type { Certificate } from "../../api/types.ts";
import { clock, listUrl, mayCreate, store } from "../../context.ts";
import { ChooseFile } from "../../parts/choose-file.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Field, TextField } from "../../parts/form.tsx";
import { Message } from "../../parts/message.tsx";
import { ListPage } from "../../parts/page.tsx";
import { RowMenu } from "../../parts/row-menu.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatAgo, formatTime, speak } from "../../words/index.ts";
import { DnsProviders } from "./dns-providers.tsx";

const words = speak(
  {
    title: "Certificates",
    add: "Add certificate",
    replace: "Replace…",
    replaceTitle: (name: string) => `Replace ${name}`,
    names: "Valid for",
    issuer: "Issuer",
    expires: "Expires",
    cert: "Certificate",
    key: "Private key",
    keyKeep: "Leave it empty if the new certificate is for the same key",
    chain: "Chain",
    chainHint: "Certificates between this one and the root, if there are any",
    none: "No certificates yet",
    noneWhy: "Paste a certificate with its key; the key is kept encrypted, and is never shown again.",
    deleteTitle: (name: string) => `Delete the certificate ${name}?`,
  },
  {
    title: "证书",
    add: "添加证书",
    replace: "替换…",
    replaceTitle: (name: string) => `替换 ${name}`,
    names: "适用于",
    issuer: "颁发者",
    expires: "到期时间",
    cert: "证书",
    key: "私钥",
    keyKeep: "如果新证书使用相同的私钥，可留空",
    chain: "证书链",
    chainHint: "此证书与根证书之间的证书（如果有）",
    none: "还没有证书",
    noneWhy: "粘贴证书及其私钥；私钥会加密保存，不会再次显示。",
    deleteTitle: (name: string) => `删除证书 ${name}？`,
  },
);

type Question = { readonly verb: "add" } | { readonly verb: "replace" | "delete"; readonly row: Certificate };

export default function Certificates() {
  const [asked, setAsked] = useState<Question | null>(null);
  const known = store.value;
  if (!known) return null;
  const close = () => setAsked(null);
  return (
    <ListPage
      words={words}
      icon={ShieldCheck}
      add={mayCreate("certificate") && { label: words.add, to: () => setAsked({ verb: "add" }) }}
      error={known.problem("certificates")}
      rows={known.rows("certificates")}
      isLoaded={known.isLoaded("certificates")}
      columns={columns(setAsked)}
      keyOf={(row) => row.id}
      textOf={(row) => `${row.name}\n${namesOf(row)}\n${row.issuer}`}
    >
      <DnsProviders />
      {asked?.verb === "add" && <Edit onClose={close} />}
      {asked?.verb === "replace" && <Edit row={asked.row} onClose={close} />}
      {asked?.verb === "delete" && (
        <Ask
          title={words.deleteTitle(asked.row.name ?? asked.row.id)}
          verb={common.delete}
          isBad
          onClose={close}
          act={() => remove(asked.row.links["self"] ?? "")}
        />
      )}
    </ListPage>
  );
}

const namesOf = (row: Certificate): string => (row.subjectAlternativeNames ?? []).join(", ") || row.CN || "";
const SOON = 30 * 86_400_000;

/** When it ends; marked if that is soon. */
function Expiry({ row }: { row: Certificate }) {
  const at = Date.parse(row.expiresAt ?? "");
  if (Number.isNaN(at)) return null;
  const left = at - clock.value;
  const tone = left < 0 ? "is-bad" : left < SOON ? "is-busy" : "";
  return (
    <span class={tone} title={formatTime(at)}>
      {formatAgo(at, clock.value)}
    </span>
  );
}

const columns = (onAsk: (question: Question) => void): readonly Column<Certificate>[] => [
  { id: "name", head: common.name, class: "main", by: (row) => row.name ?? "", cell: (row) => row.name },
  { id: "names", head: words.names, cell: namesOf },
  {
    id: "expires",
    head: words.expires,
    by: (row) => Date.parse(row.expiresAt ?? "") || 0,
    cell: (row) => (
      <>
        <Expiry row={row} />
        {row.transitioningMessage && (
          <p class="soft">
            <small>
              <Message text={row.transitioningMessage} />
            </small>
          </p>
        )}
      </>
    ),
  },
  { id: "issuer", head: words.issuer, by: (row) => row.issuer ?? "", cell: (row) => row.issuer?.replace(/^CN=/, "") },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.name ?? row.id}
        items={[
          "update" in row.actions && { label: words.replace, act: () => onAsk({ verb: "replace", row }) },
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

function Edit({ row, onClose }: { row?: Certificate; onClose: () => void }) {
  const [name, setName] = useState(row?.name ?? "");
  const [cert, setCert] = useState("");
  const [key, setKey] = useState("");
  const [chain, setChain] = useState(row?.certChain ?? "");
  const save = () => {
    const values = { name, cert, certChain: chain || null, ...(key && { key }) };
    return row ? put(row.links["self"] ?? "", values) : post(listUrl("certificates"), values);
  };
  return (
    <Ask
      title={row ? words.replaceTitle(row.name ?? row.id) : words.add}
      verb={row ? common.save : common.add}
      onClose={onClose}
      act={save}
    >
      {(error) => (
        <>
          <TextField label={common.name} name="name" error={error} value={name} onChange={setName} isRequired />
          <Pem label={words.cert} name="cert" error={error} value={cert} onChange={setCert} isRequired />
          <Pem
            label={words.key}
            name="key"
            error={error}
            value={key}
            onChange={setKey}
            isRequired={!row}
            {...(row && { hint: words.keyKeep })}
          />
          <Pem
            label={words.chain}
            name="certChain"
            error={error}
            value={chain}
            onChange={setChain}
            hint={words.chainHint}
          />
        </>
      )}
    </Ask>
  );
}

interface PemProps {
  readonly label: string;
  readonly name: string;
  readonly error: Error | null;
  readonly value: string;
  readonly onChange: (value: string) => void;
  readonly hint?: string;
  readonly isRequired?: boolean;
}

/** Text between `-----BEGIN` and `-----END`: pasted, or read from a file. */
function Pem({ value, onChange, isRequired = false, ...field }: PemProps) {
  return (
    <Field {...field}>
      {(attributes) => (
        <>
          <textarea
            {...attributes}
            class="mono pem"
            rows={3}
            required={isRequired}
            spellcheck={false}
            placeholder="-----BEGIN …"
            value={value}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          <ChooseFile label={field.label} onChoose={async (file) => onChange(await file.text())} />
        </>
      )}
    </Field>
  );
}
