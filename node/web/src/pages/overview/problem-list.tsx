/** The answer to "is all well?": the problems by their cause, or that there are none, or that nobody knows. */

import { ChevronRight, CircleCheck, CircleDashed, CirclePause, type IconNode } from "lucide";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Problem } from "../../api/types.ts";
import { clock, inEnvironment, isAdmin, orchestration, store } from "../../context.ts";
import { Icon } from "../../parts/icon.tsx";
import { Message } from "../../parts/message.tsx";
import { byCause, certainty, headlineOf, notices, problems } from "../../parts/problem-feed.ts";
import { problemWords, Severity } from "../../parts/problem-strip.tsx";
import { Remedies } from "../../parts/remedy.tsx";
import { count, formatAgo, formatTime, localTimes, speak } from "../../words/index.ts";
import { type Alerting, alertWords, Silence, silencedUntil, useAlerting } from "./silences.tsx";

const words = speak(
  {
    well: "All is well",
    wellWhy: "Nothing in this environment needs your attention.",
    drained: "Stopped by a drain",
    drainedWhy: "Nothing has failed, but not everything runs. See the notices below.",
    asking: "Checking…",
    unknown: "Status unknown",
    unknownWhy: "This host cannot say now what is wrong. The page keeps asking.",
    old: "This list may be out of date.",
    began: (ago: string) => `began ${ago}`,
    affects: "Affects",
    advice: "Try",
    effects: (n: number) => count(n, "consequence"),
    why: "Detail",
    notices: (n: number) => count(n, "notice"),
    setUp: "Set up alerts",
    silenced: (time: string) => `Silenced until ${time}`,
  },
  {
    well: "一切正常",
    wellWhy: "此环境没有需要处理的问题。",
    drained: "已因排空而停止",
    drainedWhy: "没有故障，但并非一切都在运行。请查看下方的提示。",
    asking: "检查中…",
    unknown: "状态未知",
    unknownWhy: "此主机目前无法判断是否有问题。页面会继续询问。",
    old: "此列表可能已过时。",
    began: (ago: string) => `始于${ago}`,
    affects: "影响",
    advice: "建议",
    effects: (n: number) => `由此引起 ${n} 个问题`,
    why: "详情",
    notices: (n: number) => `${n} 条提示`,
    setUp: "设置告警",
    silenced: (time: string) => `静默至 ${time}`,
  },
);

/** More effects than these are folded. */
const FEW = 3;

/** What a drain keeps stopped is planned, so it is no problem; but all is not well. */
const drained = () => notices.value.filter((row) => row.kind === "drained");

export function ProblemList() {
  const groups = byCause(problems.value);
  const alerting = useAlerting();
  if (groups.length === 0) {
    if (certainty.value === "current" && drained().length > 0)
      return <Verdict icon={CirclePause} title={words.drained} says={words.drainedWhy} />;
    if (certainty.value === "current")
      return (
        <Verdict icon={CircleCheck} title={words.well} says={words.wellWhy}>
          <Untold {...alerting} />
        </Verdict>
      );
    if (certainty.value === "asking") return <Verdict icon={CircleDashed} title={words.asking} says="" />;
    return <Verdict icon={CircleDashed} title={words.unknown} says={words.unknownWhy} />;
  }
  return (
    <section class="card panel" aria-label={problemWords.title}>
      <header>
        <h2>{problemWords.count(groups.length)}</h2>
        {certainty.value === "failed" && <span class="soft">{words.old}</span>}
        <Untold {...alerting} />
      </header>
      <ul>
        {groups.map(([cause, effects]) => (
          <li key={cause.id} class="problem-group">
            <Severity of={[cause, ...effects]} />
            <Cause row={cause} effects={effects} alerting={alerting} />
          </li>
        ))}
      </ul>
    </section>
  );
}

/** The notices, folded unless something is stopped. */
export function NoticeList() {
  if (notices.value.length === 0) return null;
  return (
    <details open={drained().length > 0}>
      <summary class="soft">{words.notices(notices.value.length)}</summary>
      <ul class="stack">
        {notices.value.map((row) => (
          <li key={row.id} class="notice">
            <Linked row={row} text={row.what} />
            {row.remedies.length === 0 && (
              <p class="soft">
                <Message text={row.advice ?? ""} />
              </p>
            )}
            <Remedies of={row.remedies} />
          </li>
        ))}
      </ul>
    </details>
  );
}

