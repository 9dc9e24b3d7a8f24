/** The form that makes a stack of a template's version, or upgrades one to it: questions, plan and button. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Answers, findUnanswered, findUnsigned, type Question, type TemplateVersion } from "../../api/catalog.ts";
import { ApiError } from "../../api/client.ts";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, listUrl, projectId, store } from "../../context.ts";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { useDraft } from "../../parts/draft.ts";
import { isShownAtField } from "../../parts/field-errors.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag, readPairs } from "../../parts/inputs.tsx";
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
    again: (label: string) => `Type again, since a reload keeps no passwords: ${label}`,
    earlier: (name: string) =>
      `A deleted stack ${name} has left data, which needs the passwords it had. To begin without that data, choose another name, or delete its volumes.`,
    takeEarlier: "Use its data and passwords",
    decide: "Decide about the earlier data first",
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
    again: (label: string) => `刷新页面不会保留密码，请重新输入：${label}`,
    earlier: (name: string) =>
      `已删除的应用栈 ${name} 留下了数据，需要使用原来的密码。如不需要这些数据，请换一个名称，或删除它的卷。`,
    takeEarlier: "沿用它的数据和密码",
    decide: "请先决定如何处理原有数据",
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

/** What the tab keeps of the form.  It has no passwords. */
interface Draft {
  readonly name: string;
  readonly typed: Answers;
  /** The variables for which a password was typed: after a reload it must be typed again. */
  readonly ownPasswords: readonly string[];
  /** References to the passwords that a deleted stack of this name has left. */
  readonly earlier: { readonly name: string; readonly answers: Answers } | null;
}

/** The questions with their answers: typed, else kept, else the default. */
export function useAnswers(version: TemplateVersion, stack: Environment | undefined) {
  const first: Draft = { name: freeName(version.folderName), typed: {}, ownPasswords: [], earlier: null };
  const draft = useDraft(`${projectId.value}/catalog/${version.catalogId}/${version.folderName}/${stack?.id}`, first);
  const { name, typed, ownPasswords, earlier } = draft.value;
  const [passwords, setPasswords] = useState<Answers>({});
  const kept = stack?.environment ?? (earlier?.name === name.trim() ? earlier.answers : {});
  // Other members can set a stack's variables, so all that are sent again are shown.
  const others = Object.keys(stack?.environment ?? {})
    .filter((name) => !version.questions.some((each) => each.variable === name))
    .map((variable) => ({ variable, label: variable, description: words.notAsked, type: "string", default: "" }));
  const questions: readonly Question[] = [...version.questions, ...others];
  const lost = questions.filter(({ variable }) => ownPasswords.includes(variable) && !(variable in passwords));
  const given = new Map(Object.entries({ ...kept, ...typed, ...passwords }));
  for (const each of lost) given.set(each.variable, "");
  const answerOf = (each: Question) =>
    (given.get(each.variable) ?? each.default) || (each.type === "boolean" ? "false" : "");
  const answers: Answers = Object.fromEntries(questions.map((each) => [each.variable, answerOf(each)]));
  const answer = (question: Question, text: string) => {
    const { variable } = question;
    if (!isSecret(question, kept[variable])) return draft.change({ typed: { ...typed, [variable]: text } });
    setPasswords({ ...passwords, [variable]: text });
    const rest = ownPasswords.filter((each) => each !== variable);
    draft.change({ ownPasswords: text === kept[variable] ? rest : [...rest, variable] });
  };
  const takeEarlier = (answers: Answers) => {
    setPasswords(Object.fromEntries(Object.entries(passwords).filter(([variable]) => !(variable in answers))));
    draft.change({
      earlier: { name: name.trim(), answers: { ...kept, ...answers } },
      ownPasswords: ownPasswords.filter((variable) => !(variable in answers)),
    });
  };
  const drop = () => {
    draft.drop();
    setPasswords({});
  };
  const lack = lost[0] ? words.again(lost[0].label) : findLack(stack?.name ?? name.trim(), questions, answers);
  return { draft: { ...draft, drop }, questions, answers, kept, lack, answer, takeEarlier };
}

function findLack(name: string, questions: readonly Question[], answers: Answers): string | null {
  const [open, token] = [findUnanswered(questions, answers), findUnsigned(questions, answers)];
  if (!name || open) return words.needs(open?.label ?? words.name);
  return token ? words.unsigned(token.variable, token.signedWith ?? "") : null;
}

/** Return the answers that fit the data of a deleted stack, if the plan was refused for want of them. */
function earlierAnswers(error: Error | null): Answers | null {
  const lines = error instanceof ApiError ? error.keptAnswers : [];
  return lines.length > 0 ? Object.fromEntries(readPairs(lines.join("\n"))) : null;
}

/** Offers the passwords of a deleted stack, whose data the new one would find. */
function EarlierData({ name, onTake }: { name: string; onTake: () => void }) {
  return (
    <div class="note stack" role="alert">
      <p>{words.earlier(name)}</p>
      <div>
        <button type="button" class="button" onClick={onTake}>
          {words.takeEarlier}
        </button>
      </div>
    </div>
  );
}

export function LaunchForm({ version, isCurrent, stack, about, choice }: LaunchProps) {
  const { draft, questions, answers, kept, lack: unanswered, answer, takeEarlier } = useAnswers(version, stack);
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
  const lack = !url ? words.busy : !isCurrent ? common.loading : unanswered;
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
  const earlier = earlierAnswers(planned.error);
  const isSaid = earlier || (planned.error && isShownAtField(planned.error));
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
      why={
        lack ??
        planned.why ??
        (earlier ? words.decide : null) ??
        (privileges && granted !== privileges ? words.needsGrant : null)
      }
      draft={draft}
      aside={
        <>
          {earlier && <EarlierData name={name} onTake={() => takeEarlier(earlier)} />}
          <Plan
            planned={planned}
            said={isSaid ? planned.error : action[1]}
            grant={grant}
            warnings={version.warnings}
            stackName={name}
          />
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
          kept={kept[each.variable]}
          error={error}
          onChange={(text) => answer(each, text)}
        />
      ))}
      {passwords.length > 0 && <p class="note">{words.once}</p>}
    </LongForm>
  );
}
