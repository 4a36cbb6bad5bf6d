// Summaries of nodes and pods for the cluster map, warnings and totals.
import type { ContainerStatus } from "./container-status";
import { type Doc, objects } from "./live";
import type { Tone } from "./table";
import { quantity } from "./text";

export interface Pod {
  uid: string;
  name: string;
  namespace: string;
  node: string; // empty if unscheduled
  owner?: string; // the UID of its controller
  workload: string; // name of the owning workload, without the pod template hash
  tone: Tone;
  reason: string; // short status, such as Running, CrashLoopBackOff or Unschedulable
  cpu: number; // requested, in cores
  memory: number; // requested, in bytes
}

export interface Node {
  uid: string;
  name: string;
  machine: string; // equal for nodes that run on the same kernel
  ready: boolean;
  cordoned: boolean;
  cpu: number; // allocatable, in cores
  memory: number;
  pods: number;
}

function workloadOf(pod: Doc): string {
  const owner = pod.metadata.ownerReferences?.find((o) => o.controller);
  if (!owner) return pod.metadata.name;
  const hash = pod.metadata.labels?.["pod-template-hash"];
  if (hash && owner.name.endsWith("-" + hash)) return owner.name.slice(0, -hash.length - 1);
  return owner.kind === "Job" ? owner.name.replace(/-\d{8,}$/, "") : owner.name; // strip a CronJob's timestamp suffix
}

function stateOf(pod: Doc): Pick<Pod, "tone" | "reason"> {
  const statuses: ContainerStatus[] = [
    ...(pod.status?.initContainerStatuses ?? []),
    ...(pod.status?.containerStatuses ?? []),
  ];
  const phase: string = pod.status?.phase ?? "Pending";
  if (pod.metadata.deletionTimestamp) return { tone: "wait", reason: "Terminating" };
  if (phase === "Succeeded") return { tone: "idle", reason: "Completed" };
  const waiting = statuses.map((s) => s.state?.waiting).find((w) => w?.reason && !/Creating|Initializing/.test(w.reason));
  if (waiting) return { tone: "bad", reason: waiting.reason! };
  const ended = statuses.map((s) => s.state?.terminated).find((t) => t?.reason && t.reason !== "Completed");
  if (phase === "Failed" || ended) return { tone: "bad", reason: pod.status?.reason ?? ended?.reason ?? "Failed" };
  const conditions: { type: string; status: string; reason?: string }[] = pod.status?.conditions ?? [];
  const unplaced = conditions.find((c) => c.type === "PodScheduled" && c.status === "False");
  if (unplaced) return { tone: "wait", reason: unplaced.reason ?? "Unschedulable" };
  if (conditions.some((c) => c.type === "Ready" && c.status === "True")) return { tone: "good", reason: "Running" };
  return { tone: "wait", reason: phase === "Running" ? "Not ready" : phase === "Pending" ? "Starting" : phase };
}

function podOf(doc: Doc): Pod {
  let cpu = 0;
  let memory = 0;
  for (const c of doc.spec.containers) {
    cpu += quantity(c.resources?.requests?.cpu);
    memory += quantity(c.resources?.requests?.memory);
  }
  const { uid, name, namespace = "" } = doc.metadata;
  const owner = doc.metadata.ownerReferences?.find((o) => o.controller)?.uid;
  return { uid, name, namespace, node: doc.spec.nodeName ?? "", owner, workload: workloadOf(doc), cpu, memory, ...stateOf(doc) };
}

function nodeOf(doc: Doc): Node {
  const free = doc.status?.allocatable ?? {};
  const conditions: { type: string; status: string }[] = doc.status?.conditions ?? [];
  return {
    uid: doc.metadata.uid,
    name: doc.metadata.name,
    machine: doc.status?.nodeInfo?.bootID || doc.metadata.uid,
    ready: conditions.some((c) => c.type === "Ready" && c.status === "True"),
    cordoned: !!doc.spec?.unschedulable,
    cpu: quantity(free.cpu),
    memory: quantity(free.memory),
    pods: quantity(free.pods),
  };
}

export const podSource = objects("/api/v1/pods", podOf);
export const nodeSource = objects("/api/v1/nodes", nodeOf);

// Derives placeholder nodes from pods, for users who cannot list nodes.
export function nodesOf(pods: Pod[]): Node[] {
  const names = [...new Set(pods.map((p) => p.node).filter(Boolean))].sort();
  return names.map((name) => ({ uid: name, name, machine: name, ready: true, cordoned: false, cpu: Infinity, memory: Infinity, pods: Infinity }));
}

export interface Usage {
  cpu: number;
  memory: number;
}

interface MetricsList {
  items: { metadata: { name: string }; usage: { cpu: string; memory: string } }[];
}

export function usageOf(list: MetricsList): Map<string, Usage> {
  return new Map(list.items.map((m) => [m.metadata.name, { cpu: quantity(m.usage.cpu), memory: quantity(m.usage.memory) }]));
}
