/** Names with their values: what is known of one thing. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";

const words = speak({ hide: "Hide the values", show: "Show the values" }, { hide: "隐藏值", show: "显示值" });

type Fact = readonly [string, ComponentChildren];

/** A few facts beside each other; those without a value are left out. */
export function Facts({ facts }: { facts: readonly Fact[] }) {
  return (
    <dl class="known card">
      {facts
        .filter(([, value]) => value !== null && value !== undefined && value !== "" && value !== false)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

interface PairsProps {
  readonly pairs: Readonly<Record<string, string>>;
  /** Values may be passwords: they are shown when asked for. */
  readonly areSecret?: boolean;
}

/** Names and values that users chose: labels, or environment variables. */
export function Pairs({ pairs, areSecret = false }: PairsProps) {
  const [isShown, setShown] = useState(!areSecret);
  const names = Object.keys(pairs).sort();
  if (names.length === 0) return <p class="soft">{common.none}</p>;
  return (
    <>
      {areSecret && (
        <p>
          <button type="button" class="link" onClick={() => setShown(!isShown)}>
            {isShown ? words.hide : words.show}
          </button>
        </p>
      )}
      <dl class="values card mono">
        {names.flatMap((name) => [
          <dt key={`${name}=`}>{name}</dt>,
          <dd key={name}>{isShown ? pairs[name] || " " : "••••••"}</dd>,
        ])}
      </dl>
    </>
  );
}
