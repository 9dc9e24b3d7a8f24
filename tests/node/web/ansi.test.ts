/** What programs write for terminals is shown as text, with its colours. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { piecesOf, plainOf } from "../../../node/web/src/parts/ansi.ts";

const shown = (line: string) => piecesOf(line).map((piece) => [piece.text, piece.class]);

test("colours become classes until they are reset", () => {
  assert.deepEqual(shown("a \x1b[1;31mred\x1b[0m b"), [
    ["a ", ""],
    ["red", "is-red is-bold"],
    [" b", ""],
  ]);
  assert.deepEqual(shown("\x1b[97;44mx\x1b[49my\x1b[mz"), [
    ["x", "is-white on-blue"],
    ["y", "is-white"],
    ["z", ""],
  ]);
});

test("one of many colours becomes the nearest of eight", () => {
  const classes = ["38;5;196", "38;5;46", "38;2;20;30;250", "48;5;226", "38;5;9", "38;5;240"].map(
    (numbers) => piecesOf(`\x1b[${numbers}mx`)[0]?.class,
  );
  assert.deepEqual(classes, ["is-red", "is-green", "is-blue", "on-yellow", "is-red", "is-black"]);
  assert.deepEqual(shown("\x1b[38;5;196;1mx"), [["x", "is-red is-bold"]], "what follows a colour counts too");
});

test("other sequences are left out, also when they are cut off", () => {
  const title = "\x1b]0;title\x07";
  const link = "\x1b]8;;http://evil\x1b\\text\x1b]8;;\x1b\\";
  assert.equal(plainOf(`${title}a\x1b[2K\x1b[?25lb\x1b(Bc ${link}`), "abc text");
  for (const cut of ["\x1b", "\x1b[", "\x1b[3", "\x1b]0;tit"]) assert.equal(plainOf(`a${cut}`), "a");
});

test("what cannot be seen is made visible", () => {
  assert.equal(plainOf("a\x07b\x00c\x7f\td"), "a␇b␀c␡\td");
  assert.equal(plainOf("user\u202egpj.exe\u200b"), "user\\u202egpj.exe\\u200b");
  assert.equal(plainOf("中文 é 🐎"), "中文 é 🐎");
});

test("a line that begins again shows what it said last", () => {
  assert.equal(plainOf("10%\r20%\r\x1b[32m30%\x1b[0m\r"), "30%");
  assert.equal(plainOf("done\r\x1b[K"), "done");
});

test("hostile lines take no long time", () => {
  const lines = ["\x1b]", "\x1b[", "\x1bP", "\r", "\x1b[1;"].map((part) => part.repeat(200_000));
  for (const line of lines) assert.equal(plainOf(line).length < line.length, true);
});
