/** What pages work out of services and their containers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { copyName, endpointUrl, isNew, keptOf } from "../../../node/web/src/api/services.ts";
import type { PublicEndpoint, Service } from "../../../node/web/src/api/types.ts";

const upgrading = (newAfterIndex: number, newUntilIndex: number | null = null) =>
  ({ upgrade: { inServiceStrategy: { newAfterIndex, newUntilIndex } } }) as Service;
const container = (id: string, name: string, createIndex: number) => ({ id, name, createIndex });

test("an upgrade keeps the old one of two with the same number", () => {
  const rows = [container("1i1", "web_1", 1), container("1i2", "web_2", 2), container("1i3", "web_1", 3)];
  assert.deepEqual([...keptOf(upgrading(2), rows)], ["1i1"]);
  assert.deepEqual([...keptOf({ upgrade: null }, rows)], []);
});

test("what a rollback makes is old", () => {
  const rows = [container("1i3", "web_1", 3), container("1i4", "web_2", 4)];
  assert.deepEqual(
    rows.map((row) => isNew(upgrading(2, 3), row)),
    [true, false],
  );
});

test("addresses of IPv6 are in brackets", () => {
  const at = (ipAddress: string) => endpointUrl(undefined, { ipAddress, port: 80 } as PublicEndpoint);
  assert.equal(at("10.0.0.1"), "http://10.0.0.1:80");
  assert.equal(at("fd00::1"), "http://[fd00::1]:80");
});

test("a copy gets the first free name", () => {
  assert.equal(copyName("nginx", ["nginx"]), "nginx-2");
  assert.equal(copyName("nginx-2", ["nginx", "nginx-2", "nginx-3"]), "nginx-4");
});
