/** The palette shows first what was most likely meant. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Find, search } from "../../../node/web/src/parts/search.ts";

const find = (name: string, words = ""): Find => ({ kind: "Service", name, words, href: `/${name}` });
const names = (all: readonly Find[], text: string) => search(all, text).map((each) => each.name);

test("an equal name or id comes first, then what begins so, then what contains it", () => {
  const all = [find("shop/mywebsite"), find("web-old"), find("web"), find("shop/web2"), find("db", "1s7")];
  assert.deepEqual(names(all, "WEB"), ["web", "web-old", "shop/web2", "shop/mywebsite"]);
  assert.deepEqual(names(all, "1s7"), ["db"]);
});

test("several words may stand in any order, and kinds count", () => {
  assert.deepEqual(names([find("shop/web"), find("shop/db")], "db shop"), ["shop/db"]);
  assert.deepEqual(names([find("shop/web")], "service web"), ["shop/web"]);
  assert.deepEqual(names([find("shop/web")], "nothing"), []);
});

test("long lists are cut", () => {
  assert.equal(search(Array.from({ length: 10_000 }, (_, number) => find(`web${number}`)), "web").length, 12);
});
