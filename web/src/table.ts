// Filtering and layout of server-side Table responses.
import type { Meta, Source } from "./live";

export interface Column {
  name: string;
  type: string;
  format: string;
  description: string;
  priority: number;
}

export interface Row {
  uid: string;
  cells: (string | number | boolean | null)[];
  meta: Meta;
}

export interface TablePage {
  metadata: { resourceVersion: string; continue?: string };
  columnDefinitions?: Column[];
  rows: { cells: Row["cells"]; object: { metadata: Meta } }[] | null;
}

const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

// `onColumns` receives the column definitions. Rows keep only the metadata that lists need.
export function table(path: string, onColumns: (c: Column[]) => void, query = ""): Source<TablePage, Row> {
  return {
    path,
    query,
    accept: TABLE,
    uidOf: (row) => row.uid,
    itemsOf: (page) => {
      if (page.columnDefinitions?.length) onColumns(page.columnDefinitions);
      return (page.rows ?? []).map(({ cells, object }) => {
        const { name, namespace, uid, creationTimestamp, deletionTimestamp, labels, ownerReferences } = object.metadata;
        const meta = { name, namespace, uid, creationTimestamp, deletionTimestamp, labels, ownerReferences };
        return { uid: uid ?? `${namespace}/${name}`, cells, meta };
      });
    },
  };
}

// Every word must be somewhere in the row: its cells, namespace or labels ("app=web"). As in a label selector,
// "app!=web" matches the rows without that label.
export function matches(row: Row, words: string[]): boolean {
  if (!words.length) return true;
  const labels = Object.entries(row.meta.labels ?? {}).map(([k, v]) => `${k}=${v}`.toLowerCase());
  const text = [row.meta.namespace, ...row.cells, ...labels].join("\n").toLowerCase();
  return words.every((word) => (word.includes("!=") ? !labels.includes(word.replace("!=", "=")) : text.includes(word)));
}

export type Tone = "good" | "wait" | "bad" | "idle" | "";

const TONES: [Tone, RegExp][] = [
  ["bad", /error|errimage|fail|backoff|crash|invalid|notready|unknown|evicted|oomkilled|lost|warning|unschedulable|schedulingdisabled/i],
  ["wait", /pending|creating|terminating|init:|waiting|progress|released|unavailable|uninstalling/i],
  ["idle", /complete|succeeded|suspended|superseded|uninstalled|available$/i],
  ["good", /^(running|ready|active|bound|approved|deployed|normal|true)\b/i],
];

// Maps the value of a status column to a color.
export function toneOf(column: string, value: unknown): Tone {
  if (!/^(status|phase|type|available|conditions?)$/i.test(column)) return "";
  const text = String(value ?? "");
  if (/^type$/i.test(column) && !/^(normal|warning)$/i.test(text)) return "";
  return TONES.find(([, pattern]) => pattern.test(text))?.[0] ?? "";
}

// Preferred column widths in characters, based on the first rows.
export function widths(columns: Column[], rows: Row[]): number[] {
  const max = 44;
  return columns.map((c, i) => {
    // Ages grow while the list is shown, and "m" is wider than a digit.
    let wide = Math.max(c.name.length + 2, /^(Age|Duration)$/.test(c.name) ? 8 : 0);
    for (const row of rows.slice(0, 200)) wide = Math.max(wide, String(row.cells[i] ?? "").length);
    return Math.min(wide, max);
  });
}
