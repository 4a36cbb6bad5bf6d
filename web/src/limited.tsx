// Long lists and texts. Each says how much it leaves out, and shows more on request.
import { useSignal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";

// Renders `items` in steps of `step`.
export function Limited<T>(props: { items: T[]; step: number; children: (item: T) => ComponentChildren }): JSX.Element {
  const { items, step } = props;
  const limit = useSignal(step);
  return (
    <>
      {items.slice(0, limit.value).map(props.children)}
      {items.length > limit.value && (
        <div class="line more">
          <span class="dim">
            Showing {limit.value} of {items.length}
          </span>
          <button onClick={() => (limit.value += step)}>Show more</button>
        </div>
      )}
    </>
  );
}

export function LimitedText({ text, max }: { text: string; max: number }): JSX.Element {
  const whole = useSignal(false);
  if (whole.value || text.length <= max) return <>{text}</>;
  return (
    <>
      {text.slice(0, max)}… <button onClick={() => (whole.value = true)}>Show all {text.length} characters</button>
    </>
  );
}
