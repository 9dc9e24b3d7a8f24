/** What is done to several containers at once.  Those for which it fails stay ticked, and are listed with the reason. */
import { Play, RotateCw, Square, Trash2 } from "lucide";
import { useState } from "preact/hooks";
import { post, remove } from "../api/client.ts";
import type { Lists } from "../api/store.ts";
import { isReadOnly, listUrl } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Ask } from "./dialog.tsx";
import { Icon } from "./icon.tsx";
import { Message } from "./message.tsx";
import type { Ticked } from "./table.tsx";

type Row = Lists["containers"];
const ICONS = { start: Play, restart: RotateCw, stop: Square, delete: Trash2 };
type Verb = keyof typeof ICONS;
const MOST_NAMED = 10;

const words = speak(
  {
    start: "Start",
    restart: "Restart",
    stop: "Stop",
    delete: "Delete",
    restartSays: "They restart together: what they serve is not available meanwhile.",
    stopSays: "What they serve is not available until they are started again.",
    deleteSays: "Data that is not in a volume is lost. Services replace their containers with new ones.",
    title: (verb: string, n: number) => `${verb} ${common.countContainers(n)}?`,
    selected: (n: number) => `${n} selected`,
    clear: "Clear selection",
    left: (n: number) => `Working… ${n} left`,
    failed: (n: number, all: number) => `Failed for ${n} of ${common.countContainers(all)}:`,
    ofService: "its service would start it again: stop the service",
  },
  {
    start: "启动",
    restart: "重启",
    stop: "停止",
    delete: "删除",
    restartSays: "它们会同时重启，期间提供的服务不可用。",
    stopSays: "在重新启动之前，它们提供的服务不可用。",
    deleteSays: "卷以外的数据将会丢失。服务会用新容器替换自己的容器。",
    title: (verb: string, n: number) => `${verb} ${n} 个容器？`,
    selected: (n: number) => `已选择 ${n} 个`,
    clear: "取消选择",
    left: (n: number) => `处理中… 还剩 ${n} 个`,
    failed: (n: number, all: number) => `${all} 个容器中有 ${n} 个失败：`,
    ofService: "所属服务会再次启动它：请停止该服务",
  },
);

async function change(url: string, verb: Verb, row: Row): Promise<void> {
  if ((verb === "start" && row.state === "running") || (verb === "stop" && row.state === "stopped")) return;
  if (verb === "stop" && row.serviceId) throw new Error(words.ofService);
  await (verb === "delete" ? remove(url) : post(`${url}?action=${verb}`));
}

function useBulk(ticked: Ticked) {
  const [left, setLeft] = useState(0);
  const [failed, setFailed] = useState({ of: 0, lines: [] as readonly string[] });
  const run = async (verb: Verb, rows: readonly Row[]) => {
    // Before the first wait: the user may open another environment meanwhile.
    const list = listUrl("containers");
    const lines = new Map<string, string>();
    for (const [at, row] of rows.entries()) {
      setLeft(rows.length - at);
      await change(`${list}/${row.id}`, verb, row).catch((error: Error) =>
        lines.set(row.id, `${row.name || row.id}: ${error.message}`),
      );
    }
    setLeft(0);
    setFailed({ of: rows.length, lines: [...lines.values()] });
    ticked.value = new Set(lines.keys());
  };
  const clear = () => {
    setFailed({ of: 0, lines: [] });
    ticked.value = new Set();
  };
  return { left, failed, run, clear };
}

export function Bulk({ rows, ticked }: { rows: readonly Row[]; ticked: Ticked }) {
  const { left, failed, run, clear } = useBulk(ticked);
  const [asked, setAsked] = useState<Exclude<Verb, "start"> | null>(null);
  if (rows.length === 0 && failed.lines.length === 0 && !left && !asked) return null;
  const isOff = left > 0 || rows.length === 0 || isReadOnly.value;
  return (
    <div class="bulk stack">
      {failed.lines.length > 0 && !left && (
        <div class="problem" role="alert">
          <b>{words.failed(failed.lines.length, failed.of)}</b>
          <ul tabIndex={0}>
            {failed.lines.map((line) => (
              <li key={line}>
                <Message text={line} />
              </li>
            ))}
          </ul>
        </div>
      )}
      <div class="line" role="toolbar" aria-label={words.selected(rows.length)}>
        <b>{left ? words.left(left) : words.selected(rows.length)}</b>
        {!left && (
          <button type="button" class="link" onClick={clear}>
            {words.clear}
          </button>
        )}
        <span class="line push">
          {(Object.keys(ICONS) as Verb[]).map((verb) => (
            <button
              key={verb}
              type="button"
              class={verb === "delete" ? "button is-bad" : "button"}
              disabled={isOff}
              onClick={() => (verb === "start" ? void run(verb, rows) : setAsked(verb))}
            >
              <Icon of={ICONS[verb]} />
              {words[verb]}
            </button>
          ))}
        </span>
      </div>
      {asked && <Confirm verb={asked} rows={rows} act={() => void run(asked, rows)} onClose={() => setAsked(null)} />}
    </div>
  );
}

interface ConfirmProps {
  readonly verb: Exclude<Verb, "start">;
  readonly rows: readonly Row[];
  readonly act: () => void;
  readonly onClose: () => void;
}

function Confirm({ verb, rows, act, onClose }: ConfirmProps) {
  const names = rows.slice(0, MOST_NAMED).map((row) => row.name || row.id);
  return (
    <Ask
      title={words.title(words[verb], rows.length)}
      verb={words[verb]}
      isBad={verb === "delete"}
      act={async () => act()}
      onClose={onClose}
    >
      <p class="soft">{[...names, ...(rows.length > MOST_NAMED ? ["…"] : [])].join(", ")}</p>
      <p>{words[`${verb}Says`]}</p>
    </Ask>
  );
}
