/** What the pages make of Kubernetes' and Docker's answers, and of pasted YAML. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { allows, type Pod, pathOf, podLook, type Workload, workloadLook } from "../../../node/web/src/api/kubernetes.ts";
import { readManifests } from "../../../node/web/src/api/manifests.ts";
import { RawLog } from "../../../node/web/src/api/rawlogs.ts";
import { type SwarmService, serviceLook, type Task } from "../../../node/web/src/api/swarm.ts";

const TIME = "2026-12-23T10:00:01.000000000Z";
const bytes = (text: string) => [...new TextEncoder().encode(text)];
const framed = (stream: number, text: string) => [stream, 0, 0, 0, 0, 0, 0, bytes(text).length, ...bytes(text)];

function linesOf(all: readonly number[], size: number) {
  const log = new RawLog();
  const frames = [];
  for (let at = 0; at < all.length; at += size) frames.push(...log.add(Uint8Array.from(all.slice(at, at + size))));
  return frames.map(({ id, stream, time, line }) => [id, stream, time, line]);
}

test("logs give the same lines wherever they are cut", () => {
  const details = "com.docker.swarm.node.id=n1,com.docker.swarm.task.id=t1";
  const ofDocker = [...framed(1, `${TIME} ${details} 你好\n`), ...framed(2, `${TIME} ${details} a=b c\n`)];
  for (const size of [1, 7, 1000]) {
    assert.deepEqual(linesOf(ofDocker, size), [
      ["t1", "stdout", TIME, "你好"],
      ["t1", "stderr", TIME, "a=b c"],
    ]);
    assert.deepEqual(linesOf(bytes(`${TIME} 你\u0001好\r\n${TIME} \n${TIME} half`), size), [
      ["log", "stdout", TIME, "你\u0001好"],
      ["log", "stdout", TIME, ""],
    ]);
  }
});

test("a line without an end is not kept for ever", () => {
  assert.equal(new RawLog().add(new Uint8Array(1_000_001).fill(65)).length, 1);
});

const pod = (status: object) => podLook({ metadata: {}, status } as Pod);

test("a pod says why it does not run", () => {
  const unplaced = { type: "PodScheduled", status: "False", reason: "Unschedulable", message: "no memory" };
  assert.deepEqual(pod({ phase: "Pending", conditions: [unplaced] }), { word: "Unschedulable", tone: "bad", why: "no memory" });
  const crashed = { state: { waiting: { reason: "CrashLoopBackOff" } }, lastState: { terminated: { reason: "OOMKilled", exitCode: 137 } } };
  assert.equal(pod({ phase: "Running", containerStatuses: [crashed] }).why, "OOMKilled (137)");
  assert.equal(pod({ phase: "Pending", initContainerStatuses: [crashed] }).word, "CrashLoopBackOff");
  assert.equal(pod({ phase: "Pending", containerStatuses: [{ state: { waiting: { reason: "ContainerCreating" } } }] }).tone, "busy");
  assert.equal(pod({ phase: "Running", conditions: [{ type: "Ready", status: "False" }] }).word, "NotReady");
});

test("a workload whose pods are refused says so", () => {
  const conditions = [{ type: "ReplicaFailure", status: "True", message: "violates PodSecurity" }];
  const look = workloadLook({ kind: "Deployment", spec: { replicas: 2 }, status: { conditions } } as unknown as Workload);
  assert.deepEqual(look, { word: "0/2", tone: "bad", why: "violates PodSecurity" });
});

test("rules allow only what they name", () => {
  const rules = [
    { verbs: ["get"], apiGroups: [""], resources: ["pods", "pods/log"] },
    { verbs: ["*"], apiGroups: ["apps"], resources: ["*"] },
    { verbs: ["delete"], apiGroups: [""], resources: ["pods"], resourceNames: ["one"] },
  ];
  assert.ok(allows(rules, "get", "Pod", "/log") && allows(rules, "patch", "Deployment", "/scale"));
  assert.ok(!allows(rules, "get", "Pod", "/exec") && !allows(rules, "delete", "Pod") && !allows(rules, "get", "Job"));
  assert.equal(pathOf("CronJob", "shop"), "apis/batch/v1/namespaces/shop/cronjobs");
});

test("a service shows the newest error only while tasks are missing", () => {
  const task = (CreatedAt: string, DesiredState: string, State: string, Err?: string) => ({ CreatedAt, DesiredState, Status: { State, Err } }) as Task;
  const tasks = [task("1", "shutdown", "failed", "old"), task("2", "shutdown", "rejected", "new"), task("3", "running", "running"), task("0", "shutdown", "running")];
  const look = (Replicas: number) => serviceLook({ Spec: { Mode: { Replicated: { Replicas } } } } as SwarmService, tasks);
  assert.deepEqual(look(2), { word: "1/2", tone: "bad", why: "new" });
  assert.deepEqual(look(1), { word: "1/1", tone: "good", why: "" });
});

const object = (name: string, apiVersion = "v1") => `apiVersion: ${apiVersion}\nkind: Pod\nmetadata: {name: "${name}"}\nmode: 0644\n`;

test("documents are sent as they were written, and know their lines", () => {
  const list = 'kind: List\nitems: [{apiVersion: v1, kind: Pod, metadata: {name: c, namespace: "n"}}]';
  const found = readManifests(`# first\n---\n${object("a")}---\n--- # next\n${object("b")}---\n${list}`);
  assert.deepEqual(found.map(({ line, name, namespace }) => [line, name, namespace]), [[2, "a", ""], [8, "b", ""], [13, "c", "n"]]);
  assert.equal(found[0]?.text, `---\n${object("a")}`);
});

test("an error has its line in the whole text", () => {
  assert.throws(() => readManifests(`${object("a")}---\na: 1\n b: 2\n`), { line: 7 });
});

test("no object leads a request out of Kubernetes' API", () => {
  for (const text of [object(".."), object(""), object("a", "../../v1"), object("a", "v1?x"), "words"]) {
    assert.throws(() => readManifests(text), { line: 1, message: "" });
  }
});
