// Which views, resource types and objects match the text of the global search, best first.
import type { Kind } from "./kinds";
import type { Listing } from "./search-index";

export interface Match<T> {
  target: T;
  rank: number; // lower is better
}

// Objects that controllers name after another object, which is usually the wanted one.
const DERIVED = ["Event", "PodMetrics", "NodeMetrics", "Endpoints", "EndpointSlice", "Lease", "ControllerRevision", "ReplicaSet", "CSINode"];
const DERIVED_RANK = 1e6;

// A word must be a part of `name`, or one of `keywords`. Earlier parts rank first, and then shorter names.
export function rankOf(name: string, keywords: string[], words: string[]): number {
  const text = name.toLowerCase();
  const places = words.map((word) => text.indexOf(word));
  if (words.some((word, i) => places[i]! < 0 && !keywords.includes(word))) return Infinity;
  const first = Math.min(300, ...places.filter((at) => at >= 0));
  return first * 300 + text.length;
}

export function namesOfKind(kind: Kind): string[] {
  return [kind.kind.toLowerCase(), kind.plural, ...kind.short];
}

// A word may also be the object's namespace or a name of its kind, as in "secret shop db".
export function matchingObjects(listings: Listing[], words: string[]): Match<{ kind: Kind; name: string; namespace?: string }>[] {
  return listings.flatMap(({ kind, objects }) => {
    const keywords = ["", ...namesOfKind(kind)];
    const penalty = DERIVED.includes(kind.kind) ? DERIVED_RANK : 0;
    return objects.flatMap(({ name, namespace }) => {
      keywords[0] = namespace ?? "";
      const rank = rankOf(name, keywords, words) + penalty;
      return rank < Infinity ? { target: { kind, name, namespace }, rank } : [];
    });
  });
}
