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

const FIRST_WAIT = 500;
const LONGEST_WAIT = 10_000;
const GONE = 1008;

export class LogStream {
  readonly log = new LogLines();
  /** Grows when there are new lines: once for each picture that the browser draws. */
  readonly version = signal(0);
  readonly standing = signal<LogStanding>({ isOpen: false, problem: null, isOver: false });
  readonly #action: string;
  readonly #first: number;
  #socket: WebSocket | null = null;
  #wait = FIRST_WAIT;
  #timer = 0;
  /** Counts connections: the answer for an earlier one is of no use. */
  #turn = 0;
  #isScheduled = false;
  #isClosed = false;

  /** `action` is the URL of the action `logs`; `first` is how many lines of each container to begin with. */
  constructor(action: string, first: number) {
    this.#action = action;
    this.#first = first;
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
    const turn = ++this.#turn;
    const after = this.log.after();
    const wish = { follow: true, lines: this.#first, ...(Object.keys(after).length > 0 && { after }) };
    try {
      const { url, token } = await post<{ url: string; token: string }>(this.#action, wish);
      if (this.#isClosed || turn !== this.#turn) return;
      this.#listen(`${location.origin.replace(/^http/, "ws")}${localPath(url)}?token=${token}&format=json`);
    } catch (problem) {
      if (turn === this.#turn) this.#lose(problem as Error);
    }
  }

  #listen(url: string): void {
    const socket = new WebSocket(url);
    this.#socket = socket;
    socket.onopen = () => {
      this.#wait = FIRST_WAIT;
      this.standing.value = { isOpen: true, problem: null, isOver: false };
    };
    socket.onmessage = (event: MessageEvent<string>) => {
      this.log.add(JSON.parse(event.data) as LogFrame[]);
      this.#schedule();
    };
    socket.onclose = (event) => {
      if (event.code === GONE) this.standing.value = { isOpen: false, problem: null, isOver: true };
      else this.#lose(null);
    };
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
    const socket = this.#socket;
    if (socket === null) return;
    this.#socket = null;
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }

  #lose(problem: Error | null): void {
    if (this.#isClosed) return;
    this.#drop();
    const isOver = problem instanceof ApiError && problem.status === 404;
    this.standing.value = { isOpen: false, problem, isOver };
    if (isOver) return;
    this.#timer = setTimeout(() => void this.#connect(), this.#wait * (0.5 + Math.random() / 2));
    this.#wait = Math.min(this.#wait * 2, LONGEST_WAIT);
  }
}
