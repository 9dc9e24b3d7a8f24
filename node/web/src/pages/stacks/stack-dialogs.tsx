/** What is asked before stacks are isolated, stopped or deleted: one, or several that were chosen in the list. */

import { useState } from "preact/hooks";
import { post, put } from "../../api/client.ts";
import type { Environment } from "../../api/types.ts";
import { store } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { AskWithEffects, removalOf } from "../../parts/dry-run.tsx";
import { holdPage } from "../../router.ts";
import { common } from "../../words/common.ts";
import { count, speak } from "../../words/index.ts";

interface Props {
  readonly stacks: readonly Environment[];
  readonly onClose: () => void;
  readonly onDone?: () => void;
}

export const stackWords = speak(
  {
    countStacks: (n: number) => count(n, "stack"),
    stopTitle: (what: string) => `Stop ${what}?`,
    stopSays: (services: number, containers: number) =>
      `${common.countServices(services)} with ${common.countContainers(containers)} will stop. You can start them again.`,
    deleteTitle: (what: string) => `Delete ${what}?`,
    isolated: "isolated",
    isolatedSays: "Only shared networks, links, load balancers and published ports lead to its containers.",
    isolate: "Isolate",
    isolateTitle: (what: string) => `Isolate ${what}?`,
    isolateSays:
      "Other connections end at once, so first link the services that use this stack. No container restarts.",
    open: "End isolation",
    openTitle: (what: string) => `End the isolation of ${what}?`,
    openSays: "Every container of the environment can then reach its containers, and its networks keep nothing apart.",
  },
  {
    countStacks: (n: number) => `${n} 个应用栈`,
    stopTitle: (what: string) => `停止 ${what}？`,
    stopSays: (services: number, containers: number) =>
      `${common.countServices(services)}（${common.countContainers(containers)}）将停止，之后可以重新启动。`,
    deleteTitle: (what: string) => `删除 ${what}？`,
    isolated: "已隔离",
    isolatedSays: "只能通过共享网络、链接、负载均衡和发布的端口访问其容器。",
    isolate: "隔离",
    isolateTitle: (what: string) => `隔离 ${what}？`,
    isolateSays: "其他连接将立即中断，请先为使用此应用栈的服务添加链接。容器不会重启。",
    open: "解除隔离",
    openTitle: (what: string) => `解除 ${what} 的隔离？`,
    openSays: "之后环境中的所有容器都能访问其容器，其网络不再起隔离作用。",
  },
);

const nameOf = (stacks: readonly Environment[]): string =>
  stacks.length === 1 ? (stacks[0]?.name ?? "") : stackWords.countStacks(stacks.length);

function countAll(stacks: readonly Environment[]): readonly [number, number] {
  const services = stacks.flatMap((stack) => store.value?.where("services", "environmentId", stack.id) ?? []);
  const containers = services.flatMap((each) => store.value?.where("containers", "serviceId", each.id) ?? []);
  return [services.length, containers.length];
}

/** One after the other: the first that fails stops it, and its reason is shown. */
async function forEach(stacks: readonly Environment[], act: (stack: Environment) => Promise<unknown>): Promise<void> {
  for (const stack of stacks) await act(stack);
}

export function StopStack({ stacks, onClose }: Props) {
  const act = () => holdPage(() => forEach(stacks, (stack) => post(stack.actions["deactivateservices"] ?? "")));
  return (
    <Ask title={stackWords.stopTitle(nameOf(stacks))} verb={common.stop} onClose={onClose} act={act}>
      <p>{stackWords.stopSays(...countAll(stacks))}</p>
    </Ask>
  );
}

export function ToggleIsolation({ stack, onClose }: { stack: Environment; onClose: () => void }) {
  // Fixed when the dialog opens, so that a change by someone else does not reverse the question.
  const [isolated] = useState(!stack.isolated);
  const title = (isolated ? stackWords.isolateTitle : stackWords.openTitle)(nameOf([stack]));
  const act = () => put(stack.links["self"] ?? "", { isolated });
  return (
    <Ask title={title} verb={isolated ? stackWords.isolate : stackWords.open} onClose={onClose} act={act}>
      <p>{isolated ? `${stackWords.isolatedSays} ${stackWords.isolateSays}` : stackWords.openSays}</p>
    </Ask>
  );
}

export function DeleteStack({ stacks, onClose, onDone }: Props) {
  return (
    <AskWithEffects
      title={stackWords.deleteTitle(nameOf(stacks))}
      verb={common.delete}
      isBad
      changes={stacks.map(removalOf)}
      nameFor={(effects) => effects.some((each) => each.kind === "service") && nameOf(stacks)}
      onClose={onClose}
      onDone={onDone}
    />
  );
}
