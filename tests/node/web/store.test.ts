/** The live lists over a long time: a tab that is left open for days must neither grow nor mix environments. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;
/** Without garbage, of which there may be 100 MB. */
const memory = async () => {
  await turn(); // Until then the test runner remembers each timer that was cleared.
  collect();
  return process.memoryUsage().heapUsed;
};

/** A websocket that the test speaks for. */
class Socket {
  static last: Socket;
  onmessage: ((event: { data: string }) => void) | null = null;
  onclose: (() => void) | null = null;
  readonly url: string;
  constructor(url: string) {
    this.url = url;
    Socket.last = this;
  }
  close(): void {}
  say(frame: object): void {
    this.onmessage?.({ data: JSON.stringify(frame) });
  }
}

const drawn: (() => void)[] = [];
const lists = new Map<string, object[]>();
const asked: string[] = [];
let isAway = false;
Object.assign(globalThis, {
  WebSocket: Socket,
  location: new URL("http://h1:8080/"),
  document: { hidden: false, cookie: "" },
  requestAnimationFrame: (draw: () => void) => drawn.push(draw),
  fetch: async (path: string) => {
    asked.push(path);
    if (isAway) throw new TypeError("no answer");
    const name = path.split("?")[0]?.split("/").at(-1) ?? "";
    return new Response(JSON.stringify({ data: lists.get(name) ?? [] }), { headers: { "X-Corral-Index": "5" } });
  },
});
const { Store } = await import("../../../node/web/src/api/store.ts");

const ping = { name: "ping", time: Date.now(), leader: "h1", staleSince: null };
const turn = () => new Promise((resolve) => setTimeout(resolve, 5));
const draw = () => {
  for (const each of drawn.splice(0)) each();
};
const change = (id: string, index: number, more: object = {}) => ({
  name: "resource.change",
  resourceType: "service",
  resourceId: id,
  index,
  data: { resource: { id, accountId: "1a5", state: "active", text: "x".repeat(100), ...more } },
});

test("a change of another environment is not shown", async () => {
  const store = new Store("1a5", () => {});
  store.rows("services");
  Socket.last.say(ping);
  await turn();
  Socket.last.say(change("1s1", 10, { accountId: "1a7" }));
  draw();
  assert.equal(store.rows("services").length, 0);
  store.close();
});

test("after a break, what was removed meanwhile is gone and what is new is there", async () => {
  const store = new Store("1a5", () => {});
  lists.set("services", [{ id: "1s1" }, { id: "1s2" }]);
  store.rows("services");
  Socket.last.say(ping);
  await turn();
  assert.deepEqual(store.rows("services").map((row) => row.id), ["1s1", "1s2"]);
  const first = Socket.last;
  first.onclose?.();
  assert.notEqual(store.live.standing.value.lostSince, null);
  lists.set("services", [{ id: "1s2" }, { id: "1s3" }]);
  store.live.retry();
  assert.notEqual(Socket.last, first);
  Socket.last.say(ping);
  await turn();
  assert.equal(store.live.standing.value.lostSince, null);
  assert.deepEqual(store.rows("services").map((row) => row.id), ["1s2", "1s3"]);
  store.close();
});

test("after an hour away it still tries every few seconds, and lists everything again", async (context) => {
  const store = new Store("1a5", () => {});
  lists.set("services", [{ id: "1s1" }]);
  store.rows("services");
  Socket.last.say(ping);
  await turn();
  context.mock.timers.enable({ apis: ["setTimeout"] });
  for (let seconds = 0; seconds < 3600; seconds += 10) {
    const failed = Socket.last;
    failed.onclose?.();
    context.mock.timers.tick(10_000);
    assert.notEqual(Socket.last, failed);
  }
  context.mock.timers.reset();
  lists.set("services", [{ id: "1s2" }]);
  Socket.last.say(ping);
  await turn();
  assert.deepEqual(store.rows("services").map((row) => row.id), ["1s2"]);
  store.close();
});

test("a change gives only those groups a new array that have the row", async () => {
  const store = new Store("1a5", () => {});
  lists.set("services", [
    { id: "1s1", environmentId: "1e1" },
    { id: "1s2", environmentId: "1e2" },
  ]);
  const groups = () => ["1e1", "1e2", "1e3"].map((id) => store.where("services", "environmentId", id));
  groups();
  Socket.last.say(ping);
  await turn();
  const [first, second, none] = groups();
  assert.deepEqual(first?.map((row) => row.id), ["1s1"]);
  assert.deepEqual(none, []);
  Socket.last.say(change("1s1", 10, { environmentId: "1e1", name: "new" }));
  draw();
  assert.equal(groups()[0]?.[0]?.name, "new");
  assert.equal(groups()[1], second);
  Socket.last.say(change("1s1", 11, { environmentId: "1e3" }));
  draw();
  assert.deepEqual(groups().map((rows) => rows.map((row) => row.id)), [[], ["1s2"], ["1s1"]]);
  store.close();
});

test("a list is read once: when its changes begin to come, or when they cannot be had", async () => {
  for (const begin of [() => Socket.last.say(ping), () => Socket.last.onclose?.()]) {
    const store = new Store("1a5", () => {});
    const reads = () => asked.filter((path) => path.includes("/hosts?")).length;
    const before = reads();
    store.rows("hosts");
    await turn();
    begin();
    await turn();
    assert.equal(reads(), before + 1);
    store.close();
  }
});

test("services that come and go leave nothing, also without a list and in a tab that is not drawn", async () => {
  const store = new Store("1a5", () => {});
  store.rows("services");
  isAway = true;
  Socket.last.say(ping);
  await turn();
  isAway = false;
  const before = await memory();
  for (let number = 0; number < 50_000; number++) {
    Socket.last.say(change(`1s${number}`, 10 + number));
    Socket.last.say(change(`1s${number}`, 10 + number, { state: "removed" }));
  }
  assert.ok((await memory()) - before < 1024 * 1024);
  store.close();
});

test("a change that was not drawn before a break brings no removed service back", async () => {
  const store = new Store("1a5", () => {});
  lists.set("services", []);
  store.rows("services");
  Socket.last.say(ping);
  await turn();
  Socket.last.say(change("1s1", 4));
  Socket.last.onclose?.();
  store.live.retry();
  Socket.last.say(ping);
  await turn();
  draw();
  assert.deepEqual(store.rows("services"), []);
  store.close();
});

test("a list that did not come is asked for again", async (context) => {
  context.mock.timers.enable({ apis: ["setInterval"] });
  const store = new Store("1a5", () => {});
  store.rows("services");
  isAway = true;
  Socket.last.say(ping);
  await turn();
  isAway = false;
  context.mock.timers.tick(10_000);
  await turn();
  assert.ok(store.isLoaded("services"));
  store.close();
});
