// Polls and single reads, for data that cannot be watched.
import { signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { getJson } from "./api";
import { type Usage } from "./cluster-model";
import { connection, reconnected, sleep, withConnection } from "./connection";
import { isHistorical } from "./state";
import { afterFailure, hasData, isOutage, LIVE, LOADING, type Status } from "./status";
import { quantity } from "./text";

export interface Data<T> {
  value: T | undefined; // undefined unless hasData(status)
  status: Status;
  refresh: () => void; // reads again soon, and keeps the value until then
}

export type Read<T> = (abort: AbortSignal) => Promise<T>;

export interface Poller<T> {
  data: () => Data<T>; // subscribes the caller, as reading a signal does
  stop: () => void;
}

const MAX_PAUSE = 30_000; // milliseconds
const REFUSED_INTERVAL = 5000; // for single reads

function visible(abort: AbortSignal): Promise<unknown> {
  return new Promise((resolve) => (document.hidden ? document.addEventListener("visibilitychange", resolve, { once: true, signal: abort }) : resolve(null)));
}

// Calls `read` every `intervalMs` while the page is visible, and less often if it is slow. With an interval of
// Infinity, it reads until it succeeds, and then only on refresh().
export function startPoll<T>(read: Read<T>, intervalMs: number): Poller<T> {
  const last = signal<{ value?: T; status: Status }>({ status: LOADING });
  const stopped = new AbortController();
  let due = new AbortController();
  const run = async () => {
    while (!stopped.signal.aborted) {
      due = new AbortController();
      const wake = due.signal;
      const began = Date.now();
      try {
        last.value = { value: await read(stopped.signal), status: LIVE };
        const took = Date.now() - began;
        await sleep(Math.min(MAX_PAUSE, took), stopped.signal); // however often refresh() is called
        if (intervalMs !== Infinity) await sleep(Math.max(intervalMs, Math.min(MAX_PAUSE, 4 * took)), wake);
        else if (!wake.aborted) await new Promise((resolve) => wake.addEventListener("abort", resolve));
      } catch (e) {
        if (stopped.signal.aborted) return;
        const status = afterFailure(last.peek().status, e);
        last.value = { value: hasData(status) ? last.peek().value : undefined, status };
        await reconnected(wake, isOutage(e) ? undefined : intervalMs === Infinity ? REFUSED_INTERVAL : intervalMs);
      }
      await visible(stopped.signal);
    }
  };
  void run();
  const refresh = () => due.abort();
  return {
    data: () => ({ value: last.value.value, status: withConnection(last.value.status), refresh }),
    stop: () => (stopped.abort(), refresh()),
  };
}

// Polls while the component is mounted. `key` must change whenever `read` does.
export function usePoll<T>(read: Read<T>, intervalMs: number, key: string): Data<T> {
  const poller = useMemo(() => startPoll(read, intervalMs), [key]);
  useEffect(() => poller.stop, [poller]);
  return poller.data();
}

// Reads once for each `key`, with as many attempts as that takes.
export function useRead<T>(read: Read<T>, key: string): Data<T> {
  return usePoll(read, Infinity, key);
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
  return currentUsage(usePoll(read, 10_000, `${namespace}/${enabled}`));
}

// Old figures are kept only during an outage, when the view around them is marked as stale too.
export function currentUsage({ value, status }: Data<Map<string, Usage>>): Map<string, Usage> {
  return value && (status.state === "live" || connection.value !== "connected") ? value : NO_USAGE;
}

const NO_USAGE = new Map<string, Usage>();
