// Compares a Deployment's current and previous ReplicaSets.
import type { JSX } from "preact";
import { askToAct } from "./action-dialog";
import { callDashboard } from "./api";
import { type Field, Fields } from "./fields";
import { findKind } from "./kinds";
import { type Doc, documents, useLive } from "./live";
import { podSelector, type ObjectProps } from "./object-props";
import { Empty, State } from "./components";
import { useRead } from "./poll";
import { linkToObject, viewRevision, now } from "./state";
import { allOf, hasData, optional } from "./status";
import { StatusLine } from "./status-view";
import { age } from "./text";
import { type Pod, podSource } from "./cluster-model";

const REVISION = "deployment.kubernetes.io/revision";

function revisionOf(doc: Doc): number {
  return Number(doc.metadata.annotations?.[REVISION] ?? 0);
}

// Omits pod-template-hash, which always differs between ReplicaSets.
function templateOf(doc: Doc): unknown {
  const copy = structuredClone(doc.spec.template);
  delete copy.metadata?.labels?.["pod-template-hash"];
  return copy;
}

function TemplateChanges({ before, after }: { before: Doc; after: Doc }): JSX.Element {
  const templates = { before: templateOf(before), after: templateOf(after) };
  const { value, status } = useRead((abort) => callDashboard<Field[]>("differences", templates, abort), JSON.stringify(templates));
  return value ? <Fields fields={value} /> : <StatusLine status={status} />;
}

function Side({ doc, pods, before, fresh }: { doc: Doc; pods: Pod[]; before?: Doc; fresh: boolean }): JSX.Element {
  const wanted: number = doc.spec.replicas ?? 0;
  const ready: number = doc.status?.readyReplicas ?? 0;
  const images: string[] = doc.spec.template.spec.containers.map((c: { image: string }) => c.image);
  const kind = findKind("", "pods")!;
  return (
    <section class={"side " + (fresh ? "fresh" : "")}>
      <header>
        <b>{fresh ? "New" : "Old"}</b>
        <span class="dim">revision {revisionOf(doc)}</span>
        <span class="dim grow">first created {age(doc.metadata.creationTimestamp, now.value)} ago</span>
        <State tone={ready >= wanted ? (wanted ? "good" : "idle") : "wait"}>
          {ready} of {wanted} ready
        </State>
      </header>
      <p class="mono">{images.join(", ")}</p>
      <div class="cells">
        {pods.map((p) => (
          <a key={p.uid} class={"cell " + p.tone} title={`${p.name}: ${p.reason}`} href={linkToObject(kind, p.namespace, p.name)} />
        ))}
      </div>
      {before && <TemplateChanges before={before} after={doc} />}
    </section>
  );
}

export function Rollout(shown: ObjectProps): JSX.Element {
  const { namespace = "", uid } = shown.doc.metadata;
  const selector = "labelSelector=" + encodeURIComponent(podSelector(shown));
  const sets = `/apis/apps/v1/namespaces/${namespace}/replicasets`;
  const versions = useLive(documents(sets, selector), viewRevision.value, sets + selector);
  const path = `/api/v1/namespaces/${namespace}/pods`;
  const pods = useLive({ ...podSource, path, query: selector }, viewRevision.value, path + selector);
  const all = versions.items.value
    .filter((doc) => doc.metadata.ownerReferences?.some((o) => o.uid === uid))
    .sort((a, b) => revisionOf(b) - revisionOf(a));
  const [fresh, old] = all;
  const status = allOf(versions.status.value, optional("Pods", pods.status.value));
  if (!fresh) return hasData(status) ? <Empty>No ReplicaSets yet.</Empty> : <StatusLine status={status} />;
  const podsOf = (doc: Doc) => pods.items.value.filter((p) => p.owner === doc.metadata.uid);
  return (
    <div class="scroll" tabIndex={0} data-state={status.state}>
      <StatusLine status={status} />
      <div class="sides">
        {old && <Side doc={old} pods={podsOf(old)} fresh={false} />}
        <Side doc={fresh} pods={podsOf(fresh)} before={old} fresh />
      </div>
      {old && viewRevision.value === 0 && (
        <p class="after">
          <button onClick={() => askToAct({ action: "undo", kind: shown.kind, targets: [shown.doc.metadata] })}>Roll back to revision {revisionOf(old)}</button>
        </p>
      )}
      {!old && <Empty>There is no previous revision to compare with.</Empty>}
    </div>
  );
}
