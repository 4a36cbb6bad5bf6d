// The recent changes by users in the selected namespace, and the timeline that shows them.
import { computed, effect, signal, untracked } from "@preact/signals";
import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import type { ApiError } from "./api";
import { authorOf, type Change, changeFeed, type Changes, keyOf } from "./change-feed";
import { type Poller, type Read, startPoll } from "./poll";
import { isHistorical, linkTo, viewRevision, viewTime, namespace } from "./state";
import { LOADING } from "./status";
import { clock } from "./text";
import { askToUndo } from "./undo";
import { titleOf } from "./writes";

export type { Change };

export function changeLine(c: Change): string {
  return `${c.kind}${c.namespace && " in " + c.namespace} ${c.verb} by ${authorOf(c)}`;
}

const POLL_INTERVAL_MS = 2000;
const MAX_STOPS = 300;

const poller = signal<Poller<Changes> | null>(null);
const newestFirst = computed(() => poller.value?.data().value?.changes);
export const recent = computed(() => newestFirst.value?.toReversed() ?? []);
export const recentStatus = computed(() => poller.value?.data().status ?? LOADING);

// False if the server keeps no history, as with other distributions.
export const hasHistory = signal(true);

export function pollHistory(): void {
  effect(() => {
    const feed = changeFeed({ namespace: namespace.value }, MAX_STOPS);
    const read: Read<Changes> = (abort) =>
      feed.read(abort).then(
        (found) => ((hasHistory.value = true), found),
        (e: ApiError) => {
          if (e.status === 404) hasHistory.value = false;
          throw e;
        },
      );
    const started = untracked(() => startPoll(read, POLL_INTERVAL_MS));
    poller.value = started;
    return started.stop;
  });
}

effect(() => {
  document.documentElement.toggleAttribute("data-historical", isHistorical.value);
});

export function selectRevision(change: { revision: number; time: string } | null): void {
  viewRevision.value = change?.revision ?? 0;
  viewTime.value = change?.time ?? "";
}

// Slider with one stop for each change made by a user.
export function Timeline(): JSX.Element | null {
  const track = useRef<HTMLDivElement>(null);
  const stops = recent.value;
  if (!stops.length && !isHistorical.value) return null;
  const at = places(stops);
  const current = viewRevision.value ? stops.findLastIndex((s) => s.revision <= viewRevision.value) : stops.length;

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
  const moment = chosen?.revision === viewRevision.value ? `after ${titleOf(chosen.kind, chosen)} was ${chosen.verb}` : `revision ${viewRevision.value}`;
  const label = isHistorical.value ? [viewTime.value && clock(viewTime.value), moment].filter(Boolean).join(", ") : "Now";
  const undo = () => askToUndo(`Undo ${namespace.value} to ${label}?`, { namespace: namespace.value, revision: viewRevision.value });
  return (
    <footer class="timeline" data-state={recentStatus.value.state}>
      {isHistorical.value ? (
        <button class="now" onClick={() => selectRevision(null)}>
          Back to now
        </button>
      ) : (
        <span class="since">{stops[0] && clock(stops[0].time)}</span>
      )}
      {!!poller.value?.data().value?.moreUntil && (
        <a class="since" href={linkTo("history")} title={`The timeline has the last ${stops.length} changes`}>
          Older changes
        </a>
      )}
      <div
        ref={track}
        class="track"
        role="slider"
        tabIndex={0}
        aria-label="Cluster history"
        aria-valuemin={0}
        aria-valuemax={stops.length}
        aria-valuenow={Math.max(0, current)}
        aria-valuetext={label}
        onPointerDown={onDown}
        onPointerMove={(e) => e.buttons === 1 && pick(e)}
        onKeyDown={onKey}
      >
        {stops.map((s, i) => (
          <i key={keyOf(s)} class={s.verb} style={{ left: at[i]! * 100 + "%" }} title={`${clock(s.time)}  ${s.name}: ${changeLine(s)}`} />
        ))}
        <b style={{ left: (current < 0 ? 0 : (at[current] ?? 1)) * 100 + "%" }} />
      </div>
      <span class="label" title={label}>
        {label}
        {recentStatus.value.state === "stale" && " (out of date)"}
      </span>
      {isHistorical.value && namespace.value && (
        <button class="primary" onClick={undo}>
          Undo {namespace.value} to here
        </button>
      )}
    </footer>
  );
}

// Positions from 0 to 1. Averaging time and index keeps closely spaced changes selectable.
export function places(stops: { time: string }[]): number[] {
  const first = Date.parse(stops[0]?.time ?? "");
  const span = Math.max(1, Date.now() - first);
  return stops.map((s, i) => ((Date.parse(s.time) - first) / span + i / stops.length) / 2);
}
