/**
 * The logs of a container, of a service or of a stack, as they are written.  Of 10,000 lines, only those that can be
 * seen exist in the page.
 */
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { localPath, save } from "../api/client.ts";
import type { LogLine } from "../api/loglines.ts";
import { actionSource, type LogSource, type LogStanding, LogStream } from "../api/logstream.ts";
import { withSession } from "../api/session.ts";
import { listUrl, store } from "../context.ts";
import { inBrowser } from "../memory.ts";
import { queryOf, setQuery } from "../router.ts";
import { common } from "../words/common.ts";
import { count, formatNumber, formatTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { piecesOf } from "./ansi.ts";
import { columnsOf, rowsAt, tableOfRows } from "./lognumbers.ts";
import { useRest } from "./rest.ts";

const words = speak(
  {
    all: "All output",
    around: "in context",
    began: "started",
    connecting: "Connecting…",
    download: "Download",
    ended: "ended",
    dropped: (n: number) => `${formatNumber(n)} earlier ones are in the download`,
    find: "Find in the log",
    follows: "New lines appear by themselves",
    limited: "not all of them",
    lines: (n: number) => count(n, "line"),
    longer: (n: number) => `… ${formatNumber(n)} more characters`,
    matches: (n: number, all: number) => `${formatNumber(n)} of ${count(all, "line")}`,
    newest: "Newest lines",
    nothing: "No output yet",
    over: "It is gone: no more lines will come",
    paused: "Paused here; new lines wait below",
    search: "Search whole log",
    searched: "the whole log was searched",
    silent: (hosts: string) => `No answer from ${hosts}: logs of removed containers may be missing.`,
    since: "Since",
    stderr: "stderr only",
    stdout: "stdout only",
    stream: "Stream",
    times: "Timestamps",
    unavailable: "cannot be read now",
    wrap: "Wrap",
  },
  {
    all: "全部输出",
    around: "查看上下文",
    began: "已启动",
    connecting: "连接中…",
    download: "下载",
    ended: "已结束",
    dropped: (n: number) => `更早的 ${formatNumber(n)} 行请下载查看`,
    find: "在日志中查找",
    follows: "新的日志会自动出现",
    limited: "仅部分容器",
    lines: (n: number) => `${formatNumber(n)} 行`,
    longer: (n: number) => `… 还有 ${formatNumber(n)} 个字符`,
    matches: (n: number, all: number) => `${formatNumber(all)} 行中的 ${formatNumber(n)} 行`,
    newest: "最新日志",
    nothing: "还没有任何输出",
    over: "对象已删除：不会再有新的日志",
    paused: "已停在此处，新的日志在下方",
    search: "搜索全部日志",
    searched: "已搜索全部日志",
    silent: (hosts: string) => `${hosts} 没有响应：已删除容器的日志可能不完整。`,
    since: "起始时间",
    stderr: "仅错误输出",
    stdout: "仅标准输出",
    stream: "输出类型",
    times: "时间",
    unavailable: "暂时无法读取",
    wrap: "自动换行",
  },
);

const spanWords = speak(
  { "": "Latest lines", "15m": "Last 15 minutes", "1h": "Last hour", "1d": "Last day", "7d": "Last week" },
  { "": "最新的行", "15m": "最近 15 分钟", "1h": "最近 1 小时", "1d": "最近 1 天", "7d": "最近 1 周" },
);

interface Props {
  /** Whose logs: a list of the API, and an id in it. */
  readonly list: "containers" | "services" | "environments";
  readonly id: string;
}

/** Lines of each container to begin with. */
const FIRST = { containers: 10_000, services: 1_000, environments: 500 };
const MOST_DOWNLOADED = 100_000;
/** The choices for "since", in minutes. */
const SPANS: Readonly<Record<string, number>> = { "15m": 15, "1h": 60, "1d": 1_440, "7d": 10_080 };
/** The API searches for no longer text. */
const LONGEST_SEARCH = 200;

/** The text that the hosts search for; none while the field only filters the lines in the page. */
const searchedText = (): string => (queryOf("whole") ? queryOf("find").slice(0, LONGEST_SEARCH) : "");

function find(text: string): void {
  setQuery("whole", "");
  setQuery("find", text);
}

export function Logs({ list, id }: Props) {
  const url = `${listUrl(list)}/${id}`;
  const hasNames = list !== "containers";
  const [span, grep] = [queryOf("since"), searchedText()];
  const filter = useMemo(() => {
    const minutes = SPANS[span];
    return { ...(minutes && { since: String(Date.now() - minutes * 60_000) }), ...(grep && { grep }) };
  }, [span, grep]);
  const lines = filter.since ? FIRST.containers : FIRST[list];
  const source = actionSource(`${url}/?action=logs`, { lines, kept: hasNames, ...filter });
  const query = new URLSearchParams({ lines: String(MOST_DOWNLOADED), kept: String(hasNames), ...filter });
  const file = `${url}/logfile?${query}`;
  return (
    <LogsOf
      url={file}
      name={id}
      source={source}
      hasNames={hasNames}
      file={file}
      onSearch={() => setQuery("whole", "1")}
    >
      <select aria-label={words.since} value={span} onChange={(event) => setQuery("since", event.currentTarget.value)}>
        {Object.entries(spanWords).map(([value, label]) => (
          <option key={value} value={value}>
            {label}
          </option>
        ))}
      </select>
    </LogsOf>
  );
}

interface SourceProps {
  /** Tells one source from another. */
  readonly url: string;
  readonly name: string;
  readonly source: LogSource;
  readonly hasNames: boolean;
  /** Errors cannot be told from other output. */
  readonly isMixed?: boolean;
  /** Where more lines can be downloaded than the page keeps: a URL with a query. */
  readonly file?: string;
  /** Has the source search for the text in the field, also in the lines that the page does not have. */
  readonly onSearch?: () => void;
  /** Further tools. */
  readonly children?: ComponentChildren;
}

export function LogsOf({ url, name, source, hasNames, isMixed = false, file, onSearch, children }: SourceProps) {
  const stream = useStream(url, source);
  const [hasTimes, setTimes] = useKept("corral.log.times", false);
  const [isWrapped, setWrapped] = useKept("corral.log.wrap", true);
  const frame = useRef<HTMLElement>(null);
  useRest(frame);
  const wanted = queryOf("find");
  const output = queryOf("output");
  const textOf = (line: LogLine) => `${hasTimes ? `${line.time} ` : ""}${hasNames ? `${line.name} ` : ""}${line.raw}\n`;
  return (
    <section ref={frame} class="logs" aria-label={common.logs}>
      <div class="line log-tools">
        <input
          type="search"
          class="filter"
          placeholder={words.find}
          aria-label={words.find}
          data-key="/"
          value={wanted}
          onInput={(event) => find(event.currentTarget.value)}
          onKeyDown={(event) => event.key === "Enter" && wanted && onSearch?.()}
        />
        {onSearch && wanted && !searchedText() && (
          <button type="button" class="link" onClick={onSearch}>
            {words.search}
          </button>
        )}
        {children}
        <select
          hidden={isMixed}
          aria-label={words.stream}
          value={output}
          onChange={(event) => setQuery("output", event.currentTarget.value)}
        >
          <option value="">{words.all}</option>
          <option value="stdout">{words.stdout}</option>
          <option value="stderr">{words.stderr}</option>
        </select>
        <Check label={words.times} isOn={hasTimes} onChange={setTimes} />
        <Check label={words.wrap} isOn={isWrapped} onChange={setWrapped} />
        {file ? (
          <a class="push" href={withSession(localPath(`${file}&timestamps=${hasTimes}`))} download={`${name}.log`}>
            {words.download}
          </a>
        ) : (
          <button
            type="button"
            class="link push"
            onClick={() => save(new Blob(stream?.log.lines.map(textOf)), `${name}.log`)}
          >
            {words.download}
          </button>
        )}
      </div>
      {stream && (
        <LogView
          key={url}
          stream={stream}
          wanted={wanted}
          output={output}
          hasTimes={hasTimes}
          hasNames={hasNames}
          hasFile={file !== undefined}
          isWrapped={isWrapped}
        />
      )}
    </section>
  );
}

function Check({ label, isOn, onChange }: { label: string; isOn: boolean; onChange: (isOn: boolean) => void }) {
  return (
    <label>
      <input type="checkbox" checked={isOn} onChange={(event) => onChange(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

/** A choice that this browser remembers. */
function useKept(name: string, first: boolean): [boolean, (value: boolean) => void] {
  const [value, setValue] = useState(() => (inBrowser.get(name) ?? String(first)) === "true");
  const keep = (next: boolean) => {
    inBrowser.set(name, String(next));
    setValue(next);
  };
  return [value, keep];
}

function useStream(url: string, source: LogSource): LogStream | null {
  const [stream, setStream] = useState<LogStream | null>(null);
  const isLost = (store.value?.live.standing.value.lostSince ?? null) !== null;
  useEffect(() => {
    const opened = new LogStream(source);
    setStream(opened);
    return () => opened.close();
  }, [url]);
  // A connection to a dead host does not break by itself.
  useEffect(() => {
    if (!isLost) stream?.restart();
  }, [isLost]);
  return stream;
}

interface ViewProps {
  readonly stream: LogStream;
  readonly wanted: string;
  readonly output: string;
  readonly hasTimes: boolean;
  readonly hasNames: boolean;
  readonly hasFile: boolean;
  readonly isWrapped: boolean;
}

function LogView(props: ViewProps) {
  const { stream, wanted, output, hasTimes, hasNames, isWrapped } = props;
  const version = stream.version.value;
  const { lines, dropped, silent } = stream.log;
  const isSearch = searchedText() !== "";
  const shown = useMemo(() => choose(lines, wanted, output), [stream, version, wanted, output]);
  const view = useRef<HTMLDivElement>(null);
  const size = useSize(view);
  const nameWidth = hasNames ? Math.min(32, Math.max(0, ...shown.map((line) => line.name.length))) : 0;
  const before = (hasTimes ? 13 : 0) + (nameWidth ? nameWidth + 1 : 0);
  const columns = isWrapped ? size.columns : Number.POSITIVE_INFINITY;
  const table = useMemo(
    () =>
      tableOfRows(
        shown.map((line) => before + columnsOf(line.text.slice(0, MOST_DRAWN))),
        columns,
      ),
    [shown, before, columns],
  );
  const [top, isFollowing, onScroll, goTo] = useScroll(view, shown, table, size.row);
  const from = Math.max(0, rowsAt(table, top / size.row) - SPARE);
  const to = Math.min(shown.length, rowsAt(table, (top + size.height) / size.row) + 1 + SPARE);
  const rows = (line: number) => (table[line] ?? 0) * size.row;
  const standing = stream.standing.value;
  const showAround = (line: LogLine) => {
    goTo(line);
    find("");
  };
  return (
    <>
      {silent.size > 0 && (
        <p class="soft" role="alert">
          {words.silent([...silent].join(", "))}
        </p>
      )}
      <div class="log-frame card">
        <div
          ref={view}
          class={`log-view ${isWrapped ? "is-wrapped" : ""}`}
          role="log"
          aria-live="off"
          aria-label={common.logs}
          tabIndex={0}
          onScroll={onScroll}
        >
          <div
            class="log-lines"
            style={{ paddingTop: `${rows(from)}px`, paddingBottom: `${rows(shown.length) - rows(to)}px` }}
          >
            {shown.slice(from, to).map((line) => (
              <Line key={line.key} line={line} wanted={wanted} hasTimes={hasTimes} nameWidth={nameWidth}>
                {wanted && !isSearch && (
                  <button type="button" class="link log-around" onClick={() => showAround(line)}>
                    {words.around}
                  </button>
                )}
              </Line>
            ))}
          </div>
          <span class="log-probe" aria-hidden="true">
            {PROBE}
          </span>
        </div>
        {!isFollowing && (
          <button type="button" class="button log-newest" onClick={() => goTo(null)}>
            {words.newest} ↓
          </button>
        )}
      </div>
      <p class="line log-foot" role="status">
        <span>
          {wanted || output ? words.matches(shown.length, lines.length) : words.lines(lines.length)}
          {isSearch && ` · ${words.searched}`}
          {dropped > 0 && props.hasFile && ` · ${words.dropped(dropped)}`}
        </span>
        <span class="push">{standingWord(standing, isFollowing, lines.length)}</span>
      </p>
      <Problem error={standing.problem} />
    </>
  );
}

function standingWord(standing: LogStanding, isFollowing: boolean, count: number): string {
  if (standing.isOver) return words.over;
  if (!standing.isOpen) return words.connecting;
  if (!isFollowing) return words.paused;
  return count === 0 ? words.nothing : words.follows;
}

/** Lines beyond the edges, so that scrolling shows no gaps. */
const SPARE = 20;
/** Of longer lines, only the beginning is drawn. */
const MOST_DRAWN = 4_000;
const PROBE = "0".repeat(20);

const escaped = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

function choose(lines: readonly LogLine[], wanted: string, output: string): readonly LogLine[] {
  const pattern = new RegExp(escaped(wanted), "i");
  const fits = (line: LogLine) =>
    (!output || line.isError === (output === "stderr")) && (!wanted || pattern.test(line.text));
  return wanted || output ? lines.filter(fits) : [...lines];
}

interface Size {
  readonly row: number;
  readonly columns: number;
  readonly height: number;
}

/** Measure what fits into the view. */
function useSize(view: { current: HTMLElement | null }): Size {
  const [size, setSize] = useState<Size>({ row: 20, columns: 100, height: 600 });
  useLayoutEffect(() => {
    const element = view.current;
    if (!element) return;
    const measure = () => {
      const probe = element.querySelector(".log-probe")?.getBoundingClientRect();
      const sample = element.querySelector(".log-line");
      const edges = sample ? getComputedStyle(sample) : null;
      const inner = element.clientWidth - parseFloat(edges?.paddingLeft ?? "8") * 2 - 3;
      if (!probe?.width) return;
      setSize({
        row: probe.height,
        columns: Math.max(10, Math.floor((inner * PROBE.length) / probe.width)),
        height: element.clientHeight,
      });
    };
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  return size;
}

/** Keep the newest line in view, or else what is being read, whatever comes and goes. */
function useScroll(
  view: { current: HTMLElement | null },
  shown: readonly LogLine[],
  table: readonly number[],
  row: number,
): readonly [number, boolean, () => void, (line: LogLine | null) => void] {
  const [top, setTop] = useState(0);
  const [isFollowing, setFollowing] = useState(true);
  const read = useRef<{ key: number; offset: number } | null>(null);
  const onScroll = () => {
    const element = view.current;
    if (!element) return;
    // A few lines that were found say nothing about where the reader was.
    if (element.scrollHeight <= element.clientHeight) return;
    const isAtEnd = element.scrollTop + element.clientHeight >= element.scrollHeight - row;
    const first = rowsAt(table, element.scrollTop / row);
    const line = shown[first];
    read.current = !isAtEnd && line ? { key: line.key, offset: element.scrollTop - (table[first] ?? 0) * row } : null;
    setFollowing(isAtEnd);
    setTop(element.scrollTop);
  };
  useLayoutEffect(() => {
    const element = view.current;
    if (!element) return;
    if (read.current === null) element.scrollTop = element.scrollHeight;
    else {
      const { key, offset } = read.current;
      const same = shown.findIndex((line) => line.key === key);
      const at = same >= 0 ? same : shown.findIndex((line) => line.key > key);
      if (at >= 0) element.scrollTop = (table[at] ?? 0) * row + offset;
    }
    setTop(element.scrollTop);
  }, [shown, table, row]);
  const goTo = (line: LogLine | null) => {
    const element = view.current;
    if (!element) return;
    read.current = line && { key: line.key, offset: -element.clientHeight / 3 };
    setFollowing(line === null);
    if (line === null) element.scrollTop = element.scrollHeight;
  };
  return [top, isFollowing, onScroll, goTo];
}

const NAME_COLOURS = ["blue", "green", "magenta", "cyan", "yellow", "red"];
/** The same container has the same colour everywhere. */
const colourOf = (id: string): string => NAME_COLOURS[Number(id.replace(/\D/g, "")) % NAME_COLOURS.length] ?? "";

/** `2026-12-23T10:00:01.123456789Z` → `11:00:01.123`, by the clock of the reader. */
function clockOf(time: string): string {
  const at = new Date(time);
  const two = (number: number) => String(number).padStart(2, "0");
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}.${time.slice(20, 23).padEnd(3, "0")}`;
}

interface LineProps {
  readonly line: LogLine;
  readonly wanted: string;
  readonly hasTimes: boolean;
  readonly nameWidth: number;
  readonly children?: ComponentChildren;
}

function Line({ line, wanted, hasTimes, nameWidth, children }: LineProps) {
  const kind = line.event ? "is-event" : line.isError ? "is-error" : "";
  const rest = line.text.length - MOST_DRAWN;
  return (
    <div class={`log-line ${kind}`}>
      {hasTimes && line.time && (
        <span class="log-time" title={formatTime(Date.parse(line.time))}>
          {clockOf(line.time)}{" "}
        </span>
      )}
      {nameWidth > 0 && (
        <span class={`is-${colourOf(line.id)}`} title={line.name}>
          {line.name.slice(0, nameWidth).padEnd(nameWidth)}{" "}
        </span>
      )}
      <Text line={line} wanted={wanted} />
      {rest > 0 && <span class="soft">{words.longer(rest)}</span>}
      {children}
    </div>
  );
}

function Text({ line, wanted }: { line: LogLine; wanted: string }) {
  if (line.event && line.event !== "silent") return <>{`— ${words[line.event]}${line.text ? `: ${line.text}` : ""}`}</>;
  const text = line.text.slice(0, MOST_DRAWN);
  if (wanted) {
    const parts = text.split(new RegExp(`(${escaped(wanted)})`, "i"));
    return <>{parts.map((part, number) => (number % 2 ? <mark key={number}>{part}</mark> : part))}</>;
  }
  if (line.raw === line.text) return <>{text}</>;
  return (
    <>
      {piecesOf(line.raw.slice(0, MOST_DRAWN)).map((piece, number) => (
        <span key={number} class={piece.class}>
          {piece.text}
        </span>
      ))}
    </>
  );
}
