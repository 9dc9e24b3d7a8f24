/** What the cluster says, as people read it: with their times, and code as code. */
import { localTimes } from "../words/index.ts";

/** Every second piece stood between backticks. */
const piecesOf = (text: string): string[] => localTimes(text, Date.now()).split(/`([^`]+)`/);

export function Message({ text }: { text: string | null | undefined }) {
  return <>{piecesOf(text ?? "").map((piece, at) => (at % 2 ? <code class="inline">{piece}</code> : piece))}</>;
}

/** Return a message for where there are no elements, such as a `title`. */
export const plainMessage = (text: string | null | undefined): string => piecesOf(text ?? "").join("");
