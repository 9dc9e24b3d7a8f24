/** The logs of a container, a service or a stack with nothing beside them: `?instanceId=1i5`, `serviceId`, `stackId`. */
import { inEnvironment, store } from "../../context.ts";

import { Logs } from "../../parts/logs.tsx";
import { State } from "../../parts/state.tsx";
import { useLastName, useTitle } from "../../parts/title.ts";
import { queryId } from "../../router.ts";
import { common } from "../../words/common.ts";

const KINDS = [
  ["instanceId", "containers"],
  ["serviceId", "services"],
  ["stackId", "environments"],
] as const;

export default function LogPage() {
  const [name, list] = KINDS.find(([name]) => queryId(name)) ?? KINDS[0];
  const id = queryId(name);
  const row = store.value?.row(list, id);
  const title = useLastName(id, row?.name);
  useTitle(`${title} – ${common.logs}`);
  const stackId = list === "services" ? store.value?.row("services", id)?.environmentId : null;
  const page = {
    containers: `infra/containers/${id}`,
    services: `apps/stacks/${stackId}/services/${id}`,
    environments: `apps/stacks/${id}`,
  }[list];
  return (
    <>
      <div class="page-head">
        {stackId && (
          <nav class="crumb">
            <a href={inEnvironment(`apps/stacks/${stackId}`)}>
              {store.value?.row("environments", stackId)?.name ?? stackId}
            </a>{" "}
            <span class="soft">/</span>
          </nav>
        )}
        <h1>
          <a href={inEnvironment(page)}>{title}</a>
        </h1>
        {(row || title !== id) && <State row={row ?? { state: "removed" }} />}
      </div>
      <Logs list={list} id={id} />
    </>
  );
}
