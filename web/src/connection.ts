// Whether the page can reach the cluster, and waiting until it can.
import { effect, signal } from "@preact/signals";
import { ApiError, callDashboard, request, stale } from "./api";
import type { Status } from "./status";

export type Connection = "connected" | "no-server" | "rejected" | "no-dashboard" | "logged-out";
export const connection = signal<Connection>("connected");

const REASONS: Record<Connection, string> = {
  connected: "",
  "no-server": "the API server is not responding",
  rejected: "the API server rejects the credentials",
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

// Returns the HTTP status of a request, 0 if it could not be sent, or 504 if no answer came.
async function statusOf(send: (abort: AbortSignal) => Promise<unknown>): Promise<number> {
  const timeout = AbortSignal.timeout(PROBE_TIMEOUT);
  return send(timeout).then(
    () => 200,
    (e) => (e instanceof ApiError ? e.status : timeout.aborted ? 504 : 0),
  );
}

async function probe(): Promise<Connection> {
  // Every user may read this path. Unlike /version, it tells whether the server has a quorum.
  const server = await statusOf(async (signal) => {
    const response = await request("/api", { signal });
    stale.value = response.headers.has("Skiff-Stale");
    await response.text();
  });
  if (server === 0) return "no-dashboard";
  if (server !== 401) return server >= 500 ? "no-server" : "connected";
  return (await statusOf((abort) => callDashboard("cluster", {}, abort))) === 200 ? "rejected" : "logged-out";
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
export function until(start: (done: () => void) => () => void, abort?: AbortSignal): Promise<void> {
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
