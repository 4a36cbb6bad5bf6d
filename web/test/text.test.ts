import assert from "node:assert/strict";
import { test } from "node:test";
import { age, bytes, countOf, differences, pluralTitle, quantity, tails, withoutManagedFields } from "../src/text";

test("ages have two units while the first is small", () => {
  const now = Date.parse("2026-12-18T12:00:00Z");
  const cases: [string, string][] = [
    ["2026-12-18T11:59:52Z", "8s"],
    ["2026-12-18T11:57:30Z", "2m30s"],
    ["2026-12-18T11:40:10Z", "19m"],
    ["2026-12-15T08:00:00Z", "3d4h"],
    ["2026-12-18T12:00:05Z", "0s"], // another machine's clock
  ];
  for (const [since, expected] of cases) assert.equal(age(since, now), expected);
});

test("plural forms", () => {
  assert.deepEqual([0, 1, 2].map((n) => countOf(n, "pod")), ["0 pods", "1 pod", "2 pods"]);
  const titles = { Pod: "Pods", NetworkPolicy: "NetworkPolicies", Ingress: "Ingresses", Endpoints: "Endpoints" };
  for (const [kind, title] of Object.entries(titles)) assert.equal(pluralTitle({ kind, plural: title.toLowerCase() }), title);
});

test("quantities", () => {
  const cases: [string, number][] = [["250m", 0.25], ["2", 2], ["1Gi", 1024 ** 3], ["1.5k", 1500], ["2M", 2_000_000], ["1e3", 1000], ["what", 0]];
  for (const [text, expected] of cases) assert.equal(quantity(text), expected);
  assert.equal(bytes(1536 * 1024), "1.5 MiB");
});

test("managedFields go, everything else stays", () => {
  const yaml = `apiVersion: v1
metadata:
  labels:
    managedFields: mine
  managedFields:
  - manager: kubectl
    fieldsV1:
      f:data: {}
  name: x
data:
  managedFields: kept
`;
  const left = withoutManagedFields(yaml);
  assert.ok(!left.includes("kubectl") && !left.includes("f:data"));
  assert.ok(left.includes("managedFields: mine") && left.includes("managedFields: kept") && left.includes("  name: x"));
});

test("differences name list elements and leave out what writes leave behind", () => {
  const pod = (image: string, generation: number) => ({
    metadata: { name: "x", generation, resourceVersion: String(generation) },
    spec: { containers: [{ name: "side", image: "s" }, { name: "web", image }] },
    status: { generation },
  });
  assert.deepEqual(differences(pod("web:1", 1), pod("web:2", 2)), [
    { path: "spec.containers[name=web].image", before: "web:1", after: "web:2" },
  ]);
  assert.deepEqual(differences({ a: [1, 2] }, { a: [1] }), [{ path: "a[1]", before: 2, after: undefined }]);
  assert.deepEqual(differences({ a: { b: 1 } }, { a: { b: 1 } }), []);
});

test("names are told apart by their ends", () => {
  assert.deepEqual(tails(["web-7d4-abcde", "web-7d4-fghij"]), ["abcde", "fghij"]);
  assert.deepEqual(tails(["web-7d4-abcde", "web-9c1-fghij"]), ["7d4-abcde", "9c1-fghij"]);
  assert.deepEqual(tails(["db-0", "db-1"]), ["0", "1"]);
  assert.deepEqual(tails(["web", "web-1"]), ["web", "web-1"]);
  assert.deepEqual(tails(["alone-1"]), ["alone-1"]);
});
