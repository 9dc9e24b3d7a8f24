/** What happened in the whole environment, and who or what caused it. */
import { store } from "../../context.ts";
import { Timeline, timelineTitle } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";

export default function TimelinePage() {
  useTitle(timelineTitle());
  const known = store.value;
  return (
    <>
      <div class="page-head">
        <h1>{timelineTitle()}</h1>
      </div>
      <Timeline versions={[known?.rows("services"), known?.rows("hosts")]} />
    </>
  );
}
