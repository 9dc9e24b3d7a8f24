/** The rows of a list stay right, in whatever order the list and the changes arrive. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Table } from "../../../node/web/src/api/table.ts";

const states = (table: Table) => Object.fromEntries([...table.rows].map(([id, row]) => [id, row.state]));

test("a row of a list does not replace a later change", () => {
  const table = new Table();
  table.startList();
  table.change({ id: "1s1", state: "active" }, 12);
  table.finishList([{ id: "1s1", state: "activating" }], 11);
  assert.deepEqual(states(table), { "1s1": "active" });
});

test("a row of a list replaces an earlier change", () => {
  const table = new Table();
  table.startList();
  table.change({ id: "1s1", state: "activating" }, 11);
  table.finishList([{ id: "1s1", state: "active" }], 12);
  assert.deepEqual(states(table), { "1s1": "active" });
});

test("what a new list lacks is gone, but not what came after it", () => {
  const table = new Table();
  table.startList();
  table.finishList([{ id: "1s1" }, { id: "1s2" }], 5);
  table.startList();
  table.change({ id: "1s3" }, 9);
  table.finishList([{ id: "1s2" }], 8);
  assert.deepEqual([...table.rows.keys()], ["1s2", "1s3"]);
});

test("a row that went while the list was on its way does not return", () => {
  const table = new Table();
  table.startList();
  table.drop("1s1", 9);
  table.change({ id: "1s2", state: "removed" }, 9);
  table.finishList([{ id: "1s1" }, { id: "1s2" }], 8);
  assert.equal(table.rows.size, 0);
});

test("of two lists on their way, neither undoes what is newer", () => {
  const table = new Table();
  table.startList();
  table.startList();
  table.change({ id: "1s1", state: "active" }, 12);
  table.finishList([{ id: "1s1", state: "activating" }], 11);
  table.finishList([{ id: "1s1", state: "inactive" }, { id: "1s2" }], 10);
  assert.deepEqual(states(table), { "1s1": "active" });
});
