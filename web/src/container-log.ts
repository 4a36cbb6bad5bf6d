// Follows the log of one container across restarts and outages, and adds each line to a store exactly once.
//
// The API can name only the current and the previous run, and a pod's status lags behind both. So the runs are read as one
// sequence by time, and a response that does not repeat the last known line shows that another run has begun.
import { signal } from "@preact/signals";
import { getJson, hasStatus } from "./api";
import { reconnected, sleep } from "./connection";
import { type ContainerStatus, containerStatuses, describeExit, hasLog, type Termination } from "./container-status";
import type { Doc } from "./live";
import { Cursor, LineParser, type Lines, sliceLines, START, timeOf } from "./log-lines";
import { firstTime, followLog, inTurn, type Pieces, readLog, readPreviousLog, type Run } from "./log-requests";
import type { LogSource, LogStore } from "./log-store";
import { afterFailure, LIVE, LOADING, partial } from "./status";
import { countOf } from "./text";

const TAIL = 1000; // lines that are read at first
const RETRY_DELAY = 2000; // milliseconds; also the interval of polling, if no stream can be opened
const LAST_LINES_DELAY = 5000; // milliseconds for a stream to end by itself once its pod is gone

const micros = (time?: string) => (time ? Date.parse(time) * 1000 : START);
const phaseOf = (s: ContainerStatus | null) => s && `${s.restartCount} ${Object.keys(s.state ?? {})} ${hasLog(s)}`;

export interface ContainerLogOptions {
  source: LogSource;
  uid: string; // of the pod
  run: Run; // "previous" is read once
  isNew: boolean; // the pod has appeared while the page was open, so all of its log is read
  isInit: boolean;
  store: LogStore;
  stopped: AbortSignal;
}

export class ContainerLog {
  readonly status = signal(LOADING);
  // The lines before this time have not been read. START if there are none.
  readonly unreadBefore = signal(START);
  // The number of restarts before the first run that is read.
  readonly earlierRuns = signal(0);
  // What the watch last reported, or null if the pod has left it.
  readonly container = signal<ContainerStatus | null>(null);

  private cursor = new Cursor(START);
  private unfinished: Lines = { times: [], texts: [] }; // a last line without a newline
  private openRun = 0; // the restart count of the first run whose exit has not been noted
  private openRunEnd?: number; // the time of its last line, once a later run has been seen
  private notedUntil = START; // the time of the last line of the run before it
  private hasExited = false;
  private leftAt?: number; // when the pod left the watch, in milliseconds
  private missing = ""; // why the earlier lines cannot be read
  private changed = new AbortController();
  private readonly opened = Promise.withResolvers<void>();

  constructor(
    readonly options: ContainerLogOptions,
    container: ContainerStatus,
  ) {
    this.container.value = container;
    void this.run(container);
  }

  update(container: ContainerStatus | null): void {
    const before = this.container.peek();
    this.container.value = container;
    this.leftAt = container ? undefined : (this.leftAt ?? Date.now());
    if (phaseOf(container) !== phaseOf(before)) this.changed.abort();
  }

  // Reads the lines before `unreadBefore`. It outlasts outages, and reports in `status` if they no longer exist.
  async readEarlier(): Promise<void> {
    const { source, run, stopped } = this.options;
    await this.opened.promise;
    const cursor = new Cursor(START);
    while (this.unreadBefore.peek() !== START && !stopped.aborted) {
      try {
        await inTurn(async () => {
          // The run that was current at first may be the previous one by now.
          const found =
            (await this.readStatus()) &&
            ((await this.takeEarlier(readLog(source, run, START, stopped), cursor)) || (await this.takeEarlier(readPreviousLog(source, START, stopped), cursor)));
          if (!found) this.missing = "the node no longer has its earlier lines";
        });
        this.unreadBefore.value = START;
        this.succeed();
      } catch (e) {
        await this.fail(e);
      }
    }
  }

