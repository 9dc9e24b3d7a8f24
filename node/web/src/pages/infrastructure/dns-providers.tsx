/** The DNS zones in which the environment answers ACME's dns-01 challenges. */
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { DnsProvider } from "../../api/types.ts";
import { listUrl, mayCreate } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Choice } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "DNS providers",
    says: "Domains in these zones get public certificates even as wildcards, or on private servers.",
    add: "Add DNS provider",
    name: "Zone",
    driver: "Provider",
    url: "Address of the API",
    accessKey: "Access key ID",
    token: "Token or secret key",
    deleteTitle: (zone: string) => `Delete the DNS provider of ${zone}?`,
  },
  {
    title: "DNS 服务商",
    says: "这些区域中的域名，即使是通配符或位于内网服务器，也能获得公共证书。",
    add: "添加 DNS 服务商",
    name: "区域",
    driver: "服务商",
    url: "API 地址",
    accessKey: "访问密钥 ID",
    token: "令牌或私密密钥",
    deleteTitle: (zone: string) => `删除 ${zone} 的 DNS 服务商？`,
  },
);
const DRIVERS = ["cloudflare", "digitalocean", "powerdns", "route53"].map((value) => ({ value, label: value }));

export function DnsProviders() {
  const [asked, setAsked] = useState<DnsProvider | "add" | null>(null);
  const { value } = useLoaded<{ data: DnsProvider[] }>(`${listUrl("dnsproviders")}?state=active`, [asked]);
  const close = () => setAsked(null);
  const button = (label: string, question: DnsProvider | "add") =>
    mayCreate("dnsProvider") && (
      <button type="button" class="button is-small" onClick={() => setAsked(question)}>
        {label}
      </button>
    );
  return (
    <section class="section stack" aria-label={words.title}>
      <h2>{words.title}</h2>
      <p class="soft">{words.says}</p>
      {value?.data.map((row) => (
        <p key={row.id}>
          {row.name} ({row.driver}) {row.transitioningMessage} {button(`${common.delete}…`, row)}
        </p>
      ))}
      <p>{button(words.add, "add")}</p>
      {asked === "add" && <Add onClose={close} />}
      {asked && asked !== "add" && (
        <Ask
          title={words.deleteTitle(asked.name ?? "")}
          verb={common.delete}
          isBad
          onClose={close}
          act={() => remove(asked.links["self"] ?? "")}
        />
      )}
    </section>
  );
}

function Add({ onClose }: { onClose: () => void }) {
  const [body, setBody] = useState({ name: "", driver: "cloudflare", url: "", accessKey: "", token: "" });
  const input = (name: keyof typeof body, error: Error | null) => {
    const cleared = name === "driver" && { url: "", accessKey: "" };
    const onChange = (text: string) => setBody((old) => ({ ...old, ...cleared, [name]: text }));
    return { name, error, onChange, label: words[name], value: body[name] };
  };
  return (
    <Ask title={words.add} verb={common.add} onClose={onClose} act={() => post(listUrl("dnsproviders"), body)}>
      {(error) => (
        <>
          <TextField {...input("name", error)} placeholder="example.com" isRequired />
          <Choice {...input("driver", error)} options={DRIVERS} />
          {body.driver === "powerdns" && <TextField {...input("url", error)} isRequired />}
          {body.driver === "route53" && <TextField {...input("accessKey", error)} isRequired />}
          <TextField {...input("token", error)} type="password" isRequired />
        </>
      )}
    </Ask>
  );
}
