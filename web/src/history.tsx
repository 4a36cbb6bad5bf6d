// Change history client, timeline slider and undo dialog.
import { computed, effect, signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { getJson, callDashboard } from "./api";
import { findKind } from "./kinds";
import type { Doc } from "./live";
import { Confirm } from "./components";
import { isHistorical, viewRevision, viewTime, namespace, notify } from "./state";
import { clock, type Difference } from "./text";

export interface Change {
  revision: number;
  time: string;
  author: string;
  verb: "created" | "modified" | "deleted" | "kept";
  group: string;
  version: string;
  resource: string;
  plural: string; // alias of `resource`, so that linkToObject accepts a Change
  name: string;
  namespace: string;
  object: Doc; // only the metadata that identifies it
  previous?: Doc;
  fields?: Difference[]; // from fetchChangedFields()
}

export interface ChangeLog {
  revision: number;
  compacted: number;
  changes: Change[];
}

function completed(changeLog: ChangeLog): ChangeLog {
  for (const c of changeLog.changes) {
    c.plural = c.resource;
    c.name = c.object.metadata.name;
    c.namespace = c.object.metadata.namespace ?? "";
    // With finalizers, the user's deletion only sets this field, and a controller removes the object.
    if (c.verb === "modified" && c.previous && c.object.metadata.deletionTimestamp && !c.previous.metadata.deletionTimestamp) c.verb = "deleted";
  }
  return changeLog;
}

async function fetchHeads(query: Record<string, string>): Promise<ChangeLog> {
  return completed(await getJson<ChangeLog>("/skiff/v1/history?" + new URLSearchParams({ ...query, objects: "heads" })));
}

// `skiff open` computes the differences as `skiff history` does, so the values of Secrets never reach the page.
export async function fetchChangedFields(query: Record<string, string>): Promise<ChangeLog> {
  return completed(await callDashboard<ChangeLog>("history", { query: new URLSearchParams(query).toString() }));
}

// False for status-only updates, which do not increment the generation.
function isSpecChange(c: Change): boolean {
  const generation = c.object.metadata.generation;
  return c.verb !== "modified" || !generation || generation !== c.previous?.metadata.generation;
}

// Whether a user, rather than a cluster component, made the change.
export function isUserChange(c: Change): boolean {
  return !/^system:(kube-|node:|bootstrap:|helm-controller|apiserver|serviceaccount:kube-system:|admin\/skiff-supervisor$)/.test(c.author);
}

export function authorOf(c: Change): string {
  return c.author.replace(/^system:serviceaccount:kube-system:/, "").replace(/^system:/, "") || "unknown";
}

export function changeLine(c: Change): string {
  const kind = findKind(c.group, c.resource)?.kind ?? c.resource;
  return `${kind} ${c.verb} by ${authorOf(c)}`;
}

// Recent cluster-wide changes for the timeline. Empty if history is unsupported or forbidden.
const all = signal<ChangeLog>({ revision: 0, compacted: 0, changes: [] });
export const hasHistory = signal(false);
export const recent = computed(() =>
  all.value.changes.filter((c) => isUserChange(c) && isSpecChange(c) && (!namespace.value || c.namespace === namespace.value)),
);

const POLL_INTERVAL_MS = 3000;
const MAX_CHANGES = 1500;

// Fetches the changes since the previous call.
async function readRecent(): Promise<void> {
  const { revision, changes } = all.value;
  const fresh = await fetchHeads({ limit: String(MAX_CHANGES), after: String(revision) });
  hasHistory.value = true;
  if (fresh.revision === revision) return;
  const kept = changes.filter((c) => c.revision > fresh.compacted);
  all.value = { ...fresh, changes: [...kept, ...fresh.changes].slice(-MAX_CHANGES) };
}

export async function pollHistory(): Promise<void> {
  for (;;) {
    if (!document.hidden) await readRecent().catch(() => (hasHistory.value = all.value.changes.length > 0));
    await new Promise((wake) => setTimeout(wake, POLL_INTERVAL_MS));
  }
}

effect(() => {
  document.documentElement.toggleAttribute("data-historical", isHistorical.value);
});

export function selectRevision(change: { revision: number; time: string } | null): void {
  viewRevision.value = change?.revision ?? 0;
  viewTime.value = change?.time ?? "";
}

interface Preview {
  text: string;
  refusals: string[];
  plan: string; // identifies the changes; "" if they cannot all be made
}

// Undo dialog. It applies the changes of its preview, or none.
export function Undo(props: {
  resource?: string; // such as "deployments.apps"; omit for the whole namespace
  name?: string;
  namespace: string;
  revision: number;
  close: () => void;
}): JSX.Element {
  const plan = useSignal<Preview | null>(null);
  const error = useSignal("");
  const params = {
    resource: props.resource ?? "",
    name: props.name ?? "",
    namespace: props.namespace,
    revision: props.revision,
  };
  const preview = () => {
    plan.value = null;
    callDashboard<Preview>("undo", { ...params, dryRun: true }).then(
      (found) => (plan.value = found),
      (e: Error) => (error.value = e.message),
    );
  };
  useEffect(preview, []);
  const run = async () => {
    const done = await callDashboard<{ changes: number }>("undo", { ...params, plan: plan.value!.plan }).catch((e: Error) => {
      preview();
      throw e;
    });
    selectRevision(null);
    notify(done.changes ? "Undone. You can revert this from the history." : "No changes were needed.");
  };
  const what = props.name ? `${props.name}` : `everything in ${props.namespace}`;
  return (
    <Confirm title={`Undo ${what}`} action="Undo" disabled={!plan.value?.plan} close={props.close} run={run}>
      {error.value && <p class="error-message">{error.value}</p>}
      {!plan.value && !error.value && <p class="dim">Running a dry run…</p>}
      {plan.value && (
        <>
          {plan.value.plan ? (
            <p>These changes will be applied{props.revision ? ` to restore revision ${props.revision}` : ""}:</p>
          ) : (
            <p>Not everything can be restored. The command skiff undo can restore the rest.</p>
          )}
          <pre class="plan" tabIndex={0}>{plan.value.text.replaceAll(" (dry run)", "")}</pre>
          {plan.value.refusals.map((r) => (
            <p class="error-message" key={r}>
              {r}
            </p>
          ))}
        </>
      )}
    </Confirm>
  );
}

// Slider with one stop for each change made by a user.
export function Timeline(): JSX.Element | null {
  const track = useRef<HTMLDivElement>(null);
  const undoing = useSignal(false);
  const stops = recent.value;
  if (!hasHistory.value || !stops.length) return null;
  const at = places(stops);
  const current = viewRevision.value ? stops.findIndex((s) => s.revision >= viewRevision.value) : stops.length;

  const choose = (index: number) => selectRevision(index >= stops.length ? null : stops[Math.max(0, index)]!);
  const pick = (e: PointerEvent) => {
    const box = track.current!.getBoundingClientRect();
    const x = (e.clientX - box.left) / box.width;
    let best = stops.length;
    let distance = Math.abs(1 - x);
    at.forEach((place, i) => {
      if (Math.abs(place - x) < distance) [best, distance] = [i, Math.abs(place - x)];
    });
    choose(best);
  };
  const onDown = (e: PointerEvent) => {
    track.current!.setPointerCapture(e.pointerId);
    pick(e);
  };
  const onKey = (e: KeyboardEvent) => {
    const step = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10, End: stops.length, Home: -stops.length }[e.key];
    if (step === undefined) return;
    e.preventDefault();
    choose(Math.max(0, Math.min(stops.length, current + step)));
  };
  const chosen = stops[current];
  const label = chosen ? `${clock(chosen.time)}, after ${chosen.name} was ${chosen.verb}` : "Now";
  return (
    <footer class="timeline">
      {isHistorical.value ? (
        <button class="now" onClick={() => selectRevision(null)}>
          Back to now
        </button>
      ) : (
        <span class="since">{stops[0] && clock(stops[0].time)}</span>
      )}
      <div
        ref={track}
        class="track"
        role="slider"
        tabIndex={0}
        aria-label="Cluster history"
        aria-valuemin={0}
        aria-valuemax={stops.length}
        aria-valuenow={current}
        aria-valuetext={label}
        onPointerDown={onDown}
        onPointerMove={(e) => e.buttons === 1 && pick(e)}
        onKeyDown={onKey}
      >
        {stops.map((s, i) => (
          <i key={s.revision + s.name} class={s.verb} style={{ left: at[i]! * 100 + "%" }} title={`${clock(s.time)}  ${s.name}: ${changeLine(s)}`} />
        ))}
        <b style={{ left: (chosen ? at[current]! : 1) * 100 + "%" }} />
      </div>
      <span class="label">{label}</span>
      {isHistorical.value && namespace.value && (
        <button class="primary" onClick={() => (undoing.value = true)}>
          Undo {namespace.value} to here
        </button>
      )}
      {undoing.value && <Undo namespace={namespace.value} revision={viewRevision.value} close={() => (undoing.value = false)} />}
    </footer>
  );
}

// Positions from 0 to 1. Averaging time and index keeps closely spaced changes selectable.
export function places(stops: { time: string }[]): number[] {
  const first = Date.parse(stops[0]!.time);
  const span = Math.max(1, Date.now() - first);
  return stops.map((s, i) => ((Date.parse(s.time) - first) / span + i / stops.length) / 2);
}
