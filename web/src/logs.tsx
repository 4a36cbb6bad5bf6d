// Streams and merges the logs of one or more pods.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { parseAnsi, type Styled } from "./ansi";
import { getJson, request, stream } from "./api";
import { type Doc, lines } from "./live";
import { Empty, Page, Panel } from "./components";
import { usePolled } from "./poll";
import { linkToObject, route } from "./state";
import { clock, countOf, tails } from "./text";

interface Line {
  id: number;
  time: string;
  source: number; // index into `sources`
  text: string;
  parts: Styled[];
}

const MAX_LINES = 5000; // lines kept
const TAIL = 300; // initial lines per container
const SUMMARY_LINES = 8;
const MAX_SOURCES = 40;
const ANSI_COLORS = ["dim", "bad-ink", "good-ink", "wait-ink", "hue1", "hue5", "hue6", "ink"];

export interface LogsProps {
  namespace: string;
  names?: string[]; // pod names, as "namespace/name" or "name"
  selector?: string;
}

interface Source {
  namespace: string;
  pod: string;
  container: string;
}

interface ContainerStatus {
  name: string;
  restartCount: number;
  state?: { waiting?: object; terminated?: { exitCode: number } };
  lastState?: { terminated?: object };
}

// The containers that have a log, including init containers.
function startedContainers(pod: Doc, previous: boolean): ContainerStatus[] {
  const statuses: ContainerStatus[] = [...(pod.status?.initContainerStatuses ?? []), ...(pod.status?.containerStatuses ?? [])];
  return statuses.filter((s) => (previous ? s.restartCount > 0 : !s.state?.waiting || s.lastState?.terminated));
}

// If none has started, all, so that the server says why.
function containersOf(pod: Doc, previous: boolean): { name: string }[] {
  const started = startedContainers(pod, previous);
  return started.length ? started : pod.spec.containers;
}

async function sourcesOf({ namespace, names, selector }: LogsProps, previous: boolean): Promise<Source[]> {
  const pods = `/api/v1/namespaces/${namespace}/pods`;
  const found = names
    ? await Promise.all(
        names.map((name) => {
          const [ns, pod] = name.includes("/") ? name.split("/") : [namespace, name];
          return getJson<Doc>(`/api/v1/namespaces/${ns}/pods/${pod}`);
        }),
      )
    : (await getJson<{ items: Doc[] }>(`${pods}?labelSelector=${encodeURIComponent(selector!)}`)).items;
  return found
    .filter((pod) => names || !pod.metadata.deletionTimestamp)
    .flatMap((pod) =>
      containersOf(pod, previous).map((c) => ({
        namespace: pod.metadata.namespace!,
        pod: pod.metadata.name,
        container: c.name,
      })),
    )
    .slice(0, MAX_SOURCES);
}

function StyledLine({ parts }: { parts: Styled[] }): JSX.Element {
  return (
    <span>
      {parts.map((p) => (
        <span style={{ color: p.color < 0 ? "" : `var(--${ANSI_COLORS[p.color]})`, fontWeight: p.bold ? "bold" : "" }}>{p.text}</span>
      ))}
    </span>
  );
}

function LastLinesOf({ pod, container }: { pod: Doc; container: string }): JSX.Element {
  const query = new URLSearchParams({ container, tailLines: String(SUMMARY_LINES), limitBytes: "65536" });
  const path = `/api/v1/namespaces/${pod.metadata.namespace}/pods/${pod.metadata.name}/log?${query}`;
  const text = usePolled(async () => (await request(path, { accept: "*/*" })).text(), 3000, path + pod.metadata.uid).value;
  if (typeof text !== "string" || !text) return <p class="dim">{text instanceof Error ? text.message : text === null ? "…" : "No log output yet."}</p>;
  return (
    <pre tabIndex={0}>
      {text
        .replace(/\n$/, "")
        .split("\n")
        .map((line) => (
          <div>
            <StyledLine parts={parseAnsi(line)} />
          </div>
        ))}
    </pre>
  );
}

