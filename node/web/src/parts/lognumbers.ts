/** Where lines of different height are in a long list.  Pure. */

const SIMPLE = /^[\x20-\x7e]*$/;
/** Chinese, Japanese and Korean signs and most pictures take two columns. */
const WIDE =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]/gu;
const TAB = 8;

/** Return how many columns a text takes in a font whose signs are all as wide. */
export function columnsOf(text: string): number {
  if (SIMPLE.test(text)) return text.length;
  let columns = 0;
  for (const part of text.split("\t")) {
    columns = Math.ceil((columns + 1) / TAB) * TAB;
    const signs = [...part].length;
    columns += signs + (part.match(WIDE)?.length ?? 0);
  }
  return columns - TAB;
}

/** Return the row at which each line begins, and after them the row at which the last one ends. */
export function tableOfRows(columns: readonly number[], width: number): readonly number[] {
  let row = 0;
  const table = [0];
  for (const count of columns) {
    row += Math.max(1, Math.ceil(count / width));
    table.push(row);
  }
  return table;
}

/** Return the line that has a row; the last one for rows beyond. */
export function rowsAt(table: readonly number[], row: number): number {
  let [low, high] = [0, Math.max(0, table.length - 2)];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if ((table[middle] ?? 0) <= row) low = middle;
    else high = middle - 1;
  }
  return low;
}
