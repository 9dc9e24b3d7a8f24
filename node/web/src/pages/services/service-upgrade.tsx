/** An upgrade that is not over: how far it is, what it changes, and the ways on, each with what it does. */

import type { ComponentChildren } from "preact";
import { post } from "../../api/client.ts";
import { imageOf, isNew, keptOf } from "../../api/services.ts";
import type { LaunchConfig, SecondaryLaunchConfig, Service } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { Diff } from "../../parts/diff.tsx";
import { Fence } from "../../parts/fence.tsx";
import { Message } from "../../parts/message.tsx";
import { stateWord } from "../../parts/state.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { useRollback } from "./rollback.tsx";

const words = speak(
  {
    done: "Upgraded: does it work?",
    finish: "Finish",
    finishSays: (old: number) =>
      old
        ? `Removes the ${common.countContainers(old)} that are kept. Then they cannot come back.`
        : "Ends the upgrade.",
    rollback: "Roll back",
    rollbackSays: "The old containers run again, the same ones with their data. The new ones are removed.",
    handBack: "The other service hands its containers back, step by step.",
    cancel: "Cancel",
    cancelSays: "Stops here: some containers are new, some are old.",
    continue: "Continue",
    continueSays: "Replaces the other containers too.",
    changes: "What changes",
    old: "old",
    new: "new",
    by: "It is replaced by",
  },
  {
    done: "升级完成：一切正常吗？",
    finish: "完成",
    finishSays: (old: number) => (old ? `删除保留的 ${common.countContainers(old)}，此后无法恢复。` : "结束升级。"),
    rollback: "回滚",
    rollbackSays: "旧容器连同其数据重新运行，新容器将被删除。",
    handBack: "另一个服务会逐步交还容器。",
    cancel: "取消",
    cancelSays: "停在此处：部分容器是新的，部分是旧的。",
    continue: "继续",
    continueSays: "继续替换其余容器。",
    changes: "变更内容",
    old: "旧",
    new: "新",
    by: "它将被替换为",
  },
);

export function UpgradeInProgress({ service }: { service: Service }) {
  const { upgrade, actions } = service;
  if (!upgrade || upgrade.finished) return null;
  const strategy = upgrade.inServiceStrategy;
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const kept = keptOf(service, containers);
  return (
    <section class="turn card" aria-label={words.changes}>
      <header>
        <h2>{service.state === "upgraded" ? words.done : stateWord(service.state)}</h2>
        {strategy ? <Images service={service} /> : <Successor service={service} />}
        {service.transitioningMessage && (
          <span class="soft">
            <Message text={service.transitioningMessage} />
          </span>
        )}
      </header>
      {strategy && (
        <div class="turn-swap">
          <span>{words.old}</span>
          <Fence rows={containers.filter((each) => !isNew(service, each))} />
          <span aria-hidden="true">→</span>
          <span>{words.new}</span>
          <Fence rows={containers.filter((each) => isNew(service, each))} />
        </div>
      )}
      <Ways actions={actions} kept={kept.size} isHandover={!strategy} />
      {strategy && (
        <details>
          <summary>{words.changes}</summary>
          <Diff
            before={settingsOf(strategy.previousLaunchConfig, strategy.previousSecondaryLaunchConfigs)}
            after={settingsOf(strategy.launchConfig, strategy.secondaryLaunchConfigs)}
          />
        </details>
      )}
    </section>
  );
}

interface WaysProps {
  readonly actions: Readonly<Record<string, string>>;
  readonly kept: number;
  /** Whether another service takes over. */
  readonly isHandover?: boolean;
}

/** The ways on from an upgrade of a service, or of all services of a stack: their actions have the same names. */
export function Ways({ actions, kept, isHandover = false }: WaysProps) {
  const [rollBack, rollbackDialog] = useRollback();
  const way = (action: string, name: string, says: string, kind: "main" | "plain" = "plain") => {
    const url = actions[action];
    return url ? (
      <Way name={name} says={says} kind={kind} act={() => (action === "rollback" ? rollBack(url) : post(url))} />
    ) : null;
  };
  return (
    <>
      <ul class="turn-ways">
        {way("finishupgrade", words.finish, words.finishSays(kept), "main")}
        {way("continueupgrade", words.continue, words.continueSays)}
        {way("cancelupgrade", words.cancel, words.cancelSays)}
        {way("rollback", words.rollback, isHandover ? words.handBack : words.rollbackSays)}
      </ul>
      {rollbackDialog}
    </>
  );
}

interface WayProps {
  readonly name: string;
  readonly says: string;
  readonly kind: "main" | "plain";
  readonly act: () => Promise<unknown>;
}

function Way({ name, says, kind, act }: WayProps) {
  return (
    <li>
      <ActionButton act={act} kind={kind}>
        {name}
      </ActionButton>
      <small class="soft">{says}</small>
    </li>
  );
}

/** `nginx:1.30 → nginx:1.31`, if the image changes. */
function Images({ service }: { service: Service }): ComponentChildren {
  const now = imageOf(service.launchConfig);
  const before = imageOf(service.upgrade?.inServiceStrategy?.previousLaunchConfig);
  return <code>{before === now ? now : `${before} → ${now}`}</code>;
}

function Successor({ service }: { service: Service }) {
  const id = service.upgrade?.toServiceStrategy?.toServiceId;
  const successor = store.value?.row("services", id);
  return (
    <span>
      {words.by}{" "}
      <a href={inEnvironment(`apps/stacks/${service.environmentId}/services/${id}`)}>{successor?.name ?? id}</a>
    </span>
  );
}

/** One object with the settings of a service and of its sidekicks, to compare. */
export function settingsOf(
  launch: LaunchConfig | null,
  sidekicks: readonly SecondaryLaunchConfig[] | null,
): Readonly<Record<string, unknown>> {
  return { ...launch, ...Object.fromEntries((sidekicks ?? []).map((each) => [each.name, { ...each, type: null }])) };
}
