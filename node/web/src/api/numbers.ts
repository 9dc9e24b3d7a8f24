/** Numbers that people type.  Pure. */

/** Return a count, or null: `Number` would take a blank for 0, and `1e3` for 1000.  Chinese keyboards type `２`. */
export function countOf(text: string): number | null {
  const digits = text.normalize("NFKC").trim();
  return /^\d{1,9}$/.test(digits) ? Number(digits) : null;
}

/** Return `1.5` seconds as 1500, if the unit is 1000.  Other text stays as it is: the API refuses it at its field. */
export function amountOf(text: string, unit = 1): number | string {
  const digits = text.normalize("NFKC").trim();
  return /^\d*\.?\d+$/.test(digits) ? Math.round(Number(digits) * unit * 1e6) / 1e6 : text;
}
