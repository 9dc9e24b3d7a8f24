// How the form of a container becomes a launchConfig, and what differs, and the command that does the same.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { differences } from "../../../node/web/src/api/differences.ts";
import { amountOf, countOf } from "../../../node/web/src/api/numbers.ts";
import { hostPorts, impossiblePort, sharedPorts, unfinishedPort } from "../../../node/web/src/launch/checks.ts";
import { createCommand } from "../../../node/web/src/launch/command.ts";
import { APART, type Config, configOf, formOf, type LaunchForm } from "../../../node/web/src/launch/form.ts";
import { joinPort, nameOfImage, splitImage, splitPort } from "../../../node/web/src/launch/names.ts";
import { joinWords, splitWords } from "../../../node/web/src/launch/shell.ts";

/** A launchConfig with each field that the API takes, some of which no form shows, and with odd values. */
const FULL: Config = {
  type: "launchConfig",
  imageUuid: "docker:quay.io:5000/team/nginx:1.8",
  command: ["sh", "-c", "echo 'it''s' \"$HOME\"\n", ""],
  entryPoint: ["/bin/entry point"],
  environment: { MODE: " fast ", CERT: "line 1\nline 2", EMPTY: "" },
  labels: {
    "io.rancher.scheduler.affinity:host_label": "ssd=true , zone=a",
    "io.rancher.scheduler.affinity:container_soft_ne": "shop_db_1",
    "io.rancher.scheduler.global": "True",
    "io.rancher.container.start_once": "false",
    "io.rancher.container.hostname_override": "container_name",
    team: "a,b",
  },
  ports: ["10086:80/tcp", "127.0.0.1:53:53/udp", "8080"],
  expose: ["99"],
  dataVolumes: ["/srv:/srv:ro"],
  dataVolumesFromLaunchConfigs: ["data"],
  volumeDriver: "local",
  tty: true,
  stdinOpen: true,
  privileged: false,
  networkMode: "container",
  networkLaunchConfig: "data",
  hostname: "web",
  domainName: "example.org",
  user: "1000:1000",
  workingDir: "/srv",
  capAdd: ["NET_ADMIN"],
  capDrop: ["MKNOD"],
  devices: ["/dev/fuse:/dev/fuse:rwm"],
  dns: ["10.0.0.1"],
  dnsSearch: ["example.org"],
  extraHosts: ["db:10.0.0.2"],
  securityOpt: ["label:disable"],
  pidMode: "host",
  memory: 536870912,
  memorySwap: -1,
  memoryReservation: 1000001,
  milliCpuReservation: 333,
  cpuShares: 512,
  cpuSet: "0-1",
  logConfig: { type: "logConfig", driver: "syslog", config: { "syslog-address": "udp://10.0.0.3" } },
  restartPolicy: { type: "restartPolicy", name: "on-failure", maximumRetryCount: 3 },
  requestedHostId: "1h2",
  startOnCreate: true,
  registryCredentialId: "1rc1",
  healthCheck: {
    type: "instanceHealthCheck",
    port: 80,
    requestLine: 'GET "/x y" HTTP/1.1',
    interval: 2500,
    reinitializingTimeout: 90000,
    strategy: "recreateOnQuorum",
    recreateOnQuorumStrategyConfig: { type: "recreateOnQuorumStrategyConfig", quorum: 2 },
    name: null,
  },
  someFieldOfTomorrow: { deep: [1, 2] },
};

test("a config that nobody changes stays as it is", () => {
  assert.deepEqual(configOf(FULL, {}), FULL);
  assert.deepEqual(configOf(FULL, formOf(FULL)), FULL);
});

