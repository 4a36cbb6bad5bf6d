// Helm's release records: one Secret per revision, whose `release` key holds base64-encoded, gzipped JSON.
import { parseDocument, stringify } from "yaml";
import { short } from "./text";

export interface Release {
  chart: string;
  chartVersion: string;
  appVersion: string;
  updated: string; // RFC 3339
  description: string;
  notes: string;
  values: unknown; // those that the user supplied
  defaults: unknown;
  manifest: string;
}

// Whoever can write a Secret controls its content, which may expand a thousandfold.
const MAX_BYTES = 32 << 20;
const MAX_FIELD_LENGTH = 1000; // of what is shown in a table cell
const MAX_OBJECTS = 10_000;
const MAX_PARSED_BYTES = 4 << 20; // the parser takes about a second for each MiB

async function gunzip(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  const reader = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const decoder = new TextDecoder();
  let text = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    text += decoder.decode(part.value, { stream: true });
    if (text.length <= MAX_BYTES) continue;
    await reader.cancel();
    throw new Error(`it is larger than ${MAX_BYTES >> 20} MiB`);
  }
  return text;
}

// `data` is the value of `release` as the API returns it.
export async function decodeRelease(data: string): Promise<Release> {
  const text = (value: unknown) => (typeof value === "string" ? value : "");
  const field = (value: unknown) => short(text(value), MAX_FIELD_LENGTH);
  try {
    const bytes = Uint8Array.from(atob(atob(data)), (c) => c.charCodeAt(0));
    const { chart, info, config, manifest } = JSON.parse(bytes[0] === 0x1f ? await gunzip(bytes) : new TextDecoder().decode(bytes));
    return {
      chart: field(chart?.metadata?.name),
      chartVersion: field(chart?.metadata?.version),
      appVersion: field(chart?.metadata?.appVersion),
      updated: field(info?.last_deployed),
      description: field(info?.description),
      notes: text(info?.notes),
      values: config ?? {},
      defaults: chart?.values ?? {},
      manifest: text(manifest),
    };
  } catch (e) {
    // The message of a SyntaxError quotes the text.
    const cause = e instanceof SyntaxError ? "invalid JSON" : (e as Error).message || "invalid gzip data";
    throw new Error(`failed to decode the release: ${cause}`);
  }
}

// The description, if it is one of Helm's fixed phrases. Others, such as the error of an upgrade, can quote a Secret.
export function harmlessDescription({ description }: Release): string {
  const fixed = /^((Install|Upgrade|Uninstallation|Dry run) complete|Rollback to \d+|Initial install underway|Preparing upgrade|)$/;
  return fixed.test(description) ? description : "(shown with the values)";
}

export interface Head {
  apiVersion: string;
  kind: string;
  name: string;
  namespace: string;
}

// Missing fields are "".
function headOf(yaml: string): Head {
  const document = parseDocument(yaml, { schema: "failsafe", uniqueKeys: false, prettyErrors: false });
  const at = (...path: string[]) => {
    const value = document.getIn(path);
    return typeof value === "string" ? value : "";
  };
  return { apiVersion: at("apiVersion"), kind: at("kind"), name: at("metadata", "name"), namespace: at("metadata", "namespace") };
}

// Nearly all of a large object, such as a CRD, is in these fields.
function withoutContent(yaml: string): string {
  return yaml.replace(/^(spec|data|binaryData|stringData):.*?(?=^[A-Za-z"']|$(?!.))/gms, "");
}

// Helm puts a line "---" before each object.
export function objectsOf(manifest: string): Head[] {
  const documents = manifest.split(/^---$/m);
  if (documents.length > MAX_OBJECTS) throw new Error(`the release has more than ${MAX_OBJECTS} objects`);
  const heads = documents.map(withoutContent);
  if (heads.join("").length > MAX_PARSED_BYTES) throw new Error(`the release has more than ${MAX_PARSED_BYTES >> 20} MiB of metadata`);
  return heads.map(headOf).filter((head) => head.kind && head.name);
}

// Helm reads YAML 1.1, in which such strings as "on" need quotes.
export function toYaml(value: unknown): string {
  return stringify(value, { version: "1.1", lineWidth: 0 });
}
