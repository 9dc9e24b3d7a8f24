/** Charts of what a host, a container or a service uses.  Only pages that import this load uPlot. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clusterNow } from "../api/clock.ts";
import { followHistory, followStats, type History, type Sample } from "../api/stats.ts";
import { formatBytes, formatHour, formatMinute, formatNumber, speak } from "../words/index.ts";
import { isDark } from "./theme.ts";

const words = speak(
  {
    disk: "Disk",
    memory: "Memory",
    network: "Network",
    processors: "CPUs",
    read: "read",
    received: "received",
    sent: "sent",
    used: "used",
    written: "written",
    waiting: "measuring…",
    nothing: "no data yet",
    period: "Period",
    live: "Live",
    hour: "Hour",
    day: "Day",
    incomplete: "A host does not answer, so its share is missing.",
  },
  {
    disk: "磁盘",
    memory: "内存",
    network: "网络",
    processors: "处理器",
    read: "读取",
    received: "接收",
    sent: "发送",
    used: "已用",
    written: "写入",
    waiting: "测量中…",
    nothing: "暂无数据",
    period: "时间范围",
    live: "实时",
    hour: "一小时",
    day: "一天",
    incomplete: "有主机没有响应，缺少它的数据。",
  },
);

/** Ten minutes. */
const KEPT = 600;
/** Without a measurement for so many seconds, the live line has a gap. */
const GAP = 5;
const SHORTEST = 60;
/** With fewer samples of the last hour, the charts open live. */
const FEWEST = 5;
const HEIGHT = 110;
/** The top of a chart is at least this share of what there is. */
const LEAST = 0.05;
const BYTES = Array.from({ length: 50 }, (_, power) => 2 ** power);
const NUMBERS = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200];
const COLOURS = ["--accent", "--busy"] as const;

interface Line {
  readonly label: string;
  readonly of: (sample: Sample) => number;
}
interface ChartProps {
  readonly title: string;
  readonly samples: readonly Sample[];
  /** Where the samples are from, unless they are live. */
  readonly history: History | null;
  readonly isLoading: boolean;
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
  /** How much there is. */
  readonly total?: number | null;
  /** What the lines of the grid may be apart. */
  readonly steps: number[];
}

const colour = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(name);

function dataOf(samples: readonly Sample[], lines: readonly Line[], gap = GAP): uPlot.AlignedData {
  const times: number[] = [];
  const values: (number | null)[][] = lines.map(() => []);
  for (const sample of samples) {
    const last = times.at(-1);
    if (last !== undefined && sample.time - last > gap) {
      times.push(last + 1);
      for (const line of values) line.push(null);
    }
    times.push(sample.time);
    for (const [number, line] of lines.entries()) values[number]?.push(line.of(sample));
  }
  return [times, ...values];
}

const lastMinutes = (from: number, to: number): [number, number] => [Math.min(from || to, to - SHORTEST), to];

/** Return the places of samples with a gap on both sides, which no line would show. */
function lonely(drawn: uPlot, series: number): number[] {
  const values = Array.from<number | null | undefined>(drawn.data[series] ?? []);
  const has = (at: number) => typeof values[at] === "number";
  return [...values.keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1));
}

function optionsOf(width: number, now: () => ChartProps): uPlot.Options {
  const { lines, format, total, steps } = now();
  // What is hardly used should not look busy.
  const least = total ? total * LEAST : 1;
  const axis = { stroke: () => colour("--soft"), font: "11px system-ui", ticks: { show: false } };
  const grid = { stroke: () => colour("--line"), width: 1 };
  return {
    width,
    height: HEIGHT,
    padding: [8, 26, 0, 0], // Half of the last time stands beyond the line's end.
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: {
      x: {
        range: (_, from, to) => {
          const { history } = now();
          return history ? [history.from, history.to] : lastMinutes(from, to || clusterNow() / 1000);
        },
      },
      y: { range: (_, __, most) => [0, Math.max(most * 1.15, least)] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        grid: { show: false },
        space: 90,
        values: (_, times) => times.map((s) => (now().history ? formatMinute : formatHour)(s * 1000)),
      },
      { ...axis, size: 62, grid, space: 32, incrs: steps, values: (_, values) => values.map(format) },
    ],
    series: [
      {},
      ...lines.map((_, number) => ({
        stroke: () => colour(COLOURS[number] ?? "--accent"),
        width: 1.5,
        dash: number ? [4, 3] : [],
        points: { show: false, size: 4, filter: lonely },
      })),
    ],
  };
}

