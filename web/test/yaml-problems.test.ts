import assert from "node:assert/strict";
import { test } from "node:test";
import { duplicateFields, problemsOf } from "../src/yaml-problems";

const POD = `kind: Pod
metadata:
  name: a
  labels:
    app.example/x: "?"
spec:
  containers:
  - name: first
  - name: second
    imag: web
`;
const lines = (message: string, text = POD, name?: string) => problemsOf(message, text, name ? { kind: "Pod", name } : undefined).map((p) => p.line);

test("errors are found at their lines, or at the nearest field that exists", () => {
  assert.deepEqual(lines('strict decoding error: unknown field "spec.containers[1].imag", unknown field "absent"'), [10, undefined]);
  assert.deepEqual(lines('Pod "a" is invalid: [spec.containers[0].image: Required value, metadata.labels[app.example/x]: Invalid value: "?": a, b]'), [8, 5]);
  assert.deepEqual(problemsOf("it is forbidden", POD), [{ text: "it is forbidden" }]);
});

test("a line is given only for a document that is identified", () => {
  const message = 'unknown field "spec.containers[1].imag"';
  assert.deepEqual(lines(message, POD + "---\n" + POD.replace("name: a", "name: b"), "b"), [21]);
  assert.deepEqual(lines(message, POD + "---\n" + POD, "a"), [undefined]);
});

test("a repeated field is found in any document", () => {
  assert.deepEqual(duplicateFields("a: 1\n---\na: 1\na: 2\n").map((p) => p.line), [4]);
});