  private async run(first: ContainerStatus): Promise<void> {
    const { run, isNew, isInit, stopped } = this.options;
    let begin = !isNew && hasLog(first);
    if (!begin) this.opened.resolve();
    for (let known: ContainerStatus | null = first; !stopped.aborted; known = null) {
      this.changed = new AbortController();
      const changed = AbortSignal.any([this.changed.signal, stopped]);
      const isWatched = this.container.peek() !== null;
      try {
        const container: ContainerStatus | null = await inTurn(async () => {
          const now = known ?? (await this.readStatus());
          if (now && begin) await this.findTail(now);
          begin = false;
          this.opened.resolve();
          if (now && hasLog(now)) await this.catchUp(now);
          return now;
        });
        this.succeed();
        if (run === "previous") return;
        if (!container) return isInit && this.hasExited ? undefined : this.noteEnd("was deleted with its pod");
        this.hasExited = !!container.state?.terminated;
        if (!isWatched) this.noteEnd("is no longer followed, because the pod no longer matches");
        if (container.state?.running && this.container.peek()) await this.follow(changed);
        else if (!changed.aborted) await new Promise((resolve) => changed.addEventListener("abort", resolve));
      } catch (e) {
        await this.fail(e, changed);
      }
    }
  }

  private succeed(): void {
    this.status.value = this.missing ? partial(this.missing) : LIVE;
  }

  private async fail(error: unknown, retry = this.options.stopped): Promise<void> {
    if (this.options.stopped.aborted) return;
    this.status.value = afterFailure(this.status.peek(), error);
    await reconnected(retry, RETRY_DELAY);
  }

  // Null if the pod is gone. Its name may belong to another pod by now.
  private async readStatus(): Promise<ContainerStatus | null> {
    const { source, uid, stopped } = this.options;
    try {
      const pod = await getJson<Doc>(`/api/v1/namespaces/${source.namespace}/pods/${source.pod}`, undefined, stopped);
      return pod.metadata.uid === uid ? containerStatuses(pod).find((s) => s.name === source.container)! : null;
    } catch (e) {
      if (hasStatus(e, 404)) return null;
      throw e;
    }
  }

  // Many lines can have one time, so the tail begins at a time and not at a count. Later requests can then continue it both ways.
  private async findTail({ restartCount, state }: ContainerStatus): Promise<void> {
    const { source, run, stopped } = this.options;
    const first = await firstTime(source, run, stopped);
    const tail = first && (await firstTime(source, run, stopped, TAIL));
    this.openRun = restartCount;
    if (run === "current") this.earlierRuns.value = restartCount;
    this.cursor = new Cursor(tail || first || micros((state?.running ?? state?.terminated)?.startedAt));
    if (first < tail) this.unreadBefore.value = tail;
  }

  // Reads what has been written so far, and notes the exits that `container` reports.
  private async catchUp(container: ContainerStatus): Promise<void> {
    const { source, run, stopped } = this.options;
    const pieces = readLog(source, run, this.cursor.time, stopped);
    if (run === "previous") return this.take(pieces).then(() => this.finishLine());
    if (!(await this.takeCurrent(pieces))) await this.finishPreviousRun();
    const { restartCount, state, lastState } = container;
    if (state?.waiting) return this.noteExit(restartCount, lastState?.terminated, container);
    if (restartCount > this.openRun) this.openRunEnd ??= this.notedUntil;
    this.noteExit(restartCount - 1, lastState?.terminated, container);
    this.noteExit(restartCount, state?.terminated, container);
  }

  // Returns when the stream has ended and another attempt is due.
  private async follow(changed: AbortSignal): Promise<void> {
    const { source, stopped } = this.options;
    const over = new AbortController();
    const { restartCount } = this.container.peek()!;
    // A stream ends by itself with its run, unless its node has failed or its pod was only relabeled.
    const unsubscribe = this.container.subscribe((now) => {
      if (now?.restartCount !== restartCount) void sleep(now ? 0 : LAST_LINES_DELAY, stopped).then(() => over.abort());
    });
    try {
      await this.takeCurrent(followLog(source, this.cursor.time, AbortSignal.any([over.signal, stopped])));
    } finally {
      unsubscribe();
    }
    await reconnected(changed, RETRY_DELAY);
  }

