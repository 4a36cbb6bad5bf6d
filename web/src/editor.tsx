// YAML editor with a server-side dry run and diff before applying.
import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, foldGutter, foldKeymap, HighlightStyle, indentUnit, syntaxHighlighting } from "@codemirror/language";
import { unifiedMergeView } from "@codemirror/merge";
import { search, searchKeymap } from "@codemirror/search";
import { EditorState, type Extension } from "@codemirror/state";
import { drawSelection, EditorView, highlightActiveLine, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { request } from "./api";
import { kindOf, pathOf } from "./kinds";
import type { ObjectProps } from "./object-props";
import { revisionQuery, isHistorical, viewRevision, notify } from "./state";
import { documentsOf, headOf, withoutManagedFields } from "./text";

const YAML = "application/yaml";
const MANAGER = "fieldManager=skiff-page";

const colors = HighlightStyle.define([
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], color: "var(--code-key)" },
  { tag: [tags.string, tags.content], color: "var(--ink)" },
  { tag: [tags.comment], color: "var(--dim)", fontStyle: "italic" },
  { tag: [tags.punctuation, tags.separator, tags.meta], color: "var(--dim)" },
]);

const base: Extension = [
  lineNumbers(),
  foldGutter(),
  history(),
  drawSelection(),
  bracketMatching(),
  highlightActiveLine(),
  search({ top: true }),
  indentUnit.of("  "),
  yaml(),
  EditorView.contentAttributes.of({ "aria-label": "YAML", "aria-description": "Press Escape and then Tab to leave the editor.", tabindex: "0" }),
  syntaxHighlighting(colors),
  keymap.of([indentWithTab, ...defaultKeymap, ...historyKeymap, ...searchKeymap, ...foldKeymap]),
];

// If `original` is set, shows a read-only diff against it.
function Code(props: { text: string; original?: string; readOnly?: boolean; onText?: (text: string) => void }): JSX.Element {
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const extensions: Extension[] = [base];
    if (props.readOnly || props.original !== undefined) {
      extensions.push(EditorState.readOnly.of(true), EditorView.editable.of(false));
    }
    if (props.original !== undefined) {
      const collapse = { margin: 3, minSize: 6 };
      extensions.push(unifiedMergeView({ original: props.original, mergeControls: false, collapseUnchanged: collapse }));
    }
    extensions.push(
      EditorView.updateListener.of((update) => {
        if (update.docChanged) props.onText?.(update.state.doc.toString());
      }),
    );
    const view = new EditorView({ doc: props.text, extensions, parent: parent.current! });
    return () => view.destroy();
  }, [props.text, props.original, props.readOnly]);
  return <div class="code" ref={parent} />;
}

interface Review {
  before: string;
  after: string;
  text: string; // the YAML to submit
}

export default function Editor({ kind, doc }: ObjectProps): JSX.Element {
  const loaded = useSignal("");
  const edited = useSignal("");
  // The initial editor content. Incrementing `round` recreates the editor; typing changes neither field.
  const start = useSignal({ text: "", round: 0 });
  const begin = (text: string) => {
    edited.value = text;
    start.value = { text, round: start.peek().round + 1 };
  };
  const review = useSignal<Review | null>(null);
  const error = useSignal("");
  const busy = useSignal(false);
  const { name, namespace, resourceVersion } = doc.metadata;
  const path = pathOf(kind, namespace, name);
  const changed = edited.value !== loaded.value;
  // Reload external changes unless there are local edits.
  useEffect(() => {
    if (changed || review.value) return;
    request(`${path}?${revisionQuery(viewRevision.value)}`, { accept: YAML })
      .then((response) => response.text())
      .then(
        (text) => {
          if (edited.peek() !== loaded.peek()) return; // the user started editing during the request
          loaded.value = withoutManagedFields(text);
          begin(loaded.value);
        },
        (e: Error) => (error.value = e.message),
      );
  }, [path, resourceVersion, viewRevision.value]);

  const write = async (text: string, dryRun: boolean) => {
    const query = dryRun ? `${MANAGER}&dryRun=All` : MANAGER;
    const response = await request(`${path}?${query}`, { method: "PUT", type: YAML, accept: YAML, body: text });
    return withoutManagedFields(await response.text());
  };
  const attempt = async (run: () => Promise<void>) => {
    busy.value = true;
    error.value = "";
    await run().catch((e: Error) => (error.value = e.message));
    busy.value = false;
  };
  const preview = () =>
    attempt(async () => {
      const text = edited.value;
      review.value = { before: loaded.value, after: await write(text, true), text };
    });
  const apply = () =>
    attempt(async () => {
      loaded.value = await write(review.value!.text, false);
      begin(loaded.value);
      review.value = null;
      notify(`${name} was updated.`);
    });

  const reviewing = review.value;
  return (
    <div class="editor">
      <div class="bar">
        {reviewing ? (
          <>
            <span class="dim grow">Result of a server-side dry run.</span>
            <button
              onClick={() => {
                begin(edited.value);
                review.value = null;
              }}
            >
              Continue editing
            </button>
            <button class="primary" disabled={busy.value} onClick={apply}>
              Apply
            </button>
          </>
        ) : (
          <>
            <span class="dim grow">{isHistorical.value ? "Earlier revision (read-only)." : changed ? "Unapplied changes." : "You can review your changes before applying them."}</span>
            {changed && <button onClick={() => begin(loaded.value)}>Discard</button>}
            {!isHistorical.value && (
              <button class="primary" disabled={!changed || busy.value} onClick={preview}>
                Review
              </button>
            )}
          </>
        )}
      </div>
      {error.value && <p class="error-message">{error.value}</p>}
      {reviewing ? (
        <Code text={reviewing.after} original={reviewing.before} />
      ) : (
        <Code key={start.value.round} text={start.value.text} readOnly={isHistorical.value} onText={(text) => (edited.value = text)} />
      )}
    </div>
  );
}

// Creates one or more objects with server-side apply.
export function Create({ done }: { done: () => void }): JSX.Element {
  const text = useSignal("");
  const error = useSignal("");
  const result = useSignal("");
  const send = async (dryRun: boolean) => {
    error.value = result.value = "";
    const names: string[] = [];
    for (const document of documentsOf(text.value)) {
      const head = headOf(document);
      const kind = kindOf(head.apiVersion, head.kind);
      if (!kind) throw new Error(`Unknown kind "${head.kind}" in apiVersion "${head.apiVersion}".`);
      if (!head.name) throw new Error(`${head.kind}: metadata.name is required.`);
      const path = pathOf(kind, head.namespace || "default", head.name);
      const query = dryRun ? `${MANAGER}&dryRun=All` : MANAGER;
      await request(`${path}?${query}`, { method: "PATCH", type: "application/apply-patch+yaml", body: document });
      names.push(`${head.kind} ${head.name}`);
    }
    if (!names.length) throw new Error("Enter at least one manifest.");
    result.value = `${names.join(", ")}: ${dryRun ? "dry run succeeded" : "applied"}.`;
    if (!dryRun) {
      notify(result.value);
      done();
    }
  };
  const run = (dryRun: boolean) => send(dryRun).catch((e: Error) => (error.value = e.message));
  return (
    <div class="editor">
      <div class="bar">
        <span class="dim grow">{result.value || "Enter one or more YAML manifests."}</span>
        <button onClick={() => run(true)}>Dry run</button>
        <button class="primary" onClick={() => run(false)}>
          Apply
        </button>
      </div>
      {error.value && <p class="error-message">{error.value}</p>}
      <Code text="" onText={(t) => (text.value = t)} />
    </div>
  );
}
