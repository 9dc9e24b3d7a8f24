/** The domains of a service: whether requests get through, and how their certificates are. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { isBuiltIn, mayHaveDomains } from "../../api/services.ts";
import { withSession } from "../../api/session.ts";
import type { Domain, Service } from "../../api/types.ts";
import { schemas, store } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Message } from "../../parts/message.tsx";
import { State } from "../../parts/state.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatTime, speak } from "../../words/index.ts";
import { AddDomain, domainDialogWords, RemoveDomain } from "./domain-dialogs.tsx";
import { EditDomainOptions, optionWords } from "./domain-options.tsx";
import { ServiceLink } from "./service-links.tsx";

const words = speak(
  {
    domains: "Domains",
    domain: "Domain",
    port: "Port",
    certificate: "Certificate",
    pending: "none yet",
    uploaded: "uploaded",
    private: "of the environment's own authority: browsers warn",
    issued: (issuer: string) => `issued by ${issuer}`,
    until: (time: string) => `valid until ${time}`,
    again: "Try again now",
    authority: "Download the authority's certificate",
    warnings: "What its labels for Traefik do not get",
  },
  {
    domains: "域名",
    domain: "域名",
    port: "端口",
    certificate: "证书",
    pending: "暂无",
    uploaded: "已上传的证书",
    private: "由环境自己的证书机构签发：浏览器会警告",
    issued: (issuer: string) => `由 ${issuer} 签发`,
    until: (time: string) => `有效期至 ${time}`,
    again: "立即重试",
    authority: "下载证书机构的证书",
    warnings: "其 Traefik 标签中未生效的内容",
  },
);

export const DomainLink = ({ row }: { row: Domain }) => (
  <a href={row.name.startsWith("*") ? undefined : row.url} target="_blank" rel="noopener noreferrer" title={row.url}>
    {row.name}
    {row.path}
  </a>
);

/** For lists: the first domain of a service, and how many others there are. */
export function FirstDomain({ service }: { service: Service }) {
  const [first, ...others] = mayHaveDomains(service)
    ? (store.value?.where("domains", "serviceId", service.id) ?? [])
    : [];
  if (!first) return null;
  return (
    <span class="first-domain">
      <DomainLink row={first} />
      {others.length > 0 && (
        <span class="soft" title={others.map((each) => each.url).join("\n")}>
          +{others.length}
        </span>
      )}
    </span>
  );
}

/** The button that adds a domain, for those who may, and services that can have one. */
export function AddDomainButton({ service }: { service: Service }) {
  const [isAdding, setAdding] = useState(false);
  const hasField = "domains" in (schemas.value?.get(service.type)?.resourceFields ?? {});
  if (!hasField || !service.actions["update"] || isBuiltIn(service) || service.schedule) return null;
  return (
    <>
      <ActionButton act={async () => setAdding(true)}>{domainDialogWords.add}</ActionButton>
      {isAdding && <AddDomain service={service} onClose={() => setAdding(false)} />}
    </>
  );
}

/** Those of the built-in balancer are all that the environment has. */
export function Domains({ service }: { service: Service }) {
  const isAll = isBuiltIn(service);
  const known = store.value;
  const rows = (isAll ? known?.rows("domains") : known?.where("domains", "serviceId", service.id)) ?? [];
  const [edited, setEdited] = useState<Domain | null>(null);
  const [doomed, setDoomed] = useState<Domain | null>(null);
  const columns: readonly Column<Domain>[] = [
    { id: "name", head: words.domain, class: "main", by: (row) => row.url, cell: (row) => <DomainLink row={row} /> },
    { id: "state", head: common.state, cell: (row) => <State row={row} says /> },
    ...(isAll
      ? [{ id: "service", head: common.service, cell: (row: Domain) => <ServiceLink id={row.serviceId} stackId="" /> }]
      : []),
    { id: "port", head: words.port, class: "nowrap", cell: (row) => row.port },
    { id: "certificate", head: words.certificate, cell: (row) => <CertificateState row={row} /> },
    {
      id: "options",
      head: optionWords.options,
      cell: (row) => (
        <>
          {Object.keys(row.options ?? {}).map((name) => (
            <p key={name}>{optionWords[name as keyof typeof optionWords]}</p>
          ))}
          {!isAll && row.source === "field" && service.actions["update"] && (
            <div class="line">
              <ActionButton kind="link" act={async () => setEdited(row)}>
                {common.edit}
              </ActionButton>
              <ActionButton kind="link" act={async () => setDoomed(row)}>
                {domainDialogWords.remove}
              </ActionButton>
            </div>
          )}
        </>
      ),
    },
  ];
  return (
    <div class="domains stack">
      <Problem error={known?.problem("domains") ?? null} />
      {service.domainWarnings && (
        <ul class="note" aria-label={words.warnings}>
          {service.domainWarnings.map((text) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      )}
      <Table label={words.domains} name="domains-" rows={rows} columns={columns} keyOf={(row) => row.id} />
      {doomed && <RemoveDomain row={doomed} service={service} onClose={() => setDoomed(null)} />}
      {edited && <EditDomainOptions row={edited} service={service} onClose={() => setEdited(null)} />}
    </div>
  );
}

function CertificateState({ row }: { row: Domain }) {
  const { certificateState: state, certificateFailure: failure, certificateExpiresAtTS: ends } = row;
  const issuer = row.certificateIssuer?.split("/")[2] ?? "";
  const { renew } = row.actions;
  return (
    <div class="domain-certificate">
      <p>{state === "issued" ? words.issued(issuer) : words[state]}</p>
      <p class="soft line">
        {ends && <span>{words.until(formatTime(ends))}</span>}
        {state === "private" && row.links["authority"] && (
          <a href={withSession(row.links["authority"])} download="authority.pem">
            {words.authority}
          </a>
        )}
      </p>
      {failure && (
        <p class="bad">
          <Message text={failure} />
        </p>
      )}
      {failure && renew && state !== "uploaded" && (
        <ActionButton kind="link" act={() => post(renew)}>
          {words.again}
        </ActionButton>
      )}
    </div>
  );
}
