import assert from "node:assert/strict";
import { test } from "node:test";
import { environmentOf, mountsOf, probesOf, type Setting } from "../src/container-config";

const container = { name: "c", image: "i" };
const lines = (all: Setting[]) => all.map((s) => [s.name, s.reference?.kind, s.reference?.name, s.text].filter(Boolean).join("|"));

test("every source of a variable is named", () => {
  const env = [
    { name: "EMPTY" },
    { name: "A", valueFrom: { secretKeyRef: { name: "db", key: "word" } } },
    { name: "B", valueFrom: { fieldRef: { fieldPath: "status.podIP" } } },
  ];
  assert.deepEqual(lines(environmentOf({ ...container, env, envFrom: [{ prefix: "X_", configMapRef: { name: "all" } }] })), [
    "X_*|ConfigMap|all|all keys",
    'EMPTY|""',
    "A|Secret|db|key word",
    "B|from status.podIP",
  ]);
});

test("mounts name their volumes, also those that the template lacks", () => {
  const volumeMounts = ["host", "claim", "template"].map((name) => ({ name, mountPath: "/" + name, readOnly: name === "host" }));
  const volumes = [
    { name: "host", hostPath: { path: "/srv" } },
    { name: "claim", persistentVolumeClaim: { claimName: "data" } },
  ];
  assert.deepEqual(lines(mountsOf({ ...container, volumeMounts }, volumes)), [
    "/host|hostPath /srv, read-only",
    "/claim|PersistentVolumeClaim|data",
    "/template|volume template",
  ]);
});

test("probes show their action and timing", () => {
  const probes = { livenessProbe: { exec: { command: ["cat", "x"] }, initialDelaySeconds: 5 }, startupProbe: { httpGet: { port: "web" } } };
  assert.deepEqual(lines(probesOf({ ...container, ...probes })), [
    "startup|GET http://:web/, every 10s, timeout 1s, failure threshold 3",
    "liveness|exec cat x, every 10s after 5s, timeout 1s, failure threshold 3",
  ]);
});
