// The buttons for actions on one object or on the selected rows.
import type { JSX } from "preact";
import { type Action, ACTIONS, askToAct } from "./action-dialog";
import type { Kind } from "./kinds";
import type { Meta } from "./live";

export interface ActionsProps {
  kind: Kind;
  targets: Meta[];
  spec?: { unschedulable?: boolean }; // of a single target, if it is known
  deleted: () => void;
}

export function Actions({ kind, targets, spec, deleted }: ActionsProps): JSX.Element {
  const apps = kind.group === "apps" && ["deployments", "statefulsets", "daemonsets"].includes(kind.plural);
  const node = kind.group === "" && kind.plural === "nodes";
  const button = (action: Action) => <button onClick={() => askToAct({ action, kind, targets })}>{ACTIONS[action].button}</button>;
  return (
    <>
      {kind.subresources.includes("scale") && button("scale")}
      {apps && button("restart")}
      {node && button(spec?.unschedulable ? "uncordon" : "cordon")}
      {node && !spec && button("uncordon")}
      {kind.verbs.includes("delete") && (
        <button class="quiet-danger" onClick={() => askToAct({ action: "delete", kind, targets, succeeded: deleted })}>
          Delete
        </button>
      )}
    </>
  );
}
