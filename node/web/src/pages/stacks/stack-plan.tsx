/** What compose files would do to a stack.  The cluster works it out, and then makes exactly these changes or none. */

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError, post } from "../../api/client.ts";
import { planText } from "../../api/differences.ts";
import type { StackPlan } from "../../api/types.ts";
import { isReadOnly } from "../../context.ts";
import { useAction } from "../../parts/action.tsx";
import { DiffTable } from "../../parts/diff.tsx";
import { Message } from "../../parts/message.tsx";
import { count, speak } from "../../words/index.ts";

const words = speak(
  {
    plan: "Plan",
    privileges: "Privileges on your hosts",
    privilegesWhy: "With these, a container can reach beyond itself, and may take over its host.",
    secret: (name: string) => `It can read the secret ${name}.`,
    waits: "Reading the files…",
    add: "new",
    upgrade: "new containers",
    update: "same containers",
    containers: (n: number) => count(n, "container"),
    none: (names: string) => `No change: ${names}`,
    unnamed: (names: string) => `Not in the files, and left as they are: ${names}`,
    unplaced: (why: string) => `It will wait: ${why}`,
    warnings: (n: number) => `In the files, but without effect (${n})`,
  },
  {
    plan: "计划",
    privileges: "主机上的特权",
    privilegesWhy: "有了这些特权，容器可以访问自身之外的资源，甚至可能控制所在的主机。",
    secret: (name: string) => `它可以读取密文 ${name}。`,
    waits: "正在读取文件…",
    add: "新增",
    upgrade: "更换容器",
    update: "容器不变",
    containers: (n: number) => `${n} 个容器`,
    none: (names: string) => `没有变化：${names}`,
    unnamed: (names: string) => `不在文件中，保持不变：${names}`,
    unplaced: (why: string) => `它将等待：${why}`,
    warnings: (n: number) => `文件中有 ${n} 处不起作用`,
  },
);

interface PlannedService {
  readonly name: string;
  readonly scale: number | null;
  readonly change: "add" | "upgrade" | "update" | "none" | "unnamed";
  readonly privileges: readonly string[];
  readonly secrets: readonly string[];
  readonly differences: readonly { readonly field: string; readonly old: unknown; readonly new: unknown }[];
}

interface Answer {
  /** The request that it is for. */
  readonly asked: string;
  readonly plan: StackPlan | null;
  readonly error: Error | null;
}

export interface Planned extends Omit<Answer, "asked"> {
  /** Why the button waits: the plan is that of an earlier text. */
  readonly why: string | null;
  /** Make the changes of the plan.  Without a plan, ask for one and return null; throws what is wrong with the files. */
  readonly apply: <T>() => Promise<T | null>;
}

/** After the last key. */
const PAUSE = 400;

const withQuery = (url: string, query: string): string => `${url}${url.includes("?") ? "&" : "?"}${query}`;

