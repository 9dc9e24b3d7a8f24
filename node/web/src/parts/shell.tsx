/** A terminal that fills the page, with a shell in a container behind it. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Ending, Shell } from "../api/shell.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { useRest } from "./rest.ts";
import { type OpenTerminal, openTerminal } from "./terminal.ts";
import { isDark } from "./theme.ts";
import { useTitle } from "./title.ts";

const words = speak(
  {
    again: "New shell",
    broken: "The connection broke, and the shell has ended with it.",
    ended: (code: number) => `The shell has ended with exit code ${code}.`,
    link: (url: string) => `A program in the container wrote this link. Open it?\n\n${url}`,
    none: "There is no shell in this container: its image has no /bin/sh.",
    title: "Shell",
  },
  {
    again: "新建命令行",
    broken: "连接已中断，命令行也随之结束。",
    ended: (code: number) => `命令行已结束，退出代码 ${code}。`,
    link: (url: string) => `此链接由容器中的程序写出。要打开吗？\n\n${url}`,
    none: "该容器没有命令行：镜像中没有 /bin/sh。",
    title: "命令行",
  },
);

/** The best shell that there is. */
const COMMAND = ["/bin/sh", "-c", "export TERM=xterm-256color; exec $(command -v bash || echo sh)"];
/** What Docker and its runtimes say if a program is missing. */
const NO_SHELL = /\/bin\/sh.*(no such file|not found)/is;
const COMPLAINT = 1000;
const CANNOT_RUN: ReadonlySet<number | null> = new Set([126, 127]);

export type OpenShell = (
  command: readonly string[],
  onOutput: (bytes: Uint8Array) => void,
  onEnd: (ending: Ending) => void,
) => Promise<Pick<Shell, "write" | "resize" | "close">>;

/** `id` tells one container from another; `children` is the head of the page. */
export function ShellPage({
  id,
  name,
  open,
  children,
}: {
  id: string;
  name: string;
  open: OpenShell;
  children: ComponentChildren;
}) {
  useTitle(`${name} – ${words.title}`);
  const [turn, setTurn] = useState(0);
  const frame = useRef<HTMLDivElement>(null);
  useRest(frame);
  const place = useRef<HTMLDivElement>(null);
  const [ending, error] = useShell(place, id, turn, open);
  return (
    <div ref={frame} class="shell">
      {children}
      <Problem error={error} />
      {(ending || error) && (
        <p class="card line shell-end" role="status">
          {ending && <span>{endingText(ending)}</span>}
          <button type="button" class="button is-main push" onClick={() => setTurn(turn + 1)}>
            {words.again}
          </button>
        </p>
      )}
      <div ref={place} class="card shell-place" />
    </div>
  );
}

function endingText({ code, reason }: Ending): string {
  if (NO_SHELL.test(reason)) return words.none;
  return code === null ? reason || words.broken : words.ended(code);
}

/** Keep a terminal in an element, and a shell behind it: another one for each turn. */
function useShell(
  place: { current: HTMLElement | null },
  id: string,
  turn: number,
  openShell: OpenShell,
): readonly [Ending | null, Error | null] {
  const [ending, setEnding] = useState<Ending | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const opened = useRef<OpenTerminal | null>(null);
  useEffect(() => {
    if (!place.current) return;
    const open = openTerminal(place.current, words.link);
    opened.current = open;
    return open.close;
  }, [id]);
  useEffect(() => opened.current?.paint(), [isDark.value]);
  useEffect(() => {
    const terminal = opened.current?.terminal;
    if (!terminal) return;
    let shell: Awaited<ReturnType<OpenShell>> | null = null;
    let isLeft = false;
    setEnding(null);
    setError(null);
    terminal.focus();
    // What is typed while the shell connects; null from then on.
    let typedAhead: string | null = "";
    const typed = terminal.onData((text) => {
      if (typedAhead === null) shell?.write(text);
      else typedAhead += text;
    });
    const resized = terminal.onResize(({ cols, rows }) => shell?.resize(cols, rows));
    // The host's complaint comes as if the shell had written it.
    let said = "";
    const show = (bytes: Uint8Array) => {
      if (said.length < COMPLAINT) said += new TextDecoder().decode(bytes);
      terminal.write(bytes);
    };
    const end = ({ code, reason }: Ending) => {
      shell = null;
      setEnding({ code, reason: reason || (CANNOT_RUN.has(code) ? said : "") });
    };
    openShell(COMMAND, show, end).then((made) => {
      if (isLeft) return made.close();
      shell = made;
      made.resize(terminal.cols, terminal.rows);
      if (typedAhead) made.write(typedAhead);
      typedAhead = null;
    }, setError);
    return () => {
      isLeft = true;
      typed.dispose();
      resized.dispose();
      shell?.close();
    };
  }, [id, turn]);
  return [ending, error];
}
