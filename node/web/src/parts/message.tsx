/** What the cluster says, as people read it: in their language if it is a common reason, with their times, and code as code. */

import { withProgram } from "../api/program.ts";
import { language, localTimes } from "../words/index.ts";
import { inChinese } from "../words/reasons.ts";

/** Every second piece stood between backticks. */
function piecesOf(text: string): string[] {
  const said = language.value === "zh" ? inChinese(text) : text;
  const pieces = localTimes(said, Date.now()).split(/`([^`]+)`/);
  return pieces.map((piece, at) => (at % 2 ? withProgram(piece) : piece));
}

export function Message({ text }: { text: string | null | undefined }) {
  return <>{piecesOf(text ?? "").map((piece, at) => (at % 2 ? <code class="inline">{piece}</code> : piece))}</>;
}

/** Return a message for where there are no elements, such as a `title`. */
export const plainMessage = (text: string | null | undefined): string => piecesOf(text ?? "").join("");
