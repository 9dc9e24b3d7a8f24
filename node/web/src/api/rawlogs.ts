/** Makes lines of the logs that Docker and Kubernetes send over HTTP, with `timestamps`.  Pure. */
import type { LogFrame } from "./loglines.ts";

const HEAD = 8;
/** A line without an end is passed on at this length. */
const LONGEST = 1_000_000;

export class RawLog {
  readonly #decoder = new TextDecoder();
  #bytes = new Uint8Array();
  #text = "";

  /** Return the lines that are complete with these bytes. */
  add(more: Uint8Array): LogFrame[] {
    let bytes = new Uint8Array(this.#bytes.length + more.length);
    bytes.set(this.#bytes);
    bytes.set(more, this.#bytes.length);
    const frames: LogFrame[][] = [];
    // Without a terminal, Docker puts stream and length before each piece; else all begins with a time.
    while (bytes.length > 0) {
      const isFramed = !this.#text && (bytes[0] ?? 0) <= 3;
      if (isFramed && bytes.length < HEAD) break;
      const end = isFramed ? HEAD + new DataView(bytes.buffer, bytes.byteOffset).getUint32(4) : bytes.length;
      if (bytes.length < end) break;
      const lines = (
        this.#text + this.#decoder.decode(bytes.subarray(isFramed ? HEAD : 0, end), { stream: true })
      ).split("\n");
      this.#text = isFramed || (lines.at(-1)?.length ?? 0) > LONGEST ? "" : (lines.pop() ?? "");
      const stream = isFramed && bytes[0] !== 1 ? "stderr" : "stdout";
      frames.push(lines.filter(Boolean).map((line) => ({ stream, ...readLine(line) })));
      bytes = bytes.subarray(end);
    }
    this.#bytes = bytes;
    return frames.flat();
  }
}

function readLine(text: string): LogFrame {
  const [head = "", time = "", details = ""] = /^(\d{4}-\S+) (\S*com\.docker\.swarm\.\S+ )?/.exec(text) ?? [];
  const task = /swarm\.task\.id=(\w+)/.exec(details)?.[1];
  return { id: task ?? "log", name: task?.slice(0, 12) ?? "", time, line: text.slice(head.length).replace(/\r$/, "") };
}
