// Charts of metrics sampled since the view was opened.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { request, getJson } from "./api";
import { type Usage, usageOf } from "./cluster-model";
import { Empty, Page, Panel } from "./components";
import { isDark } from "./state";
import { bytes } from "./text";

const POLL_INTERVAL_MS = 3000;
const MAX_SAMPLES = 1200; // samples: an hour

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

type Series = { name: string; values: (number | null)[] };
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

// Module state, so that samples survive navigation to other views.
const samples: Samples = { times: [], series: { cpu: [], memory: [], writes: [], latency: [], requests: [] } };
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

const HUES = ["accent", "hue1", "hue2", "hue3", "hue4", "hue5", "hue6", "hue7"];

const SPAN = 60; // minimum x-axis range in seconds
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, i) => 2 ** i); // tick increments for byte axes

const timeOfDay = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString([], { hour12: false });

interface PlotProps {
  series: Series[];
  format: (n: number) => string;
  minimum: number; // minimum y-axis range
  round: number;
}

function Plot({ series, format, minimum, round }: PlotProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const data = (): uPlot.AlignedData => [
    samples.times,
    ...series.map((s) => samples.times.map((_, i) => s.values[i] ?? null)),
  ];
  useEffect(() => {
    const style = getComputedStyle(document.documentElement);
    const color = (name: string) => style.getPropertyValue("--" + name).trim();
    const axis = { stroke: color("dim"), grid: { stroke: color("line"), width: 1 }, ticks: { show: false }, font: "11px system-ui" };
    const options: uPlot.Options = {
      width: place.current!.clientWidth,
      height: 170,
      cursor: { y: false },
      legend: { show: series.length > 1 },
      scales: {
        x: { range: (_u, min, max) => [Math.min(min, max - SPAN), max] },
        y: { range: (_u, _min, max) => [0, Math.max(max * 1.15, minimum)] },
      },
      axes: [
        { ...axis, space: 90, values: (_u, all) => all.map(timeOfDay) },
        { ...axis, size: 62, values: (_u, all) => all.map(format), ...(format === bytes && { incrs: POWERS_OF_TWO }) },
      ],
      series: [
        { value: (_u: uPlot, v: number | null) => (v === null ? "–" : timeOfDay(v)) },
        ...series.map((s, i) => ({
          label: s.name,
          stroke: color(HUES[i % HUES.length]!),
          width: 1.6,
          fill: series.length === 1 ? color("accent-soft") : undefined,
          value: (_u: uPlot, v: number | null) => (v === null ? "–" : format(v)),
          spanGaps: true,
          points: { show: (u: uPlot) => u.data[0].length < 3 }, // too few samples for a line
        })),
      ],
    };
    plot.current = new uPlot(options, data(), place.current!);
    const observer = new ResizeObserver(([entry]) => plot.current!.setSize({ width: entry!.contentRect.width, height: 170 }));
    observer.observe(place.current!);
    return () => {
      observer.disconnect();
      plot.current!.destroy();
    };
  }, [series.length, isDark.value]);
  useEffect(() => plot.current?.setData(data()), [round]);
  return <div class="plot" ref={place} />;
}

export default function Metrics(): JSX.Element {
  const round = useSignal(0);
  const error = useSignal("");
  useEffect(() => {
    const read = () =>
      document.hidden ||
      sample().then(
        () => round.value++,
        (e: Error) => (error.value = e.message),
      );
    void read();
    const timer = setInterval(read, POLL_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  const count = round.value;
  if (error.value && !count) return <Empty>{error.value}</Empty>;
  const { cpu, memory, writes, latency, requests } = samples.series;
  const panel = (title: string, side: string, series: Series[], format: (n: number) => string, minimum: number) => (
    <Panel title={title} side={side}>
      {series.length ? <Plot series={series} format={format} minimum={minimum} round={count} /> : <Empty>Measuring…</Empty>}
    </Panel>
  );
  return (
    <Page title="Metrics" note="since this view was opened">
      <div class="scroll plots">
        {panel("CPU", "cores, by node", cpu, (n) => n.toFixed(2), 0.1)}
        {panel("Memory", "by node", memory, bytes, 2 ** 20)}
        {panel("Disk writes", "datastore, per second", writes, bytes, 2 ** 12)}
        {panel("API latency", "this server", latency, (n) => (n < 10 ? n.toFixed(1) : Math.round(n)) + " ms", 1)}
        {panel("Requests", "this server, per second", requests, (n) => n.toFixed(n < 10 ? 1 : 0), 1)}
      </div>
    </Page>
  );
}
