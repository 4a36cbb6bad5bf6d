// A table with sorting, selection, keyboard control and virtual scrolling.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import type { Order } from "./sorting";
import { go, now } from "./state";
import { type Column, type Row, toneOf, widths } from "./table";
import { age } from "./text";
import { useVirtual } from "./virtual";

const ROW = 31; // px, as in style.css
const HEADER = 33;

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

export interface RowsProps {
  columns: Column[];
  brief?: boolean; // hides the columns that kubectl shows only with -o wide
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

// The row that was opened from this entry of the browser's history, so that Back returns to it.
function openedRow(): string {
  return (history.state as { row?: string } | null)?.row ?? "";
}

// The keys of STEPS move the cursor, Enter opens its row, Space selects it, Ctrl-A selects all rows, and Escape none.
export function Rows({ columns, brief, rows, withNamespace, order, onOrder, open, empty, from, selected }: RowsProps): JSX.Element {
  const { box, height, rows: placed, scrollTo } = useVirtual({ count: rows.length, rowHeight: ROW, headerHeight: HEADER });
  const shown = placed.map(({ index, top }) => ({ row: rows[index]!, index, top }));
  const cursor = useSignal(openedRow()); // a UID, because rows move as others come and go
  const visible = columns.flatMap((column, at) => (brief && column.priority > 0 ? [] : { column, at }));
  const preferred = useMemo(() => widths(columns, rows), [columns, rows.length > 0, rows.length >> 6]);
  const grid = gridStyle(visible.map(({ at }) => preferred[at]!), withNamespace, !!selected);
  const cursorIndex = () => rows.findIndex((row) => row.uid === cursor.value);

  const lastFrom = useRef(from);
  useLayoutEffect(() => {
    if (lastFrom.current === from) return;
    lastFrom.current = from;
    cursor.value = "";
    scrollTo(0);
  }, [from]);
  useLayoutEffect(() => {
    if (cursorIndex() < 0) return;
    scrollTo(cursorIndex(), "center");
    if (document.activeElement?.matches("main")) box.current!.focus();
  }, [rows.length > 0]);

  const move = (by: number) => {
    const index = Math.max(0, Math.min(rows.length - 1, cursorIndex() + by));
    cursor.value = rows[index]?.uid ?? "";
    scrollTo(index);
  };
  const remember = (row: Row) => history.replaceState({ ...history.state, row: row.uid }, "");
  const enter = (row: Row) => {
    remember(row);
    go(open(row));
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
    } else if (own && row && e.key === "Enter") enter(row);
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
    } else if (target.closest("a")) remember(row);
    else enter(row);
  };
  const header = (name: string, column: number, title?: string) => {
    const down = order.column === column ? order.down : undefined;
    return <Header key={column} name={name} title={title} down={down} sort={onOrder && (() => onOrder({ column, down: down === false }))} />;
  };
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
      aria-activedescendant={shown.some(({ row }) => row.uid === cursor.value) ? "row-" + cursor.value : undefined}
    >
      {columns.length > 0 && (
        <div class="head" style={grid} role="row" aria-rowindex={1}>
          {selected && (
            <span role="gridcell" class="check">
              <input type="checkbox" aria-label="Select all" checked={allSelected} onChange={() => selectAll(!allSelected)} />
            </span>
          )}
          {withNamespace && header("Namespace", -1)}
          {visible.map(({ column, at }) => header(column.name, at, column.description))}
        </div>
      )}
      <div class="space" style={{ height: height + "px" }}>
        {shown.map(({ row, index, top }) => (
          <div
            key={row.uid}
            id={"row-" + row.uid}
            role="row"
            aria-rowindex={index + 2}
            aria-selected={selected?.value.has(row.uid)}
            class={row.uid === cursor.value ? "row chosen" : "row"}
            style={{ ...grid, top: top + "px" }}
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
            {visible.map(({ column, at }) => {
              const cell = <Cell column={column} row={row} at={at} />;
              return (
                <span key={at} role="gridcell">
                  {at > 0 ? (
                    cell
                  ) : (
                    <a href={open(row)} tabIndex={-1}>
                      {row.meta.deletionTimestamp && !row.cells.includes("Terminating") && <span class="state wait">Terminating: </span>}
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