const CHANGED: LaunchForm = {
  image: "redis",
  ports: ["1:1"],
  command: "redis-server --port 1",
  entryPoint: "",
  workingDir: "/",
  user: "",
  tty: false,
  stdinOpen: false,
  runsOnce: true,
  environment: [["A", "b"]],
  dataVolumes: [],
  dataVolumesFromLaunchConfigs: [],
  volumeDriver: "",
  networkMode: "host",
  networkLaunchConfig: "",
  hostname: "",
  domainName: "",
  dns: [],
  dnsSearch: [],
  extraHosts: [],
  publishAllPorts: true,
  privileged: true,
  readOnly: true,
  pidMode: "",
  capAdd: [],
  capDrop: [],
  devices: [],
  securityOpt: [],
  memory: "1g",
  memorySwap: "",
  memoryReservation: "512m",
  milliCpuReservation: "0.5",
  cpuShares: "",
  cpuSet: "",
  health: { ...formOf(FULL).health, port: "81" },
  logging: { driver: "json-file", options: [] },
  isGlobal: false,
  rules: [APART],
  requestedHostId: "",
  labels: [["team", "c"]],
};

test("each change of one field changes what it is about, and no other", () => {
  for (const [name, value] of Object.entries(CHANGED)) {
    const made = configOf(FULL, { [name]: value });
    const shown = formOf(made);
    assert.deepEqual(shown[name as keyof LaunchForm], value, name);
    assert.deepEqual({ ...shown, [name]: null }, { ...formOf(FULL), [name]: null }, name);
    const touched = differences(FULL, made).map((each) => each.field.split(".")[0]);
    assert.equal(new Set(touched).size, 1, name);
    assert.deepEqual(made["someFieldOfTomorrow"], FULL["someFieldOfTomorrow"]);
  }
});

test("a changed health check keeps the settings that the form does not show", () => {
  const made = configOf(FULL, { health: { ...formOf(FULL).health, interval: "500" } });
  assert.deepEqual(made["healthCheck"], { ...(FULL["healthCheck"] as Config), interval: 500 });
});

test("a changed rule leaves the other labels as they are", () => {
  const made = configOf(FULL, { rules: [APART, { kind: "host_label", wish: "", value: "ssd=true" }] });
  assert.deepEqual(made["labels"], {
    "io.rancher.scheduler.global": "True",
    "io.rancher.container.start_once": "false",
    "io.rancher.container.hostname_override": "container_name",
    team: "a,b",
    "io.rancher.scheduler.affinity:container_label_ne":
      // biome-ignore lint/suspicious/noTemplateCurlyInString: the cluster fills it in
      "io.rancher.stack_service.name=${stack_name}/${service_name}",
    "io.rancher.scheduler.affinity:host_label": "ssd=true",
  });
});

test("an empty form makes an empty config, and what cannot be read is left to the API", () => {
  assert.deepEqual(configOf({}, formOf({})), {});
  assert.deepEqual(configOf({}, { memory: "lots", command: "sh -c 'x", cpuShares: "many" }), {
    memory: "lots",
    command: "sh -c 'x",
    cpuShares: "many",
  });
});

const ODD = ["", "a b", "it's", '"', "$HOME `id` \\", "~", "*", "#x", "a=b", "=ls", "line 1\nline 2", "中文", "-n", "!!", ";"];

test("words are quoted so that a shell reads the same words", () => {
  const line = joinWords(ODD);
  const read = execFileSync("sh", ["-c", `for word in ${line}; do printf '%s\\0' "$word"; done`], { encoding: "utf8" });
  assert.deepEqual(read.split("\0").slice(0, -1), ODD);
  assert.deepEqual(splitWords(line), ODD);
});

test("a line is split into words as by a shell", () => {
  assert.deepEqual(splitWords(`  sh -c "echo \\"a\\" \\n" a\\ b 'c'd  `), ["sh", "-c", 'echo "a" \\n', "a b", "cd"]);
  assert.equal(splitWords("sh -c 'open"), null);
  assert.equal(splitWords("open\\"), null);
});

