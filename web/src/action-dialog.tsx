// Previews an action on each of its objects, carries out what it has shown, and reports each result.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useLayoutEffect, useMemo } from "preact/hooks";
import { callDashboard, hasStatus } from "./api";
import { Confirm } from "./components";
import { type Field, Fields } from "./fields";
import type { Kind } from "./kinds";
import type { Meta } from "./live";
import { useRead } from "./poll";
import { notify } from "./state";
import { StatusLine } from "./status-view";
import { pluralTitle } from "./text";
import { failureText, isUnanswered, refOf, showDialog, titleOf, Warnings } from "./writes";

export const ACTIONS = {
  scale: { button: "Scale", done: "scaled", effect: "" },
  restart: { button: "Restart", done: "restarted", effect: "The pods are replaced as the update strategy says." },
  undo: { button: "Roll back", done: "rolled back", effect: "The pod template of the previous revision is restored. The number of replicas stays." },
  cordon: { button: "Cordon", done: "cordoned", effect: "No new pods are scheduled there. Running pods stay." },
  uncordon: { button: "Uncordon", done: "uncordoned", effect: "New pods can be scheduled there again." },
  delete: { button: "Delete", done: "deleted", effect: "Dependent objects are also deleted. Undo can restore volume data only from local and retained volumes." },
};
export type Action = keyof typeof ACTIONS;

const DELETED_CONTENTS: Record<string, string> = {
  "/namespaces": "Deleting a namespace deletes everything in it.",
  "apiextensions.k8s.io/customresourcedefinitions": "Deleting a definition deletes all objects of its kind, in all namespaces.",
};
const PARALLEL_REQUESTS = 4;

interface Request {
  action: Action;
  kind: Kind;
  targets: Meta[];
  succeeded?: () => void;
}

// The answer to a dry run or a write, from src/features/dashboard/object_actions.cpp.
interface Report {
  plan: string;
  note: string;
  replicas?: number; // before scaling
  fields: Field[];
  warnings: string[];
}

// A string says why the action was refused or has failed.
type Answers = Map<Meta, Report | string>;

const reportIn = (answers: Answers | undefined, target: Meta) => {
  const answer = answers?.get(target);
  return typeof answer === "object" ? answer : undefined;
};

// Starts no further request once `abort` has fired.
async function askEach(targets: Meta[], abort: AbortSignal, ask: (target: Meta) => Promise<Report | string>): Promise<Answers> {
  const answers: Answers = new Map();
  let next = 0;
  const work = async () => {
    while (next < targets.length && !abort.aborted) {
      const target = targets[next++]!;
      answers.set(target, await ask(target));
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, work));
  return answers;
}

function subjectOf({ kind, targets }: Request): string {
  if (targets.length === 1) return titleOf(kind.kind, targets[0]!);
  const namespaces = [...new Set(targets.map((t) => t.namespace))];
  const place = namespaces.length > 1 ? ` in ${namespaces.length} namespaces` : namespaces[0] ? " in " + namespaces[0] : "";
  return `${targets.length} ${pluralTitle(kind)}${place}`;
}

// `result` is that of the last attempt. After a failure, `preview` is about the next one.
function Target(props: { target: Meta; done: string; replicas: string; preview?: Report | string; result?: Report | string }): JSX.Element {
  const { target, preview, result } = props;
  const report = [result, preview].find((answer) => typeof answer === "object");
  const refusal = typeof result === "object" ? undefined : [result, preview].find((answer) => typeof answer === "string");
  const done = typeof result === "object";
  const parts = [done && props.done, !done && report?.replicas !== undefined && `${report.replicas} → ${props.replicas || "?"}`, report?.note].filter(Boolean);
  return (
    <>
      <p>
        {target.namespace && target.namespace + "/"}
        {target.name}
        {refusal && <span class="refused">: {refusal}</span>}
        {parts.length > 0 && (refusal ? ". The new preview: " : ": ") + parts.join("; ")}
      </p>
      <Warnings of={report?.warnings} />
      {!!report?.fields.length && <Fields fields={report.fields} />}
    </>
  );
}

