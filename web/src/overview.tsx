// Overview: cluster map, warnings and recent changes.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { callDashboard, getJson } from "./api";
import { type Node, nodesOf, nodeSource, type Pod, podSource, type Usage, usageOf } from "./cluster-model";
import { useLive } from "./live";
import { unresponsive, usePolled } from "./poll";
import { Empty, Page, Panel, State } from "./components";
import { type Palette, ClusterMap } from "./cluster-map";
import { type Change, changeLine, recent } from "./history";
import { confined, go, isDark, isHistorical, linkTo, linkToObject, viewRevision, namespace, now } from "./state";
import { age, bytes, cores, countOf } from "./text";

const PODS = { group: "", plural: "pods" };
const NODES = { group: "", plural: "nodes" };

function paletteNow(): Palette {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string) => style.getPropertyValue("--" + name).trim();
  const tone = (name: string) => ({ fill: color(name + "-soft"), ink: color(name + "-ink"), dot: color(name) });
  return {
    ink: color("ink"),
    dim: color("dim"),
    faint: color("faint"),
    panel: color("panel"),
    line: color("line"),
    accent: color("accent"),
    tones: { good: tone("good"), wait: tone("wait"), bad: tone("bad"), idle: tone("idle") },
  };
}

// Polls node usage from the Metrics API. Without it, the map shows resource requests only.
function useUsage(): Map<string, Usage> {
  const historical = isHistorical.value;
  const read = async () => (historical ? NO_USAGE : usageOf(await getJson("/apis/metrics.k8s.io/v1beta1/nodes")));
  const usage = usePolled(read, 10_000, String(historical)).value;
  return usage instanceof Map ? usage : NO_USAGE;
}

const NO_USAGE = new Map<string, Usage>();

interface ClusterMapProps {
  nodes: Node[];
  pods: Pod[];
  usage: Map<string, Usage>;
}

function ClusterMapView({ nodes, pods, usage }: ClusterMapProps): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  const map = useRef<ClusterMap | null>(null);
  const tip = useSignal<{ x: number; y: number; pod: Pod } | null>(null);
  const width = useSignal(0);
  const only = namespace.value;
  useEffect(() => {
    map.current = new ClusterMap(canvas.current!, paletteNow());
    const observer = new ResizeObserver(([entry]) => (width.value = entry!.contentRect.width));
    observer.observe(canvas.current!.parentElement!);
    return () => {
      observer.disconnect();
      map.current!.stop();
    };
  }, []);
  useEffect(() => map.current!.recolor(paletteNow()), [isDark.value]);
  useEffect(() => {
    map.current!.isHighlighted = (pod) => !only || pod.namespace === only;
    if (width.value) map.current!.show(nodes, pods, usage, width.value);
  }, [nodes, pods, usage, width.value, only]);

  const onMove = (e: MouseEvent) => {
    const pod = map.current!.podAt(e.offsetX, e.offsetY);
    const there = pod ?? map.current!.nodeAt(e.offsetX, e.offsetY);
    canvas.current!.style.cursor = there ? "pointer" : "";
    if (pod === map.current!.hovered) return;
    map.current!.hovered = pod;
    map.current!.wake();
    tip.value = pod && { x: e.offsetX, y: e.offsetY, pod };
  };
  const onLeave = () => {
    map.current!.hovered = null;
    map.current!.wake();
    tip.value = null;
  };
  const onClick = (e: MouseEvent) => {
    const pod = map.current!.podAt(e.offsetX, e.offsetY);
    const node = map.current!.nodeAt(e.offsetX, e.offsetY);
    if (pod) go(linkToObject(PODS, pod.namespace, pod.name));
    else if (node) go(linkToObject(NODES, "", node.name));
  };
  const label = `${countOf(nodes.length, "node")} with ${countOf(pods.length, "pod")}; see the Nodes and Pods lists for details`;
  return (
    <div class="cluster-map">
      <canvas ref={canvas} role="img" aria-label={label} onMouseMove={onMove} onMouseLeave={onLeave} onClick={onClick} />
      {tip.value && (
        <div class="tip" style={{ left: Math.min(tip.value.x + 12, width.value - 230) + "px", top: tip.value.y + 16 + "px" }}>
          <b>{tip.value.pod.name}</b>
          <span>{tip.value.pod.namespace}</span>
          <State tone={tip.value.pod.tone}>{tip.value.pod.reason}</State>
        </div>
      )}
    </div>
  );
}

function Total(props: { name: string; value: string; of: string; part?: number; href: string }): JSX.Element {
  return (
    <a class="total" href={props.href}>
      <span>{props.name}</span>
      <b>{props.value}</b>
      <i>{props.of}</i>
      {props.part !== undefined && <meter value={props.part} max={1} aria-label={props.name} />}
    </a>
  );
}

