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

test("other sequences are dropped", () => {
  assert.deepEqual(parseAnsi("\x1b[2K\x1b[38;5;31mx"), [{ text: "x", color: -1, bold: false }]);
});
