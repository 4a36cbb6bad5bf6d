// Event lists, newest first.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useSignal } from "@preact/signals";
import { kindOf } from "./kinds";
import { type Doc, objects, useLive } from "./live";
import type { ObjectProps } from "./object-props";
import { Empty, Page, State } from "./components";
import { linkToObject, viewRevision, namespace, now } from "./state";
import { age } from "./text";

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

const MAX_EVENTS = 1000;

function EventList({ events, withObject }: { events: EventRow[]; withObject: boolean }): JSX.Element {
  return (
    <div class="reports">
      {events.map((r) => {
        const kind = kindOf(r.apiVersion, r.kind);
        const address = kind ? linkToObject(kind, r.namespace, r.name) : undefined;
        return (
          <div class="line" key={r.uid}>
            <span class="dim when">{age(r.time, now.value)}</span>
            <State tone={r.warning ? "wait" : "idle"}>{r.reason}</State>
            {withObject && (
              <a href={address}>
                {r.kind} {r.name}
              </a>
            )}
            <span class="grow">{r.message}</span>
            <span class="dim">{r.count > 1 && `× ${r.count}`}</span>
          </div>
        );
      })}
    </div>
  );
}

function useEvents(path: string, query = "") {
  const live = useLive(objects(path, eventRowOf, query), viewRevision.value, path + query);
  const all = live.items.value;
  const events = useMemo(() => [...all].sort((a, b) => (a.time < b.time ? 1 : -1)).slice(0, MAX_EVENTS), [all]);
  return { live, events };
}

export function Events(): JSX.Element {
  const only = useSignal(false);
  const path = namespace.value ? `/api/v1/namespaces/${namespace.value}/events` : "/api/v1/events";
  const { live, events } = useEvents(path);
  const shown = only.value ? events.filter((r) => r.warning) : events;
  return (
    <Page
      title="Events"
      note={String(shown.length)}
      tools={
        <label class="switch">
          <input type="checkbox" checked={only.value} onChange={() => (only.value = !only.value)} />
          Warnings only
        </label>
      }
    >
      <div class="scroll" tabIndex={0}>
        <EventList events={shown} withObject />
        {live.ready.value && !shown.length && <Empty>{live.error.value || "No recent events."}</Empty>}
      </div>
    </Page>
  );
}

export function EventsOf({ doc }: ObjectProps): JSX.Element {
  const { name, uid, namespace: ns } = doc.metadata;
  const selector = `involvedObject.name=${name}` + (doc.kind === "Node" ? "" : `,involvedObject.uid=${uid}`);
  const path = ns ? `/api/v1/namespaces/${ns}/events` : "/api/v1/events";
  const { live, events } = useEvents(path, "fieldSelector=" + encodeURIComponent(selector));
  return (
    <div class="scroll" tabIndex={0}>
      <EventList events={events} withObject={false} />
      {live.ready.value && !events.length && <Empty>{live.error.value || "No recent events for this object."}</Empty>}
    </div>
  );
}
