/** What differs between two settings of a service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { differences, planText } from "../../../node/web/src/api/differences.ts";

test("another image is one line", () => {
  const before = { type: "launchConfig", imageUuid: "docker:nginx:1.8", tty: false, ports: ["80:80"] };
  const found = differences(before, { ...before, imageUuid: "docker:nginx:1.9" });
  assert.deepEqual(found, [{ field: "imageUuid", before: "docker:nginx:1.8", after: "docker:nginx:1.9" }]);
});

test("entries of maps are told apart, also in maps of maps", () => {
  const before = { environment: { A: "1", B: "2" }, healthCheck: { port: 80, quorum: { quorum: 1 } } };
  const after = { environment: { B: "3", C: "4" }, healthCheck: { port: 80, quorum: { quorum: 2 } } };
  assert.deepEqual(differences(before, after), [
    { field: "environment.A", before: "1", after: null },
    { field: "environment.B", before: "2", after: "3" },
    { field: "environment.C", before: null, after: "4" },
    { field: "healthCheck.quorum.quorum", before: "1", after: "2" },
  ]);
});

test("what is empty on one side and missing on the other is equal", () => {
  const empty = { command: [], labels: {}, user: null, workingDir: "", privileged: false };
  assert.deepEqual(differences(empty, {}), []);
  assert.deepEqual(differences({}, empty), []);
});

test("zero is a value, and a label may be called as what is ignored", () => {
  assert.deepEqual(differences({ cpuShares: 0 }, { labels: { version: "2" } }), [
    { field: "cpuShares", before: "0", after: null },
    { field: "labels.version", before: null, after: "2" },
  ]);
});

test("values of a plan are shown also if they are 0 or false", () => {
  const values = [null, [], 0, false, ["80:80", { a: 1 }]];
  assert.deepEqual(values.map(planText), [null, null, "0", "false", '80:80\n{"a":1}']);
});
