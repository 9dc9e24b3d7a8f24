/** Reads the API's JSON.  Its advice says `node …`; pages say `corral …`, which every host has, also beside Node.js. */

/** The fields whose text is the cluster's own, and never sent back. */
const WORDED = /^(message|transitioningMessage|detail|try|why|reason|exitReason|alarms|warnings|advice|what|problem)$/;

export const withCorral = (text: string): string => text.replace(/`node (?=[a-z][a-z-]*[ `])/g, "`corral ");
const renamed = (value: unknown): unknown => (typeof value === "string" ? withCorral(value) : value);

export function parseAnswer(text: string): unknown {
  if (!text.includes("`node ")) return JSON.parse(text);
  return JSON.parse(text, (key, value: unknown) => {
    if (!WORDED.test(key)) return value;
    return Array.isArray(value) ? value.map(renamed) : renamed(value);
  });
}
