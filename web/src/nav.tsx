// Sidebar navigation and namespace selector.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { Forwards } from "./access";
import { callDashboard } from "./api";
import { findKind, isCustom, kinds } from "./kinds";
import { objects, useLive } from "./live";
import { paletteOpen } from "./palette";
import { usePoll } from "./poll";
import { hasHistory } from "./history";
import { cluster, hasChosenNamespace, isNamespaceMissing, linkTo, linkToList, namespace, notify, route, theme, viewRevision } from "./state";
import { hasData } from "./status";
import { pluralTitle } from "./text";

const GATEWAY_API = ["gateways", "httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes"].map((plural) => plural + ".gateway.networking.k8s.io");
const GROUPS: [string, string[]][] = [
  ["Workloads", ["pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch"]],
  ["Network", ["services", "ingresses.networking.k8s.io", ...GATEWAY_API, "networkpolicies.networking.k8s.io"]],
  ["Config and storage", ["configmaps", "secrets", "persistentvolumeclaims"]],
  ["Cluster", ["nodes", "namespaces"]],
];

function Item({ href, children }: { href: string; children: string }): JSX.Element {
  const here = "#/" + route.value.parts.map(encodeURIComponent).join("/");
  const object = "#/list/" + route.value.parts.slice(1, 3).map(encodeURIComponent).join("/");
  const current = here === href || here.startsWith(href + "/") || (route.value.parts[0] === "object" && object === href);
  return (
    <a href={href} aria-current={current ? "page" : undefined}>
      {children}
    </a>
  );
}

function Namespaces(): JSX.Element {
  const live = useLive(
    objects("/api/v1/namespaces", (doc) => ({ uid: doc.metadata.uid, name: doc.metadata.name })),
    viewRevision.value,
    "namespaces",
  );
  const names = live.items.value.map((n) => n.name).sort();
  const status = live.status.value;
  const refused = status.state === "forbidden";
  // A confined user starts in the namespace of the context. After that, only the user changes it.
  const listed = useRef(false);
  listed.current ||= hasData(status);
  useEffect(() => {
    if (refused && !listed.current && !hasChosenNamespace()) namespace.value = cluster.value.namespace || "default";
  }, [refused]);
  const missing = hasData(status) && namespace.value !== "" && !names.includes(namespace.value);
  useEffect(() => void (isNamespaceMissing.value = missing), [missing]);
  // Users who cannot list namespaces enter the name instead.
  if (refused) {
    return (
      <input class="namespace" aria-label="Namespace" placeholder="All namespaces" value={namespace.value} onChange={(e) => (namespace.value = e.currentTarget.value.trim())} />
    );
  }
  return (
    <select class="namespace" aria-label="Namespace" value={namespace.value} onChange={(e) => (namespace.value = e.currentTarget.value)}>
      <option value="">All namespaces</option>
      {namespace.value && !names.includes(namespace.value) && <option value={namespace.value}>{namespace.value + (missing ? " (not found)" : "")}</option>}
      {names.map((name) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
}

// Each cluster's dashboard has its own address, so switching is a navigation.
function Clusters(): JSX.Element | null {
  const all = usePoll(() => callDashboard<{ name: string; context: string; server: string }[]>("clusters", {}), 5000, "").value;
  if (!all) return null;
  const current = all.find((c) => c.server === cluster.value.server);
  if (all.every((c) => c === current)) return null;
  const choose = async (select: HTMLSelectElement) => {
    const context = select.value;
    select.value = current?.context ?? "";
    try {
      location.assign((await callDashboard<{ link: string }>("switch", { context })).link);
    } catch (e) {
      notify((e as Error).message, true);
    }
  };
  return (
    <select class="namespace" aria-label="Local cluster" value={current?.context ?? ""} onChange={(e) => choose(e.currentTarget)}>
      {!current && <option value="">Switch to a local cluster</option>}
      {all.map((c) => (
        <option key={c.context} value={c.context}>
          Cluster {c.name}
        </option>
      ))}
    </select>
  );
}

export function Nav(): JSX.Element {
  const open = useSignal(false); // on narrow screens
  const custom = useMemo(() => kinds.value.filter((k) => isCustom(k) && k.verbs.includes("list")), [kinds.value]);
  const next = { "": "dark", dark: "light", light: "" } as const;
  const themeName = { "": "Theme", dark: "Dark", light: "Light" }[theme.value];
  return (
    <nav class={"side-nav" + (open.value ? " open" : "")} aria-label="Views">
      <button class="skip" onClick={() => document.querySelector("main")!.focus()}>
        Skip to content
      </button>
      <div class="brand">
        <img src="/icon.svg" alt="" width="24" height="24" />
        <a href="#/overview" title={cluster.value.server}>
          {cluster.value.context || "cluster"}
        </a>
        <span class="scope dim">{namespace.value || "All namespaces"}</span>
        <button class="menu" aria-label="Menu" aria-expanded={open.value} onClick={() => (open.value = !open.value)}>
          ☰
        </button>
      </div>
      <div class="items" onClick={(e) => (e.target as HTMLElement).tagName === "A" && (open.value = false)}>
        <Clusters />
        <Namespaces />
        <button class="find" onClick={() => (paletteOpen.value = true)}>
          Find anything <kbd>Ctrl K</kbd>
        </button>
        <Item href={linkTo("overview")}>Overview</Item>
        <Item href={linkTo("traffic")}>Traffic</Item>
        <Item href={linkTo("metrics")}>Metrics</Item>
        <Item href={linkTo("events")}>Events</Item>
        {hasHistory.value && <Item href={linkTo("history")}>History</Item>}
        <Item href={linkTo("helm")}>Helm releases</Item>
        <Forwards />
        {GROUPS.map(([title, names]) => (
          <section key={title}>
            <h2>{title}</h2>
            {names.map((name) => {
              const [plural, ...group] = name.split(".") as [string, ...string[]];
              const kind = findKind(group.join("."), plural);
              if (!kind) return null;
              return (
                <Item key={name} href={linkToList(kind)}>
                  {pluralTitle(kind)}
                </Item>
              );
            })}
          </section>
        ))}
        {custom.length > 0 && (
          <section>
            <h2>Custom resources</h2>
            {custom.map((k) => (
              <Item key={k.group + k.plural} href={linkToList(k)}>
                {pluralTitle(k)}
              </Item>
            ))}
          </section>
        )}
        <div class="foot">
          <a class="button" href={linkTo("new")}>
            New object
          </a>
          <button title="Theme: system, dark, light" onClick={() => (theme.value = next[theme.value])}>
            {themeName}
          </button>
        </div>
      </div>
    </nav>
  );
}
