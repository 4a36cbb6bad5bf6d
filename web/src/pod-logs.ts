// Watches a set of pods, and follows the log of every container that they have or get.
import { computed, effect, signal } from "@preact/signals";
import { until, withConnection } from "./connection";
import { ContainerLog } from "./container-log";
import { type ContainerStatus, containerStatuses, whyNotRunning } from "./container-status";
import { type Doc, follow, type Live, type Meta, named, objects } from "./live";
import { START } from "./log-lines";
import type { Run } from "./log-requests";
import { type LogSource, LogStore, MAX_LOG_BYTES } from "./log-store";
import type { PodFilter } from "./object-props";
import { allOf, hasData, optional, partial, type Status } from "./status";
import { bytes, countOf } from "./text";

export interface PodChoice {
  namespace: string;
  names?: string[]; // pod names, as "namespace/name" or "name"
  selector?: string;
  includes?: PodFilter["includes"]; // narrows the selector
}

interface Pod {
  uid: string;
  name: string;
  ownerReferences: Meta["ownerReferences"];
  containers: ContainerStatus[];
  initCount: number; // the first of `containers`
}

interface PodWatch {
  namespace: string;
  names?: Set<string>;
  live: Live<Pod>;
}

const REDRAW_DELAY = 50; // milliseconds
const BULK_REDRAW_DELAY = 500; // while earlier lines are being read

const isCurrent = ({ state }: Status) => state === "live" || state === "partial";

function watchPods({ namespace, names, selector = "" }: PodChoice): PodWatch[] {
  const reduce = (doc: Doc): Pod => ({ uid: doc.metadata.uid, name: doc.metadata.name, ownerReferences: doc.metadata.ownerReferences, containers: containerStatuses(doc), initCount: doc.spec.initContainers?.length ?? 0 });
  const podsIn = (where: string, query = "") => objects(`/api/v1/namespaces/${where}/pods`, reduce, query);
  if (!names) return [{ namespace, live: follow(podsIn(namespace, "labelSelector=" + encodeURIComponent(selector)), 0) }];
  const qualified = names.map((name) => (name.includes("/") ? name.split("/") : [namespace, name]));
  return [...Map.groupBy(qualified, ([where]) => where!)].map(([where, pods]) => ({
    namespace: where,
    names: new Set(pods.map(([, name]) => name!)),
    live: follow(pods.length === 1 ? named(podsIn(where), pods[0]![1]!) : podsIn(where), 0),
  }));
}

export class PodLogs {
  readonly revision = signal(0); // of `store`
  readonly store = new LogStore(() => (this.redraw ||= window.setTimeout(() => this.publish(), this.wantsAll.peek() && this.unreadBefore.peek() !== START ? BULK_REDRAW_DELAY : REDRAW_DELAY)));
  readonly wantsAll = signal(false);
  private readonly logs = signal<ContainerLog[]>([]);
  private readonly byKey = new Map<string, ContainerLog>();
  private readonly watches: PodWatch[];
  private readonly stopped = new AbortController();
  private redraw = 0;

  readonly sources = computed(() => this.logs.value.map((log) => log.options.source));
  // Lines before this time may not have been read. START if there are none.
  readonly unreadBefore = computed(() => this.logs.value.reduce((latest, log) => Math.max(latest, log.unreadBefore.value), START));
  readonly isWhole = computed(() => this.unreadBefore.value === START && this.logs.value.every((log) => log.status.value.state !== "loading"));
  readonly status = computed(() => withConnection(this.ownStatus()));

  constructor(
    private readonly choice: PodChoice,
    private readonly run: Run,
  ) {
    this.watches = watchPods(choice);
    const cleanups = this.watches.flatMap((watch) => [watch.live.stop, this.track(watch)]);
    // A view must not call the log whole before it has all lines.
    cleanups.push(this.isWhole.subscribe(() => this.publish()));
    for (const cleanup of cleanups) this.stopped.signal.addEventListener("abort", cleanup);
  }

  // What is being followed, or why nothing is.
  activity(wants: (source: LogSource) => boolean): string {
    if (!isCurrent(this.status.value)) return "";
    if (this.run === "previous") return this.logs.value.length ? "" : "No container has restarted.";
    const present = this.logs.value.flatMap((log) => (wants(log.options.source) && log.container.value) || []);
    const running = present.filter((c) => c.state?.running).length;
    if (running) return `Following ${countOf(running, "container")}` + (running < present.length ? ` of ${present.length}` : "");
    const first = present.find((c) => !c.state?.terminated) ?? present.at(-1);
    return first ? `Container ${first.name} ${whyNotRunning(first)}.` : "Waiting for pods";
  }