function ActionDialog({ request, close }: { request: Request; close: () => void }): JSX.Element {
  const { action, kind, targets } = request;
  const { button, done, effect } = ACTIONS[action];
  const results = useSignal<Answers>(new Map());
  const attempts = useSignal(0);
  const typed = useSignal<string | null>(null);
  const closed = useMemo(() => new AbortController(), []);
  useLayoutEffect(() => () => closed.abort(), []);

  const act = (target: Meta, more: object) => callDashboard<Report>("act", { ...refOf(kind, target), uid: target.uid, action, ...more });
  const remaining = targets.filter((target) => !reportIn(results.value, target));
  const isCount = (text: string | null) => /^\d{1,9}$/.test(text ?? "");
  const wanted = isCount(typed.value) ? { replicas: Number(typed.value) } : {}; // without a number, the dry run keeps the current one
  const dryRun = (target: Meta) =>
    act(target, wanted).catch((e: unknown) => {
      if (isUnanswered(e) || hasStatus(e, 401)) throw e; // useRead() tries again
      return failureText(e, true);
    });
  const previews = useRead((abort) => askEach(remaining, abort, dryRun), JSON.stringify([attempts.value, wanted]));
  const allowed = remaining.filter((target) => reportIn(previews.value, target));
  const sizes = [...new Set(allowed.map((target) => reportIn(previews.value, target)!.replicas))];
  const replicas = typed.value ?? (sizes.length === 1 ? String(sizes[0]) : "");
  const complete = action !== "scale" || isCount(replicas);

  const run = async () => {
    const more = action === "scale" ? { replicas: Number(replicas) } : {};
    const write = (target: Meta) => act(target, { ...more, plan: reportIn(previews.value, target)!.plan }).catch((e: unknown) => failureText(e, false));
    const answers = await askEach(allowed, closed.signal, write);
    results.value = new Map([...results.value, ...answers]);
    const reports = targets.flatMap((target) => reportIn(results.value, target) ?? []);
    if (reports.length < targets.length) {
      typed.value = replicas;
      attempts.value++;
      const cancelled = closed.signal.aborted;
      if (targets.length === 1) throw new Error(cancelled ? (answers.get(targets[0]!) as string) : `${button} failed.`);
      throw new Error(`${targets.length - reports.length} of ${targets.length} failed${cancelled ? " or were cancelled" : ""}.`);
    }
    const notes = new Set(reports.flatMap((report) => [report.note, ...report.warnings]).filter(Boolean));
    notify(`${subjectOf(request)} ${targets.length === 1 ? "was" : "were"} ${done}${notes.size ? ` (${[...notes].join("; ")})` : ""}.`);
    request.succeeded?.();
  };

  const ready = previews.status.state === "live" && allowed.length > 0 && complete;
  return (
    <Confirm title={`${button} ${subjectOf(request)}?`} action={button} danger={action === "delete"} disabled={!ready} close={close} run={run}>
      {action === "scale" ? (
        <label class="field">
          Replicas
          <input type="number" min={0} required value={replicas} onInput={(e) => (typed.value = e.currentTarget.value)} />
        </label>
      ) : (
        <p>
          {action === "delete" && DELETED_CONTENTS[`${kind.group}/${kind.plural}`]} {effect}
        </p>
      )}
      <div class="plan targets" role="group" aria-label="Objects" tabIndex={0}>
        {targets.map((target) => (
          <Target key={target.uid} target={target} done={done} replicas={replicas} preview={previews.value?.get(target)} result={results.value.get(target)} />
        ))}
      </div>
      <StatusLine status={previews.status} />
    </Confirm>
  );
}

// The dialog acts on the objects that it lists, even if the selection changes or others take their names.
export function askToAct(request: Request): void {
  showDialog((close) => <ActionDialog request={request} close={close} />);
}
