import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { ENGLISH, inChinese } from "../../../node/web/src/words/reasons.ts";

test("a message is translated clause by clause, and names stay", () => {
  assert.equal(
    inChinese("no host fits: 2 of 2 hosts have port 80 taken (h1, h2): free the port or add a host"),
    "没有合适的主机：2 台主机中有 2 台的端口 80 已被占用 (h1, h2): 释放端口或添加主机",
  );
  assert.equal(inChinese("web_1: exited with code 3; see `corral logs $1`"), "web_1: 已退出，退出码 3；参见 `corral logs $1`");
});

test("what is not known stays as it is", () => {
  for (const text of ["this or that, and more: (a; b)", "2 of 2 hosts are on the moon", ""]) {
    assert.equal(inChinese(text), text);
  }
});

test("the daemon still says what is translated", () => {
  const files = globSync(`${import.meta.dirname}/../../../node/**/*.py`);
  const source = files.map((file) => readFileSync(file, "utf8").toLowerCase()).join();
  // The daemon puts these in by themselves.
  const pieces = ENGLISH.flatMap((text) => text.toLowerCase().split(/\{.?\}|\S+\|\S+|since|the volume/));
  assert.deepEqual(pieces.filter((piece) => !source.includes(piece.trim())), []);
});
