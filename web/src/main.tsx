// Dashboard entry point: login, layout and routing.
import { render } from "preact";
import type { ComponentType, JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { History } from "./changes";
import { Drafts } from "./drafts";
import { Events } from "./events";
import { discoveryStatus, followKinds, kinds } from "./kinds";
import { List } from "./list";
import { ConnectionBanner, Login } from "./login";
import { LogsView } from "./logs";
import { startSampling } from "./metric-samples";
import { Nav } from "./nav";
import { ObjectView } from "./object";
import { Overview } from "./overview";
import { Palette, paletteOpen } from "./palette";
import { lazy, Page } from "./components";
import { pollHistory, Timeline } from "./history";
import { monitorConnection } from "./connection";
import { entered, keepLoggedIn } from "./session";
import { isHistorical, isNamespaceMissing, namespace, notice, route } from "./state";
import { Traffic } from "./traffic";
import "./style.css";

const Helm = lazy(() => import("./helm"));
const Metrics = lazy(() => import("./metrics"));
const Create = lazy(() => import("./new-object"));

function New(): JSX.Element {
  return (
    <Page title="New object">
      <Create />
    </Page>
  );
}

const VIEWS: Record<string, ComponentType> = {
  overview: Overview,
  list: List,
  object: ObjectView,
  events: Events,
  traffic: Traffic,
  metrics: Metrics,
  history: History,
  helm: Helm,
  logs: LogsView,
  new: New,
};

// "/" searches the current view, and Ctrl-K or Cmd-K opens the global search. The keys of a list or log work from anywhere.
function onKey(e: KeyboardEvent): void {
  if (e.defaultPrevented) return;
  const target = e.target as HTMLElement;
  const modified = e.ctrlKey || e.metaKey;
  if (modified && e.key === "k") {
    e.preventDefault();
    paletteOpen.value = true;
  }
  if (modified || e.altKey || document.querySelector("dialog[open]")) return;
  const typing = target.closest("input:not([type=checkbox]), textarea, select, [contenteditable=true], .xterm");
  const search = document.querySelector<HTMLInputElement>("main .search");
  const list = document.querySelector<HTMLElement>(e.key === "Home" || e.key === "End" ? ".page > .rows, main [role=log]" : "main .rows");
  const listKeys = target === search ? ["ArrowDown", "Enter"] : typing ? [] : ["j", "k", "Home", "End", ...(target.matches("main") ? ["ArrowDown", "ArrowUp"] : [])];
  if (search && e.key === "/" && !typing) {
    e.preventDefault();
    search.focus();
  } else if (list && listKeys.includes(e.key)) {
    e.preventDefault();
    list.focus();
    list.dispatchEvent(new KeyboardEvent("keydown", { key: e.key }));
  }
}

function Frame(): JSX.Element {
  const content = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  // A new page takes the focus from the sidebar. The tabs of an object keep it.
  useLayoutEffect(() => {
    if (!content.current!.contains(document.activeElement)) content.current!.focus();
  }, [route.value.parts.slice(0, 5).join("/")]);
  const view = route.value.parts[0] ?? "overview";
  const View = VIEWS[view] ?? Overview;
  return (
    <>
      <Nav />
      <main ref={content} tabIndex={-1}>
        <ConnectionBanner />
        {isNamespaceMissing.value && (
          <p class="warning-message banner" role="status">
            The selected namespace, {namespace.value}, does not exist{isHistorical.value && " at this revision"}.
          </p>
        )}
        <Drafts />
        {View === Overview || kinds.value.length ? <View key={view} /> : <Page title="skiff" status={discoveryStatus.value} children={null} />}
      </main>
      <Timeline />
      {paletteOpen.value && <Palette />}
      <div class={"notice" + (notice.value?.bad ? " bad" : "")} role="status">
        {notice.value?.text}
      </div>
    </>
  );
}

function App(): JSX.Element {
  useLayoutEffect(() => {
    if (!entered.value) return;
    if (!location.hash) history.replaceState(null, "", "#/overview");
    followKinds();
    void monitorConnection();
    pollHistory();
    setTimeout(startSampling, 1000); // the first view needs the browser's few connections
  }, [entered.value]);
  return entered.value ? <Frame /> : <Login />;
}

void keepLoggedIn();
render(<App />, document.getElementById("app")!);
