/** A copy of a container gets all that somebody has chosen, and nothing that only one container can have. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf } from "../../../node/web/src/api/copies.ts";
import type { Container } from "../../../node/web/src/api/types.ts";

const FIELDS = Object.fromEntries(
  ["imageUuid", "labels", "ports", "privileged", "requestedHostId", "memory"].map((name) => [name, { create: true }]),
);

test("settings are copied, but not where a container is or how it is", () => {
  const container = {
    id: "1i5",
    state: "running",
    imageUuid: "docker:nginx:1.8",
    memory: null,
    privileged: false,
    requestedHostId: "1h1",
    labels: {
      team: "web",
      "io.rancher.scheduler.affinity:host_label": "ssd=true",
      "io.rancher.container.uuid": "x",
      "io.rancher.stack_service.name": "web/nginx",
      "io.corral.cluster": "y",
    },
    ports: ["10086:80/tcp", "10.0.0.1:53:53/udp", "443/tcp"],
  } as unknown as Container;
  assert.deepEqual(copyOf(container, FIELDS), {
    imageUuid: "docker:nginx:1.8",
    privileged: false,
    labels: { team: "web", "io.rancher.scheduler.affinity:host_label": "ssd=true" },
    ports: ["80/tcp", "10.0.0.1::53/udp", "443/tcp"],
  });
});
