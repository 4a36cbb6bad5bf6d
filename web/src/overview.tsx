// Overview: cluster map, warnings and recent changes.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { callDashboard, getJson } from "./api";
import { type Node, nodesOf, nodeSource, type Pod, podSource, type Usage, usageOf } from "./cluster-model";
import { Limited } from "./limited";
import { useLive } from "./live";
import { currentUsage, usePoll } from "./poll";
import { Empty, Page, Panel, State } from "./components";
import { type Palette, ClusterMap } from "./cluster-map";
import { type Change, changeLine, recent, recentStatus } from "./history";
import { go, isDark, isHistorical, isNamespaceMissing, linkTo, linkToObject, viewRevision, namespace, now } from "./state";
import { allOf, hasData, optional, partial, type Status } from "./status";
import { age, bytes, cores, countOf } from "./text";

const PODS = { group: "", plural: "pods" };
const NODES = { group: "", plural: "nodes" };

function paletteOf(element: Element): Palette {
  const style = getComputedStyle(element);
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
  const read = async (abort: AbortSignal) => usageOf(historical ? { items: [] } : await getJson("/apis/metrics.k8s.io/v1beta1/nodes", undefined, abort));
  return currentUsage(usePoll(read, 10_000, String(historical)));
}

interface ClusterMapProps {
  nodes: Node[];
  pods: Pod[];
  usage: Map<string, Usage>;
}

function ClusterMapView({ nodes, pods, usage, stale }: ClusterMapProps & { stale: boolean }): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  const map = useRef<ClusterMap | null>(null);
  const tip = useSignal<{ x: number; y: number; pod: Pod } | null>(null);
  const width = useSignal(0);
  const only = namespace.value;
  useEffect(() => {
    map.current = new ClusterMap(canvas.current!, paletteOf(canvas.current!));
    const observer = new ResizeObserver(([entry]) => (width.value = entry!.contentRect.width));
    observer.observe(canvas.current!.parentElement!);
    return () => {
      observer.disconnect();
      map.current!.stop();
    };
  }, []);
  useEffect(() => map.current!.recolor(paletteOf(canvas.current!)), [isDark.value, stale]);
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
// A larger map would push the warnings off the screen.
const MAX_NODES_ABOVE_WARNINGS = 6;
const MAX_PODS_ABOVE_WARNINGS = 40;

interface Diagnosis {
  problems: { group: string; plural: string; namespace: string; name: string; reason: string; what: string; log: string[]; advice: string }[];
  unreadable: string[];
}

const PROBLEMS_PER_STEP = 20;
const TAB_FOR: Record<string, string> = { CrashLoopBackOff: "logs", Error: "logs", OOMKilled: "", Node: "", Unschedulable: "why", ServiceNotFound: "", PortNotFound: "", NoEndpoints: "", NoConnection: "", NoGateway: "", NotServed: "" };

function Problem({ problem: p }: { problem: Diagnosis["problems"][number] }): JSX.Element {
  return (
    <a class="line problem" href={p.name ? linkToObject(p, p.namespace, p.name, TAB_FOR[p.reason] ?? "events") : undefined}>
      <State tone="bad">{p.reason}</State>
      <span>
        {p.what}
        {p.log.length > 0 && <pre>{p.log.join("\n")}</pre>}
        <code class="dim">{p.advice}</code>
      </span>
    </a>
  );
}