function Totals({ nodes, pods, usage, hidden }: ClusterMapProps & { hidden: boolean }): JSX.Element {
  const sum = <T,>(all: T[], of: (x: T) => number) => all.reduce((n, x) => n + of(x), 0);
  const active = pods.filter((p) => p.tone !== "idle");
  // The nodes of a local cluster share one machine. Each reports all of its capacity, but only its own usage.
  const machines = [...new Map(nodes.map((n) => [n.machine, n])).values()];
  const cpu = sum(machines, (n) => n.cpu);
  const memory = sum(machines, (n) => n.memory);
  const used = nodes.flatMap((n) => usage.get(n.name) ?? []);
  const measured = used.length > 0;
  const usedCpu = measured ? sum(used, (u) => u.cpu) : sum(active, (p) => (p.node ? p.cpu : 0));
  const usedMemory = measured ? sum(used, (u) => u.memory) : sum(active, (p) => (p.node ? p.memory : 0));
  const word = !measured ? "requested" : used.length < nodes.length ? `used on ${used.length} of ${nodes.length} nodes` : "used";
  const ready = nodes.filter((n) => n.ready).length;
  const good = active.filter((p) => p.tone === "good").length;
  const metrics = linkTo("metrics");
  const podTotal = (
    <Total name="Pods" value={String(good)} of={!active.length ? "none active" : good === active.length ? "all ready" : `of ${active.length} ready`} href={linkTo("list", "core", "pods")} />
  );
  if (hidden) return <div class="totals">{podTotal}</div>;
  return (
    <div class="totals">
      <Total name="Nodes" value={String(ready)} of={!nodes.length ? "none registered" : ready === nodes.length ? "all ready" : `of ${nodes.length} ready`} href={linkTo("list", "core", "nodes")} />
      {podTotal}
      <Total name="CPU" value={cores(usedCpu)} of={`of ${cores(cpu)} cores ${word}`} part={usedCpu / (cpu || 1)} href={metrics} />
      <Total name="Memory" value={bytes(usedMemory)} of={`of ${bytes(memory)} ${word}`} part={usedMemory / (memory || 1)} href={metrics} />
    </div>
  );
}

const MAX_ITEMS = 8;
const MAX_NODES_ABOVE_WARNINGS = 6; // a larger map would push the warnings off the screen

interface Diagnosis {
  problems: { group: string; plural: string; namespace: string; name: string; reason: string; what: string; log: string[]; advice: string }[];
  unreadable: string[];
}

const MAX_PROBLEMS = 20;
const TAB_FOR: Record<string, string> = { CrashLoopBackOff: "logs", Error: "logs", OOMKilled: "", Node: "", Unschedulable: "why", ServiceNotFound: "", PortNotFound: "" };

// The same diagnosis that `skiff status` prints.
function Warnings(): JSX.Element {
  const query = { namespace: namespace.value, revision: viewRevision.value };
  const result = usePolled(() => callDashboard<Diagnosis>("diagnosis", query), 2000, JSON.stringify(query)).value;
  if (unresponsive.value || !result || result instanceof Error) {
    const cause = unresponsive.value ? "the API server is not responding" : result instanceof Error ? result.message : "";
    return (
      <Panel title="Needs attention">
        <Empty>{cause ? `Unknown: ${cause}.` : "Checking…"}</Empty>
      </Panel>
    );
  }
  const { problems, unreadable } = result;
  return (
    <Panel title="Needs attention" side={problems.length > MAX_PROBLEMS ? `${MAX_PROBLEMS} of ${problems.length}` : problems.length || ""}>
      {problems.slice(0, MAX_PROBLEMS).map((p) => (
        <a class="line problem" key={p.what} href={p.name ? linkToObject(p, p.namespace, p.name, TAB_FOR[p.reason] ?? "events") : undefined}>
          <State tone="bad">{p.reason}</State>
          <span>
            {p.what}
            {p.log.length > 0 && <pre>{p.log.join("\n")}</pre>}
            <code class="dim">{p.advice}</code>
          </span>
        </a>
      ))}
      {unreadable.map((message) => (
        <div class="line dim" key={message}>
          {message}
        </div>
      ))}
      {!problems.length && !unreadable.length && <Empty>No problems detected.</Empty>}
    </Panel>
  );
}

function LastChanges(): JSX.Element {
  const until = viewRevision.value || Infinity;
  const changes = recent.value.filter((c) => c.revision <= until).slice(-MAX_ITEMS).reverse();
  return (
    <Panel title="Recent changes" side={<a href={linkTo("history")}>History</a>}>
      {changes.map((c: Change) => (
        <a class="line" key={c.revision + c.name} href={linkToObject(c, c.namespace, c.name, "history")}>
          <span class="dim when">{age(c.time, now.value)}</span>
          <b>{c.name}</b>
          <span class="dim">{changeLine(c)}</span>
        </a>
      ))}
      {!changes.length && <Empty>No recent changes.</Empty>}
    </Panel>
  );
}

export function Overview(): JSX.Element {
  const path = confined.value ? `/api/v1/namespaces/${namespace.value}/pods` : podSource.path;
  const pods = useLive({ ...podSource, path }, viewRevision.value, path);
  const nodes = useLive(nodeSource, viewRevision.value, "nodes");
  const usage = useUsage();
  const hidden = nodes.error.value !== ""; // the user may lack permission to list nodes
  const known = useMemo(() => (hidden ? nodesOf(pods.items.value) : nodes.items.value), [hidden, pods.items.value, nodes.items.value]);
  const all = { nodes: known, pods: pods.items.value, usage };
  const scoped = useMemo(
    () => (namespace.value ? all.pods.filter((p) => p.namespace === namespace.value) : all.pods),
    [all.pods, namespace.value],
  );
  const small = known.length <= MAX_NODES_ABOVE_WARNINGS;
  const error = pods.error.value;
  const current = !error && pods.ready.value && nodes.ready.value && !unresponsive.value;
  return (
    <Page title="Overview" note={isHistorical.value ? "earlier revision" : current ? "live" : "unknown"}>
      <div class="scroll" tabIndex={0}>
        {current && <Totals nodes={all.nodes} pods={scoped} usage={all.usage} hidden={hidden} />}
        {error && <Empty>{error}</Empty>}
        {current && small && <ClusterMapView {...all} />}
        <div class="columns findings">
          <Warnings />
          <LastChanges />
        </div>
        {current && !small && <ClusterMapView {...all} />}
      </div>
    </Page>
  );
}
