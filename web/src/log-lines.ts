// Parses the text of a log with timestamps, and tells new lines from those of an earlier request.

// Consecutive lines of one container. Times are microseconds since 1970, and never decrease.
export interface Lines {
  times: number[];
  texts: string[];
}

export const START = 0;

const TIME = /(\S{19})\.\d{9}(\S+) /y;
const SECOND_LENGTH = 19;
let lastSecond = { text: "", micros: 0 };

// The time with which the line at `start` begins, such as 2026-11-23T18:15:48.123456789Z. NaN if there is none.
export function timeOf(text: string, start = 0): number {
  if (!lastSecond.text || text.slice(start, start + SECOND_LENGTH) !== lastSecond.text) {
    TIME.lastIndex = start;
    const found = TIME.exec(text);
    if (!found) return NaN;
    lastSecond = { text: found[1]!, micros: Date.parse(found[1]! + found[2]!) * 1000 };
  }
  let micros = 0;
  for (let digit = 1; digit <= 6; digit++) micros = 10 * micros + text.charCodeAt(start + SECOND_LENGTH + digit) - 48;
  return lastSecond.micros + micros;
}

export function formatTime(micros: number): string {
  return new Date(Math.floor(micros / 1000)).toISOString().replace("Z", String(micros % 1000).padStart(3, "0") + "Z");
}

// Parses one response, which arrives in arbitrary pieces.
export class LineParser {
  private rest = "";
  private time = START;

  feed(piece: string): Lines {
    const end = piece.lastIndexOf("\n") + 1;
    const whole = end ? this.rest + piece.slice(0, end) : "";
    this.rest = end ? piece.slice(end) : this.rest + piece;
    return this.parse(whole);
  }

  // The last line, if it has no newline so far.
  unfinished(): Lines {
    return this.parse(this.rest.includes(" ") ? this.rest + "\n" : "");
  }

  private parse(text: string): Lines {
    const lines: Lines = { times: [], texts: [] };
    for (let start = 0, end; (end = text.indexOf("\n", start)) >= 0; start = end + 1) {
      const time = timeOf(text, start);
      if (time > this.time) this.time = time;
      lines.times.push(this.time);
      lines.texts.push(text.slice(Number.isNaN(time) ? start : text.indexOf(" ", start + SECOND_LENGTH) + 1, end));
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
