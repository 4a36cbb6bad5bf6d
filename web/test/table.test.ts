import assert from "node:assert/strict";
import { test } from "node:test";
import { sorted } from "../src/sorting";
import { type Column, matches, type Row, toneOf } from "../src/table";

function row(name: string, restarts: string, created = "2026-12-18T10:00:00Z"): Row {
  const meta = { name, namespace: "shop", uid: name, creationTimestamp: created, labels: { app: "web" } };
  return { uid: name, cells: [name, restarts, ""], meta };
}
const column = (name: string): Column => ({ name, type: "string", format: "", description: "", priority: 0 });
const columns = [column("Name"), column("Restarts"), column("Age")];

test("numbers in texts are ordered as numbers, ages by time", () => {
  const rows = [row("web-10", "9 (5m ago)", "2026-12-18T09:00:00Z"), row("web-9", "10"), row("web-1", "0", "2026-12-18T11:00:00Z")];
  const names = (by: number, down = false) => sorted(rows, { column: by, down }, columns).map((r) => r.uid);
  assert.deepEqual(names(-1), ["web-1", "web-9", "web-10"]);
  assert.deepEqual(names(-1, true), ["web-10", "web-9", "web-1"]);
  assert.deepEqual(names(1), ["web-1", "web-10", "web-9"]);
  assert.deepEqual(names(2), ["web-1", "web-9", "web-10"]);
  assert.deepEqual(names(2, true), ["web-10", "web-9", "web-1"]);
});

test("cells are ordered by value, and empty ones come last", () => {
  const cases: [string, string[]][] = [
    ["Capacity", ["0", "900k", "500Mi", "1G", "1Gi", "1.5Gi", "20Gi", "2Ti"]],
    ["CPU", ["250m", "0.3", "1", "1500m", "2"]],
    ["Score", ["-10", "-2", "0.25", "0.5", "1.125", "1.5", "1e2"]],
    ["Size", ["900 B", "1.5 KiB", "3MB", "2 GiB"]],
    ["Used", ["9.25%", "9.5%", "80%"]],
    ["Duration", ["500ms", "45s", "119s", "2m5s", "5m", "170m", "3h", "47h", "2d3h", "400d", "2y10d"]],
    ["Last Seen", ["9s", "5m (x3 over 2h)", "1h"]],
    ["Restarts", ["0", "2 (30s ago)", "10 (1h ago)"]],
    ["Ready", ["0/1", "0/3", "2/10", "1/2", "0/0", "1/1", "3/3"]],
    ["IP", ["9.0.0.1", "10.0.0.9", "10.0.0.10,10.0.0.2", "10.0.1.0/24", "::1", "fd00::9", "fd00::a", "fd00::10", "fd00:0:1::"]],
    ["Expires", ["2027-01-01T03:00:00+05:00", "2027-01-01T00:00:00Z"]],
    ["Version", ["1.9", "1.10", "v1.9.2", "v1.10.0"]],
    ["Limit", ["500Mi", "1Gi", "automatic", "unlimited"]],
  ];
  for (const [name, values] of cases) {
    const rows = ["<none>", ...values.toReversed()].map((value, i) => row(String(i), value));
    const cells = (down: boolean) => sorted(rows, { column: 1, down }, [column("Name"), column(name)]).map((r) => r.cells[1]);
    assert.deepEqual(cells(false), [...values, "<none>"]);
    assert.deepEqual(cells(true), [...values.toReversed(), "<none>"]);
  }
});

test("every word has to be somewhere", () => {
  assert.ok(matches(row("cart-1", "0"), ["shop", "app=web"]));
  assert.ok(!matches(row("cart-1", "0"), ["cart", "payments"]));
  assert.deepEqual(["app!=web", "app!=we", "tier!=web"].map((word) => matches(row("cart-1", "0"), [word])), [false, true, true]);
});

test("what a status says", () => {
  const cases = [["Running", "good"], ["CrashLoopBackOff", "bad"], ["Completed", "idle"], ["Pending", "wait"], ["NotReady", "bad"]] as const;
  for (const [word, tone] of cases) assert.equal(toneOf("Status", word), tone);
  for (const word of ["Inactive", "Unbound", "NotRunning", "Not running", "Abnormal", "Unapproved"]) assert.notEqual(toneOf("Status", word), "good", word);
  assert.equal(toneOf("Name", "Running"), "");
  assert.equal(toneOf("Type", "ClusterIP"), "");
});
