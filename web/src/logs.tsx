// The merged logs of one or more pods, and the last lines on a pod's summary.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useCallback, useEffect, useMemo } from "preact/hooks";
import { parseAnsi } from "./ansi";
import { request } from "./api";
import { Empty, Page, Panel, Search } from "./components";
import { type ContainerStatus, containerStatuses, hasLog } from "./container-status";
import { listOptions, setParameter } from "./list-options";
import type { Doc } from "./live";
import { START } from "./log-lines";
import { logPath } from "./log-requests";
import { LogSelection, type LogSource } from "./log-store";
import { type PodChoice, PodLogs } from "./pod-logs";
import { usePoll } from "./poll";
import { linkToObject, notify, route } from "./state";
import { hasData } from "./status";
import { StatusLine } from "./status-view";
import { clock, countOf, tails } from "./text";
import { useVirtual } from "./virtual";
import "./logs.css";

const SUMMARY_LINES = 8;
const LINE_HEIGHT = 19; // px, as in logs.css
const SCROLL_PAUSE = 100; // milliseconds
const ANSI_COLORS = ["dim", "bad-ink", "good-ink", "wait-ink", "hue1", "hue5", "hue6", "ink"];

function StyledLine({ text }: { text: string }): JSX.Element {
  return (
    <span>
      {parseAnsi(text).map((p) => (
        <span style={{ color: p.color < 0 ? "" : `var(--${ANSI_COLORS[p.color]})`, fontWeight: p.bold ? "bold" : "" }}>{p.text}</span>
      ))}
    </span>
  );
}

function LastLinesOf({ pod, container }: { pod: Doc; container: string }): JSX.Element {
  const path = logPath({ namespace: pod.metadata.namespace!, pod: pod.metadata.name, container }, { tailLines: String(SUMMARY_LINES) });
  const { value, status } = usePoll(async (signal) => (await request(path, { accept: "*/*", signal })).text(), 3000, path + pod.metadata.uid);
  const lines = value?.replace(/\n$/, "").split("\n");
  return (
    <>
      <StatusLine status={status} />
      {value === "" && <p class="dim">No log output yet.</p>}
      {value && (
        <pre tabIndex={0}>
          {lines!.map((line) => (
            <div>
              <StyledLine text={line} />
            </div>
          ))}
        </pre>
      )}
    </>
  );
}

// The end of the log of each container, except init containers that have succeeded.
export function LastLogLines({ pod }: { pod: Doc }): JSX.Element | null {
  const succeeded = (s: ContainerStatus) => pod.status.initContainerStatuses?.includes(s) && s.state?.terminated?.exitCode === 0;
  const containers = containerStatuses(pod).filter((s) => hasLog(s) && !succeeded(s));
  if (!containers.length) return null;
  const all = linkToObject({ group: "", plural: "pods" }, pod.metadata.namespace, pod.metadata.name, "logs");
  return (
    <Panel title="Last log lines" side={<a href={all}>Whole log</a>} class="last-lines">
      {containers.map(({ name }) => (
        <div class="datum" key={name}>
          {(containers.length > 1 || name !== pod.spec.containers[0].name) && <b>{name}</b>}
          <LastLinesOf pod={pod} container={name} />
        </div>
      ))}
    </Panel>
  );
}

// The choices of SourceSelect that include a source.
const choicesOf = (s: LogSource) => [`Container ${s.container}`, `Pod ${s.namespace}/${s.pod}`];

function SourceSelect({ sources, chosen }: { sources: LogSource[]; chosen: Signal<string> }): JSX.Element | null {
  const all = sources.map(choicesOf);
  const narrowing = [...new Set(all.flat())].filter((choice) => !all.every((own) => own.includes(choice)));
  const choices = [...new Set([...narrowing, chosen.value])].filter(Boolean).sort();
  if (!choices.length) return null;
  return (
    <select aria-label="Source" value={chosen.value} onChange={(e) => (chosen.value = e.currentTarget.value)}>
      <option value="">All containers</option>
      {choices.map((choice) => (
        <option key={choice}>{choice}</option>
      ))}
    </select>
  );
}

