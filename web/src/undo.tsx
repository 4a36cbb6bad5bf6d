// The dialog for `skiff undo`. It makes the changes of its preview, or none.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { callDashboard } from "./api";
import { Confirm } from "./components";
import { useRead } from "./poll";
import { notify, viewRevision } from "./state";
import { StatusLine } from "./status-view";
import { countOf } from "./text";
import { failureText, showDialog } from "./writes";

interface UndoRequest {
  resource?: string; // such as "deployments.apps"; omit for the whole namespace
  name?: string;
  namespace: string;
  revision: number; // the last one to keep
  keepLater?: boolean; // reverts only the object's change that follows `revision`
  onlyRecreate?: boolean; // is refused if an object has the name
}

interface Preview {
  text: string;
  changes: number;
  deletions: string[];
  refusals: string[];
  plan: string; // identifies the changes; "" if they cannot all be made
}

function introOf({ plan, changes }: Preview): string {
  if (!plan) return "Not everything can be restored. The command skiff undo can restore the rest.";
  return changes ? `${countOf(changes, "object")} will be changed:` : "There is nothing to undo.";
}

function Undo({ title, request, close }: { title: string; request: UndoRequest; close: () => void }): JSX.Element {
  const attempts = useSignal(0);
  const { value: preview, status } = useRead((abort) => callDashboard<Preview>("undo", { ...request, dryRun: true }, abort), String(attempts.value));
  const run = async () => {
    const done = await callDashboard<Preview>("undo", { ...request, plan: preview!.plan }).catch((e: unknown) => {
      attempts.value++;
      throw new Error(failureText(e, false));
    });
    viewRevision.value = 0;
    notify(done.changes ? "Undone. You can revert this from the history." : "No changes were needed.");
  };
  return (
    <Confirm title={title} action="Undo" danger={!!preview?.deletions.length} disabled={status.state !== "live" || !preview?.plan} close={close} run={run}>
      <StatusLine status={status} failure="Cannot undo" />
      {preview && (
        <>
          {preview.deletions.length > 0 && (
            <p class="warning-message deletions" tabIndex={0}>
              <b>This deletes {countOf(preview.deletions.length, "object")}:</b> {preview.deletions.join(", ")}
            </p>
          )}
          <p>{introOf(preview)}</p>
          <pre class="plan" tabIndex={0}>
            {preview.text.replaceAll(" (dry run)", "")}
          </pre>
          {preview.refusals.map((refusal) => (
            <p class="error-message" key={refusal}>
              {refusal}
            </p>
          ))}
        </>
      )}
    </Confirm>
  );
}

export function askToUndo(title: string, request: UndoRequest): void {
  showDialog((close) => <Undo title={title} request={request} close={close} />);
}