  // Takes a response for the current run, after the rest of the previous run if it does not continue what is known.
  // Returns false if the response is empty.
  private async takeCurrent(pieces: Pieces): Promise<boolean> {
    try {
      const first = await pieces.next();
      if (first.done) return false;
      const isContinued = !(timeOf(first.value) > (this.unfinished.times[0] ?? this.cursor.time));
      if (!isContinued && !(await this.finishPreviousRun()) && this.openRunEnd && this.openRun === this.container.peek()?.restartCount) {
        this.options.store.note(this.options.source, this.cursor.time, "may have more lines here, which the node no longer has");
        this.openRunEnd = undefined;
      }
      await this.take(pieces, first.value);
      return true;
    } finally {
      await pieces.return();
    }
  }

  // Returns false if that run has nothing since the last known line.
  private async finishPreviousRun(): Promise<boolean> {
    const found = await this.take(readPreviousLog(this.options.source, this.cursor.time, this.options.stopped));
    this.finishLine();
    if (this.cursor.count && this.cursor.time > this.notedUntil) this.openRunEnd ??= this.cursor.time;
    return found;
  }

  // Returns false if there were no `pieces`.
  private async take(pieces: Pieces, first = ""): Promise<boolean> {
    const parser = new LineParser();
    const newLines = this.cursor.newLines();
    let found = false;
    this.add(newLines(parser.feed(first)));
    for await (const piece of pieces) {
      this.add(newLines(parser.feed(piece)));
      found = true;
    }
    const unfinished = newLines(parser.unfinished());
    if (unfinished.times.length) this.unfinished = unfinished;
    return found;
  }

  // A later response repeats an unfinished line, so any new line replaces it.
  private add(lines: Lines): void {
    if (!lines.times.length) return;
    this.unfinished = { times: [], texts: [] };
    this.cursor.advance(lines);
    this.options.store.add(this.options.source, lines);
  }

  private finishLine(): void {
    this.add(this.unfinished);
  }

  // Returns false if the response is of a later run than the first one that was read.
  private async takeEarlier(pieces: Pieces, cursor: Cursor): Promise<boolean> {
    const parser = new LineParser();
    const newLines = cursor.newLines();
    const before = this.unreadBefore.peek();
    let found = false;
    for await (const piece of pieces) {
      const all = parser.feed(piece);
      const end = all.times.findIndex((time) => time >= before);
      found ||= all.times[0]! < before;
      const lines = newLines(end < 0 ? all : sliceLines(all, 0, end));
      cursor.advance(lines);
      this.options.store.add(this.options.source, lines);
      if (end >= 0) break;
    }
    return found;
  }

  private noteExit(run: number, exit: Termination | undefined, { restartCount }: ContainerStatus): void {
    if (!exit || run < this.openRun) return;
    const { store, source } = this.options;
    if (run > this.openRun) {
      const text = `may have more lines here, from ${countOf(run - this.openRun, "run")} that the node no longer has`;
      store.note(source, Math.max(this.openRunEnd ?? this.notedUntil, micros(exit.startedAt)), text);
    }
    const isLatest = this.openRunEnd === undefined || (run > this.openRun && run === restartCount);
    if (isLatest) this.finishLine();
    this.notedUntil = isLatest ? this.cursor.time : this.openRunEnd!;
    store.note(source, Math.max(this.notedUntil, micros(exit.finishedAt)), describeExit(exit));
    this.openRun = run + 1;
    this.openRunEnd = undefined;
  }

  private noteEnd(text: string): void {
    const { store, source } = this.options;
    this.finishLine();
    store.note(source, Math.max(this.cursor.time, 1000 * (this.leftAt ?? Date.now())), text);
  }
}
