/** The dialog of each remedy.  Those that only ask are here; the others have their own files. */
import type { ComponentType } from "preact";
import { get, post, remove } from "../api/client.ts";
import type { Environment, Remedy } from "../api/types.ts";
import { listUrl } from "../context.ts";
import { speak } from "../words/index.ts";
import { RepositoryForm } from "./backup-repository.tsx";
import { ScheduleForm } from "./backup-schedule.tsx";
import { Ask } from "./dialog.tsx";
import { FailOver } from "./failover.tsx";
import { type RemedyProps, remedyLabel } from "./remedy.tsx";
import { Rescue } from "./rescue.tsx";

const words = speak(
  {
    activate: "Activate",
    activateSays:
      "Its drain ends, if it has one. What the drain has stopped starts again, and the host takes new containers.",
    run: "Run now",
    runSays: "Its schedule stays as it is.",
    stopSays: "The services keep running. The variables, the token and the logs are deleted.",
  },
  {
    activate: "启用",
    activateSays: "其排空（如有）将结束。被排空停止的容器会重新启动，主机也会接收新容器。",
    run: "立即运行",
    runSays: "其计划保持不变。",
    stopSays: "服务会继续运行。变量、令牌和日志将被删除。",
  },
);

function ActivateHost({ remedy, onClose }: RemedyProps) {
  const act = () => post(listUrl(`hosts/${remedy.resourceId}?action=activate`));
  return (
    <Ask title={remedyLabel(remedy)} verb={words.activate} onClose={onClose} act={act}>
      <p>{words.activateSays}</p>
    </Ask>
  );
}

function RunJob({ remedy, onClose }: RemedyProps) {
  const act = () => post(listUrl(`services/${remedy.resourceId}?action=run`));
  return (
    <Ask title={remedyLabel(remedy)} verb={words.run} onClose={onClose} act={act}>
      <p>{words.runSays}</p>
    </Ask>
  );
}

function StopFollowing({ remedy, onClose }: RemedyProps) {
  const act = async () => {
    const { gitSourceId } = await get<Environment>(listUrl(`environments/${remedy.resourceId}`));
    if (gitSourceId) await remove(listUrl(`gitsources/${gitSourceId}`));
  };
  return (
    <Ask title={remedyLabel(remedy)} verb={remedyLabel(remedy)} isBad onClose={onClose} act={act}>
      <p>{words.stopSays}</p>
    </Ask>
  );
}

export const DIALOGS: Readonly<Record<Remedy["action"], ComponentType<RemedyProps>>> = {
  "activate-host": ActivateHost,
  "fail-over": FailOver,
  rescue: Rescue,
  "run-job": RunJob,
  "schedule-backups": ScheduleForm,
  "set-repository": ({ onClose }) => <RepositoryForm onClose={onClose} />,
  "stop-following": StopFollowing,
};
