// Graph of Ingresses, Services, workloads and the connections that NetworkPolicies allow.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { callDashboard } from "./api";
import { findKind, type Kind, pathOf } from "./kinds";
import { type Doc, objects, useLive } from "./live";
import { Empty, Page } from "./components";
import { usePolled } from "./poll";
import { linkToObject, viewRevision, namespace } from "./state";
import { countOf } from "./text";
import { podSource, type Pod } from "./cluster-model";

interface Box {
  id: string;
  column: number;
  title: string;
  note: string;
  href?: string;
  tone?: string;
}
interface Edge {
  from: string;
  to: string;
  policy: boolean;
}

// What `skiff why` finds. The keys of `problems` are IDs of boxes.
interface Checks {
  problems: Record<string, string>;
  untested: string[];
}

type Labels = Record<string, string>;
interface Selector {
  matchLabels?: Labels;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}

interface Member extends Pod {
  labels: Labels;
}

export function selects(selector: Selector | undefined, labels: Labels): boolean {
  if (!selector) return false;
  const equal = Object.entries(selector.matchLabels ?? {}).every(([k, v]) => labels[k] === v);
  const rules = (selector.matchExpressions ?? []).every(({ key, operator, values = [] }) => {
    const value = labels[key];
    if (operator === "Exists") return value !== undefined;
    if (operator === "DoesNotExist") return value === undefined;
    return values.includes(value ?? "") === (operator === "In");
  });
  return equal && rules;
}

const memberSource = {
  ...objects("/api/v1/pods", (doc): Member => ({ ...podSource.itemsOf({ items: [doc] } as never)[0]!, labels: doc.metadata.labels ?? {} })),
};

function useKind(kind: Kind | undefined): Doc[] {
  const path = kind ? pathOf(kind, namespace.value) : "/api/v1/namespaces/-/services";
  const live = useLive(
    objects(path, (doc) => ({ uid: doc.metadata.uid, doc })),
    viewRevision.value,
    path,
  );
  return live.items.value.map((x) => x.doc);
}

interface Backend {
  service?: { name: string };
}

// Pods of the same workload share one box.
export function graphOf(ingresses: Doc[], services: Doc[], policies: Doc[], pods: Member[], kinds: Record<string, Kind>): { boxes: Box[]; edges: Edge[] } {
  const boxes = new Map<string, Box>();
  const edges = new Map<string, Edge>();
  const link = (from: string, to: string, policy = false) => edges.set(from + ">" + to, { from, to, policy });
  const workloads = new Map<string, Member[]>();
  for (const pod of pods) {
    if (pod.tone === "idle") continue;
    const id = `pod/${pod.namespace}/${pod.workload}`;
    workloads.set(id, [...(workloads.get(id) ?? []), pod]);
  }
  for (const [id, members] of workloads) {
    const first = members[0]!;
    const good = members.filter((p) => p.tone === "good").length;
    const bad = members.some((p) => p.tone === "bad");
    const note = good === members.length ? countOf(good, "pod") : `${good} of ${countOf(members.length, "pod")}`;
    const href = linkToObject(kinds.pods!, first.namespace, first.name);
    boxes.set(id, { id, column: 2, title: first.workload, note, href, tone: bad ? "bad" : good < members.length ? "wait" : "good" });
  }
  const selected = (ns: string, selector: Selector | undefined) =>
    [...workloads].filter(([, [pod]]) => pod!.namespace === ns && selects(selector, pod!.labels)).map(([id]) => id);

  for (const s of services) {
    const { name, namespace: ns = "" } = s.metadata;
    const id = `services/${ns}/${name}`;
    const ports = ((s.spec.ports ?? []) as { port: number }[]).map((p) => p.port).join(", ");
    boxes.set(id, { id, column: 1, title: name, note: `${s.spec.type} ${ports}`, href: linkToObject(kinds.services!, ns, name) });
    const targets = s.spec.selector ? selected(ns, { matchLabels: s.spec.selector }) : [];
    for (const pod of targets) link(id, pod);
    if (s.spec.selector && !targets.length) Object.assign(boxes.get(id)!, { tone: "wait", note: "selects no pods" });
    if (s.spec.type === "NodePort" || s.spec.type === "LoadBalancer") {
      boxes.set("outside", { id: "outside", column: 0, title: "External", note: "node ports" });
      link("outside", id);
    }
  }
  for (const i of ingresses) {
    const { name, namespace: ns = "" } = i.metadata;
    const rules = (i.spec.rules ?? []) as { host?: string; http?: { paths: { backend: Backend }[] } }[];
    const id = `ingresses/${ns}/${name}`;
    const hosts = rules.map((r) => r.host ?? "*").join(", ");
    boxes.set(id, { id, column: 0, title: name, note: hosts, href: linkToObject(kinds.ingresses!, ns, name) });
    const backends = [i.spec.defaultBackend as Backend, ...rules.flatMap((r) => (r.http?.paths ?? []).map((p) => p.backend))];
    for (const b of backends) if (b?.service) link(id, `services/${ns}/${b.service.name}`);
  }
  for (const p of policies) {
    const ns = p.metadata.namespace ?? "";
    const targets = selected(ns, p.spec.podSelector ?? {});
    for (const rule of (p.spec.ingress ?? []) as { from?: { podSelector?: Selector; namespaceSelector?: Selector }[] }[]) {
      for (const from of rule.from ?? []) {
        if (!from.podSelector || from.namespaceSelector) continue;
        for (const source of selected(ns, from.podSelector)) for (const target of targets) if (source !== target) link(source, target, true);
      }
    }
  }
  return { boxes: [...boxes.values()], edges: [...edges.values()].filter((e) => boxes.has(e.from) && boxes.has(e.to)) };
}

