// Whether the page can reach the cluster, and waiting until it can.
import { effect, signal } from "@preact/signals";
import { ApiError, callDashboard, request, stale } from "./api";
import type { Status } from "./status";

export type Connection = "connected" | "no-server" | "no-dashboard" | "logged-out";
export const connection = signal<Connection>("connected");

const REASONS: Record<Connection, string> = {
  connected: "",
  "no-server": "the API server is not responding",
  "no-dashboard": "skiff open is not responding",
  "logged-out": "the login has ended",
};

// Corrects a source's own status. A hung server leaves watches open, so they cannot tell.
export function withConnection(own: Status): Status {
  const reason = REASONS[connection.value];
  if (own.state === "forbidden") return own;
  if (own.state === "loading" || own.state === "failed") return reason ? { state: "failed", reason } : own;
  return reason || stale.value ? { state: "stale", reason: reason || "the server has no quorum" } : own;
}

const PROBE_TIMEOUT = 4000; // milliseconds
const RETRY_DELAY = 1000;

async function probe(): Promise<Connection> {
  try {
    await request("/version", { signal: AbortSignal.timeout(PROBE_TIMEOUT) });
    return "connected";
  } catch (e) {
    if (e instanceof ApiError && e.status < 500 && e.status !== 401) return "connected";
  }
  try {
    await callDashboard("cluster", {}, AbortSignal.timeout(PROBE_TIMEOUT));
    return "no-server";
  } catch (e) {
    return e instanceof ApiError && e.status === 401 ? "logged-out" : "no-dashboard";
  }
}

let probing: Promise<void> | null = null;

export function checkConnection(): Promise<void> {
  return (probing ??= probe().then((found) => {
    probing = null;
    connection.value = found;
  }));
}

export async function monitorConnection(): Promise<never> {
  for (;;) {
    await checkConnection();
    await sleep(connection.value === "connected" ? 3 * RETRY_DELAY : RETRY_DELAY);
  }
}

// Resolves when `start` calls back or `abort` fires. `start` returns its cleanup.
function until(start: (done: () => void) => () => void, abort?: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  if (abort?.aborted) resolve();
  const done = () => resolve();
  const cleanup = start(done);
  abort?.addEventListener("abort", done);
  return promise.then(() => {
    cleanup();
    abort?.removeEventListener("abort", done);
  });
}

export function sleep(ms: number, abort?: AbortSignal): Promise<void> {
  return until((done) => {
    const timer = setTimeout(done, ms);
    return () => clearTimeout(timer);
  }, abort);
}

// After a failed request or a broken stream, resolves when another attempt is due: at the end of the outage, or after
// `delayMs` if there is none. It also resolves when `abort` fires.
export async function reconnected(abort?: AbortSignal, delayMs = RETRY_DELAY): Promise<void> {
  await checkConnection();
  if (connection.value === "connected") return sleep(delayMs, abort);
  return until((done) => effect(() => void (connection.value === "connected" && done())), abort);
}
