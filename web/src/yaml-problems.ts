// Finds the lines of a YAML text that an error of the server is about.
import { type Document, isMap, isNode, isScalar, isSeq, LineCounter, parseAllDocuments, type ParsedNode } from "yaml";

export interface Problem {
  line?: number; // from 1
  text: string;
}

export interface Identity {
  kind: string;
  name: string;
}

export function problemText({ line, text }: Problem): string {
  return line ? `Line ${line}: ${text}` : text;
}

function parsed(text: string): { documents: Document.Parsed[]; lineAt: (offset: number) => number } {
  const lineCounter = new LineCounter();
  return { documents: parseAllDocuments(text, { lineCounter }), lineAt: (offset) => lineCounter.linePos(offset).line };
}

// The server never sees these, because the text is sent as JSON.
export function duplicateFields(text: string): Problem[] {
  const { documents, lineAt } = parsed(text);
  const errors = documents.flatMap((document) => document.errors).filter((error) => error.code === "DUPLICATE_KEY");
  return errors.map((error) => ({ line: lineAt(error.pos[0]), text: "This field appears twice." }));
}

// The offset of as much of `path` as exists. A key may contain dots, and the server writes it as .KEY or [KEY].
function offsetOf(node: unknown, path: string): number | undefined {
  const children: [string, unknown, unknown][] = [];
  if (isSeq(node)) node.items.forEach((item, i) => children.push([String(i), item, item]));
  if (isMap(node)) for (const { key, value } of node.items) if (isScalar(key)) children.push([String(key.value), key, value]);
  for (const [name, start, value] of children.sort((a, b) => b[0].length - a[0].length)) {
    const step = [`.${name}`, `[${name}]`].find((s) => path.startsWith(s) && /^$|^[.[]/.test(path.slice(s.length)));
    if (step && isNode(start)) return offsetOf(value, path.slice(step.length)) ?? start.range?.[0];
  }
  return undefined;
}

function objectIn(documents: Document.Parsed[], wanted?: Identity): unknown {
  const objects = documents.flatMap(({ contents }) => {
    const items = isMap(contents) && contents.get("items");
    return isSeq(items) ? [contents, ...(items.items as ParsedNode[])] : [contents];
  });
  const matching = objects.filter((o) => isMap(o) && (!wanted || (o.getIn(["kind"]) === wanted.kind && (o.getIn(["metadata", "name"]) ?? "") === wanted.name)));
  return !wanted || matching.length === 1 ? matching[0] : undefined;
}

// Splits the server's `message` about `text`, or about its document `wanted`, into sentences with their lines.
export function problemsOf(message: string, text: string, wanted?: Identity): Problem[] {
  const syntax = /yaml: line (\d+): (.*)/s.exec(message);
  if (syntax) return [{ line: Number(syntax[1]), text: `The YAML is not valid: ${syntax[2]}.` }];
  const { documents, lineAt } = parsed(text);
  const object = objectIn(documents, wanted);
  const at = (path: string, sentence: string): Problem => {
    const offset = offsetOf(object, "." + path);
    return { line: offset === undefined ? undefined : lineAt(offset), text: sentence };
  };
  const mistyped = /cannot unmarshal (.+?) into Go struct field \w*\.(\S+) of type (\S+)/.exec(message);
  if (mistyped) return [at(mistyped[2]!, `The field ${mistyped[2]} needs the type ${mistyped[3]}, not ${mistyped[1]}.`)];
  const unknown = [...message.matchAll(/unknown field "(.+?)"/g)];
  if (unknown.length) return unknown.map(([, path]) => at(path!, `The field ${path} is unknown.`));
  const invalid = / is invalid: (?:\[(.*)\]|(.*))$/s.exec(message);
  if (!invalid) return [{ text: message }];
  const causes = invalid[1]?.split(/, (?=\S+: [A-Z])/) ?? [invalid[2]!];
  return causes.map((cause) => at(cause.split(": ")[0]!, cause));
}
