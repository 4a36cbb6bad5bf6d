// The containers of a pod or pod template: state, environment, mounts and probes.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { ApiError, getJson } from "./api";
import { Panel, State } from "./components";
import { type Container, environmentOf, mountsOf, probesOf, type Reference, type Setting } from "./container-config";
import { LimitedText } from "./limited";
import type { Doc } from "./live";
import { usePoll } from "./poll";
import { linkToObject, revisionQuery, viewRevision } from "./state";
import { StatusLine } from "./status-view";
import { toneOf } from "./table";
import { countOf, fromBase64 } from "./text";

const resourceOf = ({ kind }: Reference) => ({ group: "", plural: kind.toLowerCase() + "s" });

function StoredValue({ reference, namespace }: { reference: Reference; namespace: string }): JSX.Element {
  const path = `/api/v1/namespaces/${namespace}/${resourceOf(reference).plural}/${encodeURIComponent(reference.name)}?${revisionQuery(viewRevision.value)}`;
  const read = async (abort: AbortSignal) => {
    const { data } = await getJson<{ data?: Record<string, string> }>(path, undefined, abort);
    const found = data?.[reference.key!];
    if (found === undefined) throw new ApiError(404, `${reference.kind} ${reference.name} has no key ${reference.key}.`);
    return reference.kind === "Secret" ? fromBase64(found) : found;
  };
  const { value, status } = usePoll(read, 3000, path);
  return (
    <>
      {value !== undefined && (
        <code>
          <LimitedText text={value} max={4000} />
        </code>
      )}
      <StatusLine status={status} />
    </>
  );
}

// The value is requested only when the user asks for it.
function KeyValue({ reference, namespace, variable }: { reference: Reference; namespace: string; variable: string }): JSX.Element {
  const shown = useSignal(false);
  const hidden = !shown.value;
  const toggle = () => (shown.value = hidden);
  return (
    <>
      <button aria-label={`${hidden ? "Show" : "Hide"} ${variable}`} title="The stored value; the container may have started with an older one" onClick={toggle}>
        {hidden ? "Show" : "Hide"}
      </button>
      {!hidden && <StoredValue reference={reference} namespace={namespace} />}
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
              {text && (
                <span>
                  <LimitedText text={text} max={1000} />
                </span>
              )}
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
  const containers: Container[] = [...(spec?.initContainers ?? []), ...(spec?.containers ?? []), ...(spec?.ephemeralContainers ?? [])];
  if (!containers.length) return null;
  type States = Record<string, { reason?: string; exitCode?: number; message?: string }>;
  type Status = { name: string; ready: boolean; restartCount: number; state?: States; lastState?: States };
  const statuses: Status[] = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"].flatMap((field) => doc.status?.[field] ?? []);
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
        const ephemeral = spec.ephemeralContainers?.includes(c); // these are never ready
        const unready = state?.[0] === "running" && !status?.ready && !ephemeral;
        const tone = unready ? "wait" : toneOf("Status", word) || "wait";
        return (
          <div class="line container" key={c.name}>
            <b>{c.name}</b>
            {spec.initContainers?.includes(c) && <span class="dim">init</span>}
            {ephemeral && <span class="dim">ephemeral</span>}
            {word && <State tone={tone}>{unready ? "running, not ready" : word}</State>}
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
