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

export function Access({ doc }: { doc: Doc }): JSX.Element | null {
  const nodes = usePoll((abort) => getJson<{ items: Doc[] }>(FIRST_LOCAL_NODE, undefined, abort), 5000, "");
  const forwards = usePoll((abort) => callDashboard<Forward[]>("forwards", {}, abort), 3000, "");
  const target = { namespace: doc.metadata.namespace, name: doc.metadata.name, service: doc.kind === "Service" };
  const call = (name: string, params: object) => callDashboard(name, params).then(forwards.refresh, (e: Error) => notify(e.message, true));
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
        {port && !isHistorical.value && <button onClick={() => call("forward", { ...target, port, stop: !!open })}>{open ? "Stop" : "Forward"}</button>}
      </div>
    );
  };
  const submit = (e: TargetedSubmitEvent<HTMLFormElement>) => {
    e.preventDefault();
    void call("forward", { ...target, port: Number(new FormData(e.currentTarget).get("port")) });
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