function Verdict({
  icon,
  title,
  says,
  children,
}: {
  icon: IconNode;
  title: string;
  says: string;
  children?: ComponentChildren;
}) {
  return (
    <div class={`card verdict ${icon === CircleCheck ? "is-well" : ""}`} role="status">
      <Icon of={icon} />
      <h2>{title}</h2>
      <p class="soft">{says}</p>
      {children}
    </div>
  );
}

const Untold = ({ receivers, mayChange }: Alerting) =>
  mayChange && receivers?.length === 0 ? (
    <a class="untold" href={inEnvironment("alerts")}>
      {words.setUp}
    </a>
  ) : null;

function Silencing({ row, alerting }: { row: Problem; alerting: Alerting }) {
  const [isAsking, setAsking] = useState(false);
  const until = silencedUntil(row, alerting.silences);
  if (until)
    return (
      <a href={inEnvironment("alerts")}>{words.silenced(localTimes(new Date(until).toISOString(), clock.value))}</a>
    );
  if (!alerting.mayChange || !alerting.receivers?.length) return null;
  const close = () => {
    setAsking(false);
    alerting.reload();
  };
  return (
    <>
      <button type="button" class="link" onClick={() => setAsking(true)}>
        {alertWords.silence}…
      </button>
      {isAsking && <Silence problem={row} onClose={close} />}
    </>
  );
}

function Cause({ row, effects, alerting }: { row: Problem; effects: readonly Problem[]; alerting: Alerting }) {
  const [headline, why] = headlineOf(row);
  const facts = [
    [words.why, why],
    [words.affects, row.affects.join(", ")],
    [words.advice, row.advice],
  ];
  return (
    <>
      <h3>
        <Linked row={row} text={headline} />
      </h3>
      <div class="line problem-facts">
        {row.sinceTS ? <Since at={row.sinceTS} /> : null}
        <Silencing row={row} alerting={alerting} />
      </div>
      <dl>
        {facts.flatMap(([name, text]) =>
          text
            ? [
                <dt key={name}>{name}</dt>,
                <dd key={`${name}:`}>
                  <Message text={text} />
                </dd>,
              ]
            : [],
        )}
      </dl>
      <Remedies of={row.remedies} />
      {effects.length > 0 && <Effects rows={effects} />}
    </>
  );
}

function Effects({ rows }: { rows: readonly Problem[] }) {
  return (
    <details open={rows.length <= FEW}>
      <summary class="soft">{words.effects(rows.length)}</summary>
      <ul class="problem-effects">
        {rows.map((row) => (
          <li key={row.id}>
            <Severity of={[row]} />
            <span>
              <Linked row={row} text={row.what} />
            </span>
          </li>
        ))}
      </ul>
    </details>
  );
}

const Since = ({ at }: { at: number }) => (
  <time class="soft" dateTime={new Date(at).toISOString()} title={formatTime(at)}>
    {words.began(formatAgo(at, Math.max(clock.value, at + 1000)))}
  </time>
);

function Linked({ row, text }: { row: Problem; text: string }) {
  const href = pageOf(row);
  if (!href) return <Message text={text} />;
  return (
    <a class="problem-link" href={href}>
      <Message text={text} />
      <Icon of={ChevronRight} />
    </a>
  );
}

/** Return the address of the page on which a problem can be looked into, if the caller has one. */
function pageOf({ kind, subjectType, subjectId, subjectName, accountId }: Problem): string | undefined {
  const known = store.value;
  if (accountId === null) return isAdmin() ? "/admin/cluster" : undefined;
  const ofService = (id: string | null | undefined) => {
    const service = known?.row("services", id);
    return service && `apps/stacks/${service.environmentId}/services/${service.id}`;
  };
  const pages: Record<string, () => string | undefined> = {
    service: () => ofService(subjectId),
    domain: () => ofService(known?.rows("domains").find((each) => each.name === subjectName)?.serviceId),
    environment: () => `apps/stacks/${subjectId}`,
    host: () => `infra/hosts/${subjectId}`,
    container: () => `infra/containers/${subjectId}`,
    certificate: () => "infra/certificates",
    machine: () => "infra/hosts",
    project: () => (kind === "orchestrator" ? (orchestration.value ?? undefined) : undefined),
  };
  const path = pages[subjectType]?.();
  return path && inEnvironment(path);
}
