// YAML editor. `skiff open` carries the edit onto the latest version, and writes only what its dry run has shown.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { isMap, isScalar, parse, parseDocument } from "yaml";
import { ApiError, callDashboard, hasStatus, request } from "./api";
import { Code, Diff, SideBySide } from "./code";
import { draftAt, setDraft, useDraft } from "./drafts";
import { pathOf } from "./kinds";
import { continueAsNewObject } from "./new-object";
import type { ObjectProps } from "./object-props";
import { useRead } from "./poll";
import { isHistorical, linkToObject, notify, revisionQuery, viewRevision } from "./state";
import { StatusLine } from "./status-view";
import { failureText, refOf, titleOf, Warnings } from "./writes";
import { duplicateFields, type Problem, problemsOf, problemText } from "./yaml-problems";

// From src/features/dashboard/object_edit.cpp, which describes the fields.
interface Review {
  outcome: "preview" | "written" | "conflict" | "replaced";
  latest: string;
  mine: string;
  theirs: string;
  conflicts: string[];
  warnings: string[];
  plan: string;
}

// The rest keeps the server's formatting, so that a diff with another version shows only changes.
function withoutManagedFields(text: string): string {
  const metadata = parseDocument(text).get("metadata");
  const keys = isMap(metadata) ? metadata.items.map(({ key }) => key).filter(isScalar) : [];
  const at = keys.findIndex((key) => key.value === "managedFields");
  const [from, to] = [keys[at]?.range?.[0], keys[at + 1]?.range?.[0]];
  return from && to ? text.slice(0, from) + text.slice(to) : text;
}

async function readYaml(path: string, abort: AbortSignal): Promise<string> {
  try {
    return withoutManagedFields(await (await request(path, { accept: "application/yaml", signal: abort })).text());
  } catch (e) {
    if (!(e instanceof ApiError) || !/^kind: Status$/m.test(e.message)) throw e;
    throw new ApiError(e.status, parse(e.message).message);
  }
}

interface ConflictProps {
  title: string;
  review: Review;
  rebase: (text: string) => void; // makes `text` an edit of the latest version
  proceed: () => void;
  back: () => void;
}

function Conflict({ title, review, rebase, proceed, back }: ConflictProps): JSX.Element {
  const mine = useSignal(review.mine);
  const choose = (text: string) => (rebase(text), proceed());
  return (
    <>
      <div class="bar">
        <span class="grow" role="alert">
          {review.outcome === "replaced"
            ? `${title} was deleted, and another object has taken its name.`
            : `Someone else has also changed ${review.conflicts.join(", ")}. Both sides have all other changes.`}
        </span>
        <button onClick={back}>Continue editing</button>
        <button onClick={() => choose(review.theirs)}>Keep theirs</button>
        <button onClick={() => choose(mine.value)}>Keep mine</button>
      </div>
      <div class="conflict-titles">
        <b>With their version</b>
        <b>With mine (editable)</b>
      </div>
      <SideBySide left={review.theirs} right={review.mine} onRight={(text) => rebase((mine.value = text))} />
    </>
  );
}

