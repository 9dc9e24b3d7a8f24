/** What a service ran before: what differs from now, and the way back to it. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { digestOf, imageOf } from "../../api/services.ts";
import type { LaunchVersion, Service } from "../../api/types.ts";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { Problem } from "../../parts/action.tsx";
import { Ask, Dialog } from "../../parts/dialog.tsx";
import { Diff } from "../../parts/diff.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { type Column, Table } from "../../parts/table.tsx";
import { When } from "../../parts/timeline.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { settingsOf } from "./service-upgrade.tsx";

const words = speak(
  {
    title: "Versions",
    number: "Version",
    until: "Replaced",
    now: "current",
    neverRan: "never ran",
    neverRanWhy: "No container of this version has ever started.",
    differs: "Compare",
    goBack: "Restore",
    goBackTitle: (number: number) => `Go back to version ${number}?`,
    goBackSays: "An upgrade replaces the containers one after the other. The old ones are kept until you finish it.",
    upgrade: "Upgrade",
    versionNow: "Now",
    version: (number: number) => `Version ${number}`,
  },
  {
    title: "历史版本",
    number: "版本",
    until: "替换时间",
    now: "当前运行",
    neverRan: "从未运行",
    neverRanWhy: "此版本从未启动过任何容器。",
    differs: "查看差异",
    goBack: "恢复此版本",
    goBackTitle: (number: number) => `恢复到版本 ${number}？`,
    goBackSays: "升级会逐个替换容器。在你完成升级之前，旧容器会保留。",
    upgrade: "升级",
    versionNow: "当前",
    version: (number: number) => `版本 ${number}`,
  },
);

export const versionsTitle = (): string => words.title;

type Window = { readonly kind: "diff" | "back"; readonly version: LaunchVersion } | null;

const settings = (version: LaunchVersion) => settingsOf(version.launchConfig, version.secondaryLaunchConfigs);

export function Versions({ service }: { service: Service }) {
  const [window, setWindow] = useState<Window>(null);
  const { value, error } = useLoaded<{ data: LaunchVersion[] }>(service.links["launchVersions"], [service]);
  const versions = [...(value?.data ?? [])].sort((a, b) => b.number - a.number);
  const now = versions.find((each) => each.until === null);
  const close = () => setWindow(null);
  return (
    <>
      <Problem error={error} />
      <Table
        label={words.title}
        name="versions-"
        rows={versions}
        isLoaded={value !== null || error !== null}
        columns={columnsOf(service, setWindow)}
        keyOf={(row) => String(row.number)}
      />
      {window?.kind === "diff" && now && (
        <Dialog title={words.differs} onClose={close} isWide>
          <Diff
            before={settings(window.version)}
            after={settings(now)}
            heads={[words.version(window.version.number), words.versionNow]}
          />
        </Dialog>
      )}
      {window?.kind === "back" && now && <GoBack service={service} now={now} to={window.version} onClose={close} />}
    </>
  );
}

interface GoBackProps {
  readonly service: Service;
  readonly now: LaunchVersion;
  readonly to: LaunchVersion;
  readonly onClose: () => void;
}

function GoBack({ service, now, to, onClose }: GoBackProps) {
  const [abandonData, setAbandonData] = useState<readonly string[]>([]);
  const { launchConfig, secondaryLaunchConfigs, number } = to;
  const inServiceStrategy = { launchConfig, secondaryLaunchConfigs, digestsOfVersion: number, abandonData };
  const act = () => post(service.actions["upgrade"] ?? "", { inServiceStrategy });
  return (
    <Ask title={words.goBackTitle(number)} verb={words.upgrade} onClose={onClose} act={act}>
      {(error) => (
        <>
          <Diff before={settings(now)} after={settings(to)} />
          {to.neverRan && <p class="note">{words.neverRanWhy}</p>}
          <p class="soft">{words.goBackSays}</p>
          <AbandonData error={error} value={abandonData} onChange={setAbandonData} />
        </>
      )}
    </Ask>
  );
}

const columnsOf = (service: Service, open: (window: Window) => void): readonly Column<LaunchVersion>[] => [
  {
    id: "number",
    head: words.number,
    class: "main",
    cell: (row) => (
      <>
        {row.number}{" "}
        {row.neverRan && row.until !== null && (
          <span class="badge" title={words.neverRanWhy}>
            {words.neverRan}
          </span>
        )}
      </>
    ),
  },
  { id: "image", head: common.image, cell: (row) => <code>{imageOf(row.launchConfig)}</code> },
  { id: "digest", head: common.digest, cell: (row) => <code>{digestOf(row)}</code> },
  { id: "until", head: words.until, cell: (row) => (row.untilTS ? <When at={row.untilTS} /> : words.now) },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) =>
      row.until !== null && (
        <span class="line">
          <button type="button" class="link" onClick={() => open({ kind: "diff", version: row })}>
            {words.differs}
          </button>
          {service.actions["upgrade"] && (
            <button type="button" class="link" onClick={() => open({ kind: "back", version: row })}>
              {words.goBack}
            </button>
          )}
        </span>
      ),
  },
];
