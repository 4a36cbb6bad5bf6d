// Orders the rows of a table by the values that its cells stand for. The server sends most cells as text.
import type { Meta } from "./live";
import type { Column, Row } from "./table";
import { parseQuantity } from "./text";

export interface Order {
  column: number; // -1: namespace and name
  down: boolean;
}

// Compared element by element.
type Key = (number | string)[];
type Reader = (text: string) => Key | undefined;

const SECONDS: Record<string, number> = { y: 365 * 86400, d: 86400, h: 3600, m: 60, s: 1, ms: 1e-3 };

// "1.5", "-2", "500Mi", "1.5 GiB", "80%"
function readQuantity(text: string): Key | undefined {
  const value = parseQuantity(text.replace(/(?<=\d) ?([kKMGTPE]i?)?B$|%$/, "$1"));
  return value === undefined ? undefined : [value];
}

// "3d4h", "90s", "5m ago"
function readDuration(text: string): Key | undefined {
  if (!/^(\d+(\.\d+)?(ms|[ydhms]))+( ago)?$/.test(text)) return undefined;
  return [[...text.matchAll(/([\d.]+)(ms|[ydhms])/g)].reduce((sum, [, count, unit]) => sum + Number(count) * SECONDS[unit!]!, 0)];
}

// "2/3". Nothing is missing from "0/0".
function readRatio(text: string): Key | undefined {
  const [part, whole] = /^(\d+)\/(\d+)$/.exec(text)?.slice(1).map(Number) ?? [];
  return whole === undefined ? undefined : [whole ? part! / whole : 1, whole];
}

function readTime(text: string): Key | undefined {
  const time = /^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(text) : NaN;
  return Number.isNaN(time) ? undefined : [time];
}

// The first address of a list, with any prefix length or port. IPv4 comes before IPv6.
function readAddress(text: string): Key | undefined {
  const v4 = /^(\d+)\.(\d+)\.(\d+)\.(\d+)(?:[/:](\d+))?(?:$|[, ])/.exec(text);
  if (v4) return [4, ...v4.slice(1).map((part) => Number(part ?? 0))];
  const [, address, suffix] = /^\[?([\da-f]*:[\da-f]*:[\da-f:]*)(?:(?:\/|\]:)(\d+))?(?:$|[, ])/i.exec(text) ?? [];
  if (!address) return undefined;
  const [head = [], tail = []] = address.split("::").map((half) => (half ? half.split(":").map((group) => parseInt(group, 16)) : []));
  return [6, ...head, ...Array<number>(Math.max(0, 8 - head.length - tail.length)).fill(0), ...tail, Number(suffix ?? 0)];
}

const READERS: Reader[] = [readQuantity, readDuration, readRatio, readTime, readAddress];
const ABSENT = /^(<\w+>|None)?$/;

// Text in which "web-9" comes before "web-10".
function natural(text: string): string {
  return text.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(20, "0"));
}

// One key for each row, or undefined for an empty cell. "5m" is a quantity beside "2", and a duration beside "2h",
// so the reader that understands most of a column reads all of it.
function keysOf(rows: Row[], column: Column, at: number): (Key | undefined)[] {
  if (column.name === "Age") return rows.map((row) => [-Date.parse(row.meta.creationTimestamp) || 0]);
  // Without a remark, as in "9 (5m ago)".
  const texts = rows.map((row) => String(row.cells[at] ?? "").replace(/ \(.*\)$/, ""));
  const present = [...new Set(texts)].filter((text) => !ABSENT.test(text));
  const isText = column.format === "name" || /version/i.test(column.name);
  const counts = READERS.map((read) => (isText ? 0 : present.filter(read).length));
  const most = Math.max(...counts);
  const read = most ? READERS[counts.indexOf(most)] : undefined;
  const keys = new Map(present.map((text): [string, Key] => [text, read?.(text) ?? [Infinity, natural(text)]]));
  return texts.map((text) => keys.get(text));
}

function compare(a: Key, b: Key): number {
  const at = a.findIndex((part, i) => part !== b[i]);
  return at < 0 ? 0 : a[at]! < b[at]! ? -1 : 1;
}

// A list is sorted again after each change, in which most rows stay the same.
const nameKeys = new WeakMap<Meta, string>();

function nameKey(meta: Meta): string {
  let key = nameKeys.get(meta);
  if (key === undefined) nameKeys.set(meta, (key = natural(`${meta.namespace ?? ""} ${meta.name}`)));
  return key;
}

// Empty cells come last in both directions, and equal cells are ordered by namespace and name.
export function sorted(rows: Row[], order: Order, columns: Column[]): Row[] {
  const column = columns[order.column];
  const keys = column ? keysOf(rows, column, order.column) : [];
  const sign = order.down ? -1 : 1;
  return rows
    .map((row, i) => ({ row, key: keys[i], name: nameKey(row.meta) }))
    .sort((a, b) => {
      const byName = a.name < b.name ? -1 : Number(a.name > b.name);
      if (!column) return sign * byName;
      return (a.key && b.key ? sign * compare(a.key, b.key) : Number(!a.key) - Number(!b.key)) || byName;
    })
    .map(({ row }) => row);
}
