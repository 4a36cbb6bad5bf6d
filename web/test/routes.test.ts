import assert from "node:assert/strict";
import { test } from "node:test";
import type { Doc } from "../src/live";
import { routesOf } from "../src/routes";

const LOCAL = { address: "127.0.0.1", ports: { http: 9080, https: 9443, "TCP/81": 9081, "TCP/30080": 30081 } };
const status = { loadBalancer: { ingress: [{ ip: "127.0.0.1" }] } };
const names = (doc: object, local?: typeof LOCAL) =>
  routesOf({ metadata: { namespace: "a", name: "b" }, ...doc } as Doc, local, "--context c").map((r) => r.name);

test("an Ingress link has the host's port and the scheme of its host", () => {
  const rules = ["plain", "secure", "*.x"].map((host) => ({ host, http: { paths: [{ backend: {} }] } }));
  const doc = { kind: "Ingress", spec: { rules, tls: [{ hosts: ["secure"] }] }, status };
  assert.deepEqual(names(doc, LOCAL), ["http://plain:9080/", "https://secure:9443/", "*.x/"]);
  assert.deepEqual(names(doc), ["http://plain/", "https://secure/", "*.x/"]);
});

test("a Service has a link if the host can reach it, and a command otherwise", () => {
  const doc = { kind: "Service", spec: { ports: [{ port: 81, nodePort: 30080, protocol: "TCP" }] } };
  assert.deepEqual(names({ ...doc, status }, LOCAL), ["http://127.0.0.1:9081/"]);
  assert.deepEqual(names(doc, LOCAL), ["http://127.0.0.1:30081/"]);
  assert.deepEqual(names(doc), ["skiff kubectl --context c port-forward -n a service/b :81"]);
});
