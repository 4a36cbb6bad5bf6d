// The addresses at which a browser reaches an Ingress, Gateway, Service or pod.
import type { Doc } from "./live";

export interface Route {
  name: string;
  href?: string;
  note?: string; // which port of the object the link leads to
  service?: string;
  forward?: number; // the port of this object that the dashboard can forward
}

// Where the ports of a local cluster's nodes are on the host; see include/skiff/api/wellknown/forwarded_ports.hpp.
export interface Forwarding {
  address: string;
  ports: Record<string, number>;
}

export function forwardingOf(node: Doc | undefined): Forwarding | undefined {
  const address = node?.metadata.labels?.["skiff.io/forwarded-from"];
  const ports = node?.metadata.annotations?.["skiff.io/forwarded-ports"];
  return address && ports ? { address, ports: JSON.parse(ports) } : undefined;
}

function url(secure: boolean, host: string, port: number, path = "/"): string {
  return `${secure ? "https" : "http"}://${host}${port === (secure ? 443 : 80) ? "" : ":" + port}${path}`;
}

// A link needs an address that the cluster has published.
export function routesOf(doc: Doc, forwarding: Forwarding | undefined): Route[] {
  const published = doc.status?.loadBalancer?.ingress?.[0];
  const address: string = published?.hostname ?? (published?.ip?.includes(":") ? `[${published.ip}]` : published?.ip) ?? "";
  const onHost = (key: string, port: number) => forwarding?.ports[key] ?? port;
  if (doc.kind === "Ingress") {
    type Rule = { host?: string; http?: { paths: { path?: string; backend: { service?: { name: string } } }[] } };
    const secured = ((doc.spec?.tls ?? []) as { hosts?: string[] }[]).flatMap((tls) => tls.hosts ?? []);
    return ((doc.spec?.rules ?? []) as Rule[]).flatMap((rule) =>
      (rule.http?.paths ?? []).map(({ path = "/", backend }) => {
        const host = rule.host ?? forwarding?.address ?? address;
        const secure = secured.includes(host);
        const href = address && !host.includes("*") ? url(secure, host, secure ? onHost("https", 443) : onHost("http", 80), path) : undefined;
        return { name: href ?? (rule.host ?? "*") + path, href, service: backend.service?.name };
      }),
    );
  }
  const exposed = (port: number, name: string, secure: boolean, host: string): Route => {
    const href = url(secure, host, onHost(`TCP/${port}`, port));
    return { name: href, href, note: `${name} ${port}` };
  };
  if (doc.kind === "Gateway") {
    const host: string | undefined = doc.status?.addresses?.[0] && (forwarding?.address ?? doc.status.addresses[0].value);
    return ((doc.spec?.listeners ?? []) as { port: number; protocol: string; hostname?: string }[])
      .filter((l) => host && l.protocol.startsWith("HTTP") && !l.hostname?.includes("*"))
      .map((l) => exposed(l.port, "listener", l.protocol === "HTTPS", l.hostname ?? (host!.includes(":") ? `[${host}]` : host!)));
  }
  if (doc.kind === "Pod" && doc.status?.phase === "Running") {
    type Port = { containerPort: number; hostPort?: number; protocol: string };
    return ([...(doc.spec.initContainers ?? []), ...doc.spec.containers] as { ports?: Port[] }[])
      .flatMap((c) => c.ports ?? [])
      .filter((p) => p.protocol === "TCP")
      .map(({ containerPort, hostPort }) =>
        forwarding && hostPort ? exposed(hostPort, "hostPort", containerPort === 443, forwarding.address) : { name: `Port ${containerPort}`, forward: containerPort },
      );
  }
  if (doc.kind !== "Service" || doc.spec?.type === "ExternalName") return [];
  type Port = { port: number; nodePort?: number; protocol: string };
  return ((doc.spec?.ports ?? []) as Port[])
    .filter((p) => p.protocol === "TCP")
    .map(({ port, nodePort }) => {
      if (address) {
        // A rootless cluster lists the host's numbers, in order, if any differs.
        const href = url(port === 443, address, (forwarding && published.ports?.[doc.spec.ports.findIndex((p: Port) => p.port === port && p.protocol === "TCP")]?.port) || port);
        return { name: href, href, note: `port ${port}` };
      }
      if (forwarding && nodePort) return exposed(nodePort, "nodePort", port === 443, forwarding.address);
      return { name: `Port ${port}`, forward: port };
    });
}
