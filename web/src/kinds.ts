// API discovery, including CRDs, and resource URL paths.
import { computed, effect, signal } from "@preact/signals";
import { getJson } from "./api";
import { follow, objects } from "./live";
import { type Poller, startPoll } from "./poll";
import { LOADING } from "./status";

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
  // Unchanged kinds keep their identity, so that the views do not start again.
  const known = new Map(kinds.peek().map((k) => [JSON.stringify(k), k]));
  const found = [...kindsOf(core), ...kindsOf(groups)].map((k) => known.get(JSON.stringify(k)) ?? k);
  if (found.length !== known.size || found.some((k, i) => k !== kinds.peek()[i])) kinds.value = found;
}

const discovery = signal<Poller<void> | null>(null);
export const discoveryStatus = computed(() => discovery.value?.data().status ?? LOADING);

export function rediscoverKinds(): void {
  discovery.peek()?.data().refresh();
}

// Keeps `kinds` up to date. The poll is for aggregated APIs, and for users who may not watch CRDs.
export function followKinds(): void {
  discovery.value = startPoll(discoverKinds, 10_000);
  const source = objects("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", (doc) => ({ uid: doc.metadata.uid }));
  const metadataOnly = ["PartialObjectMetadataList", "PartialObjectMetadata"].map((as) => `application/json;as=${as};v=v1;g=meta.k8s.io`);
  const definitions = follow({ ...source, accept: metadataOnly.join() }, 0);
  definitions.items.subscribe(() => definitions.status.value.state !== "loading" && rediscoverKinds());
  effect(() => void (definitions.status.value.state === "forbidden" && definitions.stop()));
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
