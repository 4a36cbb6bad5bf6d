// Overview: cluster map, warnings and recent changes.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { getJson } from "./api";
import { type Node, nodesOf, nodeSource, type Pod, podSource, type Usage, usageOf } from "./cluster-model";
import { useLive } from "./live";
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

// Polls node usage from the Metrics API, if it is available.
function useUsage(): Signal<Map<string, Usage>> {
  const usage = useSignal(new Map<string, Usage>());
  const historical = isHistorical.value;
  useEffect(() => {
    usage.value = new Map();
    if (historical) return;
    const read = async () => {
      if (document.hidden) return;
      try {
        usage.value = usageOf(await getJson("/apis/metrics.k8s.io/v1beta1/nodes"));
      } catch {
        // Without metrics, the map shows resource requests only.
      }
    };
    void read();
    const timer = setInterval(read, 10_000);
    return () => clearInterval(timer);
  }, [historical]);
  return usage;
}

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
  const cpu = sum(nodes, (n) => n.cpu);
  const memory = sum(nodes, (n) => n.memory);
  const used = [...usage.values()];
  const measured = used.length > 0;
  const usedCpu = measured ? sum(used, (u) => u.cpu) : sum(active, (p) => (p.node ? p.cpu : 0));
  const usedMemory = measured ? sum(used, (u) => u.memory) : sum(active, (p) => (p.node ? p.memory : 0));
  const word = measured ? "used" : "requested";
  const ready = nodes.filter((n) => n.ready).length;
  const good = active.filter((p) => p.tone === "good").length;
  const metrics = linkTo("metrics");
  const podTotal = (
    <Total name="Pods" value={String(good)} of={good === active.length ? "all running" : `of ${active.length} running`} href={linkTo("list", "core", "pods")} />
  );
  if (hidden) return <div class="totals">{podTotal}</div>;
  return (
    <div class="totals">
      <Total name="Nodes" value={String(ready)} of={ready === nodes.length ? "all ready" : `of ${nodes.length} ready`} href={linkTo("list", "core", "nodes")} />
      {podTotal}
      <Total name="CPU" value={cores(usedCpu)} of={`of ${cores(cpu)} cores ${word}`} part={usedCpu / (cpu || 1)} href={metrics} />
      <Total name="Memory" value={bytes(usedMemory)} of={`of ${bytes(memory)} ${word}`} part={usedMemory / (memory || 1)} href={metrics} />
    </div>
  );
}

const MAX_ITEMS = 8;

// Groups unhealthy pods by workload and reason.
function Warnings({ pods }: { pods: Pod[] }): JSX.Element {
  const groups = new Map<string, Pod[]>();
  for (const pod of pods) {
    if (pod.tone !== "bad" && !(pod.tone === "wait" && pod.message)) continue;
    const key = `${pod.namespace}/${pod.workload}/${pod.reason}`;
    groups.set(key, [...(groups.get(key) ?? []), pod]);
  }
  const all = [...groups.values()].sort((a, b) => (a[0]!.tone < b[0]!.tone ? -1 : 1));
  return (
    <Panel title="Needs attention" side={all.length > MAX_ITEMS ? `${MAX_ITEMS} of ${all.length}` : ""}>
      {all.slice(0, MAX_ITEMS).map((group) => {
        const pod = group[0]!;
        const tab = pod.node ? "events" : "why";
        return (
          <a class="line" key={pod.uid} href={linkToObject(PODS, pod.namespace, pod.name, tab)}>
            <State tone={pod.tone}>{pod.reason}</State>
            <b>
              {pod.workload}
              {group.length > 1 && <i> × {group.length}</i>}
            </b>
            <span class="dim">{pod.message || pod.namespace}</span>
          </a>
        );
      })}
      {!all.length && <Empty>No pod errors detected.</Empty>}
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
  const all = { nodes: known, pods: pods.items.value, usage: usage.value };
  const scoped = useMemo(
    () => (namespace.value ? all.pods.filter((p) => p.namespace === namespace.value) : all.pods),
    [all.pods, namespace.value],
  );
  const error = pods.error.value;
  return (
    <Page title="Overview" note={isHistorical.value ? "earlier revision" : "live"}>
      <div class="scroll">
        <Totals nodes={all.nodes} pods={scoped} usage={all.usage} hidden={hidden} />
        {error && <Empty>{error}</Empty>}
        {!error && nodes.ready.value && pods.ready.value && <ClusterMapView {...all} />}
        <div class="columns">
          <Warnings pods={scoped} />
          <LastChanges />
        </div>
      </div>
    </Page>
  );
}
