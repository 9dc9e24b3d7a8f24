/** The last lines of one or several logs, in the order of their times.  Pure: it neither asks nor draws. */
import { plainOf } from "../parts/ansi.ts";

/** What the websocket of logs sends: a line, or what happened to a container. */
export interface LogFrame {
  readonly id?: string | null;
  readonly name?: string | null;
  readonly stream?: "stdout" | "stderr";
  readonly line?: string;
  readonly time?: string;
  readonly event?: "began" | "ended" | "unavailable" | "limited" | "silent";
  /** The line is from the kept log of a removed container. */
  readonly removed?: boolean;
  readonly detail?: string;
}

export interface LogLine {
  readonly key: number;
  /** The container, and its name. */
  readonly id: string;
  readonly name: string;
  readonly time: string;
  readonly isError: boolean;
  /** What can be read, without colours. */
  readonly text: string;
  /** As it was written. */
  readonly raw: string;
  readonly event: LogFrame["event"] | null;
}

const MOST_LINES = 10_000;
const MOST_SIGNS = 20_000_000;
/** Hosts send their lines one after the other: one may be this many lines late. */
const LATE = 1_000;
/** The API takes no more containers to go on with. */
const MOST_KNOWN = 100;

export class LogLines {
  lines: LogLine[] = [];
  /** How many were dropped to make room. */
  dropped = 0;
  /** The hosts that did not send their kept logs. */
  readonly silent = new Set<string>();
  readonly #latest = new Map<string, string>();
  #size = 0;
  #count = 0;

  add(frames: readonly LogFrame[]): void {
    for (const frame of frames) {
      if (frame.event === "silent") this.silent.add(frame.name ?? "");
      else this.#put(this.#read(frame));
    }
    this.#trim();
  }

  /** Return the time of the last line of each container, to go on from there. */
  after(): Readonly<Record<string, string>> {
    return Object.fromEntries([...this.#latest].sort(([, a], [, b]) => (a < b ? 1 : -1)).slice(0, MOST_KNOWN));
  }

  clear(): void {
    this.lines = [];
    this.#size = 0;
  }

  #read(frame: LogFrame): LogLine {
    const { id, name, stream, line = "", time = "", event = null, detail = "" } = frame;
    if (id && time > (this.#latest.get(id) ?? "")) this.#latest.set(id, time);
    const raw = event ? detail : line;
    return {
      key: ++this.#count,
      id: id ?? "",
      name: frame.removed ? `${name} (${id})` : (name ?? ""),
      time: time || (this.lines.at(-1)?.time ?? ""),
      isError: stream === "stderr",
      text: plainOf(raw),
      raw,
      event,
    };
  }

  #put(line: LogLine): void {
    const { lines } = this;
    let at = lines.length;
    const first = Math.max(0, at - LATE);
    // Lines of one container stay in the order in which they came.
    while (at > first && isBefore(line, lines[at - 1])) at--;
    if (at === lines.length) lines.push(line);
    else lines.splice(at, 0, line);
    this.#size += line.raw.length;
  }

  #trim(): void {
    let over = Math.max(0, this.lines.length - MOST_LINES);
    for (const line of this.lines.slice(0, over)) this.#size -= line.raw.length;
    while (this.#size > MOST_SIGNS && over < this.lines.length - 1) {
      this.#size -= this.lines[over]?.raw.length ?? 0;
      over++;
    }
    if (over > 0) this.lines.splice(0, over);
    this.dropped += over;
  }
}

const isBefore = (line: LogLine, other: LogLine | undefined): boolean =>
  other !== undefined && line.id !== other.id && line.time < other.time;
