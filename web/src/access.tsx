// Links to an Ingress, Gateway, Service or pod, and port forwards for ports that the host cannot reach.
import type { JSX, TargetedSubmitEvent } from "preact";
import { callDashboard, getJson } from "./api";
import { Panel } from "./components";
import type { Doc } from "./live";
import { usePoll } from "./poll";
import { forwardingOf, type Route, routesOf } from "./routes";
import { isHistorical, linkToObject, notify } from "./state";

const SERVICES = { group: "", plural: "services" };
const FIRST_LOCAL_NODE = "/api/v1/nodes?labelSelector=skiff.io/local-cluster,node-role.kubernetes.io/control-plane";

interface Forward {
  namespace: string;
  name: string;
  service: boolean;
  port: number;
  address: string;
}

const useForwards = () => usePoll((abort) => callDashboard<Forward[]>("forwards", {}, abort), 3000, "");

function setForward(forward: Omit<Forward, "address">, stop: boolean, done: () => void): void {
  const { namespace, name, service, port } = forward;
  callDashboard("forward", { namespace, name, service, port, stop }).then(done, (e: Error) => notify(e.message, true));
}

// For the sidebar. A forward follows a name, and so outlasts its object.
export function Forwards(): JSX.Element | null {
  const { value: all, refresh } = useForwards();
  if (!all?.length) return null;
  return (
    <section class="forwards">
      <h2>Port forwards</h2>
      {all.map((f) => {
        const text = `${f.namespace}/${f.name}:${f.port}`;
        return (
          <div key={f.address}>
            <a class="grow" href={linkToObject({ group: "", plural: f.service ? "services" : "pods" }, f.namespace, f.name)} title={f.address}>
              {text}
            </a>
            <button aria-label={"Close " + text} onClick={() => setForward(f, true, refresh)}>
              Close
            </button>
          </div>
        );
      })}
    </section>
  );
}

export function Access({ doc }: { doc: Doc }): JSX.Element | null {
  const nodes = usePoll((abort) => getJson<{ items: Doc[] }>(FIRST_LOCAL_NODE, undefined, abort), 5000, "");
  const forwards = useForwards();
  const target = { namespace: doc.metadata.namespace ?? "", name: doc.metadata.name, service: doc.kind === "Service" };
  if (nodes.status.state === "loading") return null;
  const own = (forwards.value ?? []).filter((f) => f.namespace === target.namespace && f.name === target.name && f.service === target.service);
  const routes = routesOf(doc, nodes.value && forwardingOf(nodes.value.items[0]));
  for (const { port } of own) if (!routes.some((r) => r.forward === port)) routes.push({ name: `Port ${port}`, forward: port });
  // A pod need not declare the ports that it listens on.
  const anyPort = doc.kind === "Pod" && doc.status?.phase === "Running" && !isHistorical.value;
  if (!routes.length && !anyPort) return null;

  const line = (route: Route) => {
    const { service, forward: port } = route;
    const open = own.find((f) => f.port === port);
    const href = open ? `${port === 443 || port === 8443 ? "https" : "http"}://${open.address}/` : route.href;
    return (
      <div class="line">
        <span class="grow mono">
          {href ? (
            <a href={href} target="_blank" rel="noopener noreferrer">
              {href}
            </a>
          ) : (
            route.name
          )}
        </span>
        <span class="dim">{open ? `port ${port}` : route.note}</span>
        {service && <a href={linkToObject(SERVICES, doc.metadata.namespace, service)}>Service {service}</a>}
        {port && !isHistorical.value && <button onClick={() => setForward({ ...target, port }, !!open, forwards.refresh)}>{open ? "Stop" : "Forward"}</button>}
      </div>
    );
  };
  const submit = (e: TargetedSubmitEvent<HTMLFormElement>) => {
    e.preventDefault();
    setForward({ ...target, port: Number(new FormData(e.currentTarget).get("port")) }, false, forwards.refresh);
    e.currentTarget.reset();
  };
  return (
    <Panel title={doc.kind === "Ingress" ? "Rules" : "Access"} status={forwards.status} class="routes">
      {routes.map(line)}
      {anyPort && (
        <form class="line" onSubmit={submit}>
          <span class="grow">
            <input name="port" type="number" min="1" max="65535" required placeholder="Port" aria-label="Port to forward" />
          </span>
          <button>Forward</button>
        </form>
      )}
    </Panel>
  );
}
