// Helm's release records: one Secret per revision, whose `release` key holds base64-encoded, gzipped JSON.
import { documentsOf, type Head, headOf } from "./text";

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
  const field = (value: unknown) => text(value).slice(0, MAX_FIELD_LENGTH);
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

export function objectsOf(manifest: string): Head[] {
  const documents = documentsOf(manifest);
  if (documents.length > MAX_OBJECTS) throw new Error(`the release has more than ${MAX_OBJECTS} objects`);
  return documents.map(headOf).filter((head) => head.kind && head.name);
}

// Formats a JSON value as block-style YAML. Strings that YAML could read as something else are quoted.
export function toYaml(value: unknown, indent = ""): string {
  const plain = (s: string) => /^[A-Za-z/][\w./@-]*(:[\w./@-]+)*$/.test(s) && !/^(true|false|null|yes|no|on|off|y|n)$/i.test(s);
  const scalar = (v: unknown) => (typeof v === "string" && plain(v) ? v : JSON.stringify(v));
  const nested = (v: unknown) => typeof v === "object" && v !== null && Object.keys(v).length > 0 && indent.length < 100;
  if (!nested(value)) return indent + scalar(value) + "\n";
  if (Array.isArray(value)) return value.map((item) => indent + "- " + toYaml(item, indent + "  ").trimStart()).join("");
  return Object.entries(value as object)
    .map(([key, v]) => `${indent}${scalar(key)}:${nested(v) ? "\n" + toYaml(v, indent + "  ") : ` ${scalar(v)}\n`}`)
    .join("");
}
