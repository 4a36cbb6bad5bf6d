// Container terminal using the exec WebSocket protocol.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal as Xterm } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { split } from "shlex";
import { ApiError, channels, request } from "./api";
import { checkConnection, withConnection } from "./connection";
import { containerStatuses, whyNotRunning } from "./container-status";
import type { ObjectProps } from "./object-props";
import { isDark } from "./state";
import { LIVE } from "./status";
import { StatusLine } from "./status-view";

// Prefer bash, and fall back to sh.
const SHELL = ["/bin/sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"];
const HIDE_CURSOR = "\x1b[?25l";
const enum Channel {
  stdin = 0,
  stdout = 1,
  stderr = 2,
  error = 3,
  resize = 4,
}

function themeNow() {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string) => style.getPropertyValue("--" + name).trim();
  return { background: color("panel"), foreground: color("ink"), cursor: color("accent"), selectionBackground: color("faint") };
}

// The words for the exit status that the server sends on the error channel.
function describeEnd(status: { status: string; message: string; details?: { causes?: { reason: string; message: string }[] } }, words: string[]): string {
  const code = status.status === "Success" ? "0" : status.details?.causes?.find((c) => c.reason === "ExitCode")?.message;
  if (code) return `The session ended: the process exited with code ${code}.`;
  const lacksShell = words === SHELL && /no such file|not found/i.test(status.message) && status.message.includes(SHELL[0]!);
  return lacksShell ? `The image has no ${SHELL[0]}. Enter another command.` : `The session ended: ${status.message}`;
}

// Browsers hide the response to a refused WebSocket. A request without an upgrade gets the same refusal, and runs nothing.
async function whyRefused(path: string): Promise<string> {
  const error = await request(path, { method: "POST" }).catch((e: unknown) => e);
  return error instanceof ApiError && error.status !== 400 ? error.message : "the server or the node refused the connection";
}

export default function Terminal({ doc }: ObjectProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const current = useRef<Xterm | null>(null);
  const statuses = containerStatuses(doc);
  const main = statuses.find((s) => s.name === doc.spec.containers[0].name)!;
  const container = useSignal((main.state?.running ? main : (statuses.find((s) => s.state?.running) ?? main)).name);
  const command = useSignal("");
  const session = useSignal<{ words: string[]; round: number; uid?: string }>({ words: SHELL, round: 0 }); // a command is only for the pod of `uid`
  const ended = useSignal("");
  const mistake = useSignal("");
  const chosen = statuses.find((s) => s.name === container.value) ?? main;
  const notRunning = whyNotRunning(chosen);

  // A session waits for its container to run. Its output stays when the container exits or the pod is replaced, and only
  // the user starts another.
  const started = useRef<{ round: number; uid: string }>(undefined);
  const { round } = session.value;
  const isReplaced = ((started.current?.round === round ? started.current : session.value).uid ?? doc.metadata.uid) !== doc.metadata.uid;
  if (!notRunning && !isReplaced) started.current = { round, uid: doc.metadata.uid };
  const canStart = started.current?.round === round;

  useEffect(() => {
    ended.value = "";
    if (!canStart) return;
    const { name, namespace } = doc.metadata;
    const { words } = session.value;
    const query = new URLSearchParams({ container: chosen.name, stdin: "true", stdout: "true", tty: "true" });
    for (const word of words) query.append("command", word);
    const path = `/api/v1/namespaces/${namespace}/pods/${name}/exec?${query}`;
    const term = new Xterm({ fontFamily: "ui-monospace, Menlo, Consolas, monospace", fontSize: 13, cursorBlink: true, theme: themeNow() });
    current.current = term;
    const fit = new FitAddon();
    term.loadAddon(fit);
    // Programs need Tab, Escape and the control keys, so Shift-Tab is left to the browser.
    term.attachCustomKeyEventHandler((e) => !(e.key === "Tab" && e.shiftKey));
    term.open(place.current!);
    fit.fit();
    const socket = channels(path);
    let opened = false;
    const encoder = new TextEncoder();
    const send = (channel: Channel, text: string) => {
      if (socket.readyState !== WebSocket.OPEN) return;
      const bytes = encoder.encode(text);
      const message = new Uint8Array(bytes.length + 1);
      message[0] = channel;
      message.set(bytes, 1);
      socket.send(message);
    };
    const size = () => send(Channel.resize, JSON.stringify({ Width: term.cols, Height: term.rows }));
    socket.onopen = () => {
      opened = true;
      size();
      // Do not take the focus while the user is typing a command.
      if (round || !(document.activeElement instanceof HTMLInputElement)) term.focus();
    };
    socket.onmessage = (event) => {
      const bytes = new Uint8Array(event.data);
      if (bytes[0] === Channel.stdout || bytes[0] === Channel.stderr) term.write(bytes.subarray(1));
      if (bytes[0] !== Channel.error) return;
      ended.value = describeEnd(JSON.parse(new TextDecoder().decode(bytes.subarray(1))), words);
    };
    socket.onclose = async () => {
      void checkConnection();
      term.write(HIDE_CURSOR);
      const text = opened ? "The session ended: the connection was lost." : `The session did not start: ${await whyRefused(path)}`;
      if (current.current === term) ended.value ||= text;
    };
    term.onData((text) => send(Channel.stdin, text));
    const observer = new ResizeObserver(() => {
      if (!place.current?.clientWidth) return; // another tab is shown
      fit.fit();
      size();
    });
    observer.observe(place.current!);
    return () => {
      observer.disconnect();
      socket.onclose = null;
      socket.close();
      current.current = null;
      term.dispose();
    };
  }, [round, canStart]);

  useEffect(() => {
    if (current.current) current.current.options.theme = themeNow();
  }, [isDark.value]);

  const run = (e: Event) => {
    e.preventDefault();
    try {
      const words = split(command.value);
      session.value = words.length ? { words, round: round + 1, uid: doc.metadata.uid } : { words: SHELL, round: round + 1 };
      mistake.value = "";
    } catch {
      mistake.value = "The command has an unclosed quote, or ends with a backslash.";
    }
  };
  const choose = (name: string) => {
    container.value = name;
    session.value = { words: SHELL, round: round + 1 };
  };
  const state = isReplaced ? "The pod was replaced. Run starts a session in the new one." : notRunning && `Container ${chosen.name} ${notRunning}.`;
  const message = [ended.value, state].filter(Boolean).join(" ");
  return (
    <div class="terminal">
      <div class="bar">
        {statuses.length > 1 && (
          <select aria-label="Container" value={chosen.name} onChange={(e) => choose(e.currentTarget.value)}>
            {statuses.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
        <form onSubmit={run}>
          <input class="search" placeholder="Command (default: shell)" aria-label="Command" value={command.value} onInput={(e) => (command.value = e.currentTarget.value)} />
          <button>Run</button>
        </form>
        <span class="grow" role="status">
          {mistake.value ? <span class="error-message">{mistake.value}</span> : message}
        </span>
        <span class="dim">Shift-Tab leaves the terminal</span>
      </div>
      <StatusLine status={withConnection(LIVE)} />
      <div class="screen" ref={place} />
    </div>
  );
}
