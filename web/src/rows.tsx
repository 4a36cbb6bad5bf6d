// A table with sorting, selection, keyboard control and virtual scrolling.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { go, now } from "./state";
import { type Column, type Order, type Row, toneOf, widths } from "./table";
import { age } from "./text";

const ROW = 31; // px, as in style.css
const STEP = 8; // rows scrolled between renders
const AHEAD = 12; // rows rendered outside the viewport; must exceed STEP

function Cell({ column, row, at }: { column: Column; row: Row; at: number }): JSX.Element {
  const value = row.cells[at];
  if (column.name === "Age") return <span class="dim">{age(row.meta.creationTimestamp, now.value)}</span>;
  if (value === null || value === "<none>" || value === "") return <span class="dim">–</span>;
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
  selected?: Signal<ReadonlySet<string>>; // UIDs; with it, rows have checkboxes
}

const STEPS: Record<string, number> = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: 20, PageUp: -20, Home: -Infinity, End: Infinity };

function gridStyle(preferred: number[], withNamespace: boolean, selectable: boolean) {
  const wide = [...(withNamespace ? [14] : []), ...preferred];
  const minimum = [...(withNamespace ? [12] : []), ...preferred.map((w, i) => Math.min(w, i ? 14 : 24))];
  return {
    gridTemplateColumns: (selectable ? "14px " : "") + wide.map((w, i) => `minmax(${minimum[i]}ch, ${w}fr)`).join(" "),
    minWidth: `calc(${minimum.reduce((a, b) => a + b, 0)}ch + ${minimum.length * 14 + (selectable ? 58 : 30)}px)`,
  };
}

function Header({ name, title, down, sort }: { name: string; title?: string; down?: boolean; sort?: () => void }): JSX.Element {
  const text = name + (down === undefined ? "" : down ? " ↓" : " ↑");
  return (
    <span role="columnheader" title={title} aria-sort={down === undefined ? undefined : down ? "descending" : "ascending"}>
      {sort ? <button onClick={sort}>{text}</button> : text}
    </span>
  );
}

// The keys of STEPS move the cursor, Enter opens its row, Space selects it, Ctrl-A selects all rows, and Escape none.
export function Rows({ columns, rows, withNamespace, order, onOrder, open, empty, from, selected }: RowsProps): JSX.Element {
  const { box, first, last } = useWindow(rows.length);
  const cursor = useSignal(""); // a UID, because rows move as others come and go
  const preferred = useMemo(() => widths(columns, rows), [columns, rows.length > 0, rows.length >> 6]);
  const grid = gridStyle(preferred, withNamespace, !!selected);
  useEffect(() => {
    box.current!.scrollTop = 0;
  }, [from]);

  const cursorIndex = () => rows.findIndex((row) => row.uid === cursor.value);
  const move = (by: number) => {
    const index = Math.max(0, Math.min(rows.length - 1, cursorIndex() + by));
    cursor.value = rows[index]?.uid ?? "";
    const at = index * ROW;
    const element = box.current!;
    if (at < element.scrollTop) element.scrollTop = at;
    if (at + 2 * ROW > element.scrollTop + element.clientHeight) element.scrollTop = at + 2 * ROW - element.clientHeight;
  };
  const toggle = (row: Row) => {
    const next = new Set(selected!.value);
    if (!next.delete(row.uid)) next.add(row.uid);
    selected!.value = next;
    cursor.value = row.uid;
  };
  const selectAll = (all: boolean) => (selected!.value = new Set(all ? rows.map((row) => row.uid) : []));
  const onKey = (e: KeyboardEvent) => {
    const row = rows[Math.max(0, cursorIndex())];
    const modified = e.ctrlKey || e.metaKey || e.altKey;
    const own = e.target === box.current; // Enter and Space also press the buttons of the header
    if (!modified && e.key in STEPS) {
      box.current!.focus();
      move(STEPS[e.key]!);
    } else if (own && row && e.key === "Enter") go(open(row));
    else if (own && row && selected && e.key === " ") toggle(row);
    else if (selected && (e.ctrlKey || e.metaKey) && e.key === "a") selectAll(true);
    else if (selected && e.key === "Escape") selectAll(false);
    else return;
    e.preventDefault();
  };
  const onClick = (e: MouseEvent, row: Row) => {
    const target = e.target as HTMLElement;
    if (target.closest(".check")) {
      toggle(row);
      box.current!.focus();
    } else if (!target.closest("a")) go(open(row));
  };
  const header = (name: string, column: number, title?: string) => {
    const down = order.column === column ? order.down : undefined;
    return <Header key={name} name={name} title={title} down={down} sort={onOrder && (() => onOrder({ column, down: down === false }))} />;
  };
  const shown = rows.slice(first, last);
  const allSelected = !!selected && rows.length > 0 && rows.every((row) => selected.value.has(row.uid));

  return (
    <div
      class="rows"
      ref={box}
      tabIndex={0}
      onKeyDown={onKey}
      role="grid"
      aria-label="Objects"
      aria-rowcount={rows.length + 1}
      aria-multiselectable={!!selected}
      aria-activedescendant={shown.some((row) => row.uid === cursor.value) ? "row-" + cursor.value : undefined}
    >
      {columns.length > 0 && (
        <div class="head" style={grid} role="row" aria-rowindex={1}>
          {selected && (
            <span role="gridcell" class="check">
              <input type="checkbox" aria-label="Select all" checked={allSelected} onChange={() => selectAll(!allSelected)} />
            </span>
          )}
          {withNamespace && header("Namespace", -1)}
          {columns.map((c, i) => header(c.name, i, c.description))}
        </div>
      )}
      <div class="space" style={{ height: rows.length * ROW + "px" }}>
        {shown.map((row, i) => (
          <div
            key={row.uid}
            id={"row-" + row.uid}
            role="row"
            aria-rowindex={first + i + 2}
            aria-selected={selected?.value.has(row.uid)}
            class={row.uid === cursor.value ? "row chosen" : "row"}
            style={{ ...grid, top: (first + i) * ROW + "px" }}
            onClick={(e) => onClick(e, row)}
          >
            {selected && (
              <span role="gridcell" class="check">
                <input type="checkbox" tabIndex={-1} aria-label={"Select " + row.meta.name} checked={selected.value.has(row.uid)} />
              </span>
            )}
            {withNamespace && (
              <span role="gridcell" class="dim">
                {row.meta.namespace}
              </span>
            )}
            {columns.map((c, at) => {
              const cell = <Cell column={c} row={row} at={at} />;
              return (
                <span key={c.name} role="gridcell">
                  {at > 0 ? (
                    cell
                  ) : (
                    <a href={open(row)} tabIndex={-1}>
                      {cell}
                    </a>
                  )}
                </span>
              );
            })}
          </div>
        ))}
      </div>
      {!rows.length && (
        <div role="row">
          <div role="gridcell" class="empty">
            {empty}
          </div>
        </div>
      )}
    </div>
  );
}
