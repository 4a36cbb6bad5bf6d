// Shows the differences that `skiff open` has computed and masked, as `skiff history` does.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { countOf, short } from "./text";

// A side is absent if the field was added or removed.
export interface Field {
  path: string;
  before?: string;
  after?: string;
}

const FIRST_FIELDS = 12;
const SHORT_VALUE = 90; // characters

function FieldLine({ path, before, after }: Field): JSX.Element {
  const whole = useSignal(false);
  const long = [before, after].some((value) => value && value.length > SHORT_VALUE);
  // A long value is cut around the first difference.
  const same = long && before && after ? before.split("").findIndex((c, i) => c !== after[i]) : 0;
  const from = Math.max(0, (same < 0 ? before!.length : same) - SHORT_VALUE / 2);
  const shown = (value: string) => (whole.value ? value : short((from ? "…" : "") + value.slice(from), SHORT_VALUE));
  const style = whole.value ? "whole" : undefined;
  return (
    <li>
      <code>{path}</code>
      {before !== undefined && <del class={style}>{shown(before)}</del>}
      {after !== undefined && <ins class={style}>{shown(after)}</ins>}
      {long && <button onClick={() => (whole.value = !whole.value)}>{whole.value ? "Shorten" : "Whole value"}</button>}
    </li>
  );
}

export function Fields({ fields }: { fields: Field[] }): JSX.Element {
  const all = useSignal(false);
  const shown = all.value ? fields : fields.slice(0, FIRST_FIELDS);
  return (
    <ul class="fields">
      {shown.map((field) => (
        <FieldLine key={field.path} {...field} />
      ))}
      {fields.length > shown.length && (
        <li>
          <button onClick={() => (all.value = true)}>{countOf(fields.length - shown.length, "more field")}</button>
        </li>
      )}
    </ul>
  );
}
