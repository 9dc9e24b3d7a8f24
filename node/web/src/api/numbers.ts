/** Numbers that people type.  Pure. */

/** Return a count, or null: `Number` would take a blank for 0, and `1e3` for 1000.  Chinese keyboards type `２`. */
export function countOf(text: string): number | null {
  const digits = text.normalize("NFKC").trim();
  return /^\d{1,9}$/.test(digits) ? Number(digits) : null;
}