export function Logs(choice: PodChoice): JSX.Element {
  const { search, setSearch } = listOptions([]);
  const only = useSignal("");
  const times = useSignal(false);
  const previous = route.value.query.has("previous");
  const saving = useSignal(false);
  const key = JSON.stringify([choice.namespace, choice.names, choice.selector, previous]);
  const logs = useMemo(() => new PodLogs(choice, previous ? "previous" : "current"), [key]);
  useEffect(() => () => logs.stop(), [logs]);
  useEffect(() => void (search && logs.readAll()), [logs, search]);

  const wants = (source: LogSource) => !only.value || choicesOf(source).includes(only.value);
  const selection = useMemo(() => new LogSelection(logs.store, search, wants), [logs, search, only.value]);
  const { ids, lines } = useMemo(() => selection.update(), [selection, logs.revision.value]);
  const status = logs.status.value;
  const isWhole = logs.isWhole.value;
  const isTail = logs.unreadBefore.value !== START && !logs.wantsAll.value;
  const sources = logs.sources.value.filter(wants);
  const pods = new Set(sources.map((s) => `${s.namespace}/${s.pod}`)).size;
  const download = async () => {
    saving.value = true;
    if (await logs.readAll()) {
      save(logs.store.toFile(selection.update().ids), pods === 1 ? sources[0]!.pod + ".log" : "pods.log");
      if (logs.status.value.reason) notify(`The file may be incomplete: ${logs.status.value.reason}`, true);
    }
    saving.value = false;
  };
  return (
    <div class="logs" data-state={status.state} data-whole={isWhole}>
      <div class="bar">
        <Search label="Search in the logs" value={search} set={setSearch} />
        <SourceSelect sources={logs.sources.value} chosen={only} />
        <label class="switch">
          <input type="checkbox" checked={times.value} onChange={() => (times.value = !times.value)} />
          Timestamps
        </label>
        <label class="switch" title="Show the log of the container's previous run">
          <input type="checkbox" checked={previous} onChange={() => setParameter("previous", previous ? "" : "1")} />
          Previous
        </label>
        <button onClick={download} disabled={saving.value || (isWhole && !lines)}>
          {search ? "Download matches" : "Download"}
        </button>
        {(hasData(status) || lines > 0) && (
          <span class="dim count">
            {isTail && !search && "Last "}
            {countOf(lines, search ? "matching line" : "line")}
            {pods > 1 && ` from ${countOf(pods, "pod")}`}
            {!isWhole && (isTail ? "; scroll up for more" : "; reading more…")}
          </span>
        )}
        <span class="dim activity" role="status">
          {logs.activity(wants)}
        </span>
      </div>
      <StatusLine status={status} />
      <p class="dim earlier">{logs.earlierRuns(wants)}</p>
      <LogText key={key + search + only.value} logs={logs} ids={ids} times={times.value}>
        {!ids.length && isWhole && hasData(status) && <Empty>{search ? "No matches." : "No log output."}</Empty>}
      </LogText>
    </div>
  );
}

// The shortest names that tell the sources apart. Empty if there is only one.
function labelsOf(sources: LogSource[]): Map<LogSource, { text: string; hue: number }> {
  if (sources.length < 2) return new Map();
  const distinct = (field: keyof LogSource) => [...new Set(sources.map((s) => s[field]))];
  const pods = distinct("pod");
  const short = new Map(tails(pods).map((tail, i) => [pods[i], tail]));
  const [inNamespaces, inContainers] = [distinct("namespace").length > 1, distinct("container").length > 1];
  const label = (s: LogSource) => [inNamespaces && s.namespace, short.get(s.pod), inContainers && s.container].filter(Boolean).join(" ");
  return new Map(sources.map((source, i) => [source, { text: label(source), hue: i % 8 }]));
}

function LogText({ logs, ids, times, children }: { logs: PodLogs; ids: number[]; times: boolean; children: JSX.Element | false }): JSX.Element {
  const view = useVirtual({ count: ids.length, rowHeight: LINE_HEIGHT, keyOf: useCallback((index: number) => ids[index]!, [ids]), follow: true });
  const labels = useMemo(() => labelsOf(logs.sources.value), [logs.sources.value]);
  const rows = logs.store.rows(view.rows.map(({ index }) => ids[index]!));

  // With several containers, lines are missing from wherever the busiest one's tail begins. The pause skips the jump to the end.
  const unreadBefore = logs.unreadBefore.value;
  const first = view.rows[0]?.index;
  const needsEarlier = unreadBefore !== START && first !== undefined && (first === 0 || (rows[0]?.time ?? START) < unreadBefore);
  useEffect(() => {
    const timer = needsEarlier ? setTimeout(() => logs.readAll(), SCROLL_PAUSE) : undefined;
    return () => clearTimeout(timer);
  }, [needsEarlier]);

  const onKeyDown = async (e: KeyboardEvent) => {
    if (e.key !== "Home" && e.key !== "End") return;
    e.preventDefault();
    if (e.key === "End") return view.scrollTo(ids.length - 1, "end");
    if (await logs.readAll()) view.scrollTo(0, "start");
  };
  return (
    <div class="text" ref={view.box} onKeyDown={onKeyDown} tabIndex={0} role="log" aria-live="off" aria-label="Log lines">
      <div class="lines" style={{ height: view.height + "px" }}>
        {view.rows.map(({ index, top, measure }, i) => {
          const row = rows[i];
          if (!row) return null;
          const { namespace, pod, container } = row.source;
          const label = labels.get(row.source);
          return (
            <div key={ids[index]} ref={measure} class={row.isNote ? "log-note" : "log-line"} style={{ top: top + "px" }}>
              {times && <time>{clock(row.time / 1000)}</time>}
              {label && (
                <b class={"hue" + label.hue} title={`${namespace}/${pod}/${container}`}>
                  {label.text}
                </b>
              )}
              {row.isNote ? <i>{`Container ${container} ${row.text}.`}</i> : <StyledLine text={row.text} />}
            </div>
          );
        })}
      </div>
      {children}
    </div>
  );
}

function save(file: Blob, name: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(file);
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}

// Logs of the pods selected in a list: #/logs?pods=NAMESPACE/NAME,...
export function LogsView(): JSX.Element {
  const names = (route.value.query.get("pods") ?? "").split(",").filter(Boolean);
  return (
    <Page title="Logs" note={countOf(names.length, "pod")}>
      <Logs key={names.join()} namespace="" names={names} />
    </Page>
  );
}
