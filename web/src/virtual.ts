// Virtual scrolling: of a long list, only the rows near the viewport are in the document.
import { elementScroll, observeElementOffset, observeElementRect, type VirtualItem, Virtualizer } from "@tanstack/virtual-core";
import type { RefObject } from "preact";
import { useCallback, useLayoutEffect, useReducer, useRef } from "preact/hooks";

// Browsers limit an element's height to some million pixels. The scroll bar therefore spans at most
// SPAN rows of a list, and the span moves on when the viewport comes within EDGE rows of its end.
const SPAN = 40_000;
const EDGE = 200;

type KeyOf = (index: number) => string | number;

export interface VirtualOptions {
  count: number;
  rowHeight: number; // px; an estimate if the rows use `measure`
  keyOf?: KeyOf; // keeps the view still when rows are added above; memoize it with the rows
  follow?: boolean; // start at the end, and stay there while rows are appended
  headerHeight?: number; // px of a sticky header inside the box, before the rows
}

export interface VirtualRow {
  index: number;
  top: number; // px, within the element of `height`
  measure: (element: HTMLElement | null) => void; // the row's `ref`, if its height varies
}

export interface Virtual {
  box: RefObject<HTMLDivElement | null>; // the scrolling element
  height: number; // px of the positioned element that holds the rows
  rows: VirtualRow[];
  scrollTo: (index: number, align?: "auto" | "start" | "center" | "end") => void;
}

type Core = Virtualizer<HTMLDivElement, HTMLElement>;

// Returns the index of the span's first row, given the rows that are visible in the current span.
function nextSpanStart(start: number, count: number, core: Core | undefined): number {
  const last = Math.max(0, count - SPAN);
  if (core?.range && core.range.startIndex < EDGE) return Math.max(0, Math.min(last, start - SPAN / 2));
  if (core?.range && core.range.endIndex > SPAN - EDGE) return Math.min(last, start + SPAN / 2);
  return Math.min(last, start);
}

// Returns how far the row at `index` has moved, now that `after` gives the keys. 0 if the row is gone.
function movedBy(index: number, before: KeyOf, after: KeyOf, count: number): number {
  const key = before(index);
  for (let distance = 0; distance < count; distance++) {
    if (index + distance < count && after(index + distance) === key) return distance;
    if (distance <= index && index - distance < count && after(index - distance) === key) return -distance;
  }
  return 0;
}

export function useVirtual({ count, rowHeight, keyOf, follow = false, headerHeight = 0 }: VirtualOptions): Virtual {
  const box = useRef<HTMLDivElement>(null);
  const [, render] = useReducer<number, void>((n) => n + 1, 0);
  const state = useRef<{ core?: Core; start: number; count: number; keyOf?: KeyOf; jump?: () => void }>({ start: 0, count: 0 }).current;

  const atEnd = !state.core || (state.start + SPAN >= state.count && state.core.isAtEnd(rowHeight));
  if (follow && atEnd && count !== state.count && !state.jump) {
    state.start = Math.max(0, count - SPAN);
    state.jump = () => state.core!.scrollToEnd();
  }
  // The span moves with the first visible row, which could otherwise leave it.
  const visible = state.core?.range && state.start + state.core.range.startIndex;
  const moved = !state.jump && count > SPAN && keyOf && state.keyOf && typeof visible === "number" && visible < state.count ? movedBy(visible, state.keyOf, keyOf, count) : 0;
  state.start = state.jump || moved ? Math.max(0, Math.min(state.start + moved, count - SPAN)) : nextSpanStart(state.start, count, state.core);
  Object.assign(state, { count, keyOf });
  const { start } = state;

  const options: ConstructorParameters<typeof Virtualizer<HTMLDivElement, HTMLElement>>[0] = {
    count: Math.min(SPAN, count),
    getScrollElement: () => box.current,
    estimateSize: () => rowHeight,
    getItemKey: useCallback((at: number) => (keyOf ? keyOf(start + at) : start + at), [keyOf, start]),
    anchorTo: "end", // keeps the first visible row in its place when the rows or the span change
    overscan: 12,
    scrollMargin: headerHeight,
    scrollPaddingStart: headerHeight,
    scrollToFn: elementScroll,
    observeElementRect,
    observeElementOffset,
    onChange: () => render(),
  };
  const core = (state.core ??= new Virtualizer(options));
  core.setOptions(options);
  useLayoutEffect(() => core._didMount(), []);
  useLayoutEffect(() => {
    core._willUpdate();
    const { jump } = state;
    state.jump = undefined;
    jump?.();
  });

  const rowOf = (item: VirtualItem): VirtualRow => ({
    index: start + item.index,
    top: item.start - headerHeight,
    measure: (element) => {
      element?.setAttribute(core.options.indexAttribute, String(item.index));
      if (element) core.measureElement(element);
    },
  });
  const scrollTo: Virtual["scrollTo"] = (index, align = "auto") => {
    if (index < state.start + EDGE || index >= state.start + SPAN - EDGE) {
      state.start = Math.max(0, Math.min(state.count - SPAN, index - SPAN / 2));
    }
    state.jump = () => core.scrollToIndex(index - state.start, { align });
    render();
  };
  return { box, height: core.getTotalSize(), rows: core.getVirtualItems().map(rowOf), scrollTo };
}
