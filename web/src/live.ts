// List-and-watch client that keeps a collection up to date.
import { type Signal, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { ApiError, getJson, stream } from "./api";
import { revisionQuery } from "./state";

export interface Meta {
  name: string;
  namespace?: string;
  uid: string;
  creationTimestamp: string;
  deletionTimestamp?: string;
  resourceVersion?: string;
  generation?: number;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  ownerReferences?: { apiVersion: string; kind: string; name: string; uid: string; controller?: boolean }[];
}

// An API object. Fields other than the type and metadata are untyped.
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type Doc = { apiVersion: string; kind: string; metadata: Meta; [field: string]: any };

interface Event<T> {
  type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK" | "ERROR";
  object: T;
}

// Splits a stream of text chunks into complete lines.
export function lines(onLine: (line: string) => void): (text: string) => void {
  let rest = "";
  return (text) => {
    const all = (rest + text).split("\n");
    rest = all.pop() ?? "";
    for (const line of all) if (line) onLine(line);
  };
}

const PAGE = 2000;
const RETRY_DELAY = 2000; // milliseconds
const GONE = 410;

export interface Source<Page, T> {
  path: string; // without query
  query?: string;
  accept?: string;
  // Extracts the items from a list page or a watch event's object.
  itemsOf: (page: Page) => T[];
  uidOf: (item: T) => string;
}

interface Listed {
  metadata: { resourceVersion: string; continue?: string };
}

export interface Live<T> {
  items: Signal<T[]>;
  ready: Signal<boolean>;
  error: Signal<string>;
  stop: () => void;
}

// Lists and watches `source`, updating `items` at most once per frame. A nonzero revision is listed only once.
export function follow<Page extends Listed, T>(source: Source<Page, T>, revision: number): Live<T> {
  const items = signal<T[]>([]);
  const ready = signal(false);
  const error = signal("");
  const known = new Map<string, T>();
  const accept = source.accept ?? "application/json";
  const aborted = new AbortController();
  let end = () => {};
  let frame = 0;
  let timer = 0;

  const publish = () => {
    frame ||= requestAnimationFrame(() => {
      frame = 0;
      items.value = [...known.values()];
    });
  };
  const url = (more: string) => source.path + "?" + [source.query, more].filter(Boolean).join("&");

  const take = (line: string) => {
    const event = JSON.parse(line) as Event<Page>;
    if (event.type === "ERROR") return end(), retry(0);
    if (event.type === "BOOKMARK") return;
    for (const item of source.itemsOf(event.object)) {
      if (event.type === "DELETED") known.delete(source.uidOf(item));
      else known.set(source.uidOf(item), item);
    }
    publish();
  };
  const watch = (from: string) => {
    const path = url("watch=1&resourceVersion=" + from);
    end = stream(path, accept, lines(take), (status) => retry(status === GONE ? 0 : RETRY_DELAY));
  };
  const retry = (wait: number) => {
    timer = window.setTimeout(list, wait);
  };
  const list = async () => {
    try {
      const found = new Map<string, T>();
      let next = "";
      let last = "";
      do {
        const first = next ? "continue=" + encodeURIComponent(next) : revisionQuery(revision);
        const page = await getJson<Page>(url(`limit=${PAGE}&${first}`), accept, aborted.signal);
        for (const item of source.itemsOf(page)) found.set(source.uidOf(item), item);
        next = page.metadata.continue ?? "";
        last = page.metadata.resourceVersion;
      } while (next);
      known.clear();
      for (const [uid, item] of found) known.set(uid, item);
      items.value = [...known.values()];
      error.value = "";
      ready.value = true;
      if (!revision) watch(last);
    } catch (e) {
      if (aborted.signal.aborted) return;
      error.value = (e as Error).message;
      ready.value = true;
      const permanent = e instanceof ApiError && e.status >= 400 && e.status < 500 && e.status !== GONE;
      if (!permanent && !revision) retry(RETRY_DELAY);
    }
  };
  void list();
  const stop = () => {
    aborted.abort();
    end();
    clearTimeout(timer);
    cancelAnimationFrame(frame);
  };
  return { items, ready, error, stop };
}

// Watches while the component is mounted. `key` must change whenever `source` does.
export function useLive<Page extends Listed, T>(source: Source<Page, T>, revision: number, key: string): Live<T> {
  const live = useMemo(() => follow(source, revision), [key, revision]);
  useEffect(() => live.stop, [live]);
  return live;
}

interface ObjectPage extends Listed {
  items?: Doc[];
  apiVersion: string;
  kind: string;
}

// A source of full objects, of which only the result of `reduce` is kept.
export function objects<T extends { uid: string }>(path: string, reduce: (doc: Doc) => T, query = ""): Source<ObjectPage, T> {
  return {
    path,
    query,
    itemsOf: (page) => (page.items ?? [page as unknown as Doc]).map(reduce),
    uidOf: (item) => item.uid,
  };
}
