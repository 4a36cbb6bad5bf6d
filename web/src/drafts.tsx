// Text that the user has typed and not yet applied. It outlasts its editor, a reload and a new login.
import { signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { viewRevision } from "./state";
import "./writes.css";

export interface Draft {
  title: string; // such as "ConfigMap app in shop"
  base: string; // the text that the edit began with
  text: string;
}

const STORED = "skiff.drafts";

// By the link to their editor.
const drafts = signal<Record<string, Draft>>(JSON.parse(sessionStorage.getItem(STORED) ?? "{}"));
const inEditor = signal("");

// Closing the tab ends its storage.
addEventListener("beforeunload", (e) => Object.keys(drafts.value).length > 0 && e.preventDefault());

export function draftAt(link: string): Draft | undefined {
  return drafts.value[link];
}

// A draft without a change is dropped.
export function setDraft(link: string, draft: Draft | null): void {
  const others = Object.entries(drafts.value).filter(([other]) => other !== link);
  drafts.value = Object.fromEntries(draft && draft.text !== draft.base ? [...others, [link, draft]] : others);
  try {
    sessionStorage.setItem(STORED, JSON.stringify(drafts.value));
  } catch {
    // The storage is full. The page still has the text, and the browser asks before it is unloaded.
  }
}

// For an editor, which shows the draft itself.
export function useDraft(link: string): Draft | undefined {
  useLayoutEffect(() => {
    inEditor.value = link;
    return () => void (inEditor.peek() === link && (inEditor.value = ""));
  }, [link]);
  return draftAt(link);
}

// It can show the text itself, because the object, its kind or the login may be gone.
function Reminder({ link, draft }: { link: string; draft: Draft }): JSX.Element {
  const shown = useSignal(false);
  return (
    <div class="bar draft" role="group" aria-label="Unapplied changes">
      <span class="grow">{draft.title} has unapplied changes.</span>
      <a class="button" href={link} onClick={() => (viewRevision.value = 0)}>
        Open the editor
      </a>
      <button onClick={() => (shown.value = !shown.value)}>{shown.value ? "Hide the text" : "Show the text"}</button>
      <button onClick={() => setDraft(link, null)}>Discard</button>
      {shown.value && <textarea readOnly aria-label="Unapplied text" value={draft.text} />}
    </div>
  );
}

// The drafts that no editor shows.
export function Drafts(): JSX.Element {
  return <>{Object.entries(drafts.value).map(([link, draft]) => link !== inEditor.value && <Reminder key={link} link={link} draft={draft} />)}</>;
}
