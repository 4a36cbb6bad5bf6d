// Global search (Ctrl-K) for views, resource types and objects.
import { signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { getJson } from "./api";
import { useModal } from "./components";
import { findKind, type Kind, kinds, pathOf } from "./kinds";
import { go, linkTo, linkToList, linkToObject, namespace } from "./state";
import { TABLE, type TablePage } from "./table";

export const paletteOpen = signal(false);

interface Found {
  label: string;
  note: string;
  address: string;
}

const SEARCHED = ["deployments.apps", "statefulsets.apps", "daemonsets.apps", "services", "configmaps", "nodes", "pods"];
const MAX_ITEMS = 12;
const VIEWS = ["overview", "traffic", "metrics", "events", "history", "helm", "new"];

function searched(): Kind[] {
  return SEARCHED.map((name) => {
    const [plural, ...group] = name.split(".") as [string, ...string[]];
    return findKind(group.join("."), plural);
  }).filter((k): k is Kind => !!k);
}

async function namesOf(kind: Kind): Promise<Found[]> {
  try {
    const page = await getJson<TablePage>(pathOf(kind, namespace.value) + "?limit=5000", TABLE);
    return (page.rows ?? []).map(({ object: { metadata: m } }) => ({
      label: m.name,
      note: kind.kind + (m.namespace ? " in " + m.namespace : ""),
      address: linkToObject(kind, m.namespace, m.name),
    }));
  } catch {
    return []; // typically forbidden by RBAC
  }
}

function kindsFound(): Found[] {
  return kinds.value
    .filter((k) => k.verbs.includes("list"))
    .map((k) => ({ label: k.kind, note: [k.plural, ...k.short].join(" ") + (k.group && " · " + k.group), address: linkToList(k) }));
}

// Ranks earlier matches first, then shorter names.
function rank(found: Found, text: string): number {
  const label = found.label.toLowerCase();
  const at = label.indexOf(text);
  if (at < 0) return found.note.toLowerCase().split(" ").includes(text) ? 0 : Infinity;
  return at * 100 + label.length;
}

export function Palette(): JSX.Element {
  const dialog = useModal();
  const text = useSignal("");
  const names = useSignal<Found[]>([]);
  const chosen = useSignal(0);
  useEffect(() => {
    for (const kind of searched()) void namesOf(kind).then((found) => (names.value = [...names.value, ...found]));
  }, []);
  const wanted = text.value.trim().toLowerCase();
  const views = VIEWS.map((v) => ({ label: v[0]!.toUpperCase() + v.slice(1), note: "view", address: linkTo(v) }));
  const found = wanted
    ? [...views, ...kindsFound(), ...names.value]
        .map((f) => ({ f, r: rank(f, wanted) }))
        .filter(({ r }) => r < Infinity)
        .sort((a, b) => a.r - b.r)
        .slice(0, MAX_ITEMS)
        .map(({ f }) => f)
    : views;
  const open = (f?: Found) => {
    paletteOpen.value = false;
    if (f) go(f.address.slice(1));
  };
  const onKey = (e: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[e.key];
    if (step) chosen.value = (chosen.value + step + found.length) % Math.max(1, found.length);
    else if (e.key === "Enter") open(found[chosen.value]);
    else return;
    e.preventDefault();
  };
  return (
    <dialog ref={dialog} class="palette" aria-label="Quick search" onClose={() => open()} onClick={(e) => e.target === dialog.current && open()}>
      <input
        autofocus
        placeholder="Search objects, resource types and views"
        aria-label="Find anything"
        value={text.value}
        onInput={(e) => {
          text.value = e.currentTarget.value;
          chosen.value = 0;
        }}
        onKeyDown={onKey}
      />
      <ul>
        {found.map((f, i) => (
          <li key={f.address}>
            <a href={f.address} class={i === chosen.value ? "chosen" : ""} onClick={() => open()}>
              <b>{f.label}</b> <span class="dim">{f.note}</span>
            </a>
          </li>
        ))}
        {!found.length && <li class="dim none">No matches.</li>}
      </ul>
    </dialog>
  );
}
