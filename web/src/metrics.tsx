// Charts of metrics sampled since the dashboard was opened.
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { Empty, Page, Panel } from "./components";
import { type Chart, type Sampler, type Series, startSampling } from "./metric-samples";
import { isDark } from "./state";
import { bytes, clock } from "./text";

const HUES = ["accent", "hue1", "hue2", "hue3", "hue4", "hue5", "hue6", "hue7"];

const INTERVAL_MS = 3000; // between samples while the charts are shown
const SPAN = 60; // minimum x-axis range in seconds
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, i) => 2 ** i); // tick increments for byte axes

const timeOfDay = (seconds: number) => clock(seconds * 1000);

interface PlotProps {
  times: number[];
  series: Series[];
  format: (n: number) => string;
  minimum: number; // minimum y-axis range
  round: number;
}

function Plot({ times, series, format, minimum, round }: PlotProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const data = (): uPlot.AlignedData => [times, ...series.map((s) => times.map((_, i) => s.values[i] ?? null))];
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
  const { nodes, server } = startSampling();
  useEffect(() => {
    const refresh = () => [nodes, server].forEach(({ poller }) => poller.data().refresh());
    const timer = setInterval(refresh, INTERVAL_MS);
    refresh();
    return () => clearInterval(timer);
  }, []);
  const panel = (title: string, side: string, sampler: Sampler, chart: Chart, format: (n: number) => string, minimum: number) => {
    const { value: round, status } = sampler.poller.data();
    const series = sampler.charts[chart];
    return (
      <Panel title={title} side={side} status={status}>
        {round && (series.length ? <Plot times={sampler.times} series={series} format={format} minimum={minimum} round={round} /> : <Empty>Measuring…</Empty>)}
      </Panel>
    );
  };
  return (
    <Page title="Metrics" note="since the dashboard was opened">
      <div class="scroll plots" tabIndex={0}>
        {panel("CPU", "cores, by node", nodes, "cpu", (n) => n.toFixed(2), 0.1)}
        {panel("Memory", "by node", nodes, "memory", bytes, 2 ** 20)}
        {panel("Disk writes", "datastore, per second", server, "writes", bytes, 2 ** 12)}
        {panel("API latency", "this server", server, "latency", (n) => (n < 10 ? n.toFixed(1) : Math.round(n)) + " ms", 1)}
        {panel("Requests", "this server, per second", server, "requests", (n) => n.toFixed(n < 10 ? 1 : 0), 1)}
      </div>
    </Page>
  );
}
