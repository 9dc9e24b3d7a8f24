/** How many containers a service shall have: one more, one less, or a number. */
import { useState } from "preact/hooks";
import { put } from "../api/client.ts";
import { countOf } from "../api/numbers.ts";
import type { Service } from "../api/types.ts";
import { isReadOnly } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { actionWords, Problem, useAction } from "./action.tsx";
import { Ask } from "./dialog.tsx";

const words = speak(
  {
    more: "One more container",
    less: "One container fewer",
    last: "This is the last one: type 0, or stop the service",
    zero: "Scale to 0",
    zeroTitle: (name: string) => `Scale ${name} to 0?`,
    zeroSays: "All its containers are removed, and it answers no more until you scale it up.",
    digits: (typed: string) => `“${typed}” is no number of containers: nothing was changed.`,
  },
  {
    more: "增加一个容器",
    less: "减少一个容器",
    last: "这是最后一个容器：请输入 0，或停止服务",
    zero: "缩减到 0",
    zeroTitle: (name: string) => `将 ${name} 缩减到 0？`,
    zeroSays: "它的所有容器都将被删除，重新扩容之前不再提供服务。",
    digits: (typed: string) => `“${typed}” 不是有效的容器数量：未作更改。`,
  },
);

export function Scale({ service }: { service: Service }) {
  const set = (scale: number) => put(service.links["self"] ?? "", { scale });
  return <Counter name={service.name ?? ""} value={service.scale} set={set} isFixed={!service.actions["update"]} />;
}

interface Props {
  readonly name: string;
  readonly value: number;
  readonly set: (scale: number) => Promise<unknown>;
  readonly isFixed?: boolean;
}

export function Counter({ name, value, set, isFixed = false }: Props) {
  const [typed, setTyped] = useState<string | null>(null);
  const [isZero, setZero] = useState(false);
  const [isAsked, error, run] = useAction(async (text: string) => {
    const scale = countOf(text);
    if (scale === null) throw new Error(words.digits(text));
    if (scale === value) return;
    if (scale === 0) setZero(true);
    else await set(scale);
  });
  // Not while it is asked: a disabled element loses the focus of the keyboard.
  const isOff = isReadOnly.value || isFixed;
  const change = async (scale: number | string) => {
    setTyped(null);
    if (scale !== "") await run(String(scale));
  };
  const why = (text: string) => (isReadOnly.value ? actionWords.noChanges : text);
  const isLast = value <= 1;
  return (
    <>
      <span class="scale" role="group" aria-label={`${common.scale}: ${name}`}>
        <button
          type="button"
          aria-label={words.less}
          title={why(isLast ? words.last : words.less)}
          disabled={isOff || isLast}
          aria-disabled={isAsked}
          onClick={() => void change(value - 1)}
        >
          −
        </button>
        <input
          value={typed ?? value}
          inputMode="numeric"
          aria-label={common.scale}
          disabled={isOff}
          readOnly={isAsked}
          onInput={(event) => setTyped(event.currentTarget.value)}
          onChange={(event) => void change(event.currentTarget.value)}
        />
        <button
          type="button"
          aria-label={words.more}
          title={why(words.more)}
          disabled={isOff}
          aria-disabled={isAsked}
          onClick={() => void change(value + 1)}
        >
          +
        </button>
      </span>
      {isAsked && <span class="soft">{common.asked}</span>}
      <Problem error={error} />
      {isZero && (
        <Ask title={words.zeroTitle(name)} verb={words.zero} isBad onClose={() => setZero(false)} act={() => set(0)}>
          <p>{words.zeroSays}</p>
        </Ask>
      )}
    </>
  );
}
