/** On the page of a host, stack or service: those of its problems that have a remedy. */
import { Message } from "./message.tsx";
import { headlineOf, notices, problems } from "./problem-feed.ts";
import { Remedies } from "./remedy.tsx";

/** The page of a service has the buttons for these anyway. */
const HAVE_BUTTONS = ["backup", "job-failed"];

export function SubjectRemedies({ id }: { id: string }) {
  const rows = [...problems.value, ...notices.value].filter(
    (row) => row.subjectId === id && row.remedies.length > 0 && !HAVE_BUTTONS.includes(row.kind),
  );
  return (
    <>
      {rows.map((row) => (
        <div key={row.id} class="note stack subject-remedies">
          <p>
            <Message text={headlineOf(row)[0]} />
          </p>
          <Remedies of={row.remedies} />
        </div>
      ))}
    </>
  );
}