test("the command names what it has no option for", () => {
  const wish = { stack: "web", isNewStack: true, name: "nginx", description: "", scale: 2, retainIp: true };
  const simple = { imageUuid: "docker:nginx:1.8", ports: ["10086:80"], environment: { A: "b c" }, tty: false };
  assert.deepEqual(createCommand({ ...wish, config: simple }), {
    line: "corral service create web/nginx nginx:1.8 --create-stack --scale 2 --retain-ip --port 10086:80 --env 'A=b c'",
    missing: [],
  });
  const { missing } = createCommand({ ...wish, config: { ...simple, tty: true, healthCheck: FULL["healthCheck"] } });
  assert.deepEqual(missing, ["healthCheck", "tty"]);
});

test("names are proposed from images", () => {
  const names = ["nginx:1.8-alpine", "quay.io:5000/team/my_app:2", "redis@sha256:ab", "a.b/", ""].map(nameOfImage);
  assert.deepEqual(names, ["nginx", "my-app", "redis", "", ""]);
});

test("an image is split from its tag", () => {
  assert.deepEqual(splitImage("quay.io:5000/nginx:1.8"), ["quay.io:5000/nginx", "1.8"]);
  assert.deepEqual(splitImage("quay.io:5000/nginx"), ["quay.io:5000/nginx", "latest"]);
});

test("a port is the same after it was split, also while it is typed", () => {
  for (const text of ["10086:80/tcp", "127.0.0.1:53:53/udp", "8080", "10086:", ":", ""]) {
    assert.equal(joinPort(splitPort(text)), text === ":" ? "" : text);
  }
});

test("ports of the hosts are compared with those of other services", () => {
  const wish = { ports: ["10086:80", "127.0.0.1:53:53/udp", "8080"] };
  const others = [{ name: "nginx", config: { ports: ["10086:8080/tcp", "53:53"] } }];
  assert.deepEqual(hostPorts(wish), ["10086", "53/udp"]);
  assert.deepEqual(sharedPorts(wish, others), [["10086", "nginx"]]);
});

test("only digits are a count", () => {
  for (const text of ["", " ", "1e3", "0x10", "-1", "1.5", "abc", "1 2", "Infinity"]) assert.equal(countOf(text), null);
  assert.deepEqual(["0", " 12 ", "２"].map(countOf), [0, 12, 2]);
});

test("a port without its second half, or a list in one line, is not finished", () => {
  for (const port of ["8080:", "8080:/udp", "80, 443", "80，443", "80 443:80"]) assert.ok(unfinishedPort(["1:2", port]));
  assert.equal(unfinishedPort(["80", " 8080:80 ", "", "127.0.0.1:53:53/udp"]), undefined);
});

test("ports are numbers from 1 to 65535", () => {
  const wrong = ["65536:80", "80:0", "http", "1e3:80", "127.0.0.1:99999:53/udp"];
  assert.deepEqual(
    wrong.map((port) => impossiblePort(["1:2", port])),
    ["65536", "0", "http", "1e3", "99999"],
  );
  assert.equal(impossiblePort(["65535", " 1:80 ", "", "[::1]:53:53/udp", "127.0.0.1::80"]), undefined);
});

test("an image may be pasted with the command that pulls it", () => {
  for (const image of ["docker pull nginx:1.8", "$ sudo docker pull nginx:1.8 ", "docker:nginx:1.8"]) {
    assert.deepEqual(configOf({}, { image }), { imageUuid: "docker:nginx:1.8" });
    assert.equal(nameOfImage(image), "nginx");
  }
  assert.deepEqual(configOf({}, { image: "docker:27-dind" }), { imageUuid: "docker:docker:27-dind" });
});

test("a time with a unit is not taken for its number", () => {
  for (const text of ["5 min", "60 sec", "1,5", "1e3", " ", "-1"]) assert.equal(amountOf(text, 1000), text);
  assert.deepEqual(["0", "1.1", ".5", " ６０"].map((text) => amountOf(text, 1000)), [0, 1100, 500, 60_000]);
});
