/** Lines of several containers stay in order, are kept up to a limit, and are gone on with where they ended. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type LogFrame, LogLines } from "../../../node/web/src/api/loglines.ts";

const time = (second: number) => `2026-12-23T10:00:${String(second).padStart(2, "0")}.000000000Z`;
const line = (id: string, second: number, text = `${id} ${second}`): LogFrame => ({
  id,
  name: id,
  stream: "stdout",
  line: text,
  time: time(second),
});
const texts = (log: LogLines) => log.lines.map((each) => each.text);

test("lines of several containers are merged by their times", () => {
  const log = new LogLines();
  log.add([line("1i1", 1), line("1i1", 4)]);
  log.add([line("1i2", 2), line("1i2", 5)]);
  assert.deepEqual(texts(log), ["1i1 1", "1i2 2", "1i1 4", "1i2 5"]);
});

test("lines of one container stay in the order in which they came", () => {
  const log = new LogLines();
  log.add([line("1i1", 4), line("1i1", 1)]);
  assert.deepEqual(texts(log), ["1i1 4", "1i1 1"]);
});

test("it says the last time of each container, to go on from there", () => {
  const log = new LogLines();
  log.add([line("1i1", 1), line("1i2", 7), line("1i1", 4), { event: "limited", detail: "64 of 70" }]);
  assert.deepEqual(log.after(), { "1i1": time(4), "1i2": time(7) });
  assert.equal(log.lines.at(-1)?.event, "limited");
});

test("the oldest lines are dropped", () => {
  const log = new LogLines();
  for (let first = 0; first < 100_000; first += 500) {
    log.add(Array.from({ length: 500 }, (_, number) => line("1i1", 1, String(first + number))));
  }
  assert.equal(log.lines.length, 10_000);
  assert.equal(log.dropped, 90_000);
  assert.equal(log.lines[0]?.text, "90000");
});

test("long lines make room as well", () => {
  const log = new LogLines();
  for (let number = 0; number < 50; number++) log.add([line("1i1", 1, "x".repeat(1_000_000))]);
  assert.equal(log.lines.length, 20);
});
