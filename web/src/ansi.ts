// Splits a log line at its ANSI escape sequences (ECMA-48). Foreground colors and bold are kept; the rest is dropped.

export interface Styled {
  text: string;
  color: number; // 0 to 7, or -1 for the default
  bold: boolean;
}

// Maps "5;INDEX" or "2;RED;GREEN;BLUE" to one of the eight basic colors, which the themes keep readable.
function nearestColor([mode, ...values]: number[]): number {
  const index = values[0] ?? 0;
  if (mode !== 2 && index < 16) return index % 8;
  if (mode !== 2 && index >= 232) return -1; // gray
  const channels = mode === 2 ? values : [36, 6, 1].map((step) => Math.floor((index - 16) / step) % 6);
  const strongest = Math.max(...channels);
  return channels.reduce((bits, value, i) => (value > strongest * 0.6 ? bits | (1 << i) : bits), 0);
}

const ESCAPE = /\x1b\[([0-9;?]*)([@-~])/g;

export function withoutAnsi(text: string): string {
  return text.replace(ESCAPE, "");
}

export function parseAnsi(line: string): Styled[] {
  const out: Styled[] = [];
  let color = -1;
  let bold = false;
  const parts = line.split(ESCAPE);
  for (let i = 0; i < parts.length; i += 3) {
    if (parts[i]) out.push({ text: parts[i]!, color, bold });
    if (parts[i + 2] !== "m") continue;
    const codes = parts[i + 1]!.split(";").map(Number);
    while (codes.length) {
      const code = codes.shift()!;
      if (code === 0 || code === 39) color = -1;
      if (code === 0 || code === 1 || code === 22) bold = code === 1;
      if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) color = code % 10;
      // Extended colors have two or four parameters, which are not codes.
      const extended = code === 38 || code === 48 ? codes.splice(0, codes[0] === 2 ? 4 : 2) : [];
      if (code === 38) color = nearestColor(extended);
    }
  }
  return out;
}
