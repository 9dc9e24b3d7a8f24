/** The cluster's time.  Clocks of browsers may be off by hours, and then "5 min ago" would be wrong. */
import { signal } from "@preact/signals";

const offset = signal(0);
/** What is shown of a second or less comes from the network, not from a wrong clock. */
const TOLERANCE = 2000;

/** Note what time the cluster has just said, in milliseconds. */
export function noteTime(time: number): void {
  const found = time - Date.now();
  if (Math.abs(found - offset.peek()) >= TOLERANCE) offset.value = Math.abs(found) < TOLERANCE ? 0 : found;
}

/** Return the time in milliseconds, as the cluster has it. */
export const clusterNow = (): number => Date.now() + offset.value;
