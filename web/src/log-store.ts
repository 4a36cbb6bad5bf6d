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

// An object for each line would take more memory than its text. A row's ID is its block's index * BLOCK_LINES + its index there.
interface Block {
  source: LogSource;
  times: number[];
  text: string; // the lines, joined by newlines
  isNote: boolean;
}

const BLOCK_LINES = 512;
export const MAX_LOG_BYTES = 256 << 20;

const blockIndex = (id: number) => Math.floor(id / BLOCK_LINES);
const bytesOf = (block: Block) => block.text.length + 16 * block.times.length + 128;

export class LogStore {
  readonly blocks: (Block | null)[] = []; // null once dropped
  droppedLines = 0; // the oldest ones, to stay within `maxBytes`
  latest = 0; // the time of the last row
  private bytes = 0;

  constructor(
    private readonly changed: () => void,
    private readonly maxBytes = MAX_LOG_BYTES,
  ) {}

  add(source: LogSource, lines: Lines): void {
    for (let start = 0; start < lines.times.length; start += BLOCK_LINES) {
      const { times, texts } = sliceLines(lines, start, start + BLOCK_LINES);
      this.push({ source, times, text: texts.join("\n"), isNote: false });
    }
  }

  note(source: LogSource, time: number, text: string): void {
    this.push({ source, times: [time], text: text.replaceAll("\n", " "), isNote: true });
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
      if (!textsOf.has(block)) textsOf.set(block, block.text.split("\n"));
      return { source: block.source, time: this.timeOf(id), text: textsOf.get(block)![id % BLOCK_LINES]!, isNote: block.isNote };
    });
  }

  // The rows as plain text, each with its time and source, and without notes.
  toFile(ids: number[]): Blob {
    const parts: Blob[] = [];
    const batch = 16 * BLOCK_LINES;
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

  private push(block: Block): void {
    this.blocks.push(block);
    this.latest = Math.max(this.latest, block.times.at(-1)!);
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
  ) {
    this.words = words.toLowerCase();
  }

  // Takes in what the store has gained or dropped.
  update(): this {
    const { store } = this;
    if (this.dropped !== store.droppedLines) Object.assign(this, { ids: [], lines: 0, scanned: 0, dropped: store.droppedLines });
    const added: number[] = [];
    for (; this.scanned < store.blocks.length; this.scanned++) this.scan(this.scanned, added);
    if (!added.length) return this;
    // The sort is fast on sorted runs, and only rows after the earliest new one can move.
    const byTime = (a: number, b: number) => store.timeOf(a) - store.timeOf(b) || a - b;
    added.sort(byTime);
    const still = this.ids.findLastIndex((id) => byTime(id, added[0]!) < 0) + 1;
    this.ids = this.ids.slice(0, still).concat(still < this.ids.length ? added.concat(this.ids.slice(still)).sort(byTime) : added);
    return this;
  }

  private scan(index: number, found: number[]): void {
    const block = this.store.blocks[index];
    if (!block || (block.isNote && this.words)) return;
    const text = this.words && withoutAnsi(block.text).toLowerCase();
    if (!text.includes(this.words)) return;
    const texts = this.words ? text.split("\n") : null;
    for (let line = 0; line < block.times.length; line++) {
      if (texts && !texts[line]!.includes(this.words)) continue;
      found.push(index * BLOCK_LINES + line);
      if (!block.isNote) this.lines++;
    }
  }
}
