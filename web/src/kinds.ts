// API discovery, including CRDs, and resource URL paths.
import { signal } from "@preact/signals";
import { getJson } from "./api";

export interface Kind {
  group: string; // "" for the core group
  version: string;
  plural: string;
  kind: string;
  namespaced: boolean;
  verbs: string[];
  short: string[];
  subresources: string[];
}

interface Discovery {
  items: {
    metadata: { name?: string };
    versions: {
      version: string;
      resources?: {
        resource: string;
        responseKind: { kind: string };
        scope: string;
        verbs: string[];
        shortNames?: string[];
        subresources?: { subresource: string }[];
      }[];
    }[];
  }[];
}

export const kinds = signal<Kind[]>([]);

function kindsOf(found: Discovery): Kind[] {
  const out: Kind[] = [];
  for (const group of found.items) {
    const seen = new Set<string>();
    for (const version of group.versions) {
      for (const r of version.resources ?? []) {
        if (seen.has(r.resource)) continue; // the first version is the preferred one
        seen.add(r.resource);
        out.push({
          group: group.metadata.name ?? "",
          version: version.version,
          plural: r.resource,
          kind: r.responseKind.kind,
          namespaced: r.scope === "Namespaced",
          verbs: r.verbs,
          short: r.shortNames ?? [],
          subresources: (r.subresources ?? []).map((s) => s.subresource),
        });
      }
    }
  }
  return out;
}

export async function discoverKinds(): Promise<void> {
  const accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
  const [core, groups] = await Promise.all([
    getJson<Discovery>("/api", accept),
    getJson<Discovery>("/apis", accept),
  ]);
  kinds.value = [...kindsOf(core), ...kindsOf(groups)];
}

export function findKind(group: string, plural: string): Kind | undefined {
  return kinds.value.find((k) => k.group === group && k.plural === plural);
}

// Looks up a resource by a manifest's apiVersion and kind.
export function kindOf(apiVersion: string, kind: string): Kind | undefined {
  const group = apiVersion.includes("/") ? apiVersion.slice(0, apiVersion.indexOf("/")) : "";
  return kinds.value.find((k) => k.group === group && k.kind === kind);
}

export function isCustom(k: Kind): boolean {
  return k.group.includes(".") && !k.group.endsWith(".k8s.io");
}

// Names are escaped so that each stays one path segment.
export function pathOf(k: Kind, namespace = "", name = ""): string {
  let path = k.group ? `/apis/${k.group}/${k.version}` : `/api/${k.version}`;
  if (k.namespaced && namespace) path += "/namespaces/" + encodeURIComponent(namespace);
  path += "/" + k.plural;
  return name ? path + "/" + encodeURIComponent(name) : path;
}