// The end of the log of each container, except init containers that have succeeded.
export function LastLogLines({ pod }: { pod: Doc }): JSX.Element | null {
  const succeeded = (s: ContainerStatus) => pod.status.initContainerStatuses?.includes(s) && s.state?.terminated?.exitCode === 0;
  const containers = startedContainers(pod, false).filter((s) => !succeeded(s));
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

export function Logs(props: LogsProps): JSX.Element {
  const sources = useSignal<Source[]>([]);
  const shown = useSignal<Line[]>([]);
  const search = useSignal("");
  const error = useSignal("");
  const times = useSignal(false);
  const previous = useSignal(false);
  const box = useRef<HTMLDivElement>(null);
  const atEnd = useRef(true);

  useEffect(() => {
    const ends: (() => void)[] = [];
    const arrived: Line[] = [];
    let id = 0;
    let over = false;
    shown.value = [];
    error.value = "";
    // Sort by timestamp, because the streams arrive independently.
    const flush = () => {
      if (!arrived.length) return;
      const all = [...shown.value, ...arrived.splice(0)];
      all.sort((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : a.id - b.id));
      shown.value = all.slice(-MAX_LINES);
    };
    const timer = setInterval(flush, 120);
    const begin = async () => {
      const found = await sourcesOf(props, previous.value);
      if (over) return;
      sources.value = found;
      sources.value.forEach((s, source) => {
        const query = new URLSearchParams({ container: s.container, follow: "true", timestamps: "true", tailLines: String(TAIL) });
        if (previous.value) query.set("previous", "true");
        const take = (line: string) => {
          const space = line.indexOf(" ");
          const parts = parseAnsi(line.slice(space + 1));
          arrived.push({ id: id++, time: line.slice(0, space), source, parts, text: parts.map((p) => p.text).join("") });
        };
        const path = `/api/v1/namespaces/${s.namespace}/pods/${s.pod}/log?${query}`;
        const refused = (status: number, text: string) => {
          if (status !== 200 && text) error.value = `${s.pod}: ${errorMessage(text)}`;
        };
        ends.push(stream(path, "*/*", lines(take), refused));
      });
    };
    begin().catch((e: Error) => (error.value = e.message));
    return () => {
      over = true;
      clearInterval(timer);
      ends.forEach((end) => end());
    };
  }, [previous.value]);

  useLayoutEffect(() => {
    if (atEnd.current && box.current) box.current.scrollTop = box.current.scrollHeight;
  }, [shown.value, search.value]);
  const onScroll = (e: Event) => {
    const element = e.currentTarget as HTMLElement;
    atEnd.current = element.scrollHeight - element.scrollTop - element.clientHeight < 40;
  };

  const words = search.value.toLowerCase();
  const found = words ? shown.value.filter((l) => l.text.toLowerCase().includes(words)) : shown.value;
  const many = sources.value.length > 1;
  const names = [...new Set(sources.value.map((s) => s.pod))];
  const short = tails(names);
  const severalIn = sources.value.length > names.length; // some pod has multiple containers
  return (
    <div class="logs">
      <div class="bar">
        <input class="search" type="search" placeholder="Search  /" aria-label="Search in the logs" value={search.value} onInput={(e) => (search.value = e.currentTarget.value)} />
        <label class="switch">
          <input type="checkbox" checked={times.value} onChange={() => (times.value = !times.value)} />
          Timestamps
        </label>
        <label class="switch" title="Show the log of the container's previous run">
          <input type="checkbox" checked={previous.value} onChange={() => (previous.value = !previous.value)} />
          Previous
        </label>
        <button onClick={() => download(found)} disabled={!found.length}>
          Download
        </button>
        <span class="dim">
          {countOf(found.length, "line")}
          {many && ` from ${countOf(names.length, "pod")}`}
        </span>
        {error.value && <span class="error-message">{error.value}</span>}
      </div>
      <div class="text" ref={box} onScroll={onScroll} tabIndex={0} role="log" aria-label="Log lines">
        {found.map((l) => {
          const s = sources.value[l.source]!;
          return (
            <div key={l.id}>
              {times.value && <time>{clock(l.time)}</time>}
              {many && (
                <b class={"hue" + (l.source % 8)} title={s.pod}>
                  {short[names.indexOf(s.pod)]}
                  {severalIn && " " + s.container}
                </b>
              )}
              <StyledLine parts={l.parts} />
            </div>
          );
        })}
        {!found.length && <Empty>{words ? "No matches." : "No log output yet."}</Empty>}
      </div>
    </div>
  );
}

function download(shown: Line[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(shown.map((l) => `${l.time} ${l.text}\n`), { type: "text/plain" }));
  link.download = "logs.txt";
  link.click();
  URL.revokeObjectURL(link.href);
}

function errorMessage(text: string): string {
  try {
    return JSON.parse(text).message;
  } catch {
    return text;
  }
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
