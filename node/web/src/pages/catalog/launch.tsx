/** The form that makes a stack of a template's version, or upgrades one to it: questions, plan and button. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Answers, findUnanswered, findUnsigned, type Question, type TemplateVersion } from "../../api/catalog.ts";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, listUrl, projectId, store } from "../../context.ts";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { useDraft } from "../../parts/draft.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { LongForm } from "../../parts/long-form.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { Plan, privilegesOf, usePlan, useSending } from "../stacks/stack-plan.tsx";
import { catalogWords, launched } from "./origin.tsx";
import { isSecret, QuestionField } from "./question.tsx";

const words = speak(
  {
    launch: "Launch",
    upgrade: "Upgrade",
    upgradeTitle: (name: string) => `Upgrade ${name}`,
    name: "Stack name",
    needs: (label: string) => `Still needed: ${label}`,
    unsigned: (token: string, key: string) => `${token} is signed with ${key}: change both, or neither`,
    busy: "Wait until the last upgrade is finished or rolled back",
    notAsked: "The stack has this variable, but this version does not ask for it.",
    once: "Passwords are sealed and not shown again. Copy the generated ones that you need.",
    notKept: "Corral does not keep the answers. Copy the generated passwords that you need.",
    grant: "I trust this template with these privileges",
    needsGrant: "Confirm the privileges first",
    kept: "If the upgrade fails, it is rolled back. You can also roll it back later, among the stack's releases.",
  },
  {
    launch: "启动",
    upgrade: "升级",
    upgradeTitle: (name: string) => `升级 ${name}`,
    name: "应用栈名称",
    needs: (label: string) => `还需要填写：${label}`,
    unsigned: (token: string, key: string) => `${token} 由 ${key} 签名：请同时修改两者，或都不修改`,
    busy: "请等待上一次升级完成或回滚结束",
    notAsked: "应用栈有此变量，但此版本不再询问它。",
    once: "密码会加密保存，不会再次显示。请复制你需要的已生成密码。",
    notKept: "Corral 不保存这些答案。请复制你需要的已生成密码。",
    grant: "我信任此模板并授予这些特权",
    needsGrant: "请先确认特权",
    kept: "升级失败时会自动回滚。之后你也可以在应用栈的发布记录中回滚。",
  },
);

export { words as launchWords };

export interface LaunchProps {
  readonly version: TemplateVersion;
  /** False while another version is read. */
  readonly isCurrent: boolean;
  readonly stack: Environment | undefined;
  readonly about: ComponentChildren;
  readonly choice: ComponentChildren;
}

/** Return a name that no stack has yet. */
function freeName(folder: string): string {
  const taken = new Set(store.value?.rows("environments").map((each) => each.name?.toLowerCase()));
  const base =
    folder
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join("-")
      .slice(0, 50) ?? "app";
  let name = base;
  for (let number = 2; taken.has(name); number++) name = `${base}-${number}`;
  return name;
}

/** The questions with their answers: typed, else kept, else the default.  Passwords are no part of the draft. */
export function useAnswers(version: TemplateVersion, stack: Environment | undefined) {
  const first = { name: freeName(version.folderName), typed: {} as Answers };
  const draft = useDraft(`${projectId.value}/catalog/${version.catalogId}/${version.folderName}/${stack?.id}`, first);
  const [passwords, setPasswords] = useState<Answers>({});
  const kept = stack?.environment ?? {};
  // Other members can set a stack's variables, so all that are sent again are shown.
  const others = Object.keys(kept)
    .filter((name) => !version.questions.some((each) => each.variable === name))
    .map((variable) => ({ variable, label: variable, description: words.notAsked, type: "string", default: "" }));
  const questions: readonly Question[] = [...version.questions, ...others];
  const given = new Map(Object.entries({ ...kept, ...draft.value.typed, ...passwords }));
  const answerOf = (each: Question) =>
    (given.get(each.variable) ?? each.default) || (each.type === "boolean" ? "false" : "");
  const answers: Answers = Object.fromEntries(questions.map((each) => [each.variable, answerOf(each)]));
  const answer = (question: Question, text: string) => {
    const patch = { [question.variable]: text };
    if (isSecret(question, kept[question.variable])) setPasswords({ ...passwords, ...patch });
    else draft.change({ typed: { ...draft.value.typed, ...patch } });
  };
  const drop = () => {
    draft.drop();
    setPasswords({});
  };
  return { draft: { ...draft, drop }, questions, answers, answer };
}

