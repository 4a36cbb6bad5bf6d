// What all writes share: the object that they name, their errors and their dialogs.
import { type JSX, render } from "preact";
import { ApiError } from "./api";
import type { Kind } from "./kinds";
import type { Meta } from "./live";
import "./writes.css";

// The parameters by which a call of `skiff open` names an object.
export function refOf(kind: Kind, { namespace = "", name }: Pick<Meta, "namespace" | "name">): object {
  return { group: kind.group, version: kind.version, resource: kind.plural, namespace, name };
}

// Such as "ConfigMap app in shop".
export function titleOf(kind: string, { namespace, name }: Pick<Meta, "namespace" | "name">): string {
  return `${kind} ${name}${namespace ? " in " + namespace : ""}`;
}

// True if the request or its answer was lost.
export function isUnanswered(error: unknown): boolean {
  return !(error instanceof ApiError) || [502, 503, 504].includes(error.status);
}

// Why a request failed. Without an answer, the page cannot know whether a write was made.
export function failureText(error: unknown, dryRun: boolean): string {
  if (!isUnanswered(error)) return (error as Error).message;
  const cause = error instanceof ApiError ? `The API server did not answer (${error.message}).` : "skiff open did not answer.";
  return cause + (dryRun ? " Nothing was changed." : " The change may have been made; see the History.");
}

// The API server's warnings about a write, which kubectl prints too.
export function Warnings({ of = [] }: { of?: string[] }): JSX.Element {
  return (
    <>
      {of.map((warning) => (
        <p class="warning-message">Warning: {warning}</p>
      ))}
    </>
  );
}

// Renders a dialog outside the views, so that it outlasts the row or the object that it is about.
export function showDialog(dialog: (close: () => void) => JSX.Element): void {
  if (document.querySelector("dialog[open]")) return;
  const root = document.body.appendChild(document.createElement("div"));
  // The second click of a double click on the opening button would press whatever has appeared beneath it.
  root.addEventListener("click", (e) => e.detail > 1 && (e.target as Element).matches("button") && e.stopPropagation(), true);
  const close = () => {
    render(null, root);
    root.remove();
  };
  render(dialog(close), root);
}