function ObjectEditor({ kind, doc }: ObjectProps): JSX.Element {
  const { name, namespace, resourceVersion } = doc.metadata;
  const title = titleOf(kind.kind, doc.metadata);
  const link = linkToObject(kind, namespace, name, "yaml");
  const path = `${pathOf(kind, namespace, name)}?${revisionQuery(viewRevision.value)}`;
  const stored = useRead((abort) => readYaml(path, abort), path);
  useEffect(stored.refresh, [resourceVersion]);
  const draft = useDraft(isHistorical.value ? "" : link);
  const review = useSignal<Review | null>(null);
  const problems = useSignal<Problem[]>([]);
  const outdated = useSignal(false); // the review has replaced one that the user had accepted
  const deleted = useSignal(false);
  const busy = useSignal(false);

  const keep = (base: string, text: string) => {
    setDraft(link, { title, base, text });
    problems.value = [];
  };
  // Without the plan of a review, this is a dry run.
  const submit = async (plan = "") => {
    const sent = draftAt(link);
    if (busy.value) return;
    if (!plan) review.value = null;
    problems.value = sent ? duplicateFields(sent.text) : [];
    if (!sent || problems.value.length) return;
    busy.value = true;
    deleted.value = false;
    try {
      const answer = await callDashboard<Review>("edit", { ...refOf(kind, doc.metadata), base: sent.base, text: sent.text, plan });
      outdated.value = plan !== "";
      review.value = answer.outcome === "written" ? null : answer;
      if (answer.outcome === "written") {
        if (draftAt(link) === sent) setDraft(link, null);
        stored.refresh();
        notify(`${title} was updated.`);
      }
    } catch (e) {
      review.value = null;
      deleted.value = hasStatus(e, 404);
      problems.value = deleted.value ? [{ text: `${title} no longer exists. Your text is kept.` }] : problemsOf(failureText(e, !plan), sent.text);
    }
    busy.value = false;
  };
  const back = () => (review.value = null);

  const shown = isHistorical.value ? null : review.value;
  const text = draft?.text ?? stored.value;
  const previewing = shown?.outcome === "preview";
  const unchanged = shown?.latest === shown?.mine;
  return (
    <div class="editor" data-state={stored.status.state}>
      {!shown && (
        <div class="bar">
          <span class="dim grow">{isHistorical.value ? "Earlier revision (read-only)." : draft ? "Unapplied changes." : "You can review your changes before applying them."}</span>
          {draft && deleted.value && <button onClick={() => (continueAsNewObject(draft.text), keep("", ""))}>Continue as a new object</button>}
          {draft && <button onClick={() => keep("", "")}>Discard</button>}
          {!isHistorical.value && (
            <button class="primary" disabled={!draft} aria-busy={busy.value} onClick={(e) => e.detail < 2 && submit()}>
              Review
            </button>
          )}
        </div>
      )}
      {previewing && (
        <div class="bar">
          <span class="dim grow">{unchanged ? `Your edit does not change ${title}.` : `Result of a server-side dry run on the latest version of ${title}.`}</span>
          <button disabled={busy.value} onClick={back}>
            Continue editing
          </button>
          <button class="primary" disabled={unchanged} aria-busy={busy.value} onClick={(e) => e.detail < 2 && submit(shown.plan)}>
            Apply
          </button>
        </div>
      )}
      <StatusLine status={stored.status} />
      {previewing && outdated.value && (
        <p class="warning-message" role="alert">
          Nothing was applied, because the object has changed since your review. This is the new result.
        </p>
      )}
      <Warnings of={shown?.warnings} />
      {problems.value.length > 0 && (
        <p class="error-message problems" role="alert" tabIndex={0}>
          {problems.value.map(problemText).join("\n")}
        </p>
      )}
      {previewing && <Diff before={shown.latest} after={shown.mine} />}
      {shown && !previewing && <Conflict title={title} review={shown} rebase={(mine) => keep(shown.latest, mine)} proceed={submit} back={back} />}
      {text !== undefined && (
        <Code
          key={viewRevision.value}
          text={text}
          readOnly={isHistorical.value || busy.value}
          hidden={!!shown}
          problems={draft ? problems.value : []}
          onText={(edited) => keep(draft?.base ?? text, edited)}
        />
      )}
    </div>
  );
}

// The YAML of a Secret has its values, so it is loaded only on request.
export default function Editor(shown: ObjectProps): JSX.Element {
  const revealed = useSignal(false);
  if (revealed.value || shown.kind.group !== "" || shown.kind.plural !== "secrets") return <ObjectEditor {...shown} />;
  return (
    <div class="editor">
      <div class="bar">
        <span class="dim grow">The YAML contains the values of this Secret.</span>
        <button onClick={() => (revealed.value = true)}>Show</button>
      </div>
    </div>
  );
}
