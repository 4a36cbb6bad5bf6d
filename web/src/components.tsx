// Shared UI components.
import type { ComponentChildren, JSX } from "preact";
import type { ComponentType } from "preact";
import { signal, useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { discoveryStatus, rediscoverKinds } from "./kinds";
import { notify } from "./state";
import { hasData, LOADING, type Status } from "./status";
import { StatusLine } from "./status-view";

export function Page(props: {
  title: ComponentChildren;
  note?: ComponentChildren;
  tools?: ComponentChildren;
  status?: Status;
  children: ComponentChildren;
}): JSX.Element {
  return (
    <section class="page" data-state={props.status?.state}>
      <header>
        <h1>{props.title}</h1>
        <span class="note">{props.note}</span>
        <div class="tools">{props.tools}</div>
      </header>
      <StatusLine status={props.status} />
      {props.children}
    </section>
  );
}

export function Empty({ children }: { children: ComponentChildren }): JSX.Element {
  return <div class="empty">{children}</div>;
}

// The page of a resource type that discovery does not list. The view replaces it once the type exists.
export function UnknownKind({ plural }: { plural: string }): JSX.Element {
  useEffect(rediscoverKinds, [plural]);
  return (
    <Page title={plural} status={discoveryStatus.value}>
      {hasData(discoveryStatus.value) && <Empty>Unknown resource type: {plural}.</Empty>}
    </Page>
  );
}

// Loads a component on first use. Its identity is stable afterwards, so its state survives re-rendering.
export function lazy<P extends object>(load: () => Promise<{ default: ComponentType<P> }>): ComponentType<P> {
  const loaded = signal<ComponentType<P> | null>(null);
  const failure = signal("");
  return function Lazy(props: P) {
    useEffect(() => {
      if (loaded.value) return;
      load().then(
        (m) => (loaded.value = m.default),
        (e: Error) => (failure.value = e.message),
      );
    }, []);
    const View = loaded.value;
    if (View) return <View {...props} />;
    // Browsers do not repeat a failed import, and the file may belong to an earlier release of skiff.
    return <StatusLine status={failure.value ? { state: "failed", reason: `reload this page (${failure.value})` } : LOADING} />;
  };
}

export function Panel(props: {
  title: ComponentChildren;
  side?: ComponentChildren;
  status?: Status;
  children: ComponentChildren;
  class?: string;
}): JSX.Element {
  return (
    <section class={"panel " + (props.class ?? "")} data-state={props.status?.state}>
      <h2>
        {props.title}
        <span>{props.side}</span>
      </h2>
      <StatusLine status={props.status} />
      {props.children}
    </section>
  );
}

// Shows the dialog while its component is mounted, and then returns the focus.
export function useModal() {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const before = document.activeElement as HTMLElement;
    dialog.current!.showModal();
    // The page is inert until the dialog has been removed. But Escape closes it earlier, and the user may have moved on.
    return () =>
      queueMicrotask(() => {
        if (document.activeElement === document.body) (before.isConnected ? before : document.querySelector("main"))?.focus();
      });
  }, []);
  return dialog;
}

// Confirmation dialog.
export function Confirm(props: {
  title: string;
  action: string;
  danger?: boolean;
  disabled?: boolean;
  close: () => void;
  run: () => Promise<void>;
  children: ComponentChildren;
}): JSX.Element {
  const dialog = useModal();
  const busy = useSignal(false);
  const error = useSignal("");
  const run = async () => {
    busy.value = true;
    error.value = "";
    try {
      await props.run();
      props.close();
    } catch (e) {
      error.value = (e as Error).message;
      // The user has closed the dialog while it was waiting for the answer.
      if (!dialog.current?.isConnected) notify(`${props.title} ${error.value}`, true);
    }
    busy.value = false;
  };
  return (
    <dialog ref={dialog} onClose={props.close} aria-label={props.title}>
      <h2>{props.title}</h2>
      <div class="body">{props.children}</div>
      {error.value && (
        <p class="error-message" role="alert">
          {error.value}
        </p>
      )}
      <div class="buttons">
        <button onClick={props.close}>Cancel</button>
        <button class={props.danger ? "danger" : "primary"} disabled={busy.value || props.disabled} onClick={run}>
          {props.action}
        </button>
      </div>
    </dialog>
  );
}

export function State({ tone, children }: { tone: string; children: ComponentChildren }): JSX.Element {
  return <span class={"state " + tone}>{children}</span>;
}
