// Polling for data that cannot be watched.
import { type Signal, signal, useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { ApiError, getJson, request } from "./api";
import { type Usage } from "./cluster-model";
import { isHistorical } from "./state";
import { quantity } from "./text";

// Calls `read` repeatedly while the page is visible, and less often if it is slow. Returns a function that stops it.
function poll(read: () => Promise<unknown>, intervalMs: number): () => void {
  let timer = 0;
  let stopped = false;
  const run = async () => {
    const began = Date.now();
    if (!document.hidden) await read();
    if (!stopped) timer = window.setTimeout(run, Math.min(30_000, Math.max(intervalMs, 5 * (Date.now() - began))));
  };
  void run();
  return () => {
    stopped = true;
    clearTimeout(timer);
  };
}

// The latest result of `read`: null until it is known, and an Error while it fails. `key` must change whenever `read` does.
export function usePolled<T>(read: () => Promise<T>, intervalMs: number, key: string): Signal<T | Error | null> {
  const result = useSignal<T | Error | null>(null);
  useEffect(() => {
    let current = true;
    const set = (value: T | Error) => current && (result.value = value);
    result.value = null;
    const stop = poll(() => read().then(set, set), intervalMs);
    return () => {
      current = false;
      stop();
    };
  }, [key]);
  return result;
}

// True while the API server does not respond. A hung server leaves watches open, so they cannot tell.
export const unresponsive = signal(false);

export function monitorServer(): void {
  const check = async () => {
    try {
      await request("/version", { signal: AbortSignal.timeout(4000) });
      unresponsive.value = false;
    } catch (e) {
      unresponsive.value = !(e instanceof ApiError) || e.status >= 500;
    }
    setTimeout(check, 3000);
  };
  void check();
}

interface PodMetrics {
  items: { metadata: { namespace: string; name: string }; containers: { usage: { cpu: string; memory: string } }[] }[];
}

// Usage by "NAMESPACE/NAME". Empty if `wanted` is false or the Metrics API has no data.
export function usePodUsage(namespace: string, wanted: boolean): Map<string, Usage> {
  const enabled = wanted && !isHistorical.value;
  const read = async () => {
    const usage = new Map<string, Usage>();
    if (!enabled) return usage;
    const list = await getJson<PodMetrics>(`/apis/metrics.k8s.io/v1beta1/${namespace ? `namespaces/${namespace}/` : ""}pods`);
    for (const { metadata, containers } of list.items) {
      const sum = (name: "cpu" | "memory") => containers.reduce((n, c) => n + quantity(c.usage[name]), 0);
      usage.set(`${metadata.namespace}/${metadata.name}`, { cpu: sum("cpu"), memory: sum("memory") });
    }
    return usage;
  };
  const usage = usePolled(read, 10_000, `${namespace}/${enabled}`).value;
  return usage instanceof Map ? usage : NO_USAGE;
}

const NO_USAGE = new Map<string, Usage>();
