// Global UI state: route, namespace, selected revision and theme.
import { computed, effect, signal } from "@preact/signals";
import type { Cluster } from "./api";
import type { Kind } from "./kinds";

export const cluster = signal<Cluster>({ context: "", server: "", namespace: "" });

// The route is in the URL fragment (#/view/args?query), so bookmarks and the Back button work.
export const route = signal(readRoute());

function readRoute(): { parts: string[]; query: URLSearchParams } {
  const [path, query] = location.hash.replace(/^#(key=.*|\/?)/, "").split("?");
  const parts = (path ?? "").split("/").filter(Boolean).map(decodeURIComponent);
  return { parts, query: new URLSearchParams(query ?? "") };
}

// A login link is no route. session.ts restores the address.
addEventListener("hashchange", (e) => e.newURL.includes("#key=") || (route.value = readRoute()));

export function go(address: string): void {
  location.hash = address;
}

export function linkTo(...parts: string[]): string {
  return "#/" + parts.map(encodeURIComponent).join("/");
}

export function linkToList(k: Pick<Kind, "group" | "plural">): string {
  return linkTo("list", k.group || "core", k.plural);
}

export function linkToObject(
  k: Pick<Kind, "group" | "plural">,
  namespace: string | undefined,
  name: string,
  tab = "",
): string {
  const parts = ["object", k.group || "core", k.plural, namespace || "-", name];
  return linkTo(...parts, ...(tab ? [tab] : []));
}

// "": all namespaces.
export const namespace = signal(sessionStorage.getItem("skiff.namespace") ?? "");
effect(() => {
  if (namespace.value || hasChosenNamespace()) sessionStorage.setItem("skiff.namespace", namespace.value);
});

// True if the selected namespace is known not to exist.
export const isNamespaceMissing = signal(false);

// False while "All namespaces" is only the default of a new tab.
export function hasChosenNamespace(): boolean {
  return sessionStorage.getItem("skiff.namespace") !== null;
}

// The revision that all views show, or 0 for live data.
export const viewRevision = signal(0);
export const viewTime = signal("");
export const isHistorical = computed(() => viewRevision.value !== 0);

// Query parameters for reading at an exact revision.
export function revisionQuery(revision: number): string {
  return revision ? `resourceVersion=${revision}&resourceVersionMatch=Exact` : "";
}

export type Theme = "light" | "dark" | ""; // "" follows the system theme
export const theme = signal((localStorage.getItem("skiff.theme") ?? "") as Theme);
const darkSystem = matchMedia("(prefers-color-scheme: dark)");
const systemIsDark = signal(darkSystem.matches);
darkSystem.addEventListener("change", (e) => (systemIsDark.value = e.matches));
export const isDark = computed(() => (theme.value ? theme.value === "dark" : systemIsDark.value));
effect(() => localStorage.setItem("skiff.theme", theme.value));
effect(() => {
  document.documentElement.dataset.theme = isDark.value ? "dark" : "light";
});

const narrowScreen = matchMedia("(max-width: 760px)");
export const isNarrow = signal(narrowScreen.matches);
narrowScreen.addEventListener("change", (e) => (isNarrow.value = e.matches));

// The current time, updated every second for age columns.
export const now = signal(Date.now());
setInterval(() => {
  if (!document.hidden) now.value = Date.now();
}, 1000);

// A notification that is dismissed automatically.
export interface Notice {
  text: string;
  bad: boolean;
}
export const notice = signal<Notice | null>(null);
let noticeTimer = 0;
export function notify(text: string, bad = false): void {
  notice.value = { text, bad };
  clearTimeout(noticeTimer);
  noticeTimer = window.setTimeout(() => (notice.value = null), bad ? 9000 : 4000);
}
