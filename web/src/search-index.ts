// The names of all objects that the user may list, for the global search, and what could not be listed.
import { useSignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { getJson, hasStatus, request } from "./api";
import { type Kind, kinds, pathOf } from "./kinds";
import type { Meta } from "./live";
import { usePoll } from "./poll";
import { cluster, namespace, revisionQuery, viewRevision } from "./state";
import { isOutage, type Status } from "./status";

export interface Listing {
  kind: Kind;
  objects: Pick<Meta, "name" | "namespace">[];
  gap: string; // why objects may be missing, or ""
}

interface Rule {
  verbs: string[];
  apiGroups?: string[];
  resources?: string[];
}

const METADATA = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json";
const PAGE = 2000;
const PARALLEL_REQUESTS = 4; // of the six that a browser allows
const INTERVAL = 3000; // milliseconds
const NOT_ALLOWED = "Not allowed to list";

// False only if a request would certainly be refused.
function mayList(rules: Rule[] | undefined, kind: Kind): boolean {
  const has = (all: string[] | undefined, one: string) => all?.includes(one) || all?.includes("*");
  return !rules || rules.some((r) => has(r.verbs, "list") && has(r.apiGroups, kind.group) && has(r.resources, kind.plural));
}

function isSame(a: Listing, b: Listing): boolean {
  return a.gap === b.gap && a.objects.length === b.objects.length && a.objects.every((o, i) => o.name === b.objects[i]!.name && o.namespace === b.objects[i]!.namespace);
}

function once<T>(compute: () => T): () => T {
  let result: T | undefined;
  return () => (result ??= compute());
}

// One pass over the cluster.
class Scan {
  constructor(
    private readonly revision: number,
    private readonly abort: AbortSignal,
  ) {}

  async list(kind: Kind): Promise<Listing> {
    try {
      if (mayList(await this.ownRules(), kind)) return { kind, objects: await this.names(pathOf(kind)), gap: "" };
    } catch (e) {
      if (!hasStatus(e, 403)) throw e;
    }
    const allowed: string[] = [];
    let objects: Listing["objects"] = [];
    for (const { name, rules } of kind.namespaced ? await this.namespaces() : []) {
      if (!mayList(rules, kind)) continue;
      try {
        objects = objects.concat(await this.names(pathOf(kind, name)));
        allowed.push(name);
      } catch (e) {
        if (!hasStatus(e, 403)) throw e;
      }
    }
    return { kind, objects, gap: allowed.length ? `Searched only in ${allowed.join(", ")}` : NOT_ALLOWED };
  }

  private async names(path: string): Promise<Listing["objects"]> {
    const found: Listing["objects"] = [];
    for (let query = revisionQuery(this.revision); ; ) {
      const page = await getJson<{ metadata: { continue?: string }; items: { metadata: Meta }[] | null }>(`${path}?limit=${PAGE}&${query}`, METADATA, this.abort);
      for (const { metadata } of page.items ?? []) found.push({ name: metadata.name, namespace: metadata.namespace });
      if (!page.metadata.continue) return found;
      query = "continue=" + encodeURIComponent(page.metadata.continue);
    }
  }

  // The rules of any namespace include those for the whole cluster.
  private readonly ownRules = once(() => this.rules(cluster.peek().namespace || "default").catch(() => undefined));

  // The namespaces that the user can know of.
  private readonly namespaces = once(async () => {
    let names = [namespace.peek(), cluster.peek().namespace || "default"];
    try {
      names = (await this.names("/api/v1/namespaces")).map((n) => n.name);
    } catch (e) {
      if (!hasStatus(e, 403)) throw e;
    }
    return Promise.all([...new Set(names)].filter(Boolean).map(async (name) => ({ name, rules: await this.rules(name).catch(() => undefined) })));
  });

  // Undefined if an authorizer cannot enumerate them.
  private async rules(namespace: string): Promise<Rule[] | undefined> {
    const body = JSON.stringify({ apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectRulesReview", spec: { namespace } });
    const response = await request("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", { method: "POST", body, signal: this.abort });
    const { status } = (await response.json()) as { status: { incomplete: boolean; resourceRules: Rule[] | null } };
    return status.incomplete ? undefined : (status.resourceRules ?? []);
  }
}

// Reads all kinds again and again while the component is mounted. Each kind appears as soon as it has been read.
export function useSearchIndex(): { listings: Listing[]; status: Status } {
  const known = useSignal<ReadonlyMap<Kind, Listing>>(new Map());
  // events.k8s.io serves the core group's Events again.
  const wanted = useMemo(() => kinds.value.filter((k) => k.verbs.includes("list") && k.group !== "events.k8s.io"), [kinds.value]);
  const revision = viewRevision.value;
  const read = async (abort: AbortSignal) => {
    const scan = new Scan(revision, abort);
    const queue = [...wanted];
    const work = async () => {
      for (let kind = queue.shift(); kind; kind = queue.shift()) {
        const earlier = known.peek().get(kind);
        const listing = await scan.list(kind).catch((e: Error) =>
          isOutage(e) ? { kind, objects: earlier?.objects ?? [], gap: "The server did not answer" } : { kind, objects: [], gap: `Failed to list (${e.message})` },
        );
        abort.throwIfAborted();
        if (!earlier || !isSame(earlier, listing)) known.value = new Map(known.peek()).set(kind, listing);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, work));
  };
  const { status } = usePoll(read, INTERVAL, revision + wanted.map((k) => pathOf(k)).join());
  return { listings: useMemo(() => wanted.flatMap((kind) => known.value.get(kind) ?? []), [wanted, known.value]), status };
}
