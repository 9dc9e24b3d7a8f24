/** The form that makes a stack of Swarm of a template.  There is no plan, so it shows the file. */
import { inEnvironment } from "../../context.ts";
import { useAction } from "../../parts/action.tsx";
import { TextField } from "../../parts/form.tsx";
import { Fold } from "../../parts/inputs.tsx";
import { LongForm } from "../../parts/long-form.tsx";
import { go } from "../../router.ts";
import { common } from "../../words/common.ts";
import { deploy, deployWords } from "../orchestrators/swarm-deploy.tsx";
import { type LaunchProps, launchWords, useAnswers } from "./launch.tsx";
import { catalogWords } from "./origin.tsx";
import { QuestionField } from "./question.tsx";

export function SwarmLaunchForm({ version, isCurrent, about, choice }: LaunchProps) {
  const { draft, questions, answers, lack, answer } = useAnswers(version, undefined);
  const name = draft.value.name.trim();
  const action = useAction(async () => {
    const next = await deploy(name, { templates: version.files, externalId: version.externalId, environment: answers });
    draft.drop();
    go(next);
  });
  const [, error] = action;
  return (
    <LongForm
      title={version.name}
      parent={{ href: inEnvironment("catalog"), label: catalogWords.catalog }}
      verb={launchWords.launch}
      action={action}
      why={isCurrent ? lack : common.loading}
      draft={draft}
      aside={<p>{deployWords.says}</p>}
    >
      {about}
      <div class="fields">
        <TextField
          label={launchWords.name}
          name="name"
          error={error}
          value={draft.value.name}
          onChange={(name) => draft.change({ name })}
        />
        {choice}
      </div>
      {questions.map((each) => (
        <QuestionField
          key={each.variable}
          question={each}
          value={answers[each.variable] ?? ""}
          kept={undefined}
          error={error}
          onChange={(text) => answer(each, text)}
        />
      ))}
      {questions.some((each) => each.generated) && <p class="note">{launchWords.notKept}</p>}
      <Fold title="docker-compose.yml">
        <pre class="body" tabIndex={0}>
          {version.files["docker-compose.yml"]}
        </pre>
      </Fold>
    </LongForm>
  );
}
