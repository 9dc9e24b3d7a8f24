/** The websocket with the changes of an environment.  Connects again after a break; never reloads the page. */
import { signal } from "@preact/signals";
import { clusterNow, noteTime } from "./clock.ts";
import { parseAnswer } from "./parse.ts";
import { withSession } from "./session.ts";

/** What the connection says of itself and of the cluster; times in milliseconds. */
export interface Standing {
  /** Since when this node does not answer; null while it does. */
  readonly lostSince: number | null;
  /** Since when this node has known no leader: it shows the state of then, and changes would be refused. */
  readonly staleSince: number | null;
  readonly leader: string | null;
}

export interface Frame {
  readonly name: string;
  readonly resourceType: string;
  readonly resourceId: string;
  readonly index?: number;
  readonly data?: { readonly resource: { readonly id: string; readonly accountId?: string | null } };
}

interface Ping {
  readonly name: "ping";
  readonly time?: number;
  readonly leader?: string | null;
  readonly staleSince?: number | null;
}

const FIRST_WAIT = 500;
const LONGEST_WAIT = 10_000;
/** Pings come every 5 s; without any for this long, the connection is dead although nothing says so. */
const SILENCE = 12_000;

export class Live {
  readonly standing = signal<Standing>({ lostSince: null, staleSince: null, leader: null });
  readonly #url: string;
  readonly #onOpen: () => void;
  readonly #onFrame: (frame: Frame) => void;
  readonly #onLost: () => void;
  #socket: WebSocket | null = null;
  /** Whether the first ping has come: changes before it may not. */
  #isFollowing = false;
  #wait = FIRST_WAIT;
  #timer = 0;
  #isClosed = false;

  /**
   * `onOpen` is called after each connection, once all changes come: list everything again then.  `onLost` is called
   * after each that fails.
   */
  constructor(url: string, onOpen: () => void, onFrame: (frame: Frame) => void, onLost: () => void) {
    this.#url = url;
    this.#onOpen = onOpen;
    this.#onFrame = onFrame;
    this.#onLost = onLost;
    this.#connect();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#socket?.close();
  }

  /** Try now, not at the end of the wait. */
  retry(): void {
    if (this.standing.value.lostSince === null || this.#isClosed) return;
    this.#wait = FIRST_WAIT;
    this.#connect();
  }

  #connect(): void {
    clearTimeout(this.#timer);
    this.#drop();
    const socket = new WebSocket(withSession(this.#url));
    this.#socket = socket;
    this.#isFollowing = false;
    socket.onmessage = (event: MessageEvent<string>) => this.#read(event.data);
    socket.onclose = () => this.#lose();
    this.#timer = setTimeout(() => this.#lose(), SILENCE);
  }

  #read(text: string): void {
    this.#listen();
    const frame = parseAnswer(text) as Frame | Ping;
    if (frame.name !== "ping") {
      this.#onFrame(frame as Frame);
      return;
    }
    const { leader = null, staleSince = null, time } = frame as Ping;
    if (time) noteTime(time);
    const known = this.standing.value;
    if (leader !== known.leader || staleSince !== known.staleSince || known.lostSince !== null) {
      this.standing.value = { lostSince: null, staleSince, leader };
    }
    // Without a leader a node says by itself which hosts are silent, and sends no change when that is over.
    if (this.#isFollowing && (known.staleSince === null || staleSince !== null)) return;
    this.#isFollowing = true;
    this.#wait = FIRST_WAIT;
    this.#onOpen();
  }

  /** Take silence for a broken connection. */
  #listen(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#lose(), SILENCE);
  }

  #drop(): void {
    const socket = this.#socket;
    if (socket === null) return;
    this.#socket = null;
    socket.onmessage = socket.onclose = null;
    socket.close();
  }

  #lose(): void {
    if (this.#isClosed) return;
    this.#drop();
    if (this.standing.value.lostSince === null) {
      this.standing.value = { ...this.standing.value, lostSince: clusterNow() };
    }
    clearTimeout(this.#timer);
    // By chance, or all browsers would come back at the same moment.
    this.#timer = setTimeout(() => this.#connect(), this.#wait * (0.5 + Math.random() / 2));
    this.#wait = Math.min(this.#wait * 2, LONGEST_WAIT);
    this.#onLost();
  }
}
