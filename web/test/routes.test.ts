import assert from "node:assert/strict";
import { test } from "node:test";
import type { Doc } from "../src/live";
import { routesOf } from "../src/routes";

const LOCAL = { address: "127.0.0.1", ports: { http: 9080, https: 9443, "TCP/81": 9081, "TCP/30080": 30081 } };
const status = { loadBalancer: { ingress: [{ ip: "127.0.0.1" }] } };
const names = (doc: object, local?: typeof LOCAL) =>
  routesOf({ metadata: { namespace: "a", name: "b" }, ...doc } as Doc, local).map((r) => r.name);

test("an Ingress link has the host's port and the scheme of its host", () => {
  const rules = ["plain", "secure", "*.x"].map((host) => ({ host, http: { paths: [{ backend: {} }] } }));
  const doc = { kind: "Ingress", spec: { rules, tls: [{ hosts: ["secure"] }] }, status };
  assert.deepEqual(names(doc, LOCAL), ["http://plain:9080/", "https://secure:9443/", "*.x/"]);
  assert.deepEqual(names(doc), ["http://plain/", "https://secure/", "*.x/"]);
});

test("a Service has a link if the host can reach it, and can be forwarded otherwise", () => {
  const doc = { kind: "Service", spec: { ports: [{ port: 81, nodePort: 30080, protocol: "TCP" }] } };
  const at = (entry: object) => names({ ...doc, status: { loadBalancer: { ingress: [entry] } } }, LOCAL);
  assert.deepEqual(at({ ip: "10.41.3.1" }), ["http://10.41.3.1:81/"]);
  assert.deepEqual(at({ ip: "127.41.3.1", ports: [{ port: 9082, protocol: "TCP" }] }), ["http://127.41.3.1:9082/"]);
  assert.deepEqual(names(doc, LOCAL), ["http://127.0.0.1:30081/"]);
  assert.deepEqual(names(doc), ["Port 81"]);
});

test("a hostPort and a Gateway listener are linked at their port on the host", () => {
  const ports = [{ containerPort: 80, hostPort: 81, protocol: "TCP" }, { containerPort: 90, protocol: "TCP" }, { containerPort: 53, protocol: "UDP" }];
  const pod = { kind: "Pod", spec: { containers: [{ ports }] }, status: { phase: "Running" } };
  assert.deepEqual(names(pod, LOCAL), ["http://127.0.0.1:9081/", "Port 90"]);
  assert.deepEqual(names(pod), ["Port 80", "Port 90"]);
  const gateway = { kind: "Gateway", spec: { listeners: [{ port: 81, protocol: "HTTP", hostname: "a.localhost" }] } };
  assert.deepEqual(names({ ...gateway, status: { addresses: [{ value: "10.41.2.1" }] } }, LOCAL), ["http://a.localhost:9081/"]);
  assert.deepEqual(names(gateway, LOCAL), []);
});
