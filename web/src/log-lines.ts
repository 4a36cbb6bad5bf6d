// Parses the text of a log with timestamps, and tells new lines from those of an earlier request.

// Consecutive lines of one container. Times are microseconds since 1970, and never decrease.
export interface Lines {
  times: number[];
  texts: string[];
}

export const START = 0;

let lastSecond = { text: "-", micros: 0 };

// The time at the start of a line, such as 2026-11-23T18:15:48.123456789Z. NaN if there is none.
export function timeOf(line: string): number {
  if (!line.startsWith(lastSecond.text)) {
    const found = /^(\S{19})\.\d{9}(\S+) /.exec(line);
    if (!found) return NaN;
    lastSecond = { text: found[1]!, micros: Date.parse(found[1]! + found[2]!) * 1000 };
  }
  return lastSecond.micros + Number(line.slice(20, 26));
}

export function formatTime(micros: number): string {
  return new Date(Math.floor(micros / 1000)).toISOString().replace("Z", String(micros % 1000).padStart(3, "0") + "Z");
}

// Parses one response, which arrives in arbitrary pieces.
export class LineParser {
  private rest = "";
  private time = START;

  feed(piece: string): Lines {
    const texts = piece.split("\n");
    texts[0] = this.rest + texts[0];
    this.rest = texts.pop()!;
    return this.parse(texts);
  }

  // The last line, if it has no newline so far.
  unfinished(): Lines {
    return this.parse(this.rest.includes(" ") ? [this.rest] : []);
  }

  private parse(raw: string[]): Lines {
    const lines: Lines = { times: [], texts: [] };
    for (const line of raw) {
      const time = timeOf(line);
      if (time > this.time) this.time = time;
      lines.times.push(this.time);
      lines.texts.push(Number.isNaN(time) ? line : line.slice(line.indexOf(" ") + 1));
    }
    return lines;
  }
}

export function sliceLines({ times, texts }: Lines, start: number, end?: number): Lines {
  return { times: times.slice(start, end), texts: texts.slice(start, end) };
}

// How far a log has been read: all lines before `time`, and `count` lines that have exactly that time.
export class Cursor {
  count = 0;

  constructor(public time: number) {}

  // Returns a filter for one response. It removes the lines that had been read before that response.
  newLines(): (lines: Lines) => Lines {
    const { time } = this;
    let { count } = this;
    return (lines) => {
      const start = lines.times.findIndex((t) => t > time || (t === time && count-- <= 0));
      return sliceLines(lines, start < 0 ? lines.times.length : start);
    };
  }

  advance({ times }: Lines): void {
    for (const time of times) {
      this.count = time === this.time ? this.count + 1 : 1;
      this.time = time;
    }
  }
}
