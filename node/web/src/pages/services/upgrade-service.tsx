/** Gives a service another image or other settings.  Says what changes, and what becomes of the old containers. */
import { useEffect, useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { amountOf } from "../../api/numbers.ts";
import { imageOf, isBalancer, openUpgrade, runsContainers } from "../../api/services.ts";
import type { Service } from "../../api/types.ts";
import { store } from "../../context.ts";
import { type Changes, type Config, configOf, isSame, rebased } from "../../launch/form.ts";
import { whatIsMissing } from "../../launch/missing.ts";
import { splitImage } from "../../launch/names.ts";
import { Unit } from "../../launch/unit.tsx";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { useAction } from "../../parts/action.tsx";
import { Conflict, conflictWords } from "../../parts/conflict.tsx";
import { Diff } from "../../parts/diff.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { State } from "../../parts/state.tsx";
import { go, type PageProps } from "../../router.ts";
import { speak } from "../../words/index.ts";
import { servicePath } from "./service-menu.tsx";

const words = speak(
  {
    title: "Upgrade",
    gone: "This service is not there any more.",
    notNow: "It can be upgraded when what goes on now is over.",
    back: "Back to the service",
    nothing: "Nothing changes yet",
    tagOnly: (old: string, now: string) => `Of the image, only the tag changes: ${old} → ${now}`,
    now: "Now",
    after: "After",
    kept: "The old containers are stopped and kept until you choose Finish. Until then, Roll back starts them again.",
    again: (image: string) => `This takes the place of the unfinished upgrade. Roll back still leads to ${image}.`,
    stopped: "The service is stopped: it takes the new settings at once, and nothing is kept for a rollback.",
    balancer:
      "A balancer runs an image with “haproxy” in its name, or else that of the setting lb.image. Its hosts set the command and the health check.",
    how: "How",
    batchSize: "Batch size",
    interval: "Seconds between batches",
    startFirst: "Start each new container before the old one stops",
    stopsFirst:
      "Containers that write to a volume or folder stop first all the same, unless they have the label corral.start_first=always.",
    portsKept: "The old containers keep their ports until Finish: each new one then needs a host without an old one.",
    rollBack: "Roll back by itself after … seconds",
    rollBackHint: "If new containers do not run, or are not healthy; empty: never",
    monitor: "Monitor each batch for … seconds",
    monitorHint: "New containers must keep running for so long before the upgrade goes on or ends",
  },
  {
    title: "升级",
    gone: "该服务已不存在。",
    notNow: "当前操作结束之后才能升级。",
    back: "返回服务",
    nothing: "尚无变更",
    tagOnly: (old: string, now: string) => `镜像只有标签变化：${old} → ${now}`,
    now: "当前",
    after: "之后",
    kept: "旧容器会停止并保留，直到选择“完成”。在此之前可以回滚，重新启动旧容器。",
    again: (image: string) => `本次升级将取代尚未完成的升级。回滚仍会回到 ${image}。`,
    stopped: "服务已停止：新设置立即生效，不保留用于回滚的容器。",
    balancer: "负载均衡器只运行名称中含有“haproxy”的镜像，否则使用设置 lb.image 中的镜像。命令和健康检查由主机设定。",
    how: "方式",
    batchSize: "每批容器数",
    interval: "批次间隔（秒）",
    startFirst: "先启动新容器，再停止旧容器",
    stopsFirst: "会写入卷或目录的容器仍会先停止，除非带有标签 corral.start_first=always。",
    portsKept: "旧容器在“完成”之前会占用端口：每个新容器都需要一台没有旧容器的主机。",
    rollBack: "多少秒后自动回滚",
    rollBackHint: "当新容器未运行或不健康时；不填则不自动回滚",
    monitor: "每批观察多少秒",
    monitorHint: "新容器须持续运行这么久，升级才会继续或结束",
  },
);

type NamedConfig = Config & { name?: string };

interface Draft {
  /** The service's version when the first change was made. */
  readonly base: { readonly number: number | null; readonly configs: readonly NamedConfig[] } | null;
  /** Of each container of a unit; the first is that of the service. */
  readonly changes: readonly Changes[];
  readonly batchSize: string;
  readonly interval: string;
  readonly startFirst: boolean;
  readonly rollBackAfter: string;
  readonly monitor: string;
}

const EMPTY: Draft = {
  base: null,
  changes: [],
  batchSize: "1",
  interval: "2",
  startFirst: false,
  rollBackAfter: "",
  monitor: "",
};

export default function UpgradeService({ params }: PageProps) {
  const type = store.value?.row("services", params["serviceId"])?.type ?? "service";
  return (
    <Known type={type} lists={["services"]}>
      {() => <Upgrade id={params["serviceId"] ?? ""} />}
    </Known>
  );
}

function Upgrade({ id }: { id: string }) {
  const service = store.value?.row("services", id);
  if (!service || !runsContainers(service)) return <p class="empty">{words.gone}</p>;
  if (service.actions["upgrade"]) return <Form key={service.id} service={service} />;
  return (
    <div class="empty">
      <h2>{service.name}</h2>
      <p>
        <State row={service} says />
      </p>
      <p>{words.notNow}</p>
      <a href={servicePath(service)}>{words.back}</a>
    </div>
  );
}

/** Return the launchConfigs of a unit: the service's own, and those of its sidekicks. */
function configsOf(service: Service): readonly NamedConfig[] {
  return [service.launchConfig, ...(service.secondaryLaunchConfigs ?? [])] as unknown as readonly Config[];
}

/** For the comparison: the service's own fields, and below them those of its sidekicks by name. */
function compared(configs: readonly NamedConfig[]): object {
  const [own, ...sidekicks] = configs.map(({ imageUuid: image, type: _, version: _version, ...rest }) => ({
    image,
    ...rest,
  }));
  return { ...own, ...Object.fromEntries(sidekicks.map(({ name, ...rest }) => [name, rest])) };
}

/** Return the draft's changes for the launchConfigs that the service has now, in which sidekicks may have moved. */
function changesFor(current: readonly NamedConfig[], began: readonly NamedConfig[], changes: readonly Changes[]) {
  return current.map((config) => {
    const at = began.findIndex((each) => each.name === config.name);
    return rebased(began[at] ?? config, changes[at] ?? {}, config);
  });
}

const millis = (seconds: string): number | string => amountOf(seconds, 1000);

function Form({ service }: { service: Service }) {
  const draft = useDraft(`${service.accountId}/upgrade/${service.id}`, EMPTY);
  const { value, change } = draft;
  const current = { number: service.launchVersion, configs: configsOf(service) };
  const isOutdated = !!value.base && !isSame(compared(value.base.configs), compared(current.configs));
  const base = (isOutdated && value.base) || current;
  const { configs } = base;
  const merge = () => change({ base: current, changes: changesFor(current.configs, configs, value.changes) });
  const wanted = configs.map((config, at) => configOf(config, value.changes[at] ?? {}));
  const [launchConfig, ...secondaryLaunchConfigs] = wanted;
  const [abandonData, setAbandonData] = useState<readonly string[]>([]);
  const action = useAction(async () => {
    const inServiceStrategy = {
      launchConfig,
      secondaryLaunchConfigs,
      ifLaunchVersion: base.number,
      batchSize: amountOf(value.batchSize),
      intervalMillis: millis(value.interval),
      startFirst: value.startFirst,
      abandonData,
      ...(value.rollBackAfter.trim() && { rollbackAfterMillis: millis(value.rollBackAfter) }),
      ...(value.monitor.trim() && { monitorMillis: millis(value.monitor) }),
    };
    await post(service.actions["upgrade"] ?? "", { inServiceStrategy });
    draft.drop();
    go(servicePath(service));
  });
  const [, error, , forgetError] = action;
  // The difference says more than the refusal.
  useEffect(forgetError, [isOutdated]);
  const previous = openUpgrade(service)?.inServiceStrategy?.previousLaunchConfig;
  const isSameAsNow = wanted.every((config, at) => isSame(config, configs[at]));
  const parts = configs.map((config, at) => ({
    name: config.name ?? service.name ?? "",
    config,
    changes: value.changes[at] ?? {},
  }));
  return (
    <LongForm
      title={words.title}
      parent={{ href: servicePath(service), label: service.name ?? service.id }}
      verb={words.title}
      action={action}
      why={isOutdated ? conflictWords.waits : isSameAsNow ? words.nothing : whatIsMissing(parts)}
      draft={draft}
      aside={
        <>
          {isOutdated && <Conflict began={compared(configs)} now={compared(current.configs)} onMerge={merge} />}
          {!isSameAsNow && !isOutdated && (
            <Diff before={compared(configs)} after={compared(wanted)} heads={[words.now, words.after]} />
          )}
          <TagNote old={imageOf(service.launchConfig)} now={String(launchConfig?.["imageUuid"] ?? "")} />
          <p class="soft">{service.state === "inactive" ? words.stopped : words.kept}</p>
          {isBalancer(service) && <p class="note">{words.balancer}</p>}
          {previous && <p class="soft">{words.again(imageOf(previous))}</p>}
          {service.state !== "inactive" && <How service={service} value={value} change={change} error={error} />}
          <AbandonData error={error} value={abandonData} onChange={setAbandonData} />
        </>
      }
    >
      <Unit
        isFixed
        parts={parts}
        onChange={(next) => change({ base, changes: next.map((each) => each.changes) })}
        error={error}
      />
    </LongForm>
  );
}

function TagNote({ old, now }: { old: string; now: string }) {
  const [name, tag] = splitImage(old);
  const [newName, newTag] = splitImage(now.replace(/^docker:/, ""));
  return name === newName && tag !== newTag ? <p>{words.tagOnly(tag, newTag)}</p> : null;
}

interface HowProps {
  readonly service: Service;
  readonly value: Draft;
  readonly change: (patch: Partial<Draft>) => void;
  readonly error: Error | null;
}

function How({ service, value, change, error }: HowProps) {
  const hasPorts = (service.publicEndpoints ?? []).length > 0;
  const hasVolumes = [...(service.anonymousVolumes ?? []), ...(service.launchConfig?.dataVolumes ?? [])].length > 0;
  const hint = [hasVolumes && words.stopsFirst, hasPorts && words.portsKept].filter(Boolean).join(" ");
  return (
    <fieldset class="stack">
      <legend class="heard">{words.how}</legend>
      <div class="fields">
        <TextField
          label={words.batchSize}
          name="batchSize"
          type="number"
          error={error}
          value={value.batchSize}
          onChange={(batchSize) => change({ batchSize })}
        />
        <TextField
          label={words.interval}
          name="intervalMillis"
          type="number"
          error={error}
          value={value.interval}
          onChange={(interval) => change({ interval })}
        />
      </div>
      {!service.retainIp && (
        <Flag
          label={words.startFirst}
          name="startFirst"
          error={error}
          {...(value.startFirst && hint !== "" && { hint })}
          value={value.startFirst}
          onChange={(startFirst) => change({ startFirst })}
        />
      )}
      <TextField
        label={words.rollBack}
        name="rollbackAfterMillis"
        type="number"
        error={error}
        hint={words.rollBackHint}
        value={value.rollBackAfter}
        onChange={(rollBackAfter) => change({ rollBackAfter })}
      />
      <TextField
        label={words.monitor}
        name="monitorMillis"
        type="number"
        error={error}
        hint={words.monitorHint}
        value={value.monitor}
        onChange={(monitor) => change({ monitor })}
      />
    </fieldset>
  );
}
