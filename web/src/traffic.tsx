// Graph of Gateways, Ingresses, routes, Services, workloads and the connections that NetworkPolicies allow.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { callDashboard } from "./api";
import { podSource } from "./cluster-model";
import { Empty, Page, Panel, State } from "./components";
import { findKind, pathOf } from "./kinds";
import { type Doc, documents, useLive } from "./live";
import type { ObjectProps } from "./object-props";
import { type Data, usePoll } from "./poll";
import { linkToObject, namespace, viewRevision } from "./state";
import { allOf, hasData, optional, type Status } from "./status";
import { pluralTitle } from "./text";
import { type Box, COLUMNS, type Edge, GATEWAY_GROUP, graphOf, type PolicyLink } from "./traffic-graph";
import "./traffic.css";

// What `skiff why` finds. The keys of `problems` are IDs of boxes.
interface Checks {
  problems: Record<string, string>;
  untested: string[];
  links: PolicyLink[];
}

const CHECK_INTERVAL = 10_000; // milliseconds; a change of the objects starts a check at once

interface Watched {
  docs: Doc[];
  known: boolean;
  status: Status; // partial instead of a failure
}

// A kind that the cluster does not serve has no objects.
function useKind(group: string, plural: string): Watched {
  const kind = findKind(group, plural);
  const path = kind ? pathOf(kind, namespace.value) : "";
  const live = useLive(kind && documents(path), viewRevision.value, path);
  const docs = live.items.value;
  const status = live.status.value;
  return { docs, known: hasData(status), status: kind ? optional(pluralTitle(kind), status) : status };
}

function Graph({ boxes, edges, problems }: { boxes: Box[]; edges: Edge[]; problems: Checks["problems"] }): JSX.Element {
  const lines = useSignal<(Edge & { d: string })[]>([]);
  const hovered = useSignal("");
  const place = useRef<HTMLDivElement>(null);
  const sizes = useSignal({ width: 0, height: 0 });

  useLayoutEffect(() => {
    const element = place.current!;
    const measure = () => {
      const outer = element.getBoundingClientRect();
      const at = new Map([...element.querySelectorAll<HTMLElement>("[data-box]")].map((b) => [b.dataset.box!, b.getBoundingClientRect()]));
      lines.value = edges.map((e) => {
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
  }, [edges, problems]);

  const near = new Set(edges.filter((e) => e.from === hovered.value || e.to === hovered.value).flatMap((e) => [e.from, e.to]));
  const linked = new Set(edges.flatMap((e) => [e.from, e.to]));
  const faint = (id: string) => hovered.value !== "" && id !== hovered.value && !near.has(id);
  const isBroken = (e: Edge) => e.from in problems || e.to in problems;
  const inOrder = (a: Box, b: Box) => Number(linked.has(b.id)) - Number(linked.has(a.id)) || a.namespace.localeCompare(b.namespace) || a.title.localeCompare(b.title);
  const columns = COLUMNS.filter((column) => column !== "Gateways" || boxes.some((b) => b.column === column));
  const drawBox = (b: Box) => {
    const tone = b.id in problems ? "bad" : b.tone;
    const enter = () => (hovered.value = b.id);
    const leave = () => (hovered.value = "");
    const href = b.object && linkToObject(b.object, b.namespace, b.object.name);
    return (
      <a key={b.id} data-box={b.id} href={href} class={"box" + (faint(b.id) ? " faint" : "")} onMouseEnter={enter} onMouseLeave={leave} onFocus={enter} onBlur={leave}>
        <b class={tone ? "state " + tone : ""}>{b.title}</b>
        <span>{[!namespace.value && b.namespace, b.note].filter(Boolean).join(" · ")}</span>
        {b.id in problems && <span>{problems[b.id]}</span>}
      </a>
    );
  };
  return (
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
      {columns.map((column) => (
        <div class="column" key={column}>
          <h2>{column}</h2>
          {boxes
            .filter((b) => b.column === column)
            .sort(inOrder)
            .map(drawBox)}
        </div>
      ))}
    </div>
  );
}

const NO_CHECKS: Checks = { problems: {}, untested: [], links: [] };

function useChecks(namespace: string, wanted = true): Data<Checks> {
  const query = { namespace, revision: viewRevision.value };
  return usePoll(async (abort) => (wanted ? callDashboard<Checks>("traffic", query, abort) : NO_CHECKS), CHECK_INTERVAL, JSON.stringify([query, wanted]));
}

// For the page of an Ingress, Gateway or route: the problem that Traffic shows for it, if any.
export function TrafficProblem({ kind, doc }: ObjectProps): JSX.Element | null {
  const { namespace = "", name, resourceVersion } = doc.metadata;
  const checks = useChecks(namespace, kind.namespaced && (kind.group === GATEWAY_GROUP || kind.kind === "Ingress"));
  useEffect(() => void (checks.value && checks.refresh()), [resourceVersion]);
  const problem = checks.value?.problems[`${kind.plural}/${namespace}/${name}`];
  if (!problem) return null;
  return (
    <Panel title="Needs attention" status={checks.status}>
      <State tone="bad">{problem}</State>
    </Panel>
  );
}

export function Traffic(): JSX.Element {
  const path = pathOf(findKind("", "pods")!, namespace.value);
  const pods = useLive({ ...podSource, path }, viewRevision.value, path);
  const services = useKind("", "services");
  const slices = useKind("discovery.k8s.io", "endpointslices");
  const ingresses = useKind("networking.k8s.io", "ingresses");
  const policies = useKind("networking.k8s.io", "networkpolicies");
  const gateways = useKind(GATEWAY_GROUP, "gateways");
  const routes = [useKind(GATEWAY_GROUP, "httproutes"), useKind(GATEWAY_GROUP, "grpcroutes"), useKind(GATEWAY_GROUP, "tlsroutes")];
  const watched = [services, slices, ingresses, policies, gateways, ...routes];
  const contents = watched.map((w) => w.docs);

  const checks = useChecks(namespace.value);
  useEffect(checks.refresh, contents);
  const { problems, untested, links } = checks.value ?? NO_CHECKS;
  const status = allOf(pods.status.value, ...watched.map((w) => w.status), optional("Checks", checks.status));

  const graph = useMemo(
    () =>
      graphOf({
        pods: pods.items.value,
        services: services.docs,
        slices: slices.known ? slices.docs : undefined,
        ingresses: ingresses.docs,
        gateways: gateways.docs,
        routes: routes.flatMap((r) => r.docs),
        links,
      }),
    [pods.items.value, links, ...contents],
  );
  return (
    <Page title="Traffic" note="dashed: allowed by NetworkPolicy" status={status}>
      <div class="scroll" tabIndex={0}>
        {graph.boxes.length ? <Graph {...graph} problems={problems} /> : hasData(status) && <Empty>No Services or pods found.</Empty>}
        {untested.length > 0 && <p class="dim">Not tested: {untested.join("; ")}.</p>}
      </div>
    </Page>
  );
}
