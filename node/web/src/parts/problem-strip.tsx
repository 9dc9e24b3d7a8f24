/** A line above every page while something is wrong: the worst problem, and the way to all of them. */
import { CircleAlert, TriangleAlert } from "lucide";
import type { Problem } from "../api/types.ts";
import { inEnvironment } from "../context.ts";
import { place } from "../router.ts";
import { count, speak } from "../words/index.ts";
import { Icon } from "./icon.tsx";
import { Message, plainMessage } from "./message.tsx";
import { byCause, headlineOf, problems } from "./problem-feed.ts";

export const problemWords = speak(
  { title: "Problems", critical: "Critical", warning: "Warning", count: (n: number) => count(n, "problem") },
  { title: "问题", critical: "严重", warning: "警告", count: (n: number) => `${n} 个问题` },
);

/** These have lines of their own. */
const SAID: ReadonlySet<Problem["kind"]> = new Set(["no-leader"]);

/** How bad a problem is, or the worst of some. */
export function Severity({ of }: { of: readonly Problem[] }) {
  const severity = of.some((each) => each.severity === "critical") ? "critical" : "warning";
  return (
    <span class={`severity is-${severity}`} role="img" aria-label={problemWords[severity]}>
      <Icon of={severity === "critical" ? CircleAlert : TriangleAlert} />
    </span>
  );
}

export function ProblemStrip() {
  const overview = inEnvironment("overview");
  const groups = byCause(problems.value);
  const [worst, effects = []] = groups.find(([cause]) => !SAID.has(cause.kind)) ?? [];
  if (!worst || place.value.path === overview) return null;
  return (
    <aside class="problem-strip" aria-label={problemWords.title}>
      <p>
        <Severity of={[worst, ...effects]} />
        <span class="clip" title={plainMessage(worst.what)}>
          <Message text={headlineOf(worst)[0]} />
        </span>
        <a class="nowrap" href={overview}>
          {problemWords.count(groups.length)}
        </a>
      </p>
    </aside>
  );
}
