// History views: the author and field diff of each change, with undo actions.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import { authorOf, type Change, changeFeed, type Changes, keyOf } from "./change-feed";
import { Empty, Page, Search, State } from "./components";
import { Fields } from "./fields";
import { selectRevision } from "./history";
import { listOptions } from "./list-options";
import type { ObjectProps } from "./object-props";
import { type Data, usePoll } from "./poll";
import { linkToObject, namespace, now } from "./state";
import { StatusLine } from "./status-view";
import { age, clock } from "./text";
import { askToUndo } from "./undo";
import { refOf, titleOf } from "./writes";

const TONE = { created: "good", modified: "idle", deleted: "bad", kept: "idle" } as const;
const PAGE_SIZE = 50;
const POLL_INTERVAL_MS = 300;
const TYPING_PAUSE_MS = 200;

function Ago({ time }: { time: string }): JSX.Element {
  return <>, {age(time, now.value)} ago</>;
}

// `named` shows the name of the object.
function Entry({ change: c, named }: { change: Change; named: boolean }): JSX.Element {
  const title = titleOf(c.kind, c);
  const object = { resource: c.group ? `${c.plural}.${c.group}` : c.plural, name: c.name, namespace: c.namespace };
  const undo = () => askToUndo(`Undo this change to ${title}?`, { ...object, revision: c.revision - 1, keepLater: c.verb === "modified", onlyRecreate: c.verb === "deleted" });
  const restore = () => askToUndo(`Restore ${title} to its version of ${clock(c.time)}?`, { ...object, revision: c.revision });
  return (
    <article data-revision={c.revision}>
      <header>
        <time title={c.time}>{c.time ? clock(c.time) : "–"}</time>
        <State tone={TONE[c.verb]}>{c.verb === "kept" ? "last changed before the retained history" : c.verb}</State>
        {named && (
          <a href={linkToObject(c, c.namespace, c.name)}>
            {c.kind} <b>{c.name}</b>
            {c.namespace && " in " + c.namespace}
          </a>
        )}
        <span class="dim grow">
          by {authorOf(c)}
          {c.time && <Ago time={c.time} />}
        </span>
        {c.verb !== "kept" && (
          <button onClick={() => selectRevision(c)} title="View the cluster at this revision">
            View
          </button>
        )}
        {(c.verb === "modified" || c.verb === "deleted") && <button onClick={undo}>Undo this</button>}
        {(c.verb === "modified" || c.verb === "created") && <button onClick={restore}>Restore this version</button>}
      </header>
      <Fields fields={c.fields} />
    </article>
  );
}

interface Found extends Data<Changes> {
  older: () => void;
}

function useChanges(search: object): Found {
  const key = JSON.stringify(search);
  const feed = useMemo(() => changeFeed({ ...search, fields: true }, PAGE_SIZE), [key]);
  const data = usePoll(feed.read, POLL_INTERVAL_MS, key);
  return { ...data, older: () => (feed.grow(), data.refresh()) };
}

// `none` says that there is no change.
function Entries({ found, named, none }: { found: Found; named: boolean; none: string }): JSX.Element {
  const { changes, moreUntil, compacted = 0 } = found.value ?? {};
  const entries = useMemo(() => changes?.map((c) => <Entry key={keyOf(c)} change={c} named={named} />), [changes]);
  return (
    <div class="scroll" tabIndex={0}>
      <div class="changes">{entries}</div>
      {changes?.length === 0 && <Empty>{none}</Empty>}
      <p class="after dim">
        {moreUntil ? <button onClick={found.older}>Older changes</button> : compacted > 1 && `The history before revision ${compacted} is not available.`}
      </p>
    </div>
  );
}

export function ChangesOf({ kind, doc }: ObjectProps): JSX.Element {
  const found = useChanges({ ...refOf(kind, doc.metadata), controllers: true });
  useEffect(found.refresh, [doc.metadata.resourceVersion]);
  return (
    <>
      <StatusLine status={found.status} />
      <Entries found={found} named={false} none="No changes." />
    </>
  );
}

export function History(): JSX.Element {
  const controllers = useSignal(false);
  const { search, setSearch } = listOptions([]);
  const words = useSignal(search);
  useEffect(() => {
    const timer = setTimeout(() => (words.value = search), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [search]);
  const found = useChanges({ namespace: namespace.value, words: words.value, controllers: controllers.value });
  const place = namespace.value ? "namespace " + namespace.value : "all namespaces";
  return (
    <Page
      title="History"
      note={place}
      status={found.status}
      tools={
        <>
          <Search value={search} set={setSearch} />
          <label class="switch">
            <input type="checkbox" checked={controllers.value} onChange={() => (controllers.value = !controllers.value)} />
            Include controllers
          </label>
        </>
      }
    >
      <Entries found={found} named none={`No ${words.value ? "matching " : ""}changes${controllers.value ? "" : " by users"} in ${place}.`} />
    </Page>
  );
}
