// Shared UI components.
import type { ComponentChildren, JSX } from "preact";
import type { ComponentType } from "preact";
import { useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { ApiError, callDashboard } from "./api";
import { discoveryStatus, rediscoverKinds } from "./kinds";
import { useRead } from "./poll";
import { cluster, notify } from "./state";
import { hasData, type Status } from "./status";
import { StatusLine } from "./status-view";

export function Page(props: {
  title: ComponentChildren;
  note?: ComponentChildren;
  tools?: ComponentChildren;
  status?: Status;
  children: ComponentChildren;
}): JSX.Element {
  const loading = props.status?.state === "loading";
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => {
    const words = [...heading.current!.childNodes].map((node) => node.textContent);
    const title = `${words.join(" ")} · ${cluster.value.context || "skiff"}`;
    if (document.title !== title) document.title = title;
  });
  return (
    <section class="page" data-state={props.status?.state}>
      <header>
        <h1 ref={heading}>{props.title}</h1>
        <span class="note">{props.note}</span>
        {loading && <StatusLine status={props.status} />}
        <div class="tools">{props.tools}</div>
      </header>
      {!loading && <StatusLine status={props.status} />}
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
  let View: ComponentType<P> | undefined;
  const missing = (e: Error) => Promise.reject(new ApiError(404, `reload this page, which may be from an earlier release of skiff (${e.message})`));
  const read = async (abort: AbortSignal) => {
    if (View) return;
    // Browsers do not repeat a failed import, so an outage must fail another request first.
    await callDashboard("cluster", {}, abort);
    View = (await load().catch(missing)).default;
  };
  return function Lazy(props: P) {
    const { status } = useRead(read, "");
    return View ? <View {...props} /> : <StatusLine status={status} />;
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
  const disabled = busy.value || props.disabled;
  // A repeated key may be the one that opened the dialog.
  const onKey = (e: KeyboardEvent) => {
    if (e.key !== "Enter" || !(e.target instanceof HTMLInputElement)) return;
    e.preventDefault();
    if (!e.repeat && !disabled) void run();
  };
  return (
    <dialog ref={dialog} onClose={props.close} onKeyDown={onKey} aria-label={props.title}>
      <h2>{props.title}</h2>
      <div class="body">{props.children}</div>
      {error.value && (
        <p class="error-message" role="alert">
          {error.value}
        </p>
      )}
      <div class="buttons">
        <button onClick={props.close}>Cancel</button>
        <button class={props.danger ? "danger" : "primary"} disabled={disabled} onClick={run}>
          {props.action}
        </button>
      </div>
    </dialog>
  );
}

// The key "/" moves the focus here, and Escape clears the search and leaves it.
export function Search({ label = "Search", value, set }: { label?: string; value: string; set: (text: string) => void }): JSX.Element {
  const onKey = (e: KeyboardEvent) => {
    if (e.key !== "Escape" || e.isComposing) return;
    set("");
    document.querySelector("main")!.focus();
  };
  return <input class="search" type="search" placeholder="Search  /" aria-label={label} value={value} onInput={(e) => set(e.currentTarget.value)} onKeyDown={onKey} />;
}

export function State({ tone, children }: { tone: string; children: ComponentChildren }): JSX.Element {
  return <span class={"state " + tone}>{children}</span>;
}
