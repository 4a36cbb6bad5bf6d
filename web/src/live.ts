// List-and-watch client that keeps a collection up to date.
import { batch, computed, type ReadonlySignal, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { getJson, hasStatus, stream } from "./api";
import { checkConnection, reconnected, sleep, withConnection } from "./connection";
import { revisionQuery } from "./state";
import { afterFailure, hasData, isOutage, LIVE, LOADING, type Status } from "./status";

export interface Meta {
  name: string;
  namespace?: string;
  uid: string;
  creationTimestamp: string;
  deletionTimestamp?: string;
  finalizers?: string[];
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
function lines(onLine: (line: string) => void): (text: string) => void {
  let rest = "";
  return (text) => {
    const all = (rest + text).split("\n");
    rest = all.pop() ?? "";
    for (const line of all) if (line) onLine(line);
  };
}

const PAGE = 2000;
const RELIST_INTERVAL = 2000; // milliseconds between the lists of a collection that cannot be watched
const REFUSED_INTERVAL = 5000;
const FRAME = 16;

export interface Source<Page, T> {
  path: string; // without query
  query?: string;
  single?: string; // the path of the only object that `query` selects; see named()
  accept?: string;
  // Extracts the items from a list page or a watch event's object.
  itemsOf: (page: Page) => T[];
  uidOf: (item: T) => string;
}

interface Listed {
  metadata: { resourceVersion: string; continue?: string };
}

export interface Live<T> {
  items: ReadonlySignal<T[]>; // empty unless hasData(status)
  status: ReadonlySignal<Status>;
  stop: () => void;
}

// Lists and watches `source` until it is stopped, updating `items` at most once per frame. It outlasts outages and
// refusals. A nonzero revision is listed only once.
export function follow<Page extends Listed, T>(source: Source<Page, T>, revision: number): Live<T> {
  const items = signal<T[]>([]);
  const own = signal(LOADING);
  const accept = source.accept ?? "application/json";
  const stopped = new AbortController();
  let known = new Map<string, T>();
  let endWatch = () => {};
  let frame = 0;

  const url = (more: string) => source.path + "?" + [source.query, more].filter(Boolean).join("&");
  const publish = (status: Status) =>
    batch(() => {
      if (!hasData(status)) known.clear();
      items.value = [...known.values()];
      own.value = status;
    });
  // Returns the list's resource version.
  const list = async () => {
    const found = new Map<string, T>();
    let query = revisionQuery(revision);
    for (;;) {
      const page = await getJson<Page>(url(`limit=${PAGE}&${query}`), accept, stopped.signal);
      for (const item of source.itemsOf(page)) found.set(source.uidOf(item), item);
      if (!page.metadata.continue) {
        known = found;
        return page.metadata.resourceVersion;
      }
      query = "continue=" + encodeURIComponent(page.metadata.continue);
    }
  };
  // A user may be allowed to get an object, but not to list it.
  const getSingle = async (refusal: unknown) => {
    if (!source.single || !hasStatus(refusal, 403)) throw refusal;
    const page = await getJson<Page>(`${source.single}?${revisionQuery(revision)}`, accept, stopped.signal).catch((e) => (hasStatus(e, 404) ? null : Promise.reject(e)));
    known = new Map((page ? source.itemsOf(page) : []).map((item) => [source.uidOf(item), item]));
    return page?.metadata.resourceVersion ?? "";
  };
  const take = (line: string) => {
    const event = JSON.parse(line) as Event<Page>;
    if (event.type === "ERROR") return endWatch();
    if (event.type === "BOOKMARK") return;
    for (const item of source.itemsOf(event.object)) {
      if (event.type === "DELETED") known.delete(source.uidOf(item));
      else known.set(source.uidOf(item), item);
    }
    // A hidden tab has no animation frames.
    frame ||= window.setTimeout(() => {
      frame = 0;
      publish(own.value);
    }, FRAME);
  };
  // Resolves when the watch ends.
  const watch = (from: string) =>
    new Promise<void>((resolve) => {
      const cancel = stream(url("watch=1&resourceVersion=" + from), accept, lines(take), () => resolve());
      endWatch = () => (cancel(), resolve());
    });
  const run = async () => {
    while (!stopped.signal.aborted) {
      try {
        const version = await list().catch(getSingle);
        if (stopped.signal.aborted) return;
        publish(LIVE);
        if (revision) return;
        const began = Date.now();
        await watch(version);
        if (!stopped.signal.aborted) void checkConnection();
        await sleep(began + RELIST_INTERVAL - Date.now(), stopped.signal);
      } catch (e) {
        if (stopped.signal.aborted) return;
        publish(afterFailure(own.peek(), e));
        await reconnected(stopped.signal, isOutage(e) ? undefined : REFUSED_INTERVAL);
      }
    }
  };
  void run();
  const stop = () => {
    stopped.abort();
    endWatch();
    clearTimeout(frame);
  };
  return { items, status: computed(() => withConnection(own.value)), stop };
}

// Watches while the component is mounted. `key` must change whenever `source` does. Without a source, there are no items.
export function useLive<Page extends Listed, T>(source: Source<Page, T> | undefined, revision: number, key: string): Live<T> {
  const live = useMemo(() => (source ? follow(source, revision) : { items: signal<T[]>([]), status: signal(LIVE), stop: () => {} }), [key, revision]);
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
  const whole = documents(path, query);
  return { ...whole, itemsOf: (page) => whole.itemsOf(page).map(reduce), uidOf: (item) => item.uid };
}

// A source of whole objects.
export function documents(path: string, query = ""): Source<ObjectPage, Doc> {
  return { path, query, itemsOf: (page) => page.items ?? [page as unknown as Doc], uidOf: (doc) => doc.metadata.uid };
}

// Narrows a collection to one object.
export function named<Page, T>(source: Source<Page, T>, name: string): Source<Page, T> {
  const query = "fieldSelector=" + encodeURIComponent("metadata.name=" + name.replace(/[\\,=]/g, "\\$&"));
  return { ...source, query, single: `${source.path}/${encodeURIComponent(name)}` };
}
