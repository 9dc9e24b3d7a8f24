/** How many containers a service shall have: one more, one less, or a number. */
import { useState } from "preact/hooks";
import { put } from "../api/client.ts";
import type { Service } from "../api/types.ts";
import { isReadOnly } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { actionWords, Problem, useAction } from "./action.tsx";

const words = speak(
  {
    more: "One more container",
    less: "One container less",
    last: "This is the last one: type 0, or stop the service",
  },
  {
    more: "增加一个容器",
    less: "减少一个容器",
    last: "这是最后一个容器：请输入 0，或停止服务",
  },
);

export function Scale({ service }: { service: Service }) {
  const [typed, setTyped] = useState<string | null>(null);
  const [isAsked, error, run] = useAction((scale: number) => put(service.links["self"] ?? "", { scale }));
  // Not while it is asked: a disabled element loses the focus of the keyboard.
  const isOff = isReadOnly.value || !service.actions["update"];
  const change = async (scale: number) => {
    setTyped(null);
    if (isAsked || !Number.isInteger(scale) || scale < 0 || scale === service.scale) return;
    await run(scale);
  };
  const why = (text: string) => (isReadOnly.value ? actionWords.noChanges : text);
  const isLast = service.scale <= 1;
  return (
    <>
      <span class="scale" role="group" aria-label={`${common.scale}: ${service.name}`}>
        <button
          type="button"
          aria-label={words.less}
          title={why(isLast ? words.last : words.less)}
          disabled={isOff || isLast}
          aria-disabled={isAsked}
          onClick={() => void change(service.scale - 1)}
        >
          −
        </button>
        <input
          value={typed ?? service.scale}
          inputMode="numeric"
          aria-label={common.scale}
          disabled={isOff}
          readOnly={isAsked}
          onInput={(event) => setTyped(event.currentTarget.value)}
          onChange={(event) => void change(Number(event.currentTarget.value || Number.NaN))}
        />
        <button
          type="button"
          aria-label={words.more}
          title={why(words.more)}
          disabled={isOff}
          aria-disabled={isAsked}
          onClick={() => void change(service.scale + 1)}
        >
          +
        </button>
      </span>
      {isAsked && <span class="soft">{common.asked}</span>}
      <Problem error={error} />
    </>
  );
}
