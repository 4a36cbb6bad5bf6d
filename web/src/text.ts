// Pure formatting and parsing functions.

const UNITS: [number, string][] = [
  [86400, "d"],
  [3600, "h"],
  [60, "m"],
  [1, "s"],
];

// Formats an age like kubectl: "3d4h", "12m" or "8s".
export function age(since: string | undefined, now: number): string {
  if (!since) return "";
  let seconds = Math.max(0, Math.floor((now - Date.parse(since)) / 1000));
  for (let i = 0; i < UNITS.length; i++) {
    const [size, unit] = UNITS[i]!;
    if (seconds < size) continue;
    const count = Math.floor(seconds / size);
    seconds -= count * size;
    const next = UNITS[i + 1];
    const rest = next && count < 10 ? Math.floor(seconds / next[0]) : 0;
    return count + unit + (rest ? rest + next![1] : "");
  }
  return "0s";
}

// Parses a Kubernetes quantity such as "250m", "1.5Gi" or "2e3".
export function parseQuantity(text: string): number | undefined {
  const match = /^([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)([num]|[kKMGTPE]i?|)$/.exec(text);
  if (!match) return undefined;
  const powers: Record<string, number> = { n: 1e-9, u: 1e-6, m: 1e-3, "": 1, k: 1e3, K: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15, E: 1e18 };
  const suffix = match[2]!;
  const factor = suffix.endsWith("i") ? 1024 ** ("KMGTPE".indexOf(suffix[0]!.toUpperCase()) + 1) : powers[suffix];
  return Number(match[1]) * (factor ?? 1);
}

// The same, with 0 for a missing or invalid quantity.
export function quantity(text: string | number | undefined): number {
  return parseQuantity(String(text)) ?? 0;
}

// Formats a count with a regular noun: "1 pod", "2 pods".
export function countOf(n: number, noun: string): string {
  return `${n} ${noun}${n === 1 ? "" : "s"}`;
}

// A resource's plural name with the capitalization of its kind, such as "NetworkPolicies".
export function pluralTitle({ kind, plural }: { kind: string; plural: string }): string {
  let shared = 0;
  while (shared < kind.length && kind[shared]!.toLowerCase() === plural[shared]) shared++;
  return shared ? kind.slice(0, shared) + plural.slice(shared) : kind;
}

export function bytes(n: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let i = 0;
  while (n >= 1024 && i < units.length - 1) {
    n /= 1024;
    i++;
  }
  return (n >= 100 || i === 0 ? Math.round(n) : n.toFixed(1)) + " " + units[i];
}

export function cores(n: number): string {
  return n >= 10 ? String(Math.round(n)) : n.toFixed(n >= 1 ? 1 : 2);
}

// The local time of day. Formatting by locale would delay the first view, because it loads the locale's data.
export function clock(time: string | number): string {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map((part) => String(part).padStart(2, "0")).join(":");
}

export function short(text: string, max: number): string {
  return text.length > max ? text.slice(0, max - 1) + "…" : text;
}

// Removes the dash-separated prefix that all names share. A number alone would not read as a name.
export function tails(names: string[]): string[] {
  const words = names.map((name) => name.split("-"));
  let same = 0;
  while (names.length > 1 && words.every((w) => same < w.length - 1 && w[same] === words[0]![same])) same++;
  if (same && words.some((w) => /^\d{1,4}$/.test(w.slice(same).join("-")))) same--;
  return words.map((w) => w.slice(same).join("-"));
}

// Decodes a value of a Secret as UTF-8, or gives the size of other data.
export function fromBase64(value: string): string {
  const data = Uint8Array.from(atob(value), (c) => c.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(data);
  } catch {
    return `(${countOf(data.length, "byte")} of binary data)`;
  }
}
