// Splits a log line at its ANSI escape sequences (ECMA-48). Foreground colors and bold are kept; the rest is dropped.

export interface Styled {
  text: string;
  color: number; // 0 to 7, or -1 for the default
  bold: boolean;
}

export function parseAnsi(line: string): Styled[] {
  const out: Styled[] = [];
  let color = -1;
  let bold = false;
  const parts = line.split(/\x1b\[([0-9;?]*)([@-~])/);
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
      if (code === 38 || code === 48) codes.splice(0, codes[0] === 2 ? 4 : 2);
    }
  }
  return out;
}
