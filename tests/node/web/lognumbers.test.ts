/** Where a line of a long log is on the screen. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { columnsOf, rowsAt, tableOfRows } from "../../../node/web/src/parts/lognumbers.ts";

test("signs take the columns that a terminal gives them", () => {
  assert.deepEqual(["", "abc", "中文", "é", "🐎", "a\tb", "\tb", "12345678\tb"].map(columnsOf), [0, 3, 4, 1, 2, 9, 9, 17]);
});

test("long lines take several rows, and empty ones take one", () => {
  assert.deepEqual(tableOfRows([5, 0, 25, 10], 10), [0, 1, 2, 5, 6]);
  assert.deepEqual(tableOfRows([5, 0, 25], Number.POSITIVE_INFINITY), [0, 1, 2, 3]);
});

test("the line at a row is found", () => {
  const table = tableOfRows([5, 0, 25, 10], 10);
  assert.deepEqual([-1, 0, 1, 2, 4.9, 5, 99].map((row) => rowsAt(table, row)), [0, 0, 1, 2, 2, 3, 3]);
  assert.equal(rowsAt(tableOfRows([], 10), 3), 0);
});
