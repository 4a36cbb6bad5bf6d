import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAnsi } from "../src/ansi";

test("colors and bold apply until they are reset", () => {
  assert.deepEqual(parseAnsi("a\x1b[1;31mb\x1b[mc"), [
    { text: "a", color: -1, bold: false },
    { text: "b", color: 1, bold: true },
    { text: "c", color: -1, bold: false },
  ]);
});

test("extended colors become basic ones", () => {
  const colors = parseAnsi("\x1b[38;5;196ma\x1b[38;5;10mb\x1b[38;2;250;240;0mc\x1b[38;5;244md").map((p) => p.color);
  assert.deepEqual(colors, [1, 2, 3, -1]);
});

test("other sequences are dropped", () => {
  assert.deepEqual(parseAnsi("\x1b[2K\x1b[48;5;31mx"), [{ text: "x", color: -1, bold: false }]);
});