  // Empty unless a container had restarted before its log was opened.
  earlierRuns(wants: (source: LogSource) => boolean): string {
    const [first, ...others] = this.logs.value.filter((log) => log.earlierRuns.value && wants(log.options.source));
    if (!first) return "";
    const who = others.length ? `${others.length + 1} containers had restarted` : `Container ${first.options.source.container} had restarted ${countOf(first.earlierRuns.value, "time")}`;
    return `${who} before this log begins. Previous shows the run before the last restart.`;
  }

  // Reads the earlier lines of all containers, and resolves once each has them or has failed. False if this was stopped first.
  async readAll(): Promise<boolean> {
    if (!this.wantsAll.peek()) for (const log of this.logs.peek()) void log.readEarlier();
    this.wantsAll.value = true;
    const isBusy = ({ status, unreadBefore }: ContainerLog) => status.value.state === "loading" || (unreadBefore.value !== START && isCurrent(status.value));
    await until((done) => effect(() => void (this.logs.value.some(isBusy) || done())), this.stopped.signal);
    this.publish();
    return !this.stopped.signal.aborted;
  }

  stop(): void {
    this.stopped.abort();
    clearTimeout(this.redraw);
  }

  private publish(): void {
    clearTimeout(this.redraw);
    this.redraw = 0;
    this.revision.value = this.revision.peek() + 1;
  }

  // Returns a function that stops it.
  private track({ namespace, names, live }: PodWatch): () => void {
    let isNew = false;
    return effect(() => {
      if (!hasData(live.status.value)) return;
      const absent = new Set(this.logs.peek().filter((log) => log.options.source.namespace === namespace));
      for (const { uid, name, containers, initCount } of live.items.value.filter((pod) => names?.has(pod.name) ?? this.choice.includes?.(pod) ?? true)) {
        for (const container of containers.filter((c) => this.run === "current" || c.lastState?.terminated)) {
          const known = this.byKey.get(`${uid}/${container.name}`);
          if (known) {
            known.update(container);
            absent.delete(known);
          } else {
            const source = { namespace, pod: name, container: container.name };
            const isInit = containers.indexOf(container) < initCount;
            const log = new ContainerLog({ source, uid, run: this.run, isNew, isInit, store: this.store, stopped: this.stopped.signal }, container);
            this.byKey.set(`${uid}/${container.name}`, log);
            if (this.wantsAll.peek()) void log.readEarlier();
          }
        }
      }
      for (const log of absent) log.update(null);
      if (this.byKey.size > this.logs.peek().length) this.logs.value = [...this.byKey.values()];
      isNew = this.run === "current";
    });
  }

  // A log that cannot be read makes the view partial, unless none can be read.
  private ownStatus(): Status {
    const ofPods = this.watches.map((w) => w.live.status.value);
    const ofLogs = this.logs.value.map((log) => log.status.value);
    if (!ofLogs.some(hasData)) return allOf(...ofPods, ...ofLogs, ...this.notFound());
    const named = this.sources.value.map(({ pod, container }, i) => {
      const status = ofLogs[i]!;
      return status.state === "partial" ? partial(`${pod}/${container}: ${status.reason}`) : optional(`${pod}/${container}`, status);
    });
    void this.revision.value;
    const { droppedLines } = this.store;
    const dropped = droppedLines ? [partial(`the page holds ${bytes(MAX_LOG_BYTES)} of logs, so it dropped the oldest ${countOf(droppedLines, "line")}`)] : [];
    // A pod that has just appeared does not put the whole view back to loading.
    const settled = named.filter((status) => status.state !== "loading");
    return allOf(...ofPods.map((status) => optional("Pods", status)), ...dropped, ...settled, ...this.notFound());
  }

  private notFound(): Status[] {
    const missing = this.watches.flatMap(({ namespace, names, live }) => {
      if (!names || !hasData(live.status.value)) return [];
      const seen = new Set([...live.items.value.map((pod) => pod.name), ...this.sources.value.filter((s) => s.namespace === namespace).map((s) => s.pod)]);
      return [...names].filter((name) => !seen.has(name)).map((name) => `${namespace}/${name}`);
    });
    return missing.length ? [partial(`${countOf(missing.length, "pod")} not found: ${missing.join(", ")}`)] : [];
  }
}
