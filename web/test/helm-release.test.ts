import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { decodeRelease, harmlessDescription, objectsOf, toYaml } from "../src/helm-release";

const stored = (text: string) => btoa(gzipSync(text).toString("base64"));

test("a hostile release record is refused or reduced to text", async () => {
  await assert.rejects(decodeRelease("?"), /failed to decode/);
  await assert.rejects(decodeRelease(stored("null")), /failed to decode/);
  await assert.rejects(decodeRelease(stored(" ".repeat(33 << 20))), /larger than 32 MiB/);
  assert.equal((await decodeRelease(stored('{"chart": {"metadata": {"name": {}}}, "manifest": 1}'))).chart, "");
});

test("a hostile release cannot freeze the page", async () => {
  assert.equal(objectsOf("\n".repeat(1e6) + `kind: a${" ".repeat(1e6)}b\nmetadata: {name: c}`).length, 1);
  assert.throws(() => objectsOf("a\n---\n".repeat(20_000)), /more than/);
  assert.throws(() => objectsOf("a: b\n".repeat(2e6)), /more than/);
  assert.equal(objectsOf(`data:\n${"  a: b\n".repeat(2e6)}kind: a\nmetadata: {name: c}\nspec:\n${"- b\n".repeat(2e6)}`).length, 1);
  assert.equal((await decodeRelease(stored(JSON.stringify({ info: { description: "a".repeat(1e6) } })))).description, "a".repeat(999) + "…");
});

test("neither an error nor a description quotes the values", async () => {
  await assert.rejects(decodeRelease(stored('{"word": marlin}')), { message: "failed to decode the release: invalid JSON" });
  const shown = async (description: string) => harmlessDescription(await decodeRelease(stored(JSON.stringify({ info: { description } }))));
  assert.equal(await shown("Rollback to 2"), "Rollback to 2");
  assert.doesNotMatch(await shown('Upgrade "db" failed: cannot patch: {"word":"marlin"}'), /marlin/);
});

test("values keep their types in YAML", () => {
  const values = { image: "shop:1", tag: "1.0", on: true, none: {}, list: [{ a: "no", b: null }, [1, 2]] };
  assert.equal(toYaml(values), 'image: shop:1\ntag: "1.0"\n"on": true\nnone: {}\nlist:\n  - a: "no"\n    b: null\n  - - 1\n    - 2\n');
});

test("a manifest's objects are found in any style of YAML", () => {
  const manifest = `---
# Source: a.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    name: wrong
  name: "web" # right
  namespace: shop
---
# nothing
---
{"kind": "Pod", "apiVersion": "v1", "metadata": {"labels": {"name": "wrong"}, "name": 1.10}}
`;
  assert.deepEqual(objectsOf(manifest), [
    { apiVersion: "apps/v1", kind: "Deployment", name: "web", namespace: "shop" },
    { apiVersion: "v1", kind: "Pod", name: "1.10", namespace: "" },
  ]);
});
