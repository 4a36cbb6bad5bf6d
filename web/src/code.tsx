// CodeMirror views of YAML: an editor, a diff, and two versions side by side.
import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, foldGutter, foldKeymap, HighlightStyle, indentUnit, syntaxHighlighting } from "@codemirror/language";
import { diff, MergeView, unifiedMergeView } from "@codemirror/merge";
import { search, searchKeymap } from "@codemirror/search";
import { Compartment, EditorState, type Extension, Transaction } from "@codemirror/state";
import { Decoration, drawSelection, EditorView, highlightActiveLine, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Problem } from "./yaml-problems";

const colors = HighlightStyle.define([
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], color: "var(--code-key)" },
  { tag: [tags.string, tags.content], color: "var(--ink)" },
  { tag: [tags.comment], color: "var(--dim)", fontStyle: "italic" },
  { tag: [tags.punctuation, tags.separator, tags.meta], color: "var(--dim)" },
]);

const undoable = new Compartment();

const base: Extension = [
  lineNumbers(),
  foldGutter(),
  undoable.of(history()),
  drawSelection(),
  bracketMatching(),
  highlightActiveLine(),
  search({ top: true }),
  indentUnit.of("  "),
  yaml(),
  EditorView.contentAttributes.of({ "aria-label": "YAML", "aria-description": "Press Escape and then Shift-Tab to reach the buttons.", tabindex: "0" }),
  syntaxHighlighting(colors),
  keymap.of([indentWithTab, ...defaultKeymap, ...historyKeymap, ...searchKeymap, ...foldKeymap]),
];

const UNEDITABLE: Extension = [EditorState.readOnly.of(true), EditorView.editable.of(false)];
const COLLAPSED = { margin: 3, minSize: 6 };
const PROBLEM_LINE = Decoration.line({ class: "problem-line" });
const access = new Compartment();
const marks = new Compartment();

// Reports the user's edits, and not those that the page makes.
function onEdit(report: (text: string) => void): Extension {
  return EditorView.updateListener.of((update) => {
    if (update.transactions.some((t) => t.docChanged && !t.annotation(Transaction.remote))) report(update.state.doc.toString());
  });
}

interface CodeProps {
  text: string;
  readOnly: boolean;
  hidden?: boolean;
  problems: Problem[]; // must be emptied when the text changes
  onText: (text: string) => void;
}

// A new `text` keeps the cursor and the scroll position. It ends the undo history, whose steps are for the earlier text.
export function Code(props: CodeProps): JSX.Element {
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const latest = useRef(props);
  latest.current = props;
  useLayoutEffect(() => {
    const extensions = [base, access.of([]), marks.of([]), onEdit((text) => latest.current.onText(text))];
    view.current = new EditorView({ doc: props.text, extensions, parent: parent.current! });
    return () => view.current!.destroy();
  }, []);
  useLayoutEffect(() => {
    const shown = view.current!.state.doc.toString();
    if (shown === props.text) return;
    const changes = diff(shown, props.text, { scanLimit: 500 }).map((c) => ({ from: c.fromA, to: c.toA, insert: props.text.slice(c.fromB, c.toB) }));
    view.current!.dispatch({ changes, annotations: Transaction.remote.of(true), effects: undoable.reconfigure([]) });
    view.current!.dispatch({ effects: undoable.reconfigure(history()) });
  }, [props.text]);
  useLayoutEffect(() => view.current!.dispatch({ effects: access.reconfigure(EditorState.readOnly.of(props.readOnly)) }), [props.readOnly]);
  const lines = props.problems.flatMap((problem) => problem.line ?? []);
  useLayoutEffect(() => {
    const { doc } = view.current!.state;
    const starts = lines.map((line) => doc.line(Math.min(line, doc.lines)).from);
    const marked = Decoration.set(starts.map((start) => PROBLEM_LINE.range(start)), true);
    view.current!.dispatch({ effects: marks.reconfigure(EditorView.decorations.of(marked)) });
    if (starts.length) view.current!.dispatch({ selection: { anchor: starts[0]! }, scrollIntoView: true });
  }, [lines.join()]);
  return <div class="code" ref={parent} hidden={props.hidden} />;
}

export function Diff({ before, after }: { before: string; after: string }): JSX.Element {
  const parent = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const extensions = [base, UNEDITABLE, unifiedMergeView({ original: before, mergeControls: false, collapseUnchanged: COLLAPSED })];
    const view = new EditorView({ doc: after, extensions, parent: parent.current! });
    return () => view.destroy();
  }, [before, after]);
  return <div class="code" ref={parent} />;
}

// The user can edit the right side, and copy parts of the left side into it.
export function SideBySide({ left, right, onRight }: { left: string; right: string; onRight: (text: string) => void }): JSX.Element {
  const parent = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const a = { doc: left, extensions: [base, EditorView.lineWrapping, UNEDITABLE] };
    const b = { doc: right, extensions: [base, EditorView.lineWrapping, onEdit(onRight)] };
    const view = new MergeView({ a, b, revertControls: "a-to-b", collapseUnchanged: COLLAPSED, parent: parent.current! });
    return () => view.destroy();
  }, [left, right]);
  return <div class="code" ref={parent} />;
}
