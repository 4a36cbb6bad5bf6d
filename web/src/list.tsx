// Resource list with kubectl's columns, search, sorting and virtual scrolling.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { findKind, type Kind, pathOf } from "./kinds";
import { useLive } from "./live";
import { usePodUsage } from "./poll";
import { go, isNarrow, linkTo, linkToObject, viewRevision, namespace, now, route } from "./state";
import { type Column, matches, type Order, type Row, sorted, table, toneOf, widths } from "./table";
import { age, countOf, pluralTitle } from "./text";
import { Empty, Page } from "./components";

const ROW = 31; // px, as in style.css
const STEP = 8; // rows scrolled between renders
const AHEAD = 12; // rows rendered outside the viewport; must exceed STEP

function Cell({ column, row, at }: { column: Column; row: Row; at: number }): JSX.Element {
  const value = row.cells[at];
  if (column.name === "Age") return <span class="dim">{age(row.meta.creationTimestamp, now.value)}</span>;
  if (value === null || value === "<none>" || value === "") return <span class="faint">–</span>;
  const tone = row.meta.deletionTimestamp && column.name === "Status" ? "wait" : toneOf(column.name, value);
  if (tone) return <span class={"state " + tone}>{String(value)}</span>;
  const [ready, wanted] = /^(\d+)\/(\d+)$/.exec(String(value))?.slice(1) ?? [];
  const done = row.cells.includes("Completed");
  const short = ready !== undefined && Number(ready) < Number(wanted) && !done;
  return <span class={short ? "short" : at === 0 ? "name" : ""}>{String(value)}</span>;
}

// The range of rows to render for the current scroll position.
function useWindow(count: number) {
  const box = useRef<HTMLDivElement>(null);
  const top = useSignal(0);
  const height = useSignal(800);
  useEffect(() => {
    const element = box.current!;
    // Round to STEP rows to avoid rendering on every scroll event.
    const onScroll = () => (top.value = Math.floor(element.scrollTop / (ROW * STEP)) * ROW * STEP);
    const observer = new ResizeObserver(() => (height.value = element.clientHeight));
    observer.observe(element);
    element.addEventListener("scroll", onScroll, { passive: true });
    return () => {
      observer.disconnect();
      element.removeEventListener("scroll", onScroll);
    };
  }, []);
  const first = Math.max(0, Math.floor(top.value / ROW) - AHEAD);
  const last = Math.min(count, Math.ceil((top.value + height.value) / ROW) + STEP + AHEAD);
  return { box, first, last };
}

export interface RowsProps {
  columns: Column[];
  rows: Row[];
  withNamespace: boolean;
  order: Order;
  onOrder?: (order: Order) => void;
  open: (row: Row) => string; // returns the row's URL
  empty: string;
  from?: string; // the list scrolls to the top when this changes
}

// Arrow keys, j and k move the selection. Enter opens it.
export function Rows({ columns, rows, withNamespace, order, onOrder, open, empty, from }: RowsProps): JSX.Element {
  const { box, first, last } = useWindow(rows.length);
  const chosen = useSignal(-1);
  const wide = [...useMemo(() => widths(columns, rows), [columns, rows.length > 0, rows.length >> 6])];
  const minimum = wide.map((w, i) => Math.min(w, i ? 14 : 24));
  if (withNamespace) {
    wide.unshift(14);
    minimum.unshift(12);
  }
  const grid = {
    gridTemplateColumns: wide.map((w, i) => `minmax(${minimum[i]}ch, ${w}fr)`).join(" "),
    minWidth: `calc(${minimum.reduce((a, b) => a + b, 0)}ch + ${minimum.length * 14 + 30}px)`,
  };
  useEffect(() => {
    box.current!.scrollTop = 0;
  }, [from]);

  const move = (by: number) => {
    chosen.value = Math.max(0, Math.min(rows.length - 1, chosen.value + by));
    const at = chosen.value * ROW;
    const element = box.current!;
    if (at < element.scrollTop) element.scrollTop = at;
    if (at + 2 * ROW > element.scrollTop + element.clientHeight) element.scrollTop = at + 2 * ROW - element.clientHeight;
  };
  const onKey = (e: KeyboardEvent) => {
    const steps: Record<string, number> = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: 20, PageUp: -20 };
    const row = rows[chosen.value];
    if (e.key in steps) move(steps[e.key]!);
    else if (e.key === "Enter" && row) go(open(row));
    else return;
    e.preventDefault();
  };
  const sort = (column: number) =>
    onOrder?.({ column, down: order.column === column ? !order.down : false });
  const mark = (column: number) => (order.column === column ? (order.down ? " ↓" : " ↑") : "");

  return (
    <div class="rows" ref={box} tabIndex={0} onKeyDown={onKey} role="grid" aria-rowcount={rows.length}>
      <div class="head" style={grid} role="row">
        {withNamespace && <button onClick={() => sort(-1)}>Namespace{mark(-1)}</button>}
        {columns.map((c, i) => (
          <button key={c.name} title={c.description} onClick={() => sort(i)}>
            {c.name}
            {mark(i)}
          </button>
        ))}
      </div>
      <div class="space" style={{ height: rows.length * ROW + "px" }}>
        {rows.slice(first, last).map((row, i) => (
          <a
            key={row.uid}
            href={open(row)}
            role="row"
            tabIndex={-1}
            class={first + i === chosen.value ? "row chosen" : "row"}
            style={{ ...grid, top: (first + i) * ROW + "px" }}
          >
            {withNamespace && <span class="dim">{row.meta.namespace}</span>}
            {columns.map((c, at) => (
              <Cell key={c.name} column={c} row={row} at={at} />
            ))}
          </a>
        ))}
      </div>
      {!rows.length && <Empty>{empty}</Empty>}
    </div>
  );
}

