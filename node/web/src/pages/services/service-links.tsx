/** The services that a service calls by a name of its own, and those that call it. */
import { useState } from "preact/hooks";
import { get, post } from "../../api/client.ts";
import { isAlias, isBalancer, isExternal } from "../../api/services.ts";
import type { Service, ServiceConsumeMap } from "../../api/types.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Field, TextField } from "../../parts/form.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    uses: "Links to",
    usedBy: "Linked from",
    none: "No links. Services find each other by their names without any.",
    as: "Alias",
    add: "Add link",
    target: "Add service",
    addTarget: "Lead the name to one more service",
    addTitle: "Give a service another name here",
    asHint: (name: string) => `The containers of ${name} find it by this name. Empty: its own name.`,
    remove: "Remove",
    rules: "Rules",
    selected: "by its selector",
  },
  {
    uses: "它还可通过以下名称找到这些服务",
    usedBy: "以下服务还可通过其他名称找到它",
    none: "没有链接。服务无需链接即可通过名称互相找到。",
    as: "使用的名称",
    add: "添加链接",
    target: "添加服务",
    addTarget: "让该名称再指向一个服务",
    addTitle: "为服务指定另一个名称",
    asHint: (name: string) => `${name} 的容器通过此名称找到它。留空则使用原名称。`,
    remove: "移除",
    rules: "规则",
    selected: "来自选择器",
  },
);

/** `nginx`, or `web/nginx` if it is in another stack. */
export function fullName(id: string, stackId: string): string {
  const service = store.value?.row("services", id);
  if (!service) return id;
  const stack = store.value?.row("environments", service.environmentId);
  return service.environmentId === stackId ? (service.name ?? id) : `${stack?.name}/${service.name}`;
}

/** A service's name as a link, seen from a stack. */
export function ServiceLink({ id, stackId }: { id: string; stackId: string }) {
  const stack = store.value?.row("services", id)?.environmentId ?? stackId;
  return <a href={inEnvironment(`apps/stacks/${stack}/services/${id}`)}>{fullName(id, stackId)}</a>;
}

export function Links({ service }: { service: Service }) {
  const [isAdding, setAdding] = useState(false);
  const [turn, setTurn] = useState(0);
  const all = useLoaded<{ data: ServiceConsumeMap[] }>(`${listUrl("serviceconsumemaps")}?limit=-1`, [service, turn]);
  const maps = (all.value?.data ?? []).filter((each) => !each.removed);
  const remove = async (map: ServiceConsumeMap) => {
    const serviceLink = { serviceId: map.consumedServiceId, name: map.name };
    const now = await get<{ data: ServiceConsumeMap[] }>(
      `${listUrl("serviceconsumemaps")}?serviceId=${service.id}&limit=-1`,
    );
    const others = now.data.filter((each) => each.id !== map.id && each.state === "active" && !each.selected);
    if (!map.name && others.some((each) => each.consumedServiceId === map.consumedServiceId)) {
      // Without a name, the API would remove all links to that service.
      const serviceLinks = others.map((each) => ({
        serviceId: each.consumedServiceId,
        name: each.name,
        ports: each.ports,
      }));
      await post(service.actions["setservicelinks"] ?? "", { serviceLinks });
    } else await post(service.actions["removeservicelink"] ?? "", { serviceLink });
    setTurn(turn + 1);
  };
  const usedBy = maps.filter((each) => each.consumedServiceId === service.id);
  return (
    <>
      <Problem error={all.error} />
      <Table
        label={words.uses}
        name="links-"
        rows={maps.filter((each) => each.serviceId === service.id)}
        isLoaded={all.value !== null || all.error !== null}
        columns={columnsOf(service, "consumedServiceId", service.actions["removeservicelink"] ? remove : null)}
        keyOf={(row) => row.id}
        empty={<p class="empty">{words.none}</p>}
        tools={
          service.actions["addservicelink"] &&
          !isBalancer(service) &&
          !isExternal(service) && (
            <button type="button" class="button is-small" onClick={() => setAdding(true)}>
              {isAlias(service) ? words.target : words.add}
            </button>
          )
        }
      />
      {usedBy.length > 0 && (
        <>
          <h2 class="section">{words.usedBy}</h2>
          <Table
            label={words.usedBy}
            name="users-"
            rows={usedBy}
            columns={columnsOf(service, "serviceId", null)}
            keyOf={(row) => row.id}
          />
        </>
      )}
      {isAdding && (
        <AddLink
          service={service}
          onClose={() => {
            setAdding(false);
            setTurn(turn + 1);
          }}
        />
      )}
    </>
  );
}

const asColumn = (): Column<ServiceConsumeMap> => ({
  id: "as",
  head: words.as,
  by: (row) => row.name ?? "",
  cell: (row) => row.name,
});

const rulesColumn = (): Column<ServiceConsumeMap> => ({
  id: "rules",
  head: words.rules,
  cell: (row) => <code>{row.ports?.join(", ")}</code>,
});

function columnsOf(
  service: Service,
  side: "serviceId" | "consumedServiceId",
  remove: ((map: ServiceConsumeMap) => Promise<void>) | null,
): readonly Column<ServiceConsumeMap>[] {
  const other = (row: ServiceConsumeMap) => row[side] ?? "";
  return [
    {
      id: "service",
      head: common.service,
      class: "main",
      by: (row) => fullName(other(row), service.environmentId),
      cell: (row) => <ServiceLink id={other(row)} stackId={service.environmentId} />,
    },
    ...(side === "serviceId" || service.type === "service" ? [asColumn()] : isBalancer(service) ? [rulesColumn()] : []),
    {
      id: "tools",
      head: "",
      class: "tools",
      cell: (row) =>
        row.selected ? (
          <span class="soft">{words.selected}</span>
        ) : (
          remove && (
            <ActionButton kind="link" act={() => remove(row)}>
              {words.remove}
            </ActionButton>
          )
        ),
    },
  ];
}

function AddLink({ service, onClose }: { service: Service; onClose: () => void }) {
  const others = (store.value?.rows("services") ?? []).filter((each) => each.id !== service.id);
  const [serviceId, setServiceId] = useState(others[0]?.id ?? "");
  const [name, setName] = useState("");
  const act = () => post(service.actions["addservicelink"] ?? "", { serviceLink: { serviceId, name: name || null } });
  return (
    <Ask
      title={isAlias(service) ? words.addTarget : words.addTitle}
      verb={common.add}
      onClose={onClose}
      act={act}
      why={serviceId ? null : words.none}
    >
      <Field label={common.service}>
        {(attributes) => (
          <select {...attributes} value={serviceId} onChange={(event) => setServiceId(event.currentTarget.value)}>
            {others.map((each) => (
              <option key={each.id} value={each.id}>
                {fullName(each.id, service.environmentId)}
              </option>
            ))}
          </select>
        )}
      </Field>
      {!isAlias(service) && (
        <TextField
          label={words.as}
          name="name"
          value={name}
          onChange={setName}
          hint={words.asHint(service.name ?? service.id)}
        />
      )}
    </Ask>
  );
}
