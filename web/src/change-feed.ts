// Keeps the newest changes of a search up to date. `skiff open` filters them before it cuts them into pages.
import { callDashboard } from "./api";
import type { Field } from "./fields";
import type { Read } from "./poll";

export interface Change {
  revision: number;
  time: string;
  author: string;
  verb: "created" | "modified" | "deleted" | "kept";
  group: string;
  plural: string;
  kind: string;
  namespace: string;
  name: string;
  fields: Field[];
}

export interface Changes {
  changes: Change[]; // newest first
  revision: number;
  compacted: number;
  moreUntil: number; // the revision with which the next page begins, or 0 if there is none
}

export interface ChangeFeed {
  read: Read<Changes>; // asks only for what it lacks
  grow: () => void; // makes the next read add a page of older changes
}

// `search` has the parameters of the call "history"; see src/features/dashboard/change_calls.cpp.
export function changeFeed(search: object, pageSize: number): ChangeFeed {
  let known: Changes | undefined;
  let wanted = pageSize;
  const read = async (abort: AbortSignal) => {
    const ask = (range: object) => callDashboard<Changes>("history", { ...search, limit: pageSize, ...range }, abort);
    let found = await ask({ after: known?.revision });
    if (known && found.revision < known.revision) found = await ask({}); // the cluster was restored from a backup
    else if (known && !found.moreUntil) found = joined(found, known, wanted);
    while (found.moreUntil && found.changes.length < wanted) {
      const older = await ask({ until: found.moreUntil, limit: wanted - found.changes.length });
      found = { ...found, changes: [...found.changes, ...older.changes], moreUntil: older.moreUntil };
    }
    return (known = found);
  };
  return { read, grow: () => (wanted += pageSize) };
}

// What no longer fits moves to the next page. Unchanged lists keep their identity, which spares rendering them.
function joined(fresh: Changes, known: Changes, wanted: number): Changes {
  if (!fresh.changes.length && fresh.compacted === known.compacted) return { ...known, revision: fresh.revision };
  const all = [...fresh.changes, ...known.changes.filter((c) => c.revision > fresh.compacted || c.verb === "kept")];
  const cut = all[wanted]?.revision ?? 0;
  const moreUntil = cut || known.moreUntil;
  return { ...fresh, changes: all.filter((c) => c.revision > cut), moreUntil: moreUntil > fresh.compacted ? moreUntil : 0 };
}

export function authorOf(c: Change): string {
  return c.author.replace(/^system:serviceaccount:kube-system:/, "").replace(/^system:/, "") || "unknown";
}

export function keyOf(c: Change): string {
  return [c.revision, c.group, c.plural, c.namespace, c.name].join("/");
}