// The same diagnosis that `skiff status` prints. It is repeated as soon as `symptoms` changes.
function Warnings({ symptoms }: { symptoms: string }): JSX.Element {
  const query = { namespace: namespace.value, revision: viewRevision.value };
  const workloads = usePoll((abort) => callDashboard<Diagnosis>("diagnosis", query, abort), 2000, JSON.stringify(query));
  useLayoutEffect(() => void (symptoms && workloads.refresh()), [symptoms]);
  const connect = async (abort: AbortSignal) => (query.revision ? [] : (await callDashboard<Diagnosis>("entry-points", query, abort)).problems);
  const entryPoints = usePoll(connect, 10_000, JSON.stringify(query));
  const problems = [...(workloads.value?.problems ?? []), ...(entryPoints.value ?? [])];
  const unreadable = workloads.value?.unreadable ?? [];
  const own = allOf(workloads.status, optional("Ingresses and routes", entryPoints.status));
  const status = unreadable.length ? allOf(own, partial(`${countOf(unreadable.length, "source")} could not be read`)) : own;
  return (
    <Panel title="Needs attention" side={problems.length || ""} status={status}>
      <Limited items={problems} step={PROBLEMS_PER_STEP}>
        {(p) => <Problem key={p.what} problem={p} />}
      </Limited>
      {unreadable.length > 0 && (
        <details class="unreadable dim">
          <summary>What is unknown</summary>
          {unreadable.map((message) => (
            <p key={message}>{message}</p>
          ))}
        </details>
      )}
      {status.state === "stale" && <Empty>Unknown: {status.reason}.</Empty>}
      {status.state === "live" && !problems.length && !isNamespaceMissing.value && <Empty>No problems detected{query.namespace && " in " + query.namespace}.</Empty>}
    </Panel>
  );
}

function LastChanges(): JSX.Element {
  const until = viewRevision.value || Infinity;
  const changes = recent.value.filter((c) => c.revision <= until).slice(-MAX_ITEMS).reverse();
  return (
    <Panel title="Recent changes" status={recentStatus.value} side={<a href={linkTo("history")}>History</a>}>
      {changes.map((c: Change) => (
        <a class="line" key={c.revision + c.name} href={linkToObject(c, c.namespace, c.name, "history")}>
          <span class="dim when">{age(c.time, now.value)}</span>
          <b>{c.name}</b>
          <span class="dim">{changeLine(c)}</span>
        </a>
      ))}
      {!changes.length && hasData(recentStatus.value) && <Empty>No recent changes.</Empty>}
    </Panel>
  );
}

// Watches all pods, or only those of the selected namespace while that is refused.
function usePods(): { pods: Pod[]; status: Status } {
  const all = useLive(podSource, viewRevision.value, "all");
  const confined = all.status.value.state === "forbidden" && namespace.value !== "";
  const path = confined ? `/api/v1/namespaces/${encodeURIComponent(namespace.value)}/pods` : "";
  const own = useLive(confined ? { ...podSource, path } : undefined, viewRevision.value, path);
  if (!confined) return { pods: all.items.value, status: all.status.value };
  return { pods: own.items.value, status: allOf(own.status.value, partial(`the map has only the pods in ${namespace.value}, because you may not list all pods`)) };
}

export function Overview(): JSX.Element {
  const { pods, status: podStatus } = usePods();
  const nodes = useLive(nodeSource, viewRevision.value, "nodes");
  const usage = useUsage();
  const status = allOf(optional("Nodes", nodes.status.value), podStatus);
  const hidden = !hasData(nodes.status.value); // the user may lack permission to list nodes
  const known = useMemo(() => (hidden ? nodesOf(pods) : nodes.items.value), [hidden, pods, nodes.items.value]);
  const all = { nodes: known, pods, usage };
  const scoped = useMemo(
    () => (namespace.value ? all.pods.filter((p) => p.namespace === namespace.value) : all.pods),
    [all.pods, namespace.value],
  );
  const symptoms = useMemo(
    () => [...scoped.filter((p) => p.tone !== "good").map((p) => p.uid + p.reason), ...known.map((n) => [n.uid, n.ready, n.cordoned])].join(),
    [scoped, known],
  );
  const small = known.length <= MAX_NODES_ABOVE_WARNINGS && all.pods.length <= MAX_PODS_ABOVE_WARNINGS;
  const stale = status.state === "stale";
  const map = hasData(status) && <ClusterMapView {...all} stale={stale} />;
  return (
    <Page title="Overview" note={isHistorical.value ? "earlier revision" : status.state === "live" && "live"} status={status}>
      <div class="scroll" tabIndex={0}>
        {hasData(status) && !stale && <Totals nodes={all.nodes} pods={scoped} usage={all.usage} hidden={hidden} />}
        {small && map}
        <div class="columns findings">
          <Warnings symptoms={symptoms} />
          <LastChanges />
        </div>
        {!small && map}
      </div>
    </Page>
  );
}
