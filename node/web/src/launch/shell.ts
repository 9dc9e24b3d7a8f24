/** Words of a command line, quoted as a POSIX shell reads them.  Pure. */

const PLAIN = /^[A-Za-z0-9_@%+:,./-][A-Za-z0-9_@%+=:,./-]*$/;

/** Quote a word, if it needs it. */
export const quote = (word: string): string => (PLAIN.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`);

export const joinWords = (words: readonly string[]): string => words.map(quote).join(" ");

const PART = /\\([\s\S])|'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"|([^\s\\'"]+)|(\s+)/y;

/** Split a line into its words; null if a quote is not closed.  Variables and globs stay as they are. */
export function splitWords(line: string): string[] | null {
  const words: string[] = [];
  let word: string | null = null;
  PART.lastIndex = 0;
  for (let at = 0; at < line.length; at = PART.lastIndex) {
    const found = PART.exec(line);
    if (found === null) return null;
    const [, escaped, single, double, plain, space] = found;
    if (space !== undefined) {
      if (word !== null) words.push(word);
      word = null;
    } else {
      word = (word ?? "") + (escaped ?? single ?? plain ?? (double ?? "").replace(/\\([\\"$`])/g, "$1"));
    }
  }
  if (word !== null) words.push(word);
  return words;
}
