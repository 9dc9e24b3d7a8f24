import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAnswer } from "../../../node/web/src/api/parse.ts";

test("advice names the command that every host has, and users' own texts stay", () => {
  const own = { command: ["echo `node version`"], description: "`node doctor`", detail: "`node server.js` failed" };
  const said = { ...own, alarms: ["see `node doctor`"], row: { transitioningMessage: "`node host rm h2`" } };
  const shown = { ...own, alarms: ["see `corral doctor`"], row: { transitioningMessage: "`corral host rm h2`" } };
  assert.deepEqual(parseAnswer(JSON.stringify(said)), shown);
});
