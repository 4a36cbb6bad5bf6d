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
import { createAll, type Creation } from "./create";
import { pathOf } from "./kinds";
import type { ObjectProps } from "./object-props";
import { cluster, namespace as selectedNamespace, revisionQuery, isHistorical, viewRevision, notify } from "./state";
import { withoutManagedFields } from "./text";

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

function ObjectEditor({ kind, doc }: ObjectProps): JSX.Element {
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

export function Create(): JSX.Element {
  const text = useSignal("");
  const error = useSignal("");
  const busy = useSignal(false);
  const done = useSignal<{ results: Creation[]; verb: string } | null>(null);
  const target = selectedNamespace.value || cluster.value.namespace || "default";
  const run = async (dryRun: boolean) => {
    busy.value = true;
    error.value = "";
    done.value = null;
    try {
      const query = `${MANAGER}&fieldValidation=Strict${dryRun ? "&dryRun=All" : ""}`;
      done.value = { results: await createAll(text.value, target, query), verb: dryRun ? "would be created" : "created" };
    } catch (e) {
      error.value = (e as Error).message;
    }
    busy.value = false;
  };
  return (
    <div class="editor">
      <div class="bar">
        <span class="dim grow">Enter manifests in YAML or JSON. Those without a namespace go to {target}.</span>
        <button disabled={busy.value} onClick={() => run(true)}>
          Dry run
        </button>
        <button class="primary" disabled={busy.value} onClick={() => run(false)}>
          Create
        </button>
      </div>
      {error.value && <p class="error-message">{error.value}</p>}
      <div class="results" role="status" tabIndex={done.value ? 0 : undefined}>
        {done.value?.results.map((r) => (
          <p class={r.error === undefined ? undefined : "error-message"}>
            {r.subject}: {r.error ?? done.value!.verb}
          </p>
        ))}
      </div>
      <Code text="" onText={(t) => (text.value = t)} />
    </div>
  );
}
