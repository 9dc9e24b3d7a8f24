/** The choice of what runs an environment's containers. */
import type { Project } from "../../api/types.ts";
import { Field } from "../../parts/form.tsx";
import { speak } from "../../words/index.ts";

export const ORCHESTRATIONS = { cattle: "Cattle", kubernetes: "Kubernetes", swarm: "Swarm" } as const;
type Orchestration = Project["orchestration"];

export const choiceWords = speak(
  {
    orchestration: "Orchestration",
    cattle: "Corral's own scheduler, with stacks, balancers and the catalog. Nothing to set up.",
    kubernetes: "Corral sets it up on the hosts and keeps it alive. For kubectl and helm.",
    swarm: "Corral forms a swarm of the hosts and keeps it alive. For Docker's own client.",
    later: "It can be changed while the environment is empty.",
  },
  {
    orchestration: "编排引擎",
    cattle: "Corral 自带的调度器，提供应用栈、负载均衡和应用商店，无需安装。",
    kubernetes: "由 Corral 在主机上安装并维护，可使用 kubectl 和 helm。",
    swarm: "由 Corral 将主机组成 Swarm 集群并维护，可使用 Docker 客户端。",
    later: "环境为空时可以更改。",
  },
);

export function OrchestrationChoice({
  value,
  onChange,
}: {
  value: Orchestration;
  onChange: (value: Orchestration) => void;
}) {
  return (
    <Field label={choiceWords.orchestration} hint={choiceWords.later} isGroup>
      {(attributes) => (
        <div {...attributes} role="radiogroup" class="orchestrations">
          {(Object.keys(ORCHESTRATIONS) as Orchestration[]).map((each) => (
            <label key={each} class="card">
              <input type="radio" name="orchestration" checked={each === value} onChange={() => onChange(each)} />
              <b>{ORCHESTRATIONS[each]}</b>
              <small class="soft">{choiceWords[each]}</small>
            </label>
          ))}
        </div>
      )}
    </Field>
  );
}
