// The editor for new objects.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { Code } from "./code";
import { createAll, type Creation } from "./create";
import { draftAt, setDraft, useDraft } from "./drafts";
import { cluster, go, linkTo, namespace } from "./state";
import { failureText, Warnings } from "./writes";
import { duplicateFields, type Problem, problemsOf, problemText } from "./yaml-problems";

const LINK = linkTo("new");

function keep(text: string): void {
  setDraft(LINK, { title: "New object", base: "", text });
}

export function continueAsNewObject(text: string): void {
  keep([draftAt(LINK)?.text, text].filter(Boolean).join("\n---\n"));
  go(LINK);
}

interface Outcome {
  problems: Problem[]; // with the text as a whole
  creations: (Creation & { problems: Problem[] })[];
  verb: string;
}

const NO_OUTCOME: Outcome = { problems: [], creations: [], verb: "" };

export default function NewObject(): JSX.Element {
  const draft = useDraft(LINK);
  const applied = useSignal(""); // stays on screen, though it is no longer a draft
  const created = useSignal(new Map<string, Creation>());
  const outcome = useSignal(NO_OUTCOME);
  const marked = useSignal<Problem[]>([]);
  const busy = useSignal(false);
  const text = draft?.text ?? applied.value;
  const target = namespace.value || cluster.value.namespace || "default";

  const attempt = async (dryRun: boolean): Promise<Outcome> => {
    const duplicates = duplicateFields(text);
    if (duplicates.length) return { ...NO_OUTCOME, problems: duplicates };
    const results = await createAll(text, target, dryRun, created.value);
    if (!dryRun && results.every((r) => r.error === undefined)) {
      applied.value = text;
      created.value = new Map();
      if (draftAt(LINK) === draft) keep("");
    }
    const creations = results.map((r) => ({ ...r, problems: r.error === undefined ? [] : problemsOf(r.error, text, r.manifest) }));
    return { problems: [], creations, verb: dryRun ? "would be created" : "created" };
  };
  const run = async (dryRun: boolean) => {
    if (busy.value) return;
    busy.value = true;
    outcome.value = NO_OUTCOME;
    outcome.value = await attempt(dryRun).catch((e: unknown) => ({ ...NO_OUTCOME, problems: problemsOf(failureText(e, true), text) }));
    marked.value = [outcome.value, ...outcome.value.creations].flatMap((part) => part.problems);
    busy.value = false;
  };
  const edit = (edited: string) => {
    keep(edited);
    applied.value = "";
    marked.value = [];
  };

  const { problems, creations, verb } = outcome.value;
  const disabled = !draft?.text.trim();
  return (
    <div class="editor">
      <div class="bar">
        <span class="dim grow">Enter manifests in YAML or JSON. Those without a namespace go to {target}.</span>
        <button disabled={disabled} onClick={() => run(true)}>
          Dry run
        </button>
        <button class="primary" disabled={disabled} aria-busy={busy.value} onClick={(e) => e.detail < 2 && run(false)}>
          Create
        </button>
      </div>
      <div class="results" role="status" tabIndex={problems.length + creations.length ? 0 : undefined}>
        {problems.map((problem) => (
          <p class="error-message">{problemText(problem)}</p>
        ))}
        {creations.map((c) => (
          <>
            <p class={c.problems.length ? "error-message" : undefined}>
              {c.subject}: {c.problems.map(problemText).join("\n") || (c.remark ?? verb)}
            </p>
            <Warnings of={c.warnings} />
          </>
        ))}
      </div>
      <Code text={text} readOnly={busy.value} problems={marked.value} onText={edit} />
    </div>
  );
}
