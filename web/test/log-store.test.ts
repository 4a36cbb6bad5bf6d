import assert from "node:assert/strict";
import { test } from "node:test";
import { Cursor, formatTime, LineParser, START, timeOf } from "../src/log-lines";
import { LogSelection, LogStore } from "../src/log-store";

const source = (pod: string) => ({ namespace: "shop", pod, container: "main" });
const at = (second: number, text: string) => `2026-11-23T18:15:0${second}.000001999Z ${text}`;
const textsOf = (store: LogStore, selection: LogSelection) => store.rows(selection.update().ids).map((row) => row!.text);

test("times have microseconds and a zone", () => {
  assert.equal(formatTime(timeOf("2026-11-24T20:15:48.123004789+02:00 text")), "2026-11-24T18:15:48.123004Z");
  assert.ok(Number.isNaN(timeOf("failed to open the log")));
});

test("wherever a response breaks, the next one adds exactly the missing lines", () => {
  // The clock steps back before "d".
  const log = [at(1, "a"), at(2, "same"), at(2, "same"), at(2, ""), at(3, "c"), at(1, "d"), at(4, "e")].join("\n") + "\n";
  for (let end = 0; end <= log.length; end++) {
    const cursor = new Cursor(START);
    const read = [log.slice(0, end), log].flatMap((response) => {
      const [parser, newLines] = [new LineParser(), cursor.newLines()];
      return (response.match(/.{1,7}/gs) ?? []).flatMap((piece) => {
        const lines = newLines(parser.feed(piece));
        cursor.advance(lines);
        return lines.texts;
      });
    });
    assert.deepEqual(read, ["a", "same", "same", "", "c", "d", "e"]);
  }
});

test("lines merge by time, and a search ignores case, colors and notes", () => {
  const store = new LogStore(() => {});
  const [all, errors] = [new LogSelection(store, ""), new LogSelection(store, "an error")];
  store.add(source("a"), { times: [3, 5], texts: ["an \x1b[31mERROR", "five"] });
  assert.equal(all.update().lines, 2);
  store.add(source("b"), { times: [1, 4], texts: ["An error", "four"] });
  store.note(source("b"), 4, "had an error");
  assert.deepEqual(textsOf(store, all), ["An error", "an \x1b[31mERROR", "four", "had an error", "five"]);
  assert.deepEqual(textsOf(store, errors), ["An error", "an \x1b[31mERROR"]);
  assert.equal(all.lines, 4);
});

test("a full store drops its oldest lines, and counts them", () => {
  const store = new LogStore(() => {}, 3000);
  const all = new LogSelection(store, "");
  for (const time of [2, 1, 3]) {
    store.add(source("a"), { times: [time], texts: [String(time).repeat(1000)] });
    all.update();
  }
  assert.deepEqual(textsOf(store, all), ["2".repeat(1000), "3".repeat(1000)]);
  assert.equal(store.droppedLines, 1);
});