export function findLack(name: string, questions: readonly Question[], answers: Answers): string | null {
  const [open, token] = [findUnanswered(questions, answers), findUnsigned(questions, answers)];
  if (!name || open) return words.needs(open?.label ?? words.name);
  return token ? words.unsigned(token.variable, token.signedWith ?? "") : null;
}

export function LaunchForm({ version, isCurrent, stack, about, choice }: LaunchProps) {
  const { draft, questions, answers, answer } = useAnswers(version, stack);
  const [abandonData, setAbandonData] = useState<readonly string[]>([]);
  const [granted, setGranted] = useState("");
  const name = stack?.name ?? draft.value.name.trim();
  const body = {
    dockerCompose: version.files["docker-compose.yml"],
    rancherCompose: version.files["rancher-compose.yml"],
    externalId: version.externalId,
    environment: answers,
    releaseKey: "catalog",
    ...(stack ? { abandonData } : { name, startOnCreate: true }),
  };
  const url = stack ? stack.actions["upgrade"] : listUrl("environments");
  const lack = !url ? words.busy : !isCurrent ? common.loading : findLack(name, questions, answers);
  const planned = usePlan(lack ? undefined : url, body);
  const passwords = questions.filter(
    (each) => each.type === "password" && each.generated && answers[each.variable] === each.default,
  );
  const action = useSending(body, async () => {
    const made = await planned.apply<Environment>();
    if (!made) return;
    draft.drop();
    launched.value = { stackId: made.id, passwords };
    go(inEnvironment(`apps/stacks/${made.id}`));
  });
  // The tick holds for these privileges, and for no others.
  const privileges = privilegesOf(planned.plan).join("\n");
  const grant = (
    <Flag label={words.grant} value={granted === privileges} onChange={(isOn) => setGranted(isOn ? privileges : "")} />
  );
  const error = action[1] ?? planned.error;
  return (
    <LongForm
      title={stack ? words.upgradeTitle(name) : version.name}
      parent={
        stack
          ? { href: inEnvironment(`apps/stacks/${stack.id}`), label: name }
          : { href: inEnvironment("catalog"), label: catalogWords.catalog }
      }
      verb={stack ? words.upgrade : words.launch}
      action={action}
      why={lack ?? planned.why ?? (privileges && granted !== privileges ? words.needsGrant : null)}
      draft={draft}
      aside={
        <>
          <Plan planned={planned} said={action[1]} grant={grant} warnings={version.warnings} stackName={name} />
          <AbandonData error={planned.error} value={abandonData} onChange={setAbandonData} />
          {stack && <p class="soft">{words.kept}</p>}
        </>
      }
    >
      {about}
      <div class="fields">
        {!stack && (
          <TextField
            label={words.name}
            name="name"
            error={error}
            value={draft.value.name}
            onChange={(name) => draft.change({ name })}
          />
        )}
        {choice}
      </div>
      {questions.map((each, at) => (
        <QuestionField
          key={`${at} ${each.variable}`}
          question={each}
          value={answers[each.variable] ?? ""}
          kept={stack?.environment?.[each.variable]}
          error={error}
          onChange={(text) => answer(each, text)}
        />
      ))}
      {passwords.length > 0 && <p class="note">{words.once}</p>}
    </LongForm>
  );
}