const TITLES = ["Entry points", "Services", "Pods"];

export function Traffic(): JSX.Element {
  const kinds = {
    pods: findKind("", "pods")!,
    services: findKind("", "services")!,
    ingresses: findKind("networking.k8s.io", "ingresses")!,
    policies: findKind("networking.k8s.io", "networkpolicies")!,
  };
  const path = pathOf(kinds.pods, namespace.value);
  const pods = useLive({ ...memberSource, path }, viewRevision.value, "members" + path).items.value;
  const services = useKind(kinds.services);
  const ingresses = useKind(kinds.ingresses);
  const policies = useKind(kinds.policies);
  const versions = [...ingresses, ...services, ...policies].map((d) => d.metadata.resourceVersion).join();
  const graph = useMemo(() => graphOf(ingresses, services, policies, pods, kinds), [versions, pods]);
  const check = async (): Promise<Checks> =>
    viewRevision.value ? { problems: {}, untested: ["connections at an earlier revision"] } : callDashboard<Checks>("traffic", { namespace: namespace.value });
  const checks = usePolled(check, 10_000, `${namespace.value}/${viewRevision.value}`).value;
  const { problems, untested }: Checks = !checks || checks instanceof Error ? { problems: {}, untested: [`connections (${checks?.message ?? "checking…"})`] } : checks;
  const isBroken = (e: Edge) => e.from in problems || e.to in problems;
  const toneOf = (b: Box) => (b.id in problems || (b.column === 0 && b.href && graph.edges.some((e) => e.from === b.id && isBroken(e))) ? "bad" : b.tone);
  const lines = useSignal<(Edge & { d: string })[]>([]);
  const hovered = useSignal("");
  const place = useRef<HTMLDivElement>(null);
  const sizes = useSignal({ width: 0, height: 0 });

  useLayoutEffect(() => {
    const element = place.current;
    if (!element) return;
    const measure = () => {
      const outer = element.getBoundingClientRect();
      const at = new Map([...element.querySelectorAll<HTMLElement>("[data-box]")].map((b) => [b.dataset.box!, b.getBoundingClientRect()]));
      lines.value = graph.edges.map((e) => {
        const [from, to] = [at.get(e.from)!, at.get(e.to)!];
        const y1 = from.top + from.height / 2 - outer.top;
        const y2 = to.top + to.height / 2 - outer.top;
        const x1 = from.right - outer.left;
        // Pod-to-pod edges start and end on the right side.
        const x2 = (e.policy ? to.right : to.left) - outer.left;
        const bend = e.policy ? x1 + 36 + Math.min(90, Math.abs(y2 - y1) / 5) : (x1 + x2) / 2;
        return { ...e, d: `M${x1},${y1} C${bend},${y1} ${bend},${y2} ${x2},${y2}` };
      });
      sizes.value = { width: outer.width, height: element.scrollHeight };
    };
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, [graph, checks]);

  const near = new Set(graph.edges.filter((e) => e.from === hovered.value || e.to === hovered.value).flatMap((e) => [e.from, e.to]));
  const linked = new Set(graph.edges.flatMap((e) => [e.from, e.to]));
  const faint = (id: string) => hovered.value !== "" && id !== hovered.value && !near.has(id);
  return (
    <Page title="Traffic" note="dashed: allowed by NetworkPolicy">
      <div class="scroll" tabIndex={0}>
        {!graph.boxes.length && <Empty>No Services or pods found.</Empty>}
        <div class="traffic" ref={place}>
          <svg width={sizes.value.width} height={sizes.value.height} aria-hidden="true">
            <marker id="arrow" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto">
              <path d="M0,0.5 L8,4 L0,7.5 Z" class="arrow" />
            </marker>
            {lines.value.map((l) => (
              <path
                key={l.from + l.to}
                d={l.d}
                marker-end={l.policy ? "url(#arrow)" : undefined}
                class={(l.policy ? "policy" : isBroken(l) ? "broken" : "") + (hovered.value && l.from !== hovered.value && l.to !== hovered.value ? " faint" : "")}
              />
            ))}
          </svg>
          {TITLES.map((title, column) => (
            <div class="column" key={title}>
              <h2>{title}</h2>
              {graph.boxes
                .filter((b) => b.column === column)
                .sort((a, b) => Number(linked.has(b.id)) - Number(linked.has(a.id)) || (a.id.slice(a.id.indexOf("/")) < b.id.slice(b.id.indexOf("/")) ? -1 : 1))
                .map((b) => (
                  <a key={b.id} data-box={b.id} href={b.href} class={"box" + (faint(b.id) ? " faint" : "")} onMouseEnter={() => (hovered.value = b.id)} onMouseLeave={() => (hovered.value = "")}>
                    <b class={toneOf(b) ? "state " + toneOf(b) : ""}>{b.title}</b>
                    <span>{[!namespace.value && b.id.split("/")[1], b.note].filter(Boolean).join(" · ")}</span>
                    {b.id in problems && <span>{problems[b.id]}</span>}
                  </a>
                ))}
            </div>
          ))}
        </div>
        {untested.length > 0 && <p class="dim">Not tested: {untested.join("; ")}.</p>}
      </div>
    </Page>
  );
}