const MAX_LOG_PODS = 30;
const USAGE_COLUMNS: Column[] = [
  { name: "CPU (m)", type: "integer", format: "", priority: 0, description: "CPU usage in millicores" },
  { name: "Memory (Mi)", type: "integer", format: "", priority: 0, description: "Working set in mebibytes" },
];

export function List(): JSX.Element {
  const [, group = "core", plural = "pods"] = route.value.parts;
  const kind = findKind(group === "core" ? "" : group, plural);
  if (!kind) return <Empty>Unknown resource type: {plural}.</Empty>;
  return <KindList key={kind.group + kind.plural} kind={kind} />;
}

function KindList({ kind }: { kind: Kind }): JSX.Element {
  const columns = useSignal<Column[]>([]);
  const search = useSignal(route.value.query.get("q") ?? "");
  const wide = useSignal(false);
  const order = useSignal<Order>({ column: -1, down: false });
  const path = pathOf(kind, namespace.value);
  const source = table(path, (c) => (columns.value = c));
  const live = useLive(source, viewRevision.value, path);
  const usage = usePodUsage(namespace.value, kind.plural === "pods" && !kind.group);
  const allColumns = useMemo(() => (usage.size ? [...columns.value, ...USAGE_COLUMNS] : columns.value), [columns.value, usage.size > 0]);
  const shown = allColumns.map((c, i) => ({ c, i })).filter(({ c }) => wide.value || c.priority === 0);
  const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
  const all = useMemo(() => {
    if (!usage.size) return live.items.value;
    return live.items.value.map((row) => {
      const used = usage.get(`${row.meta.namespace}/${row.meta.name}`);
      return { ...row, cells: [...row.cells, used ? Math.round(used.cpu * 1000) : null, used ? Math.round(used.memory / 2 ** 20) : null] };
    });
  }, [live.items.value, usage]);
  const rows = useMemo(
    () => sorted(all.filter((row) => matches(row, words)), order.value, allColumns),
    [all, search.value, order.value, allColumns],
  );
  // Drop hidden columns only after searching and sorting, which use the original cell indexes.
  const visible = useMemo(
    () => rows.map((row) => ({ ...row, cells: shown.map(({ i }) => row.cells[i] ?? null) })),
    [rows, wide.value, allColumns],
  );
  const place = (at: number) => (at < 0 ? -1 : shown[at]!.i);
  const logs = kind.plural === "pods" && !viewRevision.value && rows.length > 0 && rows.length <= MAX_LOG_PODS;
  const names = rows.map((row) => `${row.meta.namespace}/${row.meta.name}`).join(",");

  return (
    <Page
      title={pluralTitle(kind)}
      note={live.ready.value ? (words.length ? `${rows.length} of ${all.length}` : String(all.length)) : "…"}
      tools={
        <>
          {logs && words.length > 0 && (
            <a class="button" href={linkTo("logs") + "?pods=" + encodeURIComponent(names)}>
              Logs of {countOf(rows.length, "pod")}
            </a>
          )}
          <input
            class="search"
            type="search"
            placeholder="Search  /"
            aria-label="Search"
            value={search.value}
            onInput={(e) => (search.value = e.currentTarget.value)}
          />
          <label class="switch">
            <input type="checkbox" checked={wide.value} onChange={() => (wide.value = !wide.value)} />
            Wide
          </label>
        </>
      }
    >
      <Rows
        columns={shown.map(({ c }) => c)}
        rows={visible}
        withNamespace={kind.namespaced && !namespace.value && !isNarrow.value}
        order={{ column: shown.findIndex(({ i }) => i === order.value.column), down: order.value.down }}
        onOrder={(o) => (order.value = { column: place(o.column), down: o.down })}
        open={(row) => linkToObject(kind, row.meta.namespace, row.meta.name)}
        from={search.value}
        empty={!live.ready.value ? "" : live.error.value || (words.length ? "No matches." : "No resources found.")}
      />
    </Page>
  );
}
