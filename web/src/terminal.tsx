// Container terminal using the exec WebSocket protocol.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal as Xterm } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { channels } from "./api";
import type { ObjectProps } from "./object-props";
import { isDark } from "./state";

// Prefer bash, and fall back to sh.
const SHELL = ["/bin/sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"];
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

export default function Terminal({ doc }: ObjectProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const containers: string[] = doc.spec.containers.map((c: { name: string }) => c.name);
  const container = useSignal(containers[0]!);
  const command = useSignal("");
  const round = useSignal(0);
  const ended = useSignal("");

  useEffect(() => {
    ended.value = "";
    const { name, namespace } = doc.metadata;
    const words = command.value.trim() ? command.value.trim().split(/\s+/) : SHELL;
    const query = new URLSearchParams({ container: container.value, stdin: "true", stdout: "true", tty: "true" });
    for (const word of words) query.append("command", word);
    const term = new Xterm({ fontFamily: "ui-monospace, Menlo, Consolas, monospace", fontSize: 13, cursorBlink: true, theme: themeNow() });
    const fit = new FitAddon();
    term.loadAddon(fit);
    // Programs need Tab, Escape and the control keys, so Shift-Tab is left to the browser.
    term.attachCustomKeyEventHandler((e) => !(e.key === "Tab" && e.shiftKey));
    term.open(place.current!);
    fit.fit();
    const socket = channels(`/api/v1/namespaces/${namespace}/pods/${name}/exec?${query}`);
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
      size();
      // Do not take the focus while the user is typing a command.
      if (round.value || !(document.activeElement instanceof HTMLInputElement)) term.focus();
    };
    socket.onmessage = (event) => {
      const bytes = new Uint8Array(event.data);
      if (bytes[0] === Channel.stdout || bytes[0] === Channel.stderr) term.write(bytes.subarray(1));
      if (bytes[0] !== Channel.error) return;
      const status = JSON.parse(new TextDecoder().decode(bytes.subarray(1)));
      ended.value = status.status === "Success" ? "The process exited." : status.message;
    };
    socket.onclose = () => (ended.value ||= "Connection closed. The image may have no shell.");
    term.onData((text) => send(Channel.stdin, text));
    const observer = new ResizeObserver(() => {
      fit.fit();
      size();
    });
    observer.observe(place.current!);
    return () => {
      observer.disconnect();
      socket.onclose = null;
      socket.close();
      term.dispose();
    };
  }, [doc.metadata.uid, container.value, round.value, isDark.value]);

  return (
    <div class="terminal">
      <div class="bar">
        {containers.length > 1 && (
          <select aria-label="Container" value={container.value} onChange={(e) => (container.value = e.currentTarget.value)}>
            {containers.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
        <form
          onSubmit={(e) => {
            e.preventDefault();
            round.value++;
          }}
        >
          <input class="search" placeholder="Command (default: shell)" aria-label="Command" value={command.value} onInput={(e) => (command.value = e.currentTarget.value)} />
          <button>Run</button>
        </form>
        <span class="dim grow">{ended.value}</span>
        <span class="dim">Shift-Tab leaves the terminal</span>
      </div>
      <div class="screen" ref={place} />
    </div>
  );
}
