// Global search (Ctrl-K) for views, resource types and objects.
import { signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useModal } from "./components";
import { kinds } from "./kinds";
import { type Listing, useSearchIndex } from "./search-index";
import { type Match, matchingObjects, namesOfKind, rankOf } from "./search-matches";
import { go, linkTo, linkToList, linkToObject } from "./state";
import { allOf, hasData, LIVE, partial } from "./status";
import { StatusLine } from "./status-view";
import { countOf, pluralTitle } from "./text";
import { useVirtual } from "./virtual";
import "./palette.css";

export const paletteOpen = signal(false);

interface Found {
  label: string;
  note: string;
  address: string;
}

const ROW = 33; // px, as in palette.css
const STEPS: Record<string, number> = { ArrowDown: 1, ArrowUp: -1, PageDown: 10, PageUp: -10 };
const VIEWS: Found[] = ["overview", "traffic", "metrics", "events", "history", "helm", "new"].map((view) => ({
  label: view[0]!.toUpperCase() + view.slice(1),
  note: "view",
  address: linkTo(view),
}));

function search(listings: Listing[], words: string[]): Found[] {
  if (!words.length) return VIEWS;
  const views = VIEWS.map((target) => ({ target, rank: rankOf(target.label, [], words) }));
  const types = kinds.value
    .filter((k) => k.verbs.includes("list"))
    .map((k) => ({
      target: { label: k.kind, note: [k.plural, ...k.short].join(" ") + (k.group && " · " + k.group), address: linkToList(k) },
      rank: words.every((word) => namesOfKind(k).includes(word)) ? 0 : rankOf(k.kind, [k.group], words),
    }));
  const objects = matchingObjects(listings, words).map(({ target: { kind, name, namespace }, rank }) => ({
    target: { label: name, note: kind.kind + (namespace ? " in " + namespace : ""), address: linkToObject(kind, namespace, name) },
    rank,
  }));
  const all: Match<Found>[] = [...views, ...types, ...objects];
  return all
    .filter(({ rank }) => rank < Infinity)
    .sort((a, b) => a.rank - b.rank)
    .map(({ target }) => target);
}

// One line for each reason why resource types were not searched in full, shortest first.
function Gaps({ listings }: { listings: Listing[] }): JSX.Element {
  const lines = [...new Set(listings.map((l) => l.gap))]
    .map((gap) => ({ gap, titles: listings.filter((l) => l.gap === gap).map((l) => pluralTitle(l.kind)).sort() }))
    .sort((a, b) => a.titles.length - b.titles.length);
  return (
    <div class="gaps dim" tabIndex={0} role="note" aria-label="What was not searched">
      {lines.map(({ gap, titles }) => (
        <p key={gap}>
          <b>{gap}:</b> {titles.join(", ")}
        </p>
      ))}
    </div>
  );
}

export function Palette(): JSX.Element {
  const dialog = useModal();
  const text = useSignal("");
  const chosen = useSignal(""); // an address, because matches move as more arrive; "" for the best
  const { listings, status: read } = useSearchIndex();
  const incomplete = useMemo(() => listings.filter((l) => l.gap), [listings]);
  const status = allOf(read, incomplete.length ? partial(`${countOf(incomplete.length, "resource type")} could not be searched in full.`) : LIVE);
  const found = useMemo(() => search(listings, text.value.toLowerCase().split(/[\s/]+/).filter(Boolean)), [listings, text.value]);
  const list = useVirtual({ count: found.length, rowHeight: ROW });
  const index = Math.max(0, found.findIndex((f) => f.address === chosen.value));

  const open = (f?: Found) => {
    paletteOpen.value = false;
    if (f) go(f.address.slice(1));
  };
  const onKey = (e: KeyboardEvent) => {
    if (!found.length || e.isComposing) return;
    if (e.key in STEPS) {
      const next = Math.max(0, Math.min(found.length - 1, index + STEPS[e.key]!));
      chosen.value = found[next]!.address;
      list.scrollTo(next);
    } else if (e.key === "Enter") open(found[index]);
    else return;
    e.preventDefault();
  };
  return (
    <dialog ref={dialog} class="palette" aria-label="Quick search" data-state={status.state} onClose={() => open()} onClick={(e) => e.target === dialog.current && open()}>
      <input
        autofocus
        role="combobox"
        placeholder="Search objects in all namespaces, resource types and views"
        aria-label="Find anything"
        aria-controls="matches"
        aria-expanded={found.length > 0}
        aria-activedescendant={list.rows.some((row) => row.index === index) ? "match-" + index : undefined}
        value={text.value}
        onInput={(e) => {
          text.value = e.currentTarget.value;
          chosen.value = "";
          list.scrollTo(0);
        }}
        onKeyDown={onKey}
      />
      {!found.length && hasData(status) && <p class="dim none">{incomplete.length ? "No matches in what was searched." : "No matches."}</p>}
      <div id="matches" ref={list.box} role="listbox" aria-label="Matches" tabIndex={-1}>
        <ul role="presentation" style={{ height: list.height + "px" }}>
          {list.rows.map(({ index: i, top }) => (
            <li key={found[i]!.address} id={"match-" + i} role="option" aria-selected={i === index} style={{ top: top + "px" }} onClick={() => open(found[i])}>
              <b>{found[i]!.label}</b> <span class="dim">{found[i]!.note}</span>
            </li>
          ))}
        </ul>
      </div>
      <StatusLine status={status} />
      {incomplete.length > 0 && status.state !== "stale" && <Gaps listings={incomplete} />}
    </dialog>
  );
}
