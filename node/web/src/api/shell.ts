/** A command with a terminal in a container.  It ends with the connection. */
import { localPath, post } from "./client.ts";

export interface Ending {
  /** Null if the connection broke before the command had ended. */
  readonly code: number | null;
  /** What the host says, if the command could not run. */
  readonly reason: string;
}

const EXIT = /^:exit (-?\d+)$/;

export class Shell {
  readonly #socket: WebSocket;
  #code: number | null = null;

  private constructor(url: string, onOutput: (bytes: Uint8Array) => void, onEnd: (ending: Ending) => void) {
    this.#socket = new WebSocket(url);
    this.#socket.onmessage = (event: MessageEvent<string>) => {
      const exit = EXIT.exec(event.data);
      if (exit) this.#code = Number(exit[1]);
      // `00 BASE64`: a terminal has one output.
      else onOutput(Uint8Array.from(atob(event.data.slice(3)), (sign) => sign.charCodeAt(0)));
    };
    this.#socket.onclose = (event) => onEnd({ code: this.#code, reason: event.reason });
  }

  /** Run a command; `action` is the URL of the action `execute`. */
  static async open(
    action: string,
    command: readonly string[],
    onOutput: (bytes: Uint8Array) => void,
    onEnd: (ending: Ending) => void,
  ): Promise<Shell> {
    const wish = { command, tty: true, attachStdin: true, attachStdout: true };
    const { url, token } = await post<{ url: string; token: string }>(action, wish);
    const socket = `${location.origin.replace(/^http/, "ws")}${localPath(url)}?token=${token}&control=true`;
    return new Shell(socket, onOutput, onEnd);
  }

  /** Pass on what was typed or pasted. */
  write(text: string): void {
    const bytes = new TextEncoder().encode(text);
    let signs = "";
    for (const byte of bytes) signs += String.fromCharCode(byte);
    this.#send(btoa(signs));
  }

  resize(columns: number, rows: number): void {
    this.#send(`:resize ${columns} ${rows}`);
  }

  close(): void {
    this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
  }

  #send(text: string): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(text);
    else if (this.#socket.readyState === WebSocket.CONNECTING) {
      this.#socket.addEventListener("open", () => this.#socket.send(text), { once: true });
    }
  }
}
