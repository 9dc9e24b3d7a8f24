/** All containers of the environment. */
import { inEnvironment, mayCreate, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { ContainerTable } from "../../parts/containers.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    none: "No containers yet",
    noneWhy: "Services make them: begin with one.",
    addContainer: "Add container",
    addService: "Add service",
  },
  {
    none: "还没有容器",
    noneWhy: "容器由服务创建：请先添加一个服务。",
    addContainer: "添加容器",
    addService: "添加服务",
  },
);

export default function Containers() {
  const known = store.value;
  if (!known) return null;
  const empty = (
    <div class="empty">
      <h2>{words.none}</h2>
      <p>{words.noneWhy}</p>
      {mayCreate("service") && (
        <a class="button is-main" href={inEnvironment("apps/add-service")}>
          {words.addService}
        </a>
      )}
    </div>
  );
  return (
    <>
      <div class="page-head">
        <h1>{common.containers}</h1>
        {mayCreate("container") && (
          <a class="button push" href={inEnvironment("infra/containers/add")}>
            {words.addContainer}
          </a>
        )}
      </div>
      <Problem error={known.problem("containers")} />
      <ContainerTable rows={known.rows("containers")} empty={empty} />
    </>
  );
}
