// Creates the objects of a text with manifests. An object that exists is never changed.
import { callDashboard, request } from "./api";
import { discoverKinds, kindOf, pathOf } from "./kinds";

interface Manifest {
  apiVersion: string;
  kind: string;
  name: string;
  namespace: string;
  json: string;
}

export interface Creation {
  subject: string; // such as "ConfigMap app in shop"
  error?: string;
}

async function create(manifest: Manifest, defaultNamespace: string, query: string): Promise<Creation> {
  const { apiVersion, name, json } = manifest;
  let place = "";
  try {
    // An earlier document may have defined the kind.
    if (!kindOf(apiVersion, manifest.kind)) await discoverKinds();
    const kind = kindOf(apiVersion, manifest.kind);
    if (!kind) throw new Error(`Unknown kind "${manifest.kind}" in apiVersion "${apiVersion}".`);
    const namespace = manifest.namespace || defaultNamespace;
    if (kind.namespaced) place = " in " + namespace;
    const version = encodeURIComponent(apiVersion.slice(apiVersion.indexOf("/") + 1));
    const response = await request(`${pathOf({ ...kind, version }, namespace)}?${query}`, { method: "POST", body: json });
    const created = (await response.json()) as { metadata: { name: string } };
    return { subject: `${manifest.kind} ${created.metadata.name}${place}` };
  } catch (e) {
    return { subject: `${manifest.kind} ${name}${place}`, error: (e as Error).message };
  }
}

// Returns the result of each document. Throws if the text cannot be read, and has then created nothing.
export async function createAll(text: string, defaultNamespace: string, query: string): Promise<Creation[]> {
  const manifests = await callDashboard<Manifest[]>("manifests", { text });
  if (!manifests.length) throw new Error("Enter at least one manifest.");
  const results: Creation[] = [];
  for (const manifest of manifests) results.push(await create(manifest, defaultNamespace, query));
  return results;
}
