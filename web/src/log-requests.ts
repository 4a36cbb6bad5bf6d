// The requests for a container's log. Responses are pieces of text in which each line begins with its time.
import { hasStatus, request, stream } from "./api";
import { formatTime, START, timeOf } from "./log-lines";
import type { LogSource } from "./log-store";

export type Run = "current" | "previous";
export type Pieces = AsyncGenerator<string, void>;

// A response must begin with a whole line, but the parts of a long line have different times.
const OVERLAP = 10_000; // microseconds
const ANSWER_TIMEOUT = 10_000; // milliseconds
const PIECE_BYTES = 32 << 10; // larger strings stay in memory until a full garbage collection

export function logPath({ namespace, pod, container }: LogSource, parameters: Record<string, string>): string {
  return `/api/v1/namespaces/${namespace}/pods/${pod}/log?${new URLSearchParams({ container, ...parameters })}`;
}

function query(run: Run, since: number): Record<string, string> {
  return { timestamps: "true", previous: String(run === "previous"), ...(since !== START && { sinceTime: formatTime(since - OVERLAP) }) };
}

// Requests to a node that hangs would otherwise use up the browser's connections.
async function answer(path: string, abort: AbortSignal): Promise<Response> {
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(new Error("the node is not responding")), ANSWER_TIMEOUT);
  try {
    return await request(path, { accept: "*/*", signal: AbortSignal.any([abort, late.signal]) });
  } finally {
    clearTimeout(timer);
  }
}

// The time of the first line, or of the first of the last `tail` lines. NaN if the log is empty.
export async function firstTime(source: LogSource, run: Run, abort: AbortSignal, tail?: number): Promise<number> {
  const path = logPath(source, { ...query(run, START), limitBytes: "64", ...(tail && { tailLines: String(tail) }) });
  return timeOf(await (await answer(path, abort)).text());
}

// What the log holds now. Throws if the response is cut off.
export async function* readLog(source: LogSource, run: Run, since: number, abort: AbortSignal): Pieces {
  const { body } = await answer(logPath(source, query(run, since)), abort);
  if (!body) return;
  const reader = body.getReader();
  const decoder = new TextDecoder();
  try {
    for (let part; !(part = await reader.read()).done; ) {
      for (let at = 0; at < part.value.length; at += PIECE_BYTES) yield decoder.decode(part.value.subarray(at, at + PIECE_BYTES), { stream: true });
      part.value.buffer.transfer(0); // frees it before the next garbage collection
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

// Like readLog() for the previous run, which may not exist.
export async function* readPreviousLog(source: LogSource, since: number, abort: AbortSignal): Pieces {
  try {
    yield* readLog(source, "previous", since, abort);
  } catch (e) {
    if (!hasStatus(e, 400)) throw e;
  }
}

// Browsers allow about 200 WebSockets, and the page's watches need some.
const MAX_STREAMS = 150;
let streams = 0;

// The log until the container exits, the connection breaks or `abort` fires. Empty if no stream can be opened.
export async function* followLog(source: LogSource, since: number, abort: AbortSignal): Pieces {
  if (streams >= MAX_STREAMS || abort.aborted) return;
  const arrived: string[] = [];
  let isOver = false;
  let wake = () => {};
  const end = () => ((isOver = true), wake());
  const cancel = stream(logPath(source, { ...query("current", since), follow: "true" }), "*/*", (text) => (arrived.push(text), wake()), end);
  abort.addEventListener("abort", end);
  streams++;
  try {
    while (arrived.length || !isOver) {
      if (arrived.length) yield arrived.splice(0).join("");
      else await new Promise<void>((resolve) => (wake = resolve));
    }
  } finally {
    streams--;
    abort.removeEventListener("abort", end);
    cancel();
  }
}

// Browsers open six connections to a server. A read may hold one while it needs another, and the page needs some too.
const MAX_READS = 3;
let reads = 0;
const waiting: (() => void)[] = [];

export async function inTurn<T>(read: () => Promise<T>): Promise<T> {
  if (reads < MAX_READS) reads++;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    return await read();
  } finally {
    if (waiting.length) waiting.shift()!();
    else reads--;
  }
}
