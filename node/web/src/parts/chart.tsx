/** Live charts of what a host or a container uses.  Only pages that import this load uPlot. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clusterNow } from "../api/clock.ts";
import { followStats, type Sample } from "../api/stats.ts";
import { formatBytes, formatHour, formatNumber, speak } from "../words/index.ts";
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
  },
);

/** Ten minutes. */
const KEPT = 600;
/** Without a measurement for so many seconds, the line has a gap. */
const GAP = 5;
const SHORTEST = 60;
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
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
  /** How much there is. */
  readonly total?: number | null;
  /** What the lines of the grid may be apart. */
  readonly steps: number[];
}

const colour = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(name);

function dataOf(samples: readonly Sample[], lines: readonly Line[]): uPlot.AlignedData {
  const times: number[] = [];
  const values: (number | null)[][] = lines.map(() => []);
  for (const sample of samples) {
    const last = times.at(-1);
    if (last !== undefined && sample.time - last > GAP) {
      times.push(last + 1);
      for (const line of values) line.push(null);
    }
    times.push(sample.time);
    for (const [number, line] of lines.entries()) values[number]?.push(line.of(sample));
  }
  return [times, ...values];
}

const lastMinutes = (from: number, to: number): [number, number] => [Math.min(from || to, to - SHORTEST), to];

function optionsOf(width: number, { lines, format, total, steps }: ChartProps): uPlot.Options {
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
      x: { range: (_, from, to) => lastMinutes(from, to || clusterNow() / 1000) },
      y: { range: (_, __, most) => [0, Math.max(most * 1.15, least)] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        grid: { show: false },
        space: 90,
        values: (_, times) => times.map((s) => formatHour(s * 1000)),
      },
      { ...axis, size: 62, grid, space: 32, incrs: steps, values: (_, values) => values.map(format) },
    ],
    series: [
      {},
      ...lines.map((_, number) => ({
        stroke: () => colour(COLOURS[number] ?? "--accent"),
        width: 1.5,
        dash: number ? [4, 3] : [],
        points: { show: false },
      })),
    ],
  };
}

/** Lines over time with their latest values, or with those below the pointer. */
function Chart(props: ChartProps) {
  const { title, samples, lines, format, total = null } = props;
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | null>(null);
  const [at, setAt] = useState<number | null>(null);
  useEffect(() => {
    const element = place.current;
    if (!element) return;
    const options = optionsOf(element.clientWidth, props);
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
  const data = dataOf(samples, lines);
  useEffect(() => chart.current?.setData(data), [samples, isDark.value]);
  const shown = at ?? data[0].length - 1;
  const time = at === null ? undefined : data[0][at];
  return (
    <figure class="chart card">
      <figcaption class="line">
        <h2>{title}</h2>
        {samples.length === 0 && <span class="soft">{words.waiting}</span>}
        {samples.length > 0 &&
          lines.map((line, number) => (
            <span key={line.label} class={`chart-value is-line-${number}`}>
              {lines.length > 1 && `${line.label} `}
              {format(data[number + 1]?.[shown] ?? 0)}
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
  /** The link `hostStats` of a host, or `containerStats` of a container. */
  readonly link: string;
  readonly id: string;
  readonly processors?: number | null;
  /** In bytes. */
  readonly memory?: number | null;
}

const formatProcessors = (value: number): string => formatNumber(Math.round(value * 100) / 100);
const formatRate = (value: number): string => `${formatBytes(value)}/s`;

/** Processors, memory, network and disk of a host or a container since the page was opened, ten minutes at most. */
export function Usage({ link, id, processors = null, memory = null }: UsageProps) {
  const [samples, setSamples] = useState<readonly Sample[]>([]);
  useEffect(() => {
    setSamples([]);
    return followStats(link, id, (sample) => setSamples((known) => [...known.slice(1 - KEPT), sample]));
  }, [link, id]);
  return (
    <div class="charts">
      <Chart
        title={words.processors}
        samples={samples}
        total={processors}
        format={formatProcessors}
        steps={NUMBERS}
        lines={[{ label: words.used, of: (sample) => sample.processors }]}
      />
      <Chart
        title={words.memory}
        samples={samples}
        total={memory}
        format={formatBytes}
        steps={BYTES}
        lines={[{ label: words.used, of: (sample) => sample.memory }]}
      />
      <Chart
        title={words.network}
        samples={samples}
        format={formatRate}
        steps={BYTES}
        lines={[
          { label: words.received, of: (sample) => sample.received },
          { label: words.sent, of: (sample) => sample.sent },
        ]}
      />
      <Chart
        title={words.disk}
        samples={samples}
        format={formatRate}
        steps={BYTES}
        lines={[
          { label: words.read, of: (sample) => sample.read },
          { label: words.written, of: (sample) => sample.written },
        ]}
      />
    </div>
  );
}
