// Object detail view and its tabs.
import type { ComponentType, JSX } from "preact";
import { Actions } from "./actions";
import { EventsOf } from "./events";
import { ChangesOf } from "./changes";
import { findKind, type Kind, pathOf } from "./kinds";
import { type Doc, documents, named, useLive } from "./live";
import { Logs } from "./logs";
import { podSelector, type ObjectProps, usePodFilter } from "./object-props";
import { Empty, lazy, Page, State, UnknownKind } from "./components";
import { Rollout } from "./rollout";
import { go, isHistorical, linkToList, linkToObject, viewRevision, route } from "./state";
import { hasData, type Status } from "./status";
import { StatusLine } from "./status-view";
import { Summary } from "./summary";
import { Scheduling } from "./scheduling";
import { useMemo, useRef } from "preact/hooks";

// Loaded lazily, because the editor and terminal are half of the bundle.
const Editor = lazy<ObjectProps>(() => import("./editor"));
const Terminal = lazy<ObjectProps>(() => import("./terminal"));

interface Tab {
  name: string;
  title: string;
  for: (shown: ObjectProps) => boolean;
  view: ComponentType<ObjectProps>;
}

const isPod = ({ kind }: ObjectProps) => kind.group === "" && kind.plural === "pods";

const TABS: Tab[] = [
  { name: "", title: "Summary", for: () => true, view: Summary },
  { name: "yaml", title: "YAML", for: () => true, view: Editor },
  { name: "rollout", title: "Rollout", for: ({ kind }) => kind.group === "apps" && kind.plural === "deployments", view: Rollout },
  { name: "logs", title: "Logs", for: (s) => !isHistorical.value && (isPod(s) || !!podSelector(s)), view: LogsOf },
  { name: "terminal", title: "Terminal", for: (s) => !isHistorical.value && isPod(s), view: Terminal },
  { name: "why", title: "Scheduling", for: (s) => !isHistorical.value && isPod(s), view: Scheduling },
  { name: "events", title: "Events", for: () => true, view: EventsOf },
  { name: "history", title: "History", for: () => true, view: ChangesOf },
];

function LogsOf(shown: ObjectProps): JSX.Element {
  const { name, namespace = "" } = shown.doc.metadata;
  const { includes, status } = usePodFilter(shown);
  if (isPod(shown)) return <Logs namespace={namespace} names={[name]} />;
  return (
    <>
      {status.state !== "stale" && <StatusLine status={status} />}
      {hasData(status) && <Logs namespace={namespace} selector={podSelector(shown)} includes={includes} />}
    </>
  );
}

// The latest value that was defined since `key` last changed.
function useLastKnown<T>(value: T | undefined, key: string): T | undefined {
  const last = useRef({ key, value });
  if (value !== undefined || key !== last.current.key) last.current = { key, value };
  return last.current.value;
}

// Watches one object. Its last state outlasts its deletion and lost permissions, so that an open editor keeps its text.
function useObject(kind: Kind, namespace: string, name: string): { doc?: Doc; gone: boolean; status: Status } {
  const path = pathOf(kind, namespace);
  const apiVersion = kind.group ? `${kind.group}/${kind.version}` : kind.version;
  const live = useLive(named(documents(path), name), viewRevision.value, `${path}/${name}`);
  const found = live.items.value[0];
  const typed = useMemo(() => found && { ...found, apiVersion, kind: kind.kind }, [found]);
  const doc = useLastKnown(typed, String(viewRevision.value));
  const gone = hasData(live.status.value) && !found;
  return { doc, gone, status: doc && gone ? { state: "stale", reason: "this is the last state before the deletion" } : live.status.value };
}

export function ObjectView(): JSX.Element {
  const [, group = "", plural = "", namespace = "", name = ""] = route.value.parts;
  const key = `${group}/${plural}/${namespace}/${name}`;
  const kind = useLastKnown(findKind(group === "core" ? "" : group, plural), key);
  if (!kind) return <UnknownKind plural={plural} />;
  return <KnownObject key={key} kind={kind} namespace={namespace === "-" ? "" : namespace} name={name} />;
}

function KnownObject({ kind, namespace, name }: { kind: Kind; namespace: string; name: string }): JSX.Element {
  const { doc, gone, status } = useObject(kind, namespace, name);
  const tab = route.value.parts[5] ?? "";
  const hasTerminal = useRef(false); // its session outlasts a visit to another tab
  const title = (
    <>
      <a class="up" href={linkToList(kind)}>
        {kind.kind}
      </a>
      {name}
    </>
  );
  if (!doc) {
    hasTerminal.current = false;
    // Show the history of a deleted object so that it can be restored.
    return (
      <Page title={title} note={namespace} status={status}>
        {gone && !isHistorical.value ? <ChangesOf kind={kind} doc={{ apiVersion: "", kind: kind.kind, metadata: { name, namespace, uid: "", creationTimestamp: "" } }} /> : gone && <Empty>The object did not exist at this revision.</Empty>}
      </Page>
    );
  }
  const shown = { kind, doc };
  const tabs = TABS.filter((t) => t.for(shown));
  const current = tabs.find((t) => t.name === tab) ?? tabs[0]!;
  const View = current.view;
  hasTerminal.current = tabs.some((t) => t.view === Terminal) && (hasTerminal.current || View === Terminal);
  return (
    <Page
      title={title}
      status={status}
      note={
        <>
          {namespace}
          {gone && <State tone="bad">Deleted</State>}
          {!gone && doc.metadata.deletionTimestamp && <State tone="wait">Terminating</State>}
        </>
      }
      tools={!isHistorical.value && !gone && <Actions kind={kind} targets={[shown.doc.metadata]} spec={shown.doc.spec ?? {}} deleted={() => go(linkToList(kind))} />}
    >
      <nav class="tabs" aria-label="About this object">
        {tabs.map((t) => (
          <a key={t.name} href={linkToObject(kind, namespace, name, t.name)} aria-current={t === current ? "page" : undefined}>
            {t.title}
          </a>
        ))}
      </nav>
      {View !== Terminal && <View {...shown} />}
      <div style={{ display: View === Terminal ? "contents" : "none" }}>{hasTerminal.current && <Terminal {...shown} />}</div>
    </Page>
  );
}
