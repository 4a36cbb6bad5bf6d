// History views: the author and field diff of each change, with undo actions.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import { findKind, type Kind } from "./kinds";
import type { ObjectProps } from "./object-props";
import { Empty, Page, State } from "./components";
import { authorOf, isUserChange, type Change, type ChangeLog, fetchChangedFields, recent, selectRevision, Undo } from "./history";
import { linkToObject, namespace, now } from "./state";
import { age, clock, countOf, short } from "./text";

const TONE = { created: "good", modified: "idle", deleted: "bad", kept: "idle" } as const;
const FIELDS = 12;

function resourceName(c: { group: string; plural: string }): string {
  return c.group ? `${c.plural}.${c.group}` : c.plural;
}

function Fields({ change }: { change: Change }): JSX.Element {
  const all = useSignal(false);
  const fields = change.verb === "deleted" ? [] : (change.fields ?? []);
  const shown = all.value ? fields : fields.slice(0, FIELDS);
  return (
    <ul class="fields">
      {shown.map((d) => (
        <li key={d.path}>
          <code>{d.path}</code>
          {d.before !== undefined && <del>{short(d.before)}</del>}
          {d.after !== undefined && <ins>{short(d.after)}</ins>}
        </li>
      ))}
      {fields.length > shown.length && (
        <li>
          <button onClick={() => (all.value = true)}>{countOf(fields.length - shown.length, "more field")}</button>
        </li>
      )}
    </ul>
  );
}

interface Undoing {
  change: Change;
  revision: number;
}

// `noise` includes status-only changes. `named` shows the name of each object.
function Changes({ changeLog, noise, named }: { changeLog: ChangeLog; noise: boolean; named: boolean }): JSX.Element {
  const undoing = useSignal<Undoing | null>(null);
  const changes = useMemo(
    () => [...changeLog.changes].reverse().filter((c) => noise || c.verb !== "modified" || c.fields?.length),
    [changeLog, noise],
  );
  const close = () => (undoing.value = null);
  const pendingUndo = undoing.value;
  return (
    <div class="changes">
      {changes.map((c) => (
        <article key={c.revision + c.resource + c.name}>
          <header>
            <time title={c.time}>{c.time ? clock(c.time) : "–"}</time>
            <State tone={TONE[c.verb]}>{c.verb}</State>
            {named && (
              <a href={linkToObject(c, c.namespace, c.name)}>
                {findKind(c.group, c.resource)?.kind} <b>{c.name}</b>
              </a>
            )}
            <span class="dim grow">
              by {authorOf(c)}
              {c.time && `, ${age(c.time, now.value)} ago`}
            </span>
            <button onClick={() => selectRevision(c)} title="View the cluster at this revision">
              View
            </button>
            {c.verb !== "created" && (
              <button onClick={() => (undoing.value = { change: c, revision: c.revision - 1 })}>Undo this</button>
            )}
            {c.verb !== "deleted" && (
              <button onClick={() => (undoing.value = { change: c, revision: c.revision })}>Restore this version</button>
            )}
          </header>
          <Fields change={c} />
        </article>
      ))}
      {!changes.length && <Empty>No changes since revision {changeLog.compacted}, the oldest retained revision.</Empty>}
      {pendingUndo && (
        <Undo
          resource={resourceName(pendingUndo.change)}
          name={pendingUndo.change.name}
          namespace={pendingUndo.change.namespace}
          revision={pendingUndo.revision}
          close={close}
        />
      )}
    </div>
  );
}

// Reloads the history whenever the query or `refreshKey` changes.
function useHistory(query: Record<string, string>, refreshKey: unknown): { changeLog: ChangeLog | null; error: string } {
  const changeLog = useSignal<ChangeLog | null>(null);
  const error = useSignal("");
  useEffect(() => {
    let wanted = true;
    fetchChangedFields(query).then(
      (found) => wanted && ((changeLog.value = found), (error.value = "")),
      (e: Error) => wanted && (error.value = e.message),
    );
    return () => (wanted = false) as unknown as void;
  }, [JSON.stringify(query), refreshKey]);
  return { changeLog: changeLog.value, error: error.value };
}

function queryFor(kind: Kind, ns: string | undefined, name: string): Record<string, string> {
  const query = { group: kind.group, version: kind.version, resource: kind.plural, name, limit: "200" };
  return ns ? { ...query, namespace: ns } : query;
}

export function ChangesOf({ kind, doc }: ObjectProps): JSX.Element {
  const { name, namespace: ns, resourceVersion } = doc.metadata;
  const { changeLog, error } = useHistory(queryFor(kind, ns, name), resourceVersion);
  return (
    <div class="scroll" tabIndex={0}>
      {changeLog ? <Changes changeLog={changeLog} noise={false} named={false} /> : <Empty>{error || "Loading…"}</Empty>}
    </div>
  );
}

export function History(): JSX.Element {
  const includeControllers = useSignal(false);
  const query: Record<string, string> = { limit: "400" };
  if (namespace.value) query.namespace = namespace.value;
  const { changeLog, error } = useHistory(query, recent.value.at(-1)?.revision);
  const shown = useMemo(
    () => changeLog && { ...changeLog, changes: changeLog.changes.filter((c) => includeControllers.value || isUserChange(c)) },
    [changeLog, includeControllers.value],
  );
  return (
    <Page
      title="History"
      note={changeLog ? `revision ${changeLog.revision}` : ""}
      tools={
        <label class="switch">
          <input type="checkbox" checked={includeControllers.value} onChange={() => (includeControllers.value = !includeControllers.value)} />
          Include controllers
        </label>
      }
    >
      <div class="scroll" tabIndex={0}>
        {shown ? <Changes changeLog={shown} noise={false} named /> : <Empty>{error || "Loading…"}</Empty>}
      </div>
    </Page>
  );
}
