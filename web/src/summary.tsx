// Summary tab: table columns, conditions, containers, data and related pods.
import { useSignal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { Access } from "./access";
import { Containers } from "./containers";
import { findKind, kindOf, pathOf } from "./kinds";
import { LimitedText } from "./limited";
import { type Doc, named, useLive } from "./live";
import { podSelector, type ObjectProps, usePodFilter } from "./object-props";
import { Panel, State } from "./components";
import { Rows } from "./rows";
import { LastLogLines } from "./logs";
import { sorted } from "./sorting";
import { isHistorical, linkToObject, viewRevision, now } from "./state";
import { allOf, hasData, type Status } from "./status";
import { type Column, table, type Tone, toneOf } from "./table";
import { age, countOf, fromBase64 } from "./text";
import { TrafficProblem } from "./traffic";
import { GATEWAY_GROUP } from "./traffic-graph";

const REACHABLE = ["pods.", "services.", "ingresses.networking.k8s.io", "gateways.gateway.networking.k8s.io"];
const BY_NAME = { column: -1, down: false };
const HIDDEN_ANNOTATIONS = ["kubectl.kubernetes.io/last-applied-configuration"];

// Watches the object's Table row, including wide columns.
function useFacts({ kind, doc }: ObjectProps): { facts: [string, string][]; status: Status } {
  const columns = useSignal<Column[]>([]);
  const path = pathOf(kind, doc.metadata.namespace);
  const live = useLive(named(table(path, (c) => (columns.value = c)), doc.metadata.name), viewRevision.value, path + doc.metadata.name);
  const all = columns.value.map((c, i): [string, string] => [c.name, String(live.items.value[0]?.cells[i] ?? "")]);
  const facts = all.filter(([name, value]) => name !== "Name" && name !== "Age" && value !== "" && value !== "<none>");
  return { facts, status: live.status.value };
}

function Fact({ name, children }: { name: string; children: ComponentChildren }): JSX.Element {
  return (
    <>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </>
  );
}

function Owners({ doc }: { doc: Doc }): JSX.Element | null {
  const owners = doc.metadata.ownerReferences ?? [];
  if (!owners.length) return null;
  return (
    <Fact name="Owners">
      {owners.map((o) => {
        const kind = kindOf(o.apiVersion, o.kind);
        const text = `${o.kind} ${o.name}`;
        return kind ? <a href={linkToObject(kind, doc.metadata.namespace, o.name)}>{text}</a> : <span>{text}</span>;
      })}
    </Fact>
  );
}

const HEALTHY_IF_FALSE = /Pressure|Unavailable|Fail|Error|DisruptionTarget|Degraded|Stalled|Conflicted|Denied|Remaining|Not[A-Z]|Unhealthy/;
const HEALTHY_IF_TRUE = /Ready|Available|Initialized|Scheduled|Progressing|Complete|Succe|Accepted|Programmed|Resolved|Established|Approved|Healthy|Synced|Applied|Active|AbleTo|Allowed/;

// A condition is green only if both its meaning and its status are known.
function conditionTone(type: string, status: string): Tone {
  if (status !== "True" && status !== "False") return "wait";
  if (HEALTHY_IF_FALSE.test(type)) return status === "False" ? "good" : "wait";
  if (HEALTHY_IF_TRUE.test(type)) return status === "True" ? "good" : "wait";
  return "idle";
}

interface Condition {
  type: string;
  status: string;
  reason?: string;
  message?: string;
  lastTransitionTime?: string;
}

function Conditions({ title = "Conditions", all }: { title?: string; all?: Condition[] }): JSX.Element | null {
  if (!Array.isArray(all) || !all.length) return null;
  return (
    <Panel title={title} class="conditions">
      {all.map((c) => (
        <div class="line" key={c.type}>
          <State tone={conditionTone(c.type, c.status)}>{c.type}</State>
          <span class="dim grow">{[c.status, c.message || c.reason].filter(Boolean).join(": ")}</span>
          <span class="dim">{age(c.lastTransitionTime, now.value)}</span>
        </div>
      ))}
    </Panel>
  );
}

// A route has conditions for each of its parents, and a Gateway for each listener.
function GatewayConditions({ doc }: { doc: Doc }): JSX.Element {
  const parts: { name?: string; parentRef?: { kind?: string; name: string }; conditions?: Condition[] }[] = doc.status?.parents ?? doc.status?.listeners ?? [];
  return (
    <>
      {parts.map(({ name, parentRef: parent, conditions }) => (
        <Conditions title={parent ? `Conditions at ${parent.kind ?? "Gateway"} ${parent.name}` : `Conditions of listener ${name}`} all={conditions} />
      ))}
    </>
  );
}

function Pods(shown: ObjectProps): JSX.Element | null {
  const columns = useSignal<Column[]>([]);
  const { kind, doc } = shown;
  const isNode = kind.plural === "nodes" && kind.group === "";
  const query = isNode
    ? "fieldSelector=" + encodeURIComponent("spec.nodeName=" + doc.metadata.name)
    : "labelSelector=" + encodeURIComponent(podSelector(shown));
  const pods = findKind("", "pods")!;
  const path = pathOf(pods, doc.metadata.namespace);
  const live = useLive(table(path, (c) => (columns.value = c), query), viewRevision.value, path + query);
  const filter = usePodFilter(shown);
  const status = allOf(live.status.value, filter.status);
  const rows = sorted(live.items.value.filter((row) => filter.includes(row.meta)), BY_NAME, []);
  return (
    <Panel title="Pods" side={hasData(status) && rows.length} status={status} class="pods">
      <div style={{ height: Math.min(rows.length, 12) * 31 + 34 + "px" }}>
        <Rows
          columns={columns.value.slice(0, 7)}
          rows={rows}
          withNamespace={isNode}
          order={BY_NAME}
          open={(row) => linkToObject(pods, row.meta.namespace, row.meta.name)}
          empty=""
        />
      </div>
    </Panel>
  );
}

function Data({ doc }: { doc: Doc }): JSX.Element | null {
  const data = Object.entries((doc.data ?? {}) as Record<string, string>);
  const shownKey = useSignal("");
  const binary = Object.entries((doc.binaryData ?? {}) as Record<string, string>);
  if (!(data.length + binary.length) || (doc.kind !== "ConfigMap" && doc.kind !== "Secret")) return null;
  const secret = doc.kind === "Secret";
  return (
    <Panel title="Data">
      {data.map(([key, value]) => (
        <div class="datum" key={key}>
          <b class="mono">{key}</b>
          {secret && shownKey.value !== key ? (
            <button onClick={() => (shownKey.value = key)}>Show</button>
          ) : (
            <pre tabIndex={0}>
              <LimitedText text={secret ? fromBase64(value) : value} max={4000} />
            </pre>
          )}
        </div>
      ))}
      {binary.map(([key, value]) => (
        <div class="datum" key={key}>
          <b class="mono">{key}</b> <span class="dim">{countOf(atob(value).length, "byte")} of binary data</span>
        </div>
      ))}
    </Panel>
  );
}

// Tools keep copies of a Secret's values in its annotations.
function Annotations({ notes, secret }: { notes: [string, string][]; secret: boolean }): JSX.Element {
  const revealed = useSignal(false);
  const hidden = secret && !revealed.value;
  return (
    <Fact name="Annotations">
      {notes.map(([key, value]) => (
        <code key={key}>{hidden ? key : <LimitedText text={`${key}=${value}`} max={200} />}</code>
      ))}
      {hidden && <button onClick={() => (revealed.value = true)}>Reveal annotations</button>}
    </Fact>
  );
}

export function Summary(shown: ObjectProps): JSX.Element {
  const { kind, doc } = shown;
  const { facts, status } = useFacts(shown);
  const labels = Object.entries(doc.metadata.labels ?? {});
  const notes = Object.entries(doc.metadata.annotations ?? {}).filter(([key]) => !HIDDEN_ANNOTATIONS.includes(key));
  const hasPods = kind.plural !== "pods" && (podSelector(shown) || (kind.plural === "nodes" && !kind.group));
  return (
    <div class="scroll" tabIndex={0}>
      <div class="columns">
        <div class="stack">
          <TrafficProblem {...shown} />
          <Panel title="Details" status={status}>
            <dl>
              {facts.map(([name, value]) => {
                const tone = toneOf(name, value);
                const node = name === "Node" && findKind("", "nodes");
                return (
                  <Fact key={name} name={name}>
                    {node ? <a href={linkToObject(node, "", value)}>{value}</a> : tone ? <State tone={tone}>{value}</State> : value}
                  </Fact>
                );
              })}
              <Fact name="Created">
                {age(doc.metadata.creationTimestamp, now.value)} ago
                <span class="dim"> {new Date(doc.metadata.creationTimestamp).toLocaleString()}</span>
              </Fact>
              {doc.metadata.deletionTimestamp && (
                <Fact name="Deletion">
                  due {new Date(doc.metadata.deletionTimestamp).toLocaleString()}
                  {doc.metadata.finalizers && `; waits for ${doc.metadata.finalizers.join(", ")}`}
                </Fact>
              )}
              <Owners doc={doc} />
              {labels.length > 0 && (
                <Fact name="Labels">
                  {labels.map(([key, value]) => (
                    <code key={key}>
                      {key}={value}
                    </code>
                  ))}
                </Fact>
              )}
              {notes.length > 0 && <Annotations notes={notes} secret={!kind.group && kind.plural === "secrets"} />}
            </dl>
          </Panel>
          <Conditions all={doc.status?.conditions} />
          {kind.group === GATEWAY_GROUP && <GatewayConditions doc={doc} />}
        </div>
        <div class="stack">
          {kind.plural === "pods" && !kind.group && !isHistorical.value && <LastLogLines pod={doc} />}
          <Containers doc={doc} />
          {REACHABLE.includes(`${kind.plural}.${kind.group}`) && <Access doc={doc} />}
          <Data doc={doc} />
        </div>
      </div>
      {hasPods && <Pods {...shown} />}
    </div>
  );
}
