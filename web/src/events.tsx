// Event lists, newest first.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useSignal } from "@preact/signals";
import { kindOf } from "./kinds";
import { Limited } from "./limited";
import { listOptions } from "./list-options";
import { type Doc, objects, useLive } from "./live";
import type { ObjectProps } from "./object-props";
import { Empty, Page, Search, State } from "./components";
import { linkToObject, viewRevision, namespace, now } from "./state";
import { hasData } from "./status";
import { StatusLine } from "./status-view";
import { age } from "./text";
import { titleOf } from "./writes";

interface EventRow {
  uid: string;
  time: string;
  count: number;
  warning: boolean;
  reason: string;
  message: string;
  kind: string;
  apiVersion: string;
  name: string;
  namespace: string;
}

function eventRowOf(e: Doc): EventRow {
  const about = e.involvedObject ?? {};
  return {
    uid: e.metadata.uid,
    time: e.series?.lastObservedTime ?? e.lastTimestamp ?? e.eventTime ?? e.metadata.creationTimestamp,
    count: e.series?.count ?? e.count ?? 1,
    warning: e.type === "Warning",
    reason: e.reason ?? "",
    message: e.message ?? "",
    kind: about.kind ?? "",
    apiVersion: about.apiVersion ?? "v1",
    name: about.name ?? "",
    namespace: about.namespace ?? "",
  };
}

const EVENTS_PER_STEP = 500;

function EventLine({ event: r, withObject }: { event: EventRow; withObject: boolean }): JSX.Element {
  const kind = kindOf(r.apiVersion, r.kind);
  return (
    <div class="line">
      <span class="dim when">{age(r.time, now.value)}</span>
      <State tone={r.warning ? "wait" : "idle"}>{r.reason}</State>
      {withObject && (
        <a href={kind && linkToObject(kind, r.namespace, r.name)} title={titleOf(r.kind, r)}>
          {r.kind} {!namespace.value && r.namespace && r.namespace + "/"}
          {r.name}
        </a>
      )}
      <span class="grow">{r.message}</span>
      <span class="dim">{r.count > 1 && `× ${r.count}`}</span>
    </div>
  );
}

function EventList({ events, withObject }: { events: EventRow[]; withObject: boolean }): JSX.Element {
  return (
    <div class="reports">
      <Limited items={events} step={EVENTS_PER_STEP}>
        {(event) => <EventLine key={event.uid} event={event} withObject={withObject} />}
      </Limited>
    </div>
  );
}

function useEvents(path: string, query = "") {
  const live = useLive(objects(path, eventRowOf, query), viewRevision.value, path + query);
  const all = live.items.value;
  const events = useMemo(() => [...all].sort((a, b) => (a.time < b.time ? 1 : -1)), [all]);
  return { status: live.status.value, events };
}

export function Events(): JSX.Element {
  const only = useSignal(false);
  const path = namespace.value ? `/api/v1/namespaces/${encodeURIComponent(namespace.value)}/events` : "/api/v1/events";
  const { status, events } = useEvents(path);
  const { search, words, setSearch } = listOptions([]);
  const matches = (r: EventRow) => {
    const text = `${r.reason} ${r.kind} ${r.namespace}/${r.name} ${r.message}`.toLowerCase();
    return words.every((word) => text.includes(word));
  };
  const shown = events.filter((r) => (r.warning || !only.value) && matches(r));
  return (
    <Page
      title="Events"
      note={hasData(status) && String(shown.length)}
      status={status}
      tools={
        <>
          <Search value={search} set={setSearch} />
          <label class="switch">
            <input type="checkbox" checked={only.value} onChange={() => (only.value = !only.value)} />
            Warnings only
          </label>
        </>
      }
    >
      <div class="scroll" tabIndex={0}>
        <EventList events={shown} withObject />
        {hasData(status) && !shown.length && <Empty>{words.length ? "No matches." : only.value ? "No recent warnings." : "No recent events."}</Empty>}
      </div>
    </Page>
  );
}

export function EventsOf({ doc }: ObjectProps): JSX.Element {
  const { name, uid, namespace: ns } = doc.metadata;
  const selector = doc.kind === "Node" ? `involvedObject.name=${name},involvedObject.kind=Node` : `involvedObject.uid=${uid}`;
  const path = ns ? `/api/v1/namespaces/${ns}/events` : "/api/v1/events";
  const { status, events } = useEvents(path, "fieldSelector=" + encodeURIComponent(selector));
  return (
    <div class="scroll" tabIndex={0}>
      <StatusLine status={status} />
      <EventList events={events} withObject={false} />
      {hasData(status) && !events.length && <Empty>No recent events for this object.</Empty>}
    </div>
  );
}
