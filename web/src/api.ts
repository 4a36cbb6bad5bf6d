// Client for the API proxy of `skiff open`. The session token is stored per tab and sent in a header.

import { signal } from "@preact/signals";

// True while the server has no quorum and answers from its own copy of the data. Some answers, such as metrics, never
// say so, and therefore only connection.ts resets it.
export const stale = signal(false);

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export function hasStatus(error: unknown, status: number): boolean {
  return error instanceof ApiError && error.status === status;
}

const STORED = "skiff.token";
export let token = sessionStorage.getItem(STORED) ?? "";

export function setToken(value: string, from: "now" | "after-reload"): void {
  sessionStorage.setItem(STORED, value);
  if (from === "now") token = value;
}

export interface Cluster {
  context: string;
  server: string;
  namespace: string;
}

async function throwApiError(response: Response): Promise<never> {
  const text = await response.text();
  let message = text || response.statusText;
  try {
    message = JSON.parse(text).message ?? message;
  } catch {
    // Not a JSON Status: use the body as the message.
  }
  throw new ApiError(response.status, message);
}

export interface RequestOptions {
  method?: string;
  accept?: string;
  type?: string;
  body?: string;
  signal?: AbortSignal;
  token?: string; // instead of this tab's
}

export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  const headers: Record<string, string> = { Accept: options.accept ?? "application/json" };
  const bearer = options.token ?? token;
  if (bearer) headers.Authorization = "Bearer " + bearer;
  if (options.body !== undefined) headers["Content-Type"] = options.type ?? "application/json";
  const init = { method: options.method ?? "GET", headers, body: options.body, signal: options.signal };
  const reads = init.method === "GET";
  if (reads) headers["Skiff-Allow-Stale"] = "true";
  const response = await fetch(path, init);
  if (response.headers.has("Skiff-Stale")) stale.value = true;
  return response.ok ? response : throwApiError(response);
}

export async function getJson<T>(path: string, accept?: string, signal?: AbortSignal): Promise<T> {
  return (await request(path, { accept, signal })).json() as Promise<T>;
}

// Calls an endpoint that `skiff open` implements itself (src/features/dashboard/open.cpp), such as diagnosis or undo.
export async function callDashboard<T>(name: string, params: object, signal?: AbortSignal): Promise<T> {
  const response = await request("/page/" + name, { method: "POST", body: JSON.stringify(params), signal });
  return response.json() as Promise<T>;
}

const PROTOCOL = "skiff.token.";

function socketUrl(path: string): string {
  return location.origin.replace(/^http/, "ws") + path;
}

// Streams a watch or log and returns a function that cancels it. `ended` receives the HTTP status and any error body.
export function stream(
  path: string,
  accept: string,
  onText: (text: string) => void,
  ended: (status: number, text: string) => void,
): () => void {
  const query = new URLSearchParams({ path, accept });
  const socket = new WebSocket(socketUrl("/page/stream?" + query), ["skiff.stream", PROTOCOL + token]);
  socket.binaryType = "arraybuffer";
  const decoder = new TextDecoder();
  let status = 0;
  let errorBody = "";
  let over = false;
  socket.onmessage = (event) => {
    if (typeof event.data === "string") {
      status = JSON.parse(event.data).status;
      return;
    }
    const text = decoder.decode(event.data, { stream: true });
    if (status === 200) onText(text);
    else errorBody += text;
  };
  socket.onclose = () => {
    if (!over) ended(status, errorBody);
  };
  return () => {
    over = true;
    socket.close();
  };
}

// Opens an exec stream (v5.channel.k8s.io). The first byte of each message is the channel number.
export function channels(path: string): WebSocket {
  const socket = new WebSocket(socketUrl(path), ["v5.channel.k8s.io", PROTOCOL + token]);
  socket.binaryType = "arraybuffer";
  return socket;
}
