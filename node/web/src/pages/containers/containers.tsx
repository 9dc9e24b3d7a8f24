/** All containers of the environment. */
import { Box } from "lucide";
import { inEnvironment, mayCreate, store } from "../../context.ts";
import { ContainerTable } from "../../parts/containers.tsx";
import { Empty, Page } from "../../parts/page.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    none: "No containers yet",
    noneWhy: "Add a service to run containers on your hosts.",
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
    <Empty icon={Box} title={words.none} says={words.noneWhy}>
      {mayCreate("service") && (
        <a class="button" href={inEnvironment("apps/add-service")}>
          {words.addService}
        </a>
      )}
    </Empty>
  );
  const add = mayCreate("container") && { label: words.addContainer, to: inEnvironment("infra/containers/add") };
  return (
    <Page title={common.containers} add={add} error={known.problem("containers")}>
      <ContainerTable rows={known.rows("containers")} empty={empty} />
    </Page>
  );
}
