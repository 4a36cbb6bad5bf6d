// The boxes and lines of the Traffic view. The server decides which pods a Service or a NetworkPolicy selects.
import type { Pod } from "./cluster-model";
import type { Doc } from "./live";
import type { Tone } from "./table";
import { countOf } from "./text";

export const COLUMNS = ["Gateways", "Entry points", "Services", "Pods"] as const;

export interface Box {
  id: string; // RESOURCE/NAMESPACE/NAME, as in the server's problems
  column: (typeof COLUMNS)[number];
  title: string;
  namespace: string;
  note: string;
  object?: { group: string; plural: string; name: string }; // what the box links to
  tone?: Tone;
}

export interface Edge {
  from: string;
  to: string;
  policy: boolean;
}

// Lists of pod UIDs.
export interface PolicyLink {
  from: string[];
  to: string[];
}

export interface TrafficObjects {
  pods: Pod[];
  services: Doc[];
  slices: Doc[] | undefined; // undefined if they are unknown
  ingresses: Doc[];
  gateways: Doc[];
  routes: Doc[];
  links: PolicyLink[];
}

interface Endpoint {
  addresses: string[];
  conditions?: { ready?: boolean };
  targetRef?: { uid?: string };
}

interface Reference {
  kind?: string;
  namespace?: string;
  name: string;
}

export const GATEWAY_GROUP = "gateway.networking.k8s.io";

function boxOf(doc: Doc, group: string, plural: string, column: Box["column"], note: string): Box {
  const { name, namespace = "" } = doc.metadata;
  return { id: `${plural}/${namespace}/${name}`, column, title: name, namespace, note, object: { group, plural, name } };
}

function workloadId(pod: Pod): string {
  return `workloads/${pod.namespace}/${pod.workload}`;
}

// The pods of one workload share a box, which links to the one that most needs attention.
function workloadBox(pods: Pod[]): Box {
  const shown = pods.find((p) => p.tone === "bad") ?? pods.find((p) => p.tone !== "good") ?? pods[0]!;
  const good = pods.filter((p) => p.tone === "good").length;
  const note = good === pods.length ? countOf(good, "pod") : `${good} of ${countOf(pods.length, "pod")}`;
  const object = { group: "", plural: "pods", name: shown.name };
  return { id: workloadId(shown), column: "Pods", title: shown.workload, namespace: shown.namespace, note, object, tone: shown.tone };
}

// A pod is in several slices if it has two IP families.
function endpointsOf(slices: Doc[]): Endpoint[] {
  const all = slices.flatMap((slice) => (slice.endpoints ?? []) as Endpoint[]);
  return [...new Map(all.map((e) => [e.targetRef?.uid ?? e.addresses[0], e])).values()];
}

function serviceBox(service: Doc, endpoints: Endpoint[] | undefined): Box {
  const { type, externalName, ports = [] } = service.spec;
  const box = boxOf(service, "", "services", "Services", `${type} ${externalName ?? (ports as { port: number }[]).map((p) => p.port).join(", ")}`);
  if (type === "ExternalName" || !endpoints) return box;
  const ready = endpoints.filter((e) => e.conditions?.ready !== false).length;
  const count = countOf(endpoints.length, "endpoint");
  if (ready && ready === endpoints.length) return { ...box, note: `${box.note} · ${count}` };
  return { ...box, tone: "wait", note: `${box.note} · ${endpoints.length ? `${ready} of ${count} ready` : "no endpoints"}` };
}

export function graphOf({ pods, services, slices, ingresses, gateways, routes, links }: TrafficObjects): { boxes: Box[]; edges: Edge[] } {
  const boxes = new Map<string, Box>();
  const edges = new Map<string, Edge>();
  const add = (box: Box) => (boxes.set(box.id, box), box);
  const link = (from: string, to: string, policy = false) => from !== to && edges.set(from + ">" + to, { from, to, policy });

  const active = pods.filter((pod) => pod.tone !== "idle");
  for (const members of Map.groupBy(active, workloadId).values()) add(workloadBox(members));
  const workloadOf = new Map(active.map((pod) => [pod.uid, workloadId(pod)]));
  const workloadsOf = (uids: (string | undefined)[]) => new Set(uids.flatMap((uid) => workloadOf.get(uid ?? "") ?? []));

  const slicesOf = Map.groupBy(slices ?? [], ({ metadata }) => `${metadata.namespace}/${metadata.labels?.["kubernetes.io/service-name"]}`);
  for (const service of services) {
    const endpoints = endpointsOf(slicesOf.get(`${service.metadata.namespace}/${service.metadata.name}`) ?? []);
    const { id } = add(serviceBox(service, slices && endpoints));
    for (const workload of workloadsOf(endpoints.map((e) => e.targetRef?.uid))) link(id, workload);
    if (service.spec.type === "NodePort" || service.spec.type === "LoadBalancer") {
      link(add({ id: "outside", column: "Entry points", title: "External", namespace: "", note: "node ports" }).id, id);
    }
  }
  for (const ingress of ingresses) {
    type Backend = { service?: { name: string } } | undefined;
    const rules = (ingress.spec.rules ?? []) as { host?: string; http?: { paths: { backend: Backend }[] } }[];
    const { id, namespace } = add(boxOf(ingress, "networking.k8s.io", "ingresses", "Entry points", rules.map((r) => r.host ?? "*").join(", ")));
    const backends = [ingress.spec.defaultBackend as Backend, ...rules.flatMap((r) => (r.http?.paths ?? []).map((p) => p.backend))];
    for (const backend of backends) if (backend?.service) link(id, `services/${namespace}/${backend.service.name}`);
  }
  for (const gateway of gateways) {
    const listeners = ((gateway.spec.listeners ?? []) as { protocol: string; port: number }[]).map((l) => `${l.protocol} ${l.port}`);
    add(boxOf(gateway, GATEWAY_GROUP, "gateways", "Gateways", [...new Set(listeners)].join(", ")));
  }
  for (const route of routes) {
    const note = `${route.kind} ${(route.spec.hostnames ?? ["*"]).join(", ")}`;
    const { id, namespace } = add(boxOf(route, GATEWAY_GROUP, route.kind.toLowerCase() + "s", "Entry points", note));
    const idOf = (ref: Reference, defaultKind: string) => `${(ref.kind ?? defaultKind).toLowerCase()}s/${ref.namespace ?? namespace}/${ref.name}`;
    for (const parent of (route.spec.parentRefs ?? []) as Reference[]) link(idOf(parent, "Gateway"), id);
    for (const rule of (route.spec.rules ?? []) as { backendRefs?: Reference[] }[]) {
      for (const backend of rule.backendRefs ?? []) link(id, idOf(backend, "Service"));
    }
  }
  for (const { from, to } of links) {
    const targets = workloadsOf(to);
    for (const source of workloadsOf(from)) for (const target of targets) link(source, target, true);
  }
  return { boxes: [...boxes.values()], edges: [...edges.values()].filter((e) => boxes.has(e.from) && boxes.has(e.to)) };
}
