/** What hosts and containers use, measured once a second while someone looks, and kept for a day. */
import { get, localPath } from "./client.ts";

/** A row as the websocket sends it; counters grow since the start. */
interface Row {
  readonly id: string;
  readonly timestamp: string;
  readonly cpu: { readonly usage: { readonly total: number; readonly per_cpu_usage: readonly number[] } };
  readonly memory: { readonly working_set: number; readonly limit: number };
  readonly network: { readonly rx_bytes: number; readonly tx_bytes: number };
  readonly diskio: {
    readonly io_service_bytes: readonly { readonly stats: { readonly Read?: number; readonly Write?: number } }[];
  };
}

/** One measurement; all but memory is what was used each second since the one before. */
export interface Sample {
  /** In seconds. */
  readonly time: number;
  readonly processors: number;
  readonly memory: number;
  readonly received: number;
  readonly sent: number;
  readonly read: number;
  readonly written: number;
}

/** What the link `usage` answers; times are in seconds. */
export interface History {
  readonly step: number;
  readonly from: number;
  readonly to: number;
  readonly samples: readonly Sample[];
  readonly silentHostIds: readonly string[];
}

const RELOAD = 30_000;

/** Load the last hour or day behind a link `usage` again and again, null if that fails; returns how to stop. */
export function followHistory(link: string, period: "hour" | "day", onLoad: (found: History | null) => void) {
  let timer = 0;
  let isStopped = false;
  const load = async () => {
    const found = await get<History>(`${localPath(link)}?period=${period}`).catch(() => null);
    if (isStopped) return;
    onLoad(found);
    timer = setTimeout(() => void load(), found ? RELOAD : RETRY);
  };
  void load();
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}

interface Counters {
  readonly time: number;
  readonly processors: number;
  readonly received: number;
  readonly sent: number;
  readonly read: number;
  readonly written: number;
}

function countersOf(row: Row): Counters {
  const disks = row.diskio.io_service_bytes.map((each) => each.stats);
  return {
    time: Date.parse(row.timestamp) / 1000,
    processors: row.cpu.usage.total / 1e9,
    received: row.network.rx_bytes,
    sent: row.network.tx_bytes,
    read: disks.reduce((sum, each) => sum + (each.Read ?? 0), 0),
    written: disks.reduce((sum, each) => sum + (each.Write ?? 0), 0),
  };
}

/** Return what was used between two rows, or null where the counters began again. */
export function sampleOf(before: Row, row: Row): Sample | null {
  const [old, now] = [countersOf(before), countersOf(row)];
  const seconds = now.time - old.time;
  if (seconds <= 0 || now.processors < old.processors) return null;
  const rate = (name: keyof Counters) => Math.max(0, now[name] - old[name]) / seconds;
  return {
    time: now.time,
    processors: rate("processors"),
    memory: row.memory.working_set,
    received: rate("received"),
    sent: rate("sent"),
    read: rate("read"),
    written: rate("written"),
  };
}

const RETRY = 3000;
/** The cluster closes the websocket with this code if the host or container is gone. */
const GONE = 1008;

/** Follow the rows of one host or container behind its link `hostStats` or `containerStats`; returns how to stop. */
export function followStats(link: string, id: string, onSample: (sample: Sample) => void): () => void {
  let socket: WebSocket | null = null;
  let timer = 0;
  let isStopped = false;
  let before: Row | null = null;
  const retry = () => {
    if (!isStopped) timer = setTimeout(() => void connect(), RETRY);
  };
  const connect = async () => {
    // The token is good for one websocket.
    const access = await get<{ url: string; token: string }>(link).catch(() => null);
    if (isStopped) return;
    if (access === null) return retry();
    const base = location.origin.replace(/^http/, "ws");
    socket = new WebSocket(`${base}${localPath(access.url)}?token=${encodeURIComponent(access.token)}`);
    socket.onmessage = (event: MessageEvent<string>) => {
      const row = (JSON.parse(event.data) as Row[]).find((each) => each.id === id);
      const sample = row && before && sampleOf(before, row);
      if (row) before = row;
      if (sample) onSample(sample);
    };
    socket.onclose = (event) => {
      if (event.code !== GONE) retry();
    };
  };
  void connect();
  return () => {
    isStopped = true;
    clearTimeout(timer);
    socket?.close();
  };
}