/** Lines over time with their latest values, or with those below the pointer. */
function Chart(props: ChartProps) {
  const { title, samples, history, lines, format, total = null } = props;
  const latest = useRef(props);
  latest.current = props;
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | null>(null);
  const [at, setAt] = useState<number | null>(null);
  useEffect(() => {
    const element = place.current;
    if (!element) return;
    const options = optionsOf(element.clientWidth, () => latest.current);
    const hooks = { setCursor: [(drawn: uPlot) => setAt(drawn.cursor.idx ?? null)] };
    const drawn = new uPlot({ ...options, hooks }, dataOf([], lines), element);
    chart.current = drawn;
    const sizes = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: HEIGHT }));
    sizes.observe(element);
    return () => {
      sizes.disconnect();
      drawn.destroy();
    };
  }, []);
  const data = dataOf(samples, lines, history?.step);
  useEffect(() => chart.current?.setData(data), [samples, isDark.value]);
  const shown = at ?? data[0].length - 1;
  const text = (value?: number | null) => (typeof value === "number" ? format(value) : "–");
  const time = at === null ? undefined : data[0][at];
  return (
    <figure class="chart card">
      <figcaption class="line">
        <h2>{title}</h2>
        {samples.length === 0 && <span class="soft">{props.isLoading ? words.waiting : words.nothing}</span>}
        {samples.length > 0 &&
          lines.map((line, number) => (
            <span key={line.label} class={`chart-value is-line-${number}`}>
              {lines.length > 1 && `${line.label} `}
              {text(data[number + 1]?.[shown])}
              {total !== null && ` / ${format(total)}`}
            </span>
          ))}
        {time !== undefined && <small class="soft push">{formatHour(time * 1000)}</small>}
      </figcaption>
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}

interface UsageProps {
  /** The link `usage`. */
  readonly history: string | undefined;
  /** For live charts: the link `hostStats` of a host, or `containerStats` of a container, and its id. */
  readonly link?: string;
  readonly id?: string;
  readonly processors?: number | null;
  /** In bytes. */
  readonly memory?: number | null;
}

const formatProcessors = (value: number): string => formatNumber(Math.round(value * 100) / 100);
const formatRate = (value: number): string => `${formatBytes(value)}/s`;

const PERIODS = ["live", "hour", "day"] as const;
type Period = (typeof PERIODS)[number];
const NONE: readonly Sample[] = [];

/** The samples of a period.  Until someone chooses, it is the hour; but live if that would be an empty chart. */
function useSamples({ history: path, link, id }: UsageProps) {
  const first = path ? null : "live";
  const [chosen, choose] = useState<Period | null>(first);
  const [live, setLive] = useState(NONE);
  const [history, setHistory] = useState<History | null>(null);
  const period = chosen ?? "hour";
  useEffect(() => choose(first), [path]);
  useEffect(() => {
    setLive(NONE);
    setHistory(null);
    if (period === "live") {
      return followStats(link ?? "", id ?? "", (sample) => setLive((known) => [...known.slice(1 - KEPT), sample]));
    }
    return followHistory(path ?? "", period, (found) => {
      if (found) setHistory(found);
      if (link && (found?.samples.length ?? 0) < FEWEST) choose((known) => known ?? "live");
    });
  }, [path, link, id, period]);
  return { period, choose, shown: { samples: history?.samples ?? live, history, isLoading: history === null } };
}

/** Processors, memory, network and disk: live, or of the last hour or day. */
export function Usage(props: UsageProps) {
  const { link, processors = null, memory = null } = props;
  const { period, choose, shown } = useSamples(props);
  return (
    <div class="usage">
      <fieldset class="periods" aria-label={words.period}>
        {PERIODS.filter((each) => link || each !== "live").map((each) => (
          <button
            key={each}
            type="button"
            class="button is-small"
            aria-pressed={each === period}
            onClick={() => choose(each)}
          >
            {words[each]}
          </button>
        ))}
        {!!shown.history?.silentHostIds.length && <small class="soft">{words.incomplete}</small>}
      </fieldset>
      <div class="charts">
        <Chart
          title={words.processors}
          {...shown}
          total={processors}
          format={formatProcessors}
          steps={NUMBERS}
          lines={[{ label: words.used, of: (sample) => sample.processors }]}
        />
        <Chart
          title={words.memory}
          {...shown}
          total={memory}
          format={formatBytes}
          steps={BYTES}
          lines={[{ label: words.used, of: (sample) => sample.memory }]}
        />
        <Chart
          title={words.network}
          {...shown}
          format={formatRate}
          steps={BYTES}
          lines={[
            { label: words.received, of: (sample) => sample.received },
            { label: words.sent, of: (sample) => sample.sent },
          ]}
        />
        <Chart
          title={words.disk}
          {...shown}
          format={formatRate}
          steps={BYTES}
          lines={[
            { label: words.read, of: (sample) => sample.read },
            { label: words.written, of: (sample) => sample.written },
          ]}
        />
      </div>
    </div>
  );
}
