// The containers of a pod or pod template: state, environment, mounts and probes.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { getJson } from "./api";
import { Panel, State } from "./components";
import { type Container, environmentOf, mountsOf, probesOf, type Reference, type Setting } from "./container-config";
import type { Doc } from "./live";
import { linkToObject, notify, revisionQuery, viewRevision } from "./state";
import { toneOf } from "./table";
import { countOf, fromBase64, short } from "./text";

const resourceOf = ({ kind }: Reference) => ({ group: "", plural: kind.toLowerCase() + "s" });

// The value is requested only when the user asks for it.
function KeyValue({ reference, namespace, variable }: { reference: Reference; namespace: string; variable: string }): JSX.Element {
  const value = useSignal<string | null>(null);
  const read = async () => {
    const path = `/api/v1/namespaces/${namespace}/${resourceOf(reference).plural}/${encodeURIComponent(reference.name)}`;
    const { data } = await getJson<{ data?: Record<string, string> }>(`${path}?${revisionQuery(viewRevision.value)}`);
    const found = data?.[reference.key!];
    if (found === undefined) throw new Error(`${reference.kind} ${reference.name} has no key ${reference.key}.`);
    value.value = reference.kind === "Secret" ? fromBase64(found) : found;
  };
  const hidden = value.value === null;
  const toggle = () => (hidden ? read().catch((e: Error) => notify(e.message, true)) : (value.value = null));
  return (
    <>
      <button aria-label={`${hidden ? "Show" : "Hide"} ${variable}`} title="The stored value; the container may have started with an older one" onClick={toggle}>
        {hidden ? "Show" : "Hide"}
      </button>
      {!hidden && <code>{short(value.value, 4000)}</code>}
    </>
  );
}

function Settings({ title, settings, doc }: { title: string; settings: Setting[]; doc: Doc }): JSX.Element | null {
  if (!settings.length) return null;
  const { namespace = "", uid } = doc.metadata;
  return (
    <div class="settings">
      <h3>{title}</h3>
      <dl>
        {settings.map(({ name, reference, text }) => (
          <>
            <dt class="mono">{name}</dt>
            <dd>
              {reference && (
                <a href={linkToObject(resourceOf(reference), namespace, reference.name)}>
                  {reference.kind} {reference.name}
                </a>
              )}
              {text && <span>{short(text, 1000)}</span>}
              {reference?.key && <KeyValue key={JSON.stringify([uid, reference])} reference={reference} namespace={namespace} variable={name} />}
            </dd>
          </>
        ))}
      </dl>
    </div>
  );
}

export function Containers({ doc }: { doc: Doc }): JSX.Element | null {
  const spec = doc.kind === "Pod" ? doc.spec : (doc.spec?.jobTemplate?.spec ?? doc.spec)?.template?.spec;
  const containers: Container[] = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  if (!containers.length) return null;
  type States = Record<string, { reason?: string; exitCode?: number; message?: string }>;
  type Status = { name: string; ready: boolean; restartCount: number; state?: States; lastState?: States };
  const statuses: Status[] = [...(doc.status?.initContainerStatuses ?? []), ...(doc.status?.containerStatuses ?? [])];
  const formatResources = (r?: Record<string, string>) => Object.entries(r ?? {}).map(([k, v]) => `${k} ${v}`).join(", ");
  return (
    <Panel title="Containers">
      {containers.map((c) => {
        const status = statuses.find((s) => s.name === c.name);
        const state = Object.entries(status?.state ?? {})[0];
        const word = state ? (state[1]?.reason ?? state[0]) : "";
        const exit = status?.state?.terminated ?? status?.lastState?.terminated;
        const message = status?.state?.waiting?.reason === "CrashLoopBackOff" ? exit?.message : state?.[1]?.message;
        const requests = formatResources(c.resources?.requests);
        const limits = formatResources(c.resources?.limits);
        const tone = state?.[0] === "running" && !status?.ready ? "wait" : toneOf("Status", word) || "wait";
        return (
          <div class="line container" key={c.name}>
            <b>{c.name}</b>
            {spec.initContainers?.includes(c) && <span class="dim">init</span>}
            {word && <State tone={tone}>{word === "running" && !status?.ready ? "running, not ready" : word}</State>}
            {exit && (
              <span>
                {status?.state?.terminated ? "exit code" : "last exit code"} {exit.exitCode}
                {exit.reason === "OOMKilled" && " (OOMKilled)"}
              </span>
            )}
            {!!status?.restartCount && <span class="dim">{countOf(status.restartCount, "restart")}</span>}
            {message && <p>{message}</p>}
            <p class="dim">
              <span class="mono">{c.image}</span>
              {requests && ` · requests ${requests}`}
              {limits && ` · limits ${limits}`}
            </p>
            <Settings title="Environment" settings={environmentOf(c)} doc={doc} />
            <Settings title="Mounts" settings={mountsOf(c, spec.volumes ?? [])} doc={doc} />
            <Settings title="Probes" settings={probesOf(c)} doc={doc} />
          </div>
        );
      })}
    </Panel>
  );
}
