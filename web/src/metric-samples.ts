// Samples the metrics from the moment the dashboard opens, so that the charts have a past. The server keeps none.
import { signal } from "@preact/signals";
import { ApiError, getJson, request } from "./api";
import { type Usage, usageOf } from "./cluster-model";
import { route } from "./state";

const INTERVAL_MS = 3000; // while the charts are shown
const BACKGROUND_INTERVAL_MS = 15_000;
const MAX_SAMPLES = 1200;

// The samples of one scrape: sums by name, and buckets of request durations.
export interface Scrape {
  sums: Map<string, number>;
  buckets: Map<number, number>; // upper bound in seconds to count, excluding watches
}

export function parseMetrics(text: string): Scrape {
  const sums = new Map<string, number>();
  const buckets = new Map<number, number>();
  for (const line of text.split("\n")) {
    const match = /^([a-zA-Z_:]+)(\{.*\})? (\S+)/.exec(line);
    if (!match) continue;
    const [, name = "", labels = "", value] = match;
    sums.set(name, (sums.get(name) ?? 0) + Number(value));
    if (name !== "apiserver_request_duration_seconds_bucket") continue;
    const le = /le="([^"]+)"/.exec(labels)?.[1];
    const edge = le === "+Inf" ? Infinity : Number(le);
    buckets.set(edge, (buckets.get(edge) ?? 0) + Number(value));
  }
  return { sums, buckets };
}

// The `part` quantile of request latency between two scrapes, in seconds.
export function quantile(before: Scrape, after: Scrape, part: number): number | null {
  const edges = [...after.buckets.keys()].sort((a, b) => a - b);
  const counts = edges.map((e) => after.buckets.get(e)! - (before.buckets.get(e) ?? 0));
  const all = counts.at(-1) ?? 0;
  if (all <= 0) return null;
  const wanted = all * part;
  const i = counts.findIndex((c) => c >= wanted);
  const low = i > 0 ? edges[i - 1]! : 0;
  if (edges[i] === Infinity) return low;
  const below = i > 0 ? counts[i - 1]! : 0;
  return low + ((edges[i]! - low) * (wanted - below)) / Math.max(1, counts[i]! - below);
}

export type Series = { name: string; values: (number | null)[] };
interface Samples {
  times: number[];
  series: Record<"cpu" | "memory" | "writes" | "latency" | "requests", Series[]>;
}

function add(list: Series[], at: number, name: string, value: number | null): void {
  let series = list.find((s) => s.name === name);
  if (!series) list.push((series = { name, values: [] }));
  while (series.values.length < at) series.values.push(null);
  series.values[at] = value;
}

export const samples: Samples = { times: [], series: { cpu: [], memory: [], writes: [], latency: [], requests: [] } };
let last: { time: number; scrape: Scrape } | null = null;
let measured = new Map<string, Usage>(); // by node; fetched separately because nodes can be slow

async function sample(): Promise<void> {
  const time = Date.now() / 1000;
  getJson<Parameters<typeof usageOf>[0]>("/apis/metrics.k8s.io/v1beta1/nodes").then(
    (nodes) => (measured = usageOf(nodes)),
    () => (measured = new Map()),
  );
  const scrape = parseMetrics(await (await request("/metrics", { accept: "text/plain" })).text());
  const at = samples.times.push(time) - 1;
  for (const [name, usage] of measured) {
    add(samples.series.cpu, at, name, usage.cpu);
    add(samples.series.memory, at, name, usage.memory);
  }
  if (last) {
    const { scrape: before } = last;
    const seconds = time - last.time;
    const rate = (name: string) => Math.max(0, (scrape.sums.get(name) ?? 0) - (before.sums.get(name) ?? 0)) / seconds;
    add(samples.series.writes, at, "written", rate("skiff_store_bytes_written_total"));
    add(samples.series.requests, at, "requests", rate("apiserver_request_total"));
    for (const [name, part] of [["p50", 0.5], ["p99", 0.99]] as const) {
      const value = quantile(before, scrape, part);
      add(samples.series.latency, at, name, value === null ? null : value * 1000);
    }
  }
  last = { time, scrape };
  if (samples.times.length <= MAX_SAMPLES) return;
  samples.times.shift();
  for (const list of Object.values(samples.series)) for (const s of list) s.values.shift();
}

export const sampleCount = signal(0);
export const sampleError = signal("");

export function startSampling(): void {
  let forbidden = false; // then only the view tries again
  let began = 0;
  const tick = async () => {
    const due = route.value.parts[0] === "metrics" || (!forbidden && Date.now() - began >= BACKGROUND_INTERVAL_MS);
    if (due && !document.hidden) {
      began = Date.now();
      try {
        await sample();
        sampleCount.value++;
      } catch (e) {
        forbidden = e instanceof ApiError && e.status === 403;
        sampleError.value = (e as Error).message;
      }
    }
    setTimeout(tick, INTERVAL_MS);
  };
  void tick();
}
