/** All that can be done with a service, in one menu: on its own page and in lists. */

import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { commandLine } from "../../api/program.ts";
import { isBalancer, isBuiltIn, runsContainers } from "../../api/services.ts";
import type { Service } from "../../api/types.ts";
import { inEnvironment, mayCreate, store } from "../../context.ts";
import { CopyAs, copyAsTitle, quote } from "../../parts/copy-as.tsx";
import { Menu, type MenuItem } from "../../parts/menu.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { useRollback } from "./rollback.tsx";
import { DeleteService, EditService, StopService } from "./service-dialogs.tsx";
import { runWords } from "./service-runs.tsx";

export const serviceWords = speak(
  {
    clone: "Clone",
    finish: "Finish the upgrade",
    restart: "Restart",
    rollback: "Roll back the upgrade",
    rules: "Edit rules",
    upgrade: "Upgrade",
    loadBalancerService: "Add load balancer",
    dnsService: "Add alias",
    externalService: "Add external service",
  },
  {
    clone: "克隆",
    finish: "完成升级",
    restart: "重启",
    rollback: "回滚升级",
    rules: "编辑规则",
    upgrade: "升级",
    loadBalancerService: "添加负载均衡器",
    dnsService: "添加别名",
    externalService: "添加外部服务",
  },
);

type Window = "copy" | "edit" | "stop" | "delete" | null;

export const servicePath = (service: Service): string =>
  inEnvironment(`apps/stacks/${service.environmentId}/services/${service.id}`);

/** The forms that make a copy, by the type of the service. */
const FORMS: Readonly<Record<string, string>> = {
  service: "add-service",
  loadBalancerService: "add-balancer",
  externalService: "add-external",
};

/** Return the ways to the other kinds of services that the caller may make, in a stack or in none yet. */
export const otherKinds = (stackId?: string): readonly MenuItem[] =>
  (["loadBalancerService", "dnsService", "externalService"] as const).filter(mayCreate).map((type) => ({
    label: serviceWords[type],
    href: inEnvironment(`apps/${FORMS[type] ?? "add-alias"}${stackId ? `?stackId=${stackId}` : ""}`),
  }));

/** Whether the caller may change port rules of a service. */
export const hasRules = (service: Service): boolean =>
  isBalancer(service) && !service.builtIn && !!service.actions["update"];

/** Restart the containers one after the other. */
export const restart = (service: Service): Promise<unknown> =>
  post(service.actions["restart"] ?? "", { rollingRestartStrategy: {} });

function commandsFor(service: Service): readonly string[] {
  const stack = store.value?.row("environments", service.environmentId);
  const name = quote(`${stack?.name}/${service.name}`);
  if (!runsContainers(service)) return [commandLine(`service inspect ${name}`)];
  return [
    commandLine(`${isBalancer(service) ? "lb" : "service"} inspect ${name}`),
    commandLine(`service scale ${name}=${service.scale}`),
    commandLine(`logs --follow ${name}`),
  ];
}

/** `isShort` leaves out what has a button of its own on the service's page. */
export function ServiceMenu({ service, isShort = false }: { service: Service; isShort?: boolean }) {
  const [window, setWindow] = useState<Window>(null);
  const close = () => setWindow(null);
  const [rollBack, rollbackDialog] = useRollback();
  const { actions } = service;
  const { rollback } = actions;
  const runs = runsContainers(service);
  const simply = (action: string, label: string) => {
    const url = actions[action];
    return !isShort && url ? { label, act: () => post(url) } : null;
  };
  const form = mayCreate(service.type) && !isBuiltIn(service) && FORMS[service.type];
  return (
    <>
      <Menu
        label={`${common.more}: ${service.name}`}
        class={isShort ? "button" : "button is-small"}
        items={[
          !isShort && actions["upgrade"] && runs
            ? { label: `${serviceWords.upgrade}…`, href: `${servicePath(service)}/upgrade` }
            : null,
          simply("finishupgrade", serviceWords.finish),
          !isShort && rollback ? { label: serviceWords.rollback, act: () => rollBack(rollback) } : null,
          simply("activate", common.start),
          simply("run", runWords.runNow),
          !isShort && actions["restart"] && !service.schedule
            ? { label: serviceWords.restart, act: () => restart(service) }
            : null,
          !isShort && hasRules(service) && { label: `${serviceWords.rules}…`, href: `${servicePath(service)}/rules` },
          actions["update"] && !isBuiltIn(service) ? { label: `${common.edit}…`, act: () => setWindow("edit") } : null,
          form ? { label: `${serviceWords.clone}…`, href: inEnvironment(`apps/${form}?from=${service.id}`) } : null,
          { label: copyAsTitle(), isLocal: true, act: () => setWindow("copy") },
          actions["deactivate"] ? { label: `${common.stop}…`, act: () => setWindow("stop") } : null,
          actions["remove"] ? { label: `${common.delete}…`, act: () => setWindow("delete"), isBad: true } : null,
        ]}
      />
      {rollbackDialog}
      {window === "copy" && (
        <CopyAs self={service.links["self"] ?? ""} commands={commandsFor(service)} onClose={close} />
      )}
      {window === "edit" && <EditService service={service} onClose={close} />}
      {window === "stop" && <StopService service={service} onClose={close} />}
      {window === "delete" && <DeleteService service={service} onClose={close} />}
    </>
  );
}
