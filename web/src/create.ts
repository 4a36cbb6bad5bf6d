// Creates the objects of a text with manifests. An object that exists is never changed.
import { ApiError, callDashboard, hasStatus, request } from "./api";
import { discoverKinds, kindOf, pathOf } from "./kinds";
import { failureText } from "./writes";

interface Manifest {
  apiVersion: string;
  kind: string;
  name: string;
  namespace: string;
  json: string;
}

export interface Creation {
  subject: string; // such as "ConfigMap app in shop"
  manifest: Manifest;
  error?: string;
  warnings?: string[];
  remark?: string; // replaces "created" or "would be created"
}

// Each header has the form: 299 - "TEXT".
function warningsOf({ headers }: Response): string[] {
  const bytes = Uint8Array.from(headers.get("Warning") ?? "", (c) => c.charCodeAt(0));
  return [...new TextDecoder().decode(bytes).matchAll(/"((?:[^"\\]|\\.)*)"/g)].map(([, text]) => text!.replace(/\\(.)/g, "$1"));
}

// Whether `earlier` is the namespace or the definition of `manifest`.
function isNeededBy(earlier: Manifest, manifest: Manifest, namespace: string): boolean {
  if (earlier.kind === "Namespace") return earlier.name === namespace;
  return earlier.kind === "CustomResourceDefinition" && JSON.parse(earlier.json).spec.names.kind === manifest.kind;
}

// `before` has the results of the text's earlier documents.
async function create(manifest: Manifest, defaultNamespace: string, dryRun: boolean, before: Creation[]): Promise<Creation> {
  const query = `fieldManager=skiff-page&fieldValidation=Strict${dryRun ? "&dryRun=All" : ""}`;
  const { apiVersion, name, json } = manifest;
  const namespace = manifest.namespace || defaultNamespace;
  const unknownKind = `Unknown kind "${manifest.kind}" in apiVersion "${apiVersion}".`;
  let place = "";
  try {
    // An earlier document may have defined the kind.
    if (!kindOf(apiVersion, manifest.kind)) await discoverKinds();
    const kind = kindOf(apiVersion, manifest.kind);
    if (!kind) throw new ApiError(404, unknownKind);
    if (kind.namespaced) place = " in " + namespace;
    const version = encodeURIComponent(apiVersion.slice(apiVersion.indexOf("/") + 1));
    const response = await request(`${pathOf({ ...kind, version }, namespace)}?${query}`, { method: "POST", body: json });
    const created = (await response.json()) as { metadata: { name: string } };
    return { subject: `${manifest.kind} ${created.metadata.name}${place}`, manifest, warnings: warningsOf(response) };
  } catch (e) {
    const subject = `${manifest.kind} ${name}${place}`;
    const needed = dryRun && hasStatus(e, 404) && before.find((c) => c.error === undefined && !c.remark && isNeededBy(c.manifest, manifest, namespace));
    if (needed) return { subject, manifest, remark: `cannot be checked until ${needed.subject} exists` };
    return { subject, manifest, error: failureText(e, dryRun).replace("the server could not find the requested resource", () => unknownKind) };
  }
}

// Returns the result of each document. Throws if the text cannot be read, and has then created nothing.
// `created` records the documents that were created, so that another attempt after a failure sends only the others.
export async function createAll(text: string, defaultNamespace: string, dryRun: boolean, created: Map<string, Creation>): Promise<Creation[]> {
  const manifests = await callDashboard<Manifest[]>("manifests", { text });
  if (!manifests.length) throw new ApiError(400, "Enter at least one manifest.");
  const earlier = new Map(created);
  const results: Creation[] = [];
  for (const manifest of manifests) {
    const key = (manifest.namespace || defaultNamespace) + manifest.json;
    const result = earlier.get(key) ?? (await create(manifest, defaultNamespace, dryRun, results));
    if (!dryRun && result.error === undefined) created.set(key, { ...result, remark: "created earlier" });
    results.push(result);
  }
  return results;
}
