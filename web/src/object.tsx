// Object detail view and its tabs.
import { type Signal, useSignal } from "@preact/signals";
import type { ComponentType, JSX } from "preact";
import { Actions } from "./actions";
import { EventsOf } from "./events";
import { ChangesOf } from "./changes";
import { findKind, type Kind, pathOf } from "./kinds";
import { type Doc, follow, objects } from "./live";
import { Logs } from "./logs";
import { podSelector, type ObjectProps } from "./object-props";
import { Empty, lazy, Page, State } from "./components";
import { Rollout } from "./rollout";
import { go, isHistorical, linkToList, linkToObject, viewRevision, route } from "./state";
import { Summary } from "./summary";
import { Scheduling } from "./scheduling";
import { useEffect, useMemo } from "preact/hooks";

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
  { name: "terminal", title: "Terminal", for: (s) => !isHistorical.value && isPod(s) && s.doc.status?.phase === "Running", view: Terminal },
  { name: "why", title: "Scheduling", for: (s) => !isHistorical.value && isPod(s), view: Scheduling },
  { name: "events", title: "Events", for: () => true, view: EventsOf },
  { name: "history", title: "History", for: () => true, view: ChangesOf },
];

function LogsOf(shown: ObjectProps): JSX.Element {
  const { name, namespace = "" } = shown.doc.metadata;
  return isPod(shown) ? <Logs namespace={namespace} names={[name]} /> : <Logs namespace={namespace} selector={podSelector(shown)} />;
}

// Watches one object and keeps its last state after deletion.
function useObject(kind: Kind, namespace: string, name: string): { doc: Signal<Doc | null>; gone: boolean; error: string } {
  const last = useSignal<Doc | null>(null);
  const path = pathOf(kind, namespace);
  const key = `${path}/${name}/${viewRevision.value}`;
  const live = useMemo(() => {
    last.value = null;
    const selector = "fieldSelector=" + encodeURIComponent("metadata.name=" + name);
    return follow(objects(path, (doc) => ({ uid: doc.metadata.uid, doc }), selector), viewRevision.value);
  }, [key]);
  useEffect(() => live.stop, [live]);
  const found = live.items.value[0]?.doc;
  useEffect(() => {
    if (found) last.value = { ...found, apiVersion: kind.group ? `${kind.group}/${kind.version}` : kind.version, kind: kind.kind };
  }, [found]);
  return { doc: last, gone: live.ready.value && !found, error: live.error.value };
}

export function ObjectView(): JSX.Element {
  const [, group = "", plural = "", namespace = "", name = ""] = route.value.parts;
  const kind = findKind(group === "core" ? "" : group, plural);
  if (!kind) return <Empty>Unknown resource type: {plural}.</Empty>;
  return <KnownObject key={`${group}/${plural}/${namespace}/${name}`} kind={kind} namespace={namespace === "-" ? "" : namespace} name={name} />;
}

function KnownObject({ kind, namespace, name }: { kind: Kind; namespace: string; name: string }): JSX.Element {
  const { doc, gone, error } = useObject(kind, namespace, name);
  const tab = route.value.parts[5] ?? "";
  const title = (
    <>
      <a class="up" href={linkToList(kind)}>
        {kind.kind}
      </a>
      {name}
    </>
  );
  if (!doc.value) {
    const was = isHistorical.value ? "The object did not exist at this revision." : "Object not found.";
    // Show the history of a deleted object so that it can be restored.
    return (
      <Page title={title} note={namespace}>
        {gone && !isHistorical.value ? <ChangesOf kind={kind} doc={{ apiVersion: "", kind: kind.kind, metadata: { name, namespace, uid: "", creationTimestamp: "" } }} /> : <Empty>{error || (gone ? was : "")}</Empty>}
      </Page>
    );
  }
  const shown = { kind, doc: doc.value };
  const tabs = TABS.filter((t) => t.for(shown));
  const current = tabs.find((t) => t.name === tab) ?? tabs[0]!;
  const View = current.view;
  return (
    <Page
      title={title}
      note={
        <>
          {namespace}
          {gone && <State tone="bad">Deleted</State>}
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
      <View {...shown} />
    </Page>
  );
}
