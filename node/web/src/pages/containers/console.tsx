/** A shell in one container, whose name is always in sight: `?instanceId=1i5`. */
import { Shell } from "../../api/shell.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { Power } from "../../parts/power.tsx";
import { ShellPage } from "../../parts/shell.tsx";
import { State } from "../../parts/state.tsx";
import { useLastName } from "../../parts/title.ts";
import { queryId } from "../../router.ts";
import { common } from "../../words/common.ts";

export default function Console() {
  const id = queryId("instanceId");
  const row = store.value?.row("containers", id);
  const name = useLastName(id, row?.name);
  const action = `${listUrl("containers")}/${id}/?action=execute`;
  return (
    <ShellPage id={id} name={name} open={(...given) => Shell.open(action, ...given)}>
      <div class="page-head">
        <h1>
          <a href={inEnvironment(`infra/containers/${id}`)}>{name}</a>
        </h1>
        {(row || name !== id) && <State row={row ?? { state: "removed" }} />}
        {row && <Power row={row} />}
        <div class="push">
          <a class="button" href={inEnvironment(`infra/container-log?instanceId=${id}`)}>
            {common.logs}
          </a>
        </div>
      </div>
    </ShellPage>
  );
}
