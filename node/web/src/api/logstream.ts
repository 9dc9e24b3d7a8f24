/** Follows the logs of a container, a service or a stack.  After a break it goes on where it was. */
import { signal } from "@preact/signals";
import { ApiError, localPath, post } from "./client.ts";
import { type LogFrame, LogLines } from "./loglines.ts";

export interface LogStanding {
  readonly isOpen: boolean;
  /** Why nothing comes now. */
  readonly problem: Error | null;
  /** Nothing will come any more. */
  readonly isOver: boolean;
}

/**
 * Connects to a log, and passes on what is newer than `after`: first nothing, to say that it is open.
 * Returns, once the connection has ended, whether the log is gone for good.
 */
export type LogSource = (
  after: Readonly<Record<string, string>>,
  take: (frames: readonly LogFrame[]) => void,
  signal: AbortSignal,
) => Promise<boolean>;

const FIRST_WAIT = 500;
const LONGEST_WAIT = 10_000;
const GONE = 1008;

/** Which lines to begin with: parameters of the action `logs`. */
export interface LogSelection {
  readonly lines: number;
  readonly kept: boolean;
  readonly since?: string;
  readonly grep?: string;
}

/** `action` is the URL of the action `logs`. */
export const actionSource =
  (action: string, selection: LogSelection): LogSource =>
  async (after, take, signal) => {
    const wish = { follow: true, ...selection, ...(Object.keys(after).length > 0 && { after }) };
    const { url, token } = await post<{ url: string; token: string }>(action, wish);
    signal.throwIfAborted();
    const socket = new WebSocket(
      `${location.origin.replace(/^http/, "ws")}${localPath(url)}?token=${token}&format=json`,
    );
    signal.onabort = () => socket.close();
    socket.onopen = () => take([]);
    socket.onmessage = (event: MessageEvent<string>) => take(JSON.parse(event.data) as LogFrame[]);
    return new Promise((resolve) => {
      socket.onclose = (event) => resolve(event.code === GONE);
    });
  };

export class LogStream {
  readonly log = new LogLines();
  /** Grows when there are new lines: once for each picture that the browser draws. */
  readonly version = signal(0);
  readonly standing = signal<LogStanding>({ isOpen: false, problem: null, isOver: false });
  readonly #source: LogSource;
  #connection = new AbortController();
  #wait = FIRST_WAIT;
  #timer = 0;
  #isScheduled = false;
  #isClosed = false;

  constructor(source: LogSource) {
    this.#source = source;
    void this.#connect();
  }

  close(): void {
    this.#isClosed = true;
    this.#drop();
  }

  /** Connect again now: the connection is dead, or a longer wait makes no sense any more. */
  restart(): void {
    if (this.#isClosed || this.standing.value.isOver) return;
    this.#wait = FIRST_WAIT;
    void this.#connect();
  }

  async #connect(): Promise<void> {
    this.#drop();
    this.#connection = new AbortController();
    const { signal } = this.#connection;
    const take = (frames: readonly LogFrame[]) => {
      if (signal.aborted) return;
      this.#wait = FIRST_WAIT;
      if (!this.standing.value.isOpen) this.standing.value = { isOpen: true, problem: null, isOver: false };
      this.log.add(frames);
      this.#schedule();
    };
    try {
      const isOver = await this.#source(this.log.after(), take, signal);
      if (!signal.aborted) this.#lose(null, isOver);
    } catch (problem) {
      if (!signal.aborted) this.#lose(problem as Error, problem instanceof ApiError && problem.status === 404);
    }
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const show = () => {
      this.#isScheduled = false;
      this.version.value++;
    };
    // A hidden page is not drawn, so that it gets no animation frames.
    if (document.hidden) setTimeout(show, 500);
    else requestAnimationFrame(show);
  }

  #drop(): void {
    clearTimeout(this.#timer);
    this.#connection.abort();
  }

  #lose(problem: Error | null, isOver: boolean): void {
    this.standing.value = { isOpen: false, problem, isOver };
    if (isOver) return;
    this.#timer = setTimeout(() => void this.#connect(), this.#wait * (0.5 + Math.random() / 2));
    this.#wait = Math.min(this.#wait * 2, LONGEST_WAIT);
  }
}
