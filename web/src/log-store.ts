// Holds the lines of many containers compactly, merges them by time, and searches them.
import { withoutAnsi } from "./ansi";
import { formatTime, type Lines, sliceLines } from "./log-lines";

export interface LogSource {
  namespace: string;
  pod: string;
  container: string;
}

export interface LogRow {
  source: LogSource;
  time: number;
  text: string;
  isNote: boolean; // written by the page, such as "exited with code 1"
}

// An object for each line would take more memory than its text, and strings would make the garbage-collected heap grow.
// A row's ID is its block's index * BLOCK_LINES + its index there.
interface Block {
  source: LogSource;
  times: Float64Array;
  text: Uint8Array; // the lines, joined by newlines
  isNote: boolean;
}

const BLOCK_LINES = 512;
export const MAX_LOG_BYTES = 256 << 20;

const blockIndex = (id: number) => Math.floor(id / BLOCK_LINES);
const bytesOf = (block: Block) => block.text.length + 16 * block.times.length + 256;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

export class LogStore {
  readonly blocks: (Block | null)[] = []; // null once dropped
  droppedLines = 0; // the oldest ones, to stay within `maxBytes`
  private bytes = 0;

  constructor(
    private readonly changed: () => void,
    private readonly maxBytes = MAX_LOG_BYTES,
  ) {}

  add(source: LogSource, lines: Lines): void {
    for (let start = 0; start < lines.times.length; start += BLOCK_LINES) {
      this.push(source, sliceLines(lines, start, start + BLOCK_LINES), false);
    }
  }

  note(source: LogSource, time: number, text: string): void {
    this.push(source, { times: [time], texts: [text.replaceAll("\n", " ")] }, true);
  }

  timeOf(id: number): number {
    return this.blocks[blockIndex(id)]!.times[id % BLOCK_LINES]!;
  }

  // Skips rows that have been dropped.
  rows(ids: number[]): (LogRow | undefined)[] {
    const textsOf = new Map<Block, string[]>();
    return ids.map((id) => {
      const block = this.blocks[blockIndex(id)];
      if (!block) return undefined;
      if (!textsOf.has(block)) textsOf.set(block, decoder.decode(block.text).split("\n"));
      return { source: block.source, time: this.timeOf(id), text: textsOf.get(block)![id % BLOCK_LINES]!, isNote: block.isNote };
    });
  }

  // The rows as plain text, each with its time and source, and without notes.
  toFile(ids: number[]): Blob {
    const parts: Blob[] = [];
    const batch = 4 * BLOCK_LINES;
    let last = { time: -1, text: "" };
    const format = ({ source, time, text }: LogRow) => {
      if (time !== last.time) last = { time, text: formatTime(time) };
      return `${last.text} ${source.namespace}/${source.pod}/${source.container} ${withoutAnsi(text)}\n`;
    };
    for (let start = 0; start < ids.length; start += batch) {
      const rows = this.rows(ids.slice(start, start + batch));
      parts.push(new Blob([rows.map((row) => (row && !row.isNote ? format(row) : "")).join("")]));
    }
    return new Blob(parts, { type: "text/plain" });
  }

  private push(source: LogSource, { times, texts }: Lines, isNote: boolean): void {
    const block = { source, times: new Float64Array(times), text: encoder.encode(texts.join("\n")), isNote };
    this.blocks.push(block);
    this.bytes += bytesOf(block);
    if (this.bytes > this.maxBytes) this.dropOldest();
    this.changed();
  }

  private dropOldest(): void {
    const kept = this.blocks.flatMap((block, index) => (block ? [{ block, index }] : []));
    for (const { block, index } of kept.sort((a, b) => a.block.times.at(-1)! - b.block.times.at(-1)!)) {
      if (this.bytes <= 0.9 * this.maxBytes) break;
      this.bytes -= bytesOf(block);
      this.droppedLines += block.times.length;
      this.blocks[index] = null;
    }
  }
}

// The rows that contain a text, whatever its case, ordered by time. An empty text selects all rows, including notes.
export class LogSelection {
  ids: number[] = []; // replaced, never changed
  lines = 0; // without notes
  private readonly words: string;
  private scanned = 0; // blocks
  private dropped = 0;

  constructor(
    private readonly store: LogStore,
    words: string,
    private readonly wants: (source: LogSource) => boolean = () => true,
  ) {
    this.words = words.toLowerCase();
  }

  // Takes in what the store has gained or dropped.
  update(): this {
    const { store } = this;
    if (this.dropped !== store.droppedLines) Object.assign(this, { ids: [], lines: 0, scanned: 0, dropped: store.droppedLines });
    const added: number[] = [];
    const indexes = Array.from({ length: store.blocks.length - this.scanned }, (_, i) => this.scanned + i).filter((i) => store.blocks[i]);
    for (const index of indexes.sort((a, b) => store.blocks[a]!.times[0]! - store.blocks[b]!.times[0]!)) this.scan(index, added);
    this.scanned = store.blocks.length;
    if (!added.length) return this;
    // Only rows after the earliest new one can move. A sort needs much memory, and one container's rows are in order already.
    const byTime = (a: number, b: number) => store.timeOf(a) - store.timeOf(b) || a - b;
    const sorted = (ids: number[]) => (ids.every((id, i) => !i || byTime(ids[i - 1]!, id) < 0) ? ids : ids.sort(byTime));
    const [earliest] = sorted(added);
    const still = this.ids.findLastIndex((id) => byTime(id, earliest!) < 0) + 1;
    this.ids = still === this.ids.length ? this.ids.concat(added) : this.ids.slice(0, still).concat(sorted(added.concat(this.ids.slice(still))));
    return this;
  }

  private scan(index: number, found: number[]): void {
    const block = this.store.blocks[index];
    if (!block || !this.wants(block.source) || (block.isNote && this.words)) return;
    const text = this.words && withoutAnsi(decoder.decode(block.text)).toLowerCase();
    if (!text.includes(this.words)) return;
    const texts = this.words ? text.split("\n") : null;
    for (let line = 0; line < block.times.length; line++) {
      if (texts && !texts[line]!.includes(this.words)) continue;
      found.push(index * BLOCK_LINES + line);
      if (!block.isNote) this.lines++;
    }
  }
}
