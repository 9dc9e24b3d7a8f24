/** What the pages of stacks show of the catalog: where a stack is from, its upgrade, and its new passwords. */
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { type Origin, pathPart, type Question } from "../../api/catalog.ts";
import { request } from "../../api/client.ts";
import type { Environment } from "../../api/types.ts";
import { inEnvironment, projectId } from "../../context.ts";
import { Copyable } from "../../parts/form.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const catalogWords = speak(
  {
    catalog: "Catalog",
    from: "From the catalog",
    available: (version: string) => `Upgrade available: ${version}`,
    major: (version: string) => `New major version: ${version}`,
    change: "Change the answers",
    passwords: "Generated passwords",
    lastTime: "Save those that you need. They are not shown again once you leave this page.",
    show: "Show",
    hide: "Hide",
  },
  {
    catalog: "应用商店",
    from: "来自应用商店",
    available: (version: string) => `可升级到 ${version}`,
    major: (version: string) => `新的主版本：${version}`,
    change: "修改配置",
    passwords: "生成的密码",
    lastTime: "请保存需要的密码。离开此页面后不会再次显示。",
    show: "显示",
    hide: "隐藏",
  },
);

export const templatePath = (id: string): string => inEnvironment(`catalog/${pathPart(id)}`);
export const originsUrl = (): string => `/v1-catalog/upgrades?projectId=${projectId.value}`;
const upgradePath = (origin: Origin, version: string): string =>
  `${templatePath(origin.templateId)}?stackId=${origin.id}&version=${encodeURIComponent(version)}`;

/** Return the origins of stacks by their ids.  Nothing tells of new versions, so it asks every minute. */
export function useOrigins(stacks: readonly Environment[]): ReadonlyMap<string, Origin> {
  const ids = stacks
    .filter((each) => each.externalId?.startsWith("catalog://"))
    .map((each) => each.id + each.externalId);
  // A hint is not worth asking for a login.
  const load = async (path: string) => (await request<{ data: Origin[] }>("GET", path, undefined, true)).body.data;
  const { value } = useLoaded(ids.length > 0 ? originsUrl() : undefined, [ids.join(), useTurn(60_000)], load);
  return new Map(value?.map((each) => [each.id, each]));
}

export function UpgradeAvailable({ stack, origin }: { stack: Environment; origin: Origin | undefined }) {
  const next = origin?.upgrades.at(-1) ?? origin?.majorUpgrades[0];
  if (!origin || !next || stack.state !== "active") return null;
  return (
    <a class="upgrade-available" href={upgradePath(origin, next.version)}>
      {(origin.upgrades.includes(next) ? catalogWords.available : catalogWords.major)(next.version)}
    </a>
  );
}

export function StackOrigin({ stack }: { stack: Environment }) {
  const origin = useOrigins([stack]).get(stack.id);
  if (!origin) return null;
  return (
    <p class="line stack-origin">
      <span class="soft">{catalogWords.from}</span>
      <a href={templatePath(origin.templateId)}>
        {origin.templateId.replace(":", "/")} {origin.version}
      </a>
      <UpgradeAvailable stack={stack} origin={origin} />
      {origin.version && stack.actions["upgrade"] && (
        <a class="push" href={upgradePath(origin, origin.version)}>
          {catalogWords.change}
        </a>
      )}
    </p>
  );
}

/** The generated passwords of the last launch, on their way to the stack's page.  They are in no storage. */
export const launched = signal<{ readonly stackId: string; readonly passwords: readonly Question[] } | null>(null);

export function NewPasswords({ stack }: { stack: Environment }) {
  useEffect(() => () => (launched.value = null), []);
  const passwords = launched.value?.stackId === stack.id ? launched.value.passwords : [];
  if (passwords.length === 0) return null;
  return (
    <details class="note stack-warnings">
      <summary>
        <b>{catalogWords.passwords}</b> · {catalogWords.lastTime}
      </summary>
      {passwords.map((each) => (
        <div key={each.variable} class="field new-password">
          <span>{each.label}</span>
          <Copyable text={each.default} label={`${common.copy}: ${each.label}`} />
        </div>
      ))}
    </details>
  );
}
