// The addresses at which a browser reaches an Ingress or Service.
import type { Doc } from "./live";

export interface Route {
  name: string;
  href?: string;
  service?: string;
}

// Where the ports of a local cluster's nodes are on the host; see include/skiff/api/forwarded_ports.hpp.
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

// A link needs an address that the cluster has published. `flags` select the cluster in a command.
export function routesOf(doc: Doc, forwarding: Forwarding | undefined, flags: string): Route[] {
  const published = doc.status?.loadBalancer?.ingress?.[0];
  const address: string = published?.hostname ?? (published?.ip?.includes(":") ? `[${published.ip}]` : published?.ip) ?? "";
  const onHost = (key: string, port: number) => forwarding?.ports[key] ?? port;
  if (doc.kind === "Ingress") {
    type Rule = { host?: string; http?: { paths: { path?: string; backend: { service?: { name: string } } }[] } };
    const secured = ((doc.spec?.tls ?? []) as { hosts?: string[] }[]).flatMap((tls) => tls.hosts ?? []);
    return ((doc.spec?.rules ?? []) as Rule[]).flatMap((rule) =>
      (rule.http?.paths ?? []).map(({ path = "/", backend }) => {
        const host = rule.host ?? address;
        const secure = secured.includes(host);
        const href = address && !host.includes("*") ? url(secure, host, secure ? onHost("https", 443) : onHost("http", 80), path) : undefined;
        return { name: href ?? (rule.host ?? "*") + path, href, service: backend.service?.name };
      }),
    );
  }
  if (doc.kind !== "Service" || doc.spec?.type === "ExternalName") return [];
  return ((doc.spec?.ports ?? []) as { port: number; nodePort?: number; protocol: string }[])
    .filter((p) => p.protocol === "TCP")
    .map(({ port, nodePort }) => {
      let href: string | undefined;
      if (address) href = url(port === 443, address, onHost(`TCP/${port}`, port));
      else if (forwarding && nodePort) href = url(port === 443, forwarding.address, onHost(`TCP/${nodePort}`, nodePort));
      return { name: href ?? `skiff kubectl ${flags && flags + " "}port-forward -n ${doc.metadata.namespace} service/${doc.metadata.name} :${port}`, href };
    });
}
