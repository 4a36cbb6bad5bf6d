// How far a view's data can be trusted. Every watch, poll and single read has a Status.
import { ApiError } from "./api";

export type DataState =
  | "loading" // no answer yet
  | "live" // complete and current
  | "partial" // current, but a part is missing
  | "stale" // complete when it was read, but no longer updated
  | "forbidden" // no data, because the user lacks the permission
  | "failed"; // no data, for any other reason

export interface Status {
  state: DataState;
  reason: string; // empty while loading or live
}

export const LOADING: Status = { state: "loading", reason: "" };
export const LIVE: Status = { state: "live", reason: "" };

export function partial(reason: string): Status {
  return { state: "partial", reason };
}

// True if there is data to show. Without it, a view must not show a count or claim that nothing exists.
export function hasData({ state }: Status): boolean {
  return state === "live" || state === "partial" || state === "stale";
}

// True if the error says nothing about the request itself: a server was unreachable or busy, or the login has ended.
export function isOutage(error: unknown): boolean {
  return !(error instanceof ApiError) || error.status >= 500 || [401, 408, 410, 429].includes(error.status);
}

// The status after a read has failed. Only an outage keeps the earlier data.
export function afterFailure(before: Status, error: unknown): Status {
  const reason = (error as Error).message;
  if (isOutage(error)) return { state: hasData(before) ? "stale" : "failed", reason };
  return { state: (error as ApiError).status === 403 ? "forbidden" : "failed", reason };
}

const WORST_FIRST: DataState[] = ["failed", "forbidden", "loading", "stale", "partial"];

// The status of a view that needs all of its sources.
export function allOf(...sources: Status[]): Status {
  return WORST_FIRST.flatMap((state) => sources.filter((s) => s.state === state))[0] ?? LIVE;
}

// The status of a source that a view can do without, for allOf(). `what` names it, such as "Nodes".
export function optional(what: string, source: Status): Status {
  return source.state === "forbidden" || source.state === "failed" ? partial(`${what}: ${source.reason}`) : source;
}
