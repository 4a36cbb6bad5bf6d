// Samples the metrics from the moment the dashboard opens, so that the charts have a past. The server keeps none.
import { getJson, request } from "./api";
import { usageOf } from "./cluster-model";
import { type Poller, startPoll } from "./poll";

const BACKGROUND_INTERVAL_MS = 15_000;
const MAX_SAMPLES = 1200;

// The samples of one scrape: sums by name, and buckets of request durations.
interface Scrape {
  sums: Map<string, number>;
  buckets: Map<number, number>; // upper bound in seconds to count, excluding watches
}

function parseMetrics(text: string): Scrape {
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
function quantile(before: Scrape, after: Scrape, part: number): number | null {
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
export type Chart = "cpu" | "memory" | "writes" | "latency" | "requests";
type Point = [chart: Chart, series: string, value: number | null];

// Polls one source, and keeps its samples.
export class Sampler {
  readonly times: number[] = []; // in seconds
  readonly charts: Record<Chart, Series[]> = { cpu: [], memory: [], writes: [], latency: [], requests: [] };
  readonly poller: Poller<number>; // its value is the time of the last sample

  constructor(read: (abort: AbortSignal) => Promise<Point[]>) {
    let failed = false;
    this.poller = startPoll(async (abort) => {
      const missed = failed;
      failed = true;
      const points = await read(abort);
      failed = false;
      const [last, time] = [this.times.at(-1), Date.now() / 1000];
      // An empty sample breaks the lines where nothing was measured.
      if (last && (missed || time - last > (4 * BACKGROUND_INTERVAL_MS) / 1000)) this.add((last + time) / 2, []);
      this.add(time, points);
      return time;
    }, BACKGROUND_INTERVAL_MS);
  }

  private add(time: number, points: Point[]): void {
    const at = this.times.push(time) - 1;
    for (const [chart, name, value] of points) {
      let series = this.charts[chart].find((s) => s.name === name);
      if (!series) this.charts[chart].push((series = { name, values: [] }));
      series.values[at] = value;
    }
    if (this.times.length <= MAX_SAMPLES) return;
    this.times.shift();
    for (const series of Object.values(this.charts).flat()) series.values.shift();
  }
}

async function readNodes(abort: AbortSignal): Promise<Point[]> {
  const usage = usageOf(await getJson("/apis/metrics.k8s.io/v1beta1/nodes", undefined, abort));
  return [...usage].flatMap(([name, { cpu, memory }]): Point[] => [
    ["cpu", name, cpu],
    ["memory", name, memory],
  ]);
}

let last: { time: number; scrape: Scrape } | null = null;

async function readServer(abort: AbortSignal): Promise<Point[]> {
  const time = Date.now() / 1000;
  const before = last;
  last = null; // a server that fails to answer may restart, and its counters with it
  const scrape = parseMetrics(await (await request("/metrics", { accept: "text/plain", signal: abort })).text());
  last = { time, scrape };
  if (!before) return [];
  const rate = (name: string) => {
    const growth = (scrape.sums.get(name) ?? 0) - (before.scrape.sums.get(name) ?? 0);
    return growth < 0 ? null : growth / (time - before.time);
  };
  const latency = (part: number) => {
    const seconds = quantile(before.scrape, scrape, part);
    return seconds === null ? null : seconds * 1000;
  };
  return [
    ["writes", "written", rate("skiff_store_bytes_written_total")],
    ["requests", "requests", rate("apiserver_request_total")],
    ["latency", "p50", latency(0.5)],
    ["latency", "p99", latency(0.99)],
  ];
}

let samplers: { nodes: Sampler; server: Sampler } | undefined;

// Returns the samplers, which start at the first call.
export function startSampling(): { nodes: Sampler; server: Sampler } {
  return (samplers ??= { nodes: new Sampler(readNodes), server: new Sampler(readServer) });
}
