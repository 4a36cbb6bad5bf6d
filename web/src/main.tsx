// Dashboard entry point: login, layout and routing.
import { useSignal } from "@preact/signals";
import { render } from "preact";
import type { ComponentType, JSX } from "preact";
import { useEffect } from "preact/hooks";
import { begin, stale } from "./api";
import { History } from "./changes";
import { Events } from "./events";
import { Helm } from "./helm";
import { discoverKinds } from "./kinds";
import { List } from "./list";
import { LogsView } from "./logs";
import { Nav } from "./nav";
import { ObjectView } from "./object";
import { Overview } from "./overview";
import { Palette, paletteOpen } from "./palette";
import { lazy, Page } from "./components";
import { pollHistory, Timeline } from "./history";
import { monitorServer, unresponsive } from "./poll";
import { cluster, go, notice, route } from "./state";
import { Traffic } from "./traffic";
import "./style.css";

const Metrics = lazy(() => import("./metrics"));
const Create = lazy(async () => {
  const editor = await import("./editor");
  return { default: () => <editor.Create done={() => history.back()} /> };
});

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

// "/" searches the current view. Ctrl-K or Cmd-K opens the global search.
function onKey(e: KeyboardEvent): void {
  const typing = (e.target as HTMLElement).closest("input, textarea, select, [contenteditable=true], .xterm");
  if ((e.ctrlKey || e.metaKey) && e.key === "k") {
    e.preventDefault();
    paletteOpen.value = true;
  } else if (e.key === "/" && !typing && !e.ctrlKey && !e.metaKey) {
    const search = document.querySelector<HTMLInputElement>("main .search");
    if (!search) return;
    e.preventDefault();
    search.focus();
  }
}

function Frame(): JSX.Element {
  useEffect(() => {
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  const view = route.value.parts[0] ?? "overview";
  const View = VIEWS[view] ?? Overview;
  return (
    <>
      <Nav />
      <main>
        {unresponsive.value && (
          <p class="error-message" role="alert">
            The API server is not responding, so this page may be out of date. Run <code>skiff status</code>.
          </p>
        )}
        {stale.value && (
          <p class="error-message" role="alert">
            The server has no quorum. This page shows its local copy, which may be out of date. Run <code>skiff status</code>.
          </p>
        )}
        <View key={view} />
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
  const state = useSignal<"loading" | "in" | "out">("loading");
  const error = useSignal("");
  useEffect(() => {
    const enter = async () => {
      cluster.value = await begin();
      document.title = `${cluster.value.context || "cluster"} · skiff`;
      await discoverKinds();
      void pollHistory();
      monitorServer();
      state.value = "in";
      if (!location.hash) go("/overview");
    };
    enter().catch((e: Error) => {
      error.value = e.message;
      state.value = "out";
    });
  }, []);
  if (state.value === "in") return <Frame />;
  if (state.value === "loading") return <></>;
  return (
    <div class="login">
      <img src="/icon.svg" alt="" width="56" height="56" />
      <h1>Login link required</h1>
      <p>
        Run <code>skiff open</code>, or press Enter in its terminal, to get a new link. Each link works once.
      </p>
      {error.value && <p class="error-message">{error.value}</p>}
    </div>
  );
}

render(<App />, document.getElementById("app")!);
