import assert from "node:assert/strict";
import { test } from "node:test";
import { age, bytes, countOf, fromBase64, pluralTitle, quantity, tails } from "../src/text";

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

test("names are told apart by their ends", () => {
  assert.deepEqual(tails(["web-7d4-abcde", "web-7d4-fghij"]), ["abcde", "fghij"]);
  assert.deepEqual(tails(["web-7d4-abcde", "web-9c1-fghij"]), ["7d4-abcde", "9c1-fghij"]);
  assert.deepEqual(tails(["shop-db-0", "shop-db-1"]), ["db-0", "db-1"]);
  assert.deepEqual(tails(["web", "web-1"]), ["web", "web-1"]);
  assert.deepEqual(tails(["alone-1"]), ["alone-1"]);
});

test("a Secret's value is shown only if it is text", () => {
  assert.equal(fromBase64("w6Q="), "ä");
  assert.equal(fromBase64("//4AYQ=="), "(4 bytes of binary data)");
});
