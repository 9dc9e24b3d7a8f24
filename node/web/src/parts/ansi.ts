/** Makes text of what programs write for terminals: colours become CSS classes, and nothing is hidden.  Pure. */

export interface Piece {
  readonly text: string;
  /** CSS classes, such as `is-red is-bold`; empty for plain text. */
  readonly class: string;
}

const COLOURS = ["black", "red", "green", "yellow", "blue", "magenta", "cyan", "white"] as const;
type Colour = (typeof COLOURS)[number];

interface Style {
  colour: Colour | null;
  ground: Colour | null;
  isBold: boolean;
  isDim: boolean;
  isItalic: boolean;
  isUnderlined: boolean;
  isInverse: boolean;
}
const PLAIN: Style = {
  colour: null,
  ground: null,
  isBold: false,
  isDim: false,
  isItalic: false,
  isUnderlined: false,
  isInverse: false,
};

// What begins with ESC: sequences with parameters, strings such as titles and links, and single characters.
const SEQUENCE =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: this module is about them
  /\x1b\[([0-?]*)[ -/]*([@-~]?)|\x1b[\]PX^_][^\x07\x1b]*(?:\x07|\x1b\\)?|\x1b[ -/]*[0-~]?/g;
// Signs that a reader would not see, or that change the order of what is read.
const HIDDEN =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: this module is about them
  /[\x00-\x08\x0a-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g;
const SPECIAL = new RegExp(`${HIDDEN.source}`);

/** Whether a line is more than plain text. */
export const isSpecial = (line: string): boolean => SPECIAL.test(line);

/** Return a line in pieces of one style each. */
export function piecesOf(line: string): readonly Piece[] {
  // Progress bars begin their line again: the last one that says something is what a terminal would show.
  for (const part of line.split("\r").reverse()) {
    const pieces = piecesOfPart(part);
    if (pieces.length > 0) return pieces;
  }
  return [];
}

function piecesOfPart(line: string): readonly Piece[] {
  const pieces: Piece[] = [];
  const style = { ...PLAIN };
  const add = (text: string) => {
    if (text) pieces.push({ text: text.replace(HIDDEN, show), class: classOf(style) });
  };
  let from = 0;
  for (const match of line.matchAll(SEQUENCE)) {
    add(line.slice(from, match.index));
    from = match.index + match[0].length;
    if (match[2] === "m") change(style, match[1] ?? "");
  }
  add(line.slice(from));
  return pieces;
}

/** Return what can be read of a line, without its colours. */
export function plainOf(line: string): string {
  if (!isSpecial(line)) return line;
  return piecesOf(line)
    .map((piece) => piece.text)
    .join("");
}

/** `\x07` → `␇`, a mark that turns the order of letters around → `\u202e`. */
function show(sign: string): string {
  const code = sign.charCodeAt(0);
  if (code < 32) return String.fromCharCode(0x2400 + code);
  return code === 127 ? "␡" : `\\u${code.toString(16).padStart(4, "0")}`;
}

function classOf(style: Style): string {
  const { colour, ground, isBold, isDim, isItalic, isUnderlined, isInverse } = style;
  return [
    colour && `is-${colour}`,
    ground && `on-${ground}`,
    isBold && "is-bold",
    isDim && "is-dim",
    isItalic && "is-italic",
    isUnderlined && "is-underlined",
    isInverse && "is-inverse",
  ]
    .filter(Boolean)
    .join(" ");
}

/** Apply the numbers of a sequence that ends with `m`. */
function change(style: Style, text: string): void {
  const numbers = text.split(/[;:]/).map(Number);
  for (let at = 0; at < numbers.length; at++) {
    const number = numbers[at] ?? 0;
    if (number === 38 || number === 48) {
      const [colour, used] = longColour(numbers.slice(at + 1));
      style[number === 38 ? "colour" : "ground"] = colour;
      at += used;
    } else changeOne(style, number);
  }
}

function changeOne(style: Style, number: number): void {
  if (number === 0) Object.assign(style, PLAIN);
  else if (number === 1) style.isBold = true;
  else if (number === 2) style.isDim = true;
  else if (number === 3) style.isItalic = true;
  else if (number === 4) style.isUnderlined = true;
  else if (number === 7) style.isInverse = true;
  else if (number === 22) style.isBold = style.isDim = false;
  else if (number === 23) style.isItalic = false;
  else if (number === 24) style.isUnderlined = false;
  else if (number === 27) style.isInverse = false;
  else if (number === 39) style.colour = null;
  else if (number === 49) style.ground = null;
  else if ((number >= 30 && number < 38) || (number >= 90 && number < 98)) style.colour = COLOURS[number % 10] ?? null;
  else if ((number >= 40 && number < 48) || (number >= 100 && number < 108))
    style.ground = COLOURS[number % 10] ?? null;
}

/** Return the nearest colour to `5;N` or `2;R;G;B`, and how many numbers that were. */
function longColour([kind, ...values]: readonly number[]): readonly [Colour | null, number] {
  const [first = 0, second = 0, third = 0] = values;
  if (kind === 2) return [nearest(first, second, third), 4];
  if (kind !== 5) return [null, 1];
  if (first < 16) return [COLOURS[first % 8] ?? null, 2];
  if (first >= 232) return [first < 244 ? "black" : "white", 2];
  const cube = first - 16;
  return [nearest(Math.floor(cube / 36) * 51, (Math.floor(cube / 6) % 6) * 51, (cube % 6) * 51), 2];
}

/** Each of the eight colours has red, green and blue, or has not. */
function nearest(red: number, green: number, blue: number): Colour {
  const most = Math.max(red, green, blue);
  if (most < 64) return "black";
  const has = (part: number) => (part > most * 0.6 ? 1 : 0);
  return COLOURS[has(red) + 2 * has(green) + 4 * has(blue)] ?? "white";
}