/** Ask for the plan of a POST while it is typed, and again when `version` is another one.  No `url`: no plan. */
export function usePlan(url: string | undefined, body: object, version = ""): Planned {
  const [answer, setAnswer] = useState<Answer>({ asked: "", plan: null, error: null });
  const [failures, setFailures] = useState(0);
  const asked = url ? JSON.stringify([url, body, failures]) : "";
  const ask = () => post<StackPlan>(withQuery(url ?? "", "dryRun=true"), body);
  useEffect(() => {
    if (!asked) return;
    let isWanted = true;
    const show = (plan: StackPlan | null, error: Error | null) => isWanted && setAnswer({ asked, plan, error });
    const timer = setTimeout(() => {
      ask().then(
        (plan) => show(plan, null),
        (error: Error) => show(null, error),
      );
    }, PAUSE);
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [asked, version, isReadOnly.value]);
  const apply = async <T,>() => {
    if (!answer.plan) {
      setAnswer({ asked, plan: await ask(), error: null });
      return null;
    }
    try {
      return await post<T>(withQuery(url ?? "", `ifPlan=${answer.plan.digest}`), body);
    } catch (error) {
      if (error instanceof ApiError && error.status === 412) setFailures(failures + 1);
      throw error;
    }
  };
  if (!asked) return { plan: null, error: null, why: null, apply };
  return { ...answer, why: answer.asked === asked ? null : words.waits, apply };
}

/** An action whose error goes when `body` changes: from then on the plan says what is wrong. */
export function useSending(body: object, act: () => Promise<void>): ReturnType<typeof useAction> {
  const [isAsked, error, run, forget] = useAction(act);
  const sent = useRef("");
  const text = JSON.stringify(body);
  if (sent.current !== text) sent.current = "";
  const send = () => {
    sent.current = text;
    return run();
  };
  return [isAsked, sent.current ? error : null, send, forget];
}

/** Return what the services of the files may do on hosts, each as `SERVICE: WHAT`. */
export const privilegesOf = (plan: StackPlan | null): readonly string[] =>
  ((plan?.services ?? []) as readonly PlannedService[])
    .filter((each) => each.change !== "unnamed")
    .flatMap((each) => each.privileges.map((text) => `${each.name}: ${text}`));

function Privileges({ texts, children }: { texts: readonly string[]; children: ComponentChildren }) {
  if (texts.length === 0) return null;
  return (
    <section class="problem plan-privileges" aria-label={words.privileges}>
      <h3>{words.privileges}</h3>
      <p>{words.privilegesWhy}</p>
      <ul class="mono">
        {texts.map((text) => (
          <li key={text}>
            <Message text={text} />
          </li>
        ))}
      </ul>
      {children}
    </section>
  );
}

interface PlanProps {
  readonly planned: Planned;
  /** An error that the form shows already. */
  readonly said: Error | null;
  /** Below the privileges: the input that grants them. */
  readonly grant?: ComponentChildren;
  /** Besides those of the plan. */
  readonly warnings?: readonly string[];
  /** The secrets that begin with it are the stack's own passwords, and are not listed. */
  readonly stackName?: string;
}

export function Plan({ planned, said, grant, warnings = [], stackName }: PlanProps) {
  const { plan, error, why } = planned;
  if (!plan)
    return error && error.message !== said?.message ? (
      <p class="plan bad">
        <Message text={error.message} />
      </p>
    ) : null;
  const services = plan.services as readonly PlannedService[];
  const unplaced = plan.unplaced as readonly { readonly name: string; readonly why: string }[];
  const ignored = [...new Set([...warnings, ...plan.warnings])];
  const rest = (change: "none" | "unnamed") => {
    const names = services.filter((each) => each.change === change).map((each) => each.name);
    return names.length > 0 && <p class="soft">{words[change](names.join(", "))}</p>;
  };
  return (
    <section class="plan stack" aria-label={words.plan} aria-busy={why !== null}>
      <Privileges texts={privilegesOf(plan)}>{grant}</Privileges>
      {services.map((each) => (
        <Service
          key={each.name}
          stackName={stackName}
          service={each}
          why={unplaced.find((one) => one.name === each.name)?.why}
        />
      ))}
      {rest("none")}
      {rest("unnamed")}
      {ignored.length > 0 && (
        <details>
          <summary>{words.warnings(ignored.length)}</summary>
          {ignored.map((text) => (
            <p key={text} class="soft">
              <Message text={text} />
            </p>
          ))}
        </details>
      )}
    </section>
  );
}

interface ServiceProps {
  readonly service: PlannedService;
  readonly why: string | undefined;
  readonly stackName: string | undefined;
}

function Service({ service, why, stackName }: ServiceProps) {
  const { name, scale, change, differences } = service;
  if (change === "none" || change === "unnamed") return null;
  const found = differences.map((each) => ({
    field: each.field,
    before: planText(each.old),
    after: planText(each.new),
  }));
  return (
    <div class={`plan-service is-${change}`}>
      <h3>
        <span aria-hidden="true">{change === "add" ? "+" : "~"}</span>
        {name}
        <small class="soft">
          {words[change]}
          {change === "add" && scale !== null && `, ${words.containers(scale)}`}
        </small>
      </h3>
      {change === "add" ? (
        found.map((each) => (
          <p key={each.field} class="soft">
            {each.field} <code>{each.after?.replaceAll("\n", ", ")}</code>
          </p>
        ))
      ) : (
        <DiffTable found={found} />
      )}
      {service.secrets
        .filter((each) => !each.startsWith(`${stackName}.`))
        .map((each) => (
          <p key={each}>{words.secret(each)}</p>
        ))}
      {why && (
        <p class="bad">
          <Message text={words.unplaced(why)} />
        </p>
      )}
    </div>
  );
}
