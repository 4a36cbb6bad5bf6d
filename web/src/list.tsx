// Resource list with kubectl's columns, search, and actions on the selected rows.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { Actions } from "./actions";
import { findKind, type Kind, pathOf } from "./kinds";
import { useLive } from "./live";
import { usePodUsage } from "./poll";
import { Rows } from "./rows";
import { isNarrow, linkTo, linkToObject, viewRevision, namespace, route } from "./state";
import { type Column, matches, type Order, type Row, sorted, table } from "./table";
import { countOf, pluralTitle } from "./text";
import { Empty, Page } from "./components";

const MAX_LOG_PODS = 30;
const USAGE_COLUMNS: Column[] = [
  { name: "CPU (m)", type: "integer", format: "", priority: 0, description: "CPU usage in millicores" },
  { name: "Memory (Mi)", type: "integer", format: "", priority: 0, description: "Working set in mebibytes" },
];

export function List(): JSX.Element {
  const [, group = "core", plural = "pods"] = route.value.parts;
  const kind = findKind(group === "core" ? "" : group, plural);
  if (!kind) return <Empty>Unknown resource type: {plural}.</Empty>;
  return <KindList key={kind.group + kind.plural} kind={kind} />;
}

function LogsLink({ pods }: { pods: Row[] }): JSX.Element | null {
  if (!pods.length || pods.length > MAX_LOG_PODS) return null;
  const names = pods.map((row) => `${row.meta.namespace}/${row.meta.name}`).join(",");
  return (
    <a class="button" href={linkTo("logs") + "?pods=" + encodeURIComponent(names)}>
      Logs of {countOf(pods.length, "pod")}
    </a>
  );
}

function KindList({ kind }: { kind: Kind }): JSX.Element {
  const columns = useSignal<Column[]>([]);
  const search = useSignal(route.value.query.get("q") ?? "");
  const wide = useSignal(false);
  const selected = useSignal<ReadonlySet<string>>(new Set());
  const order = useSignal<Order>({ column: -1, down: false });
  const path = pathOf(kind, namespace.value);
  const source = table(path, (c) => (columns.value = c));
  const live = useLive(source, viewRevision.value, path);
  const usage = usePodUsage(namespace.value, kind.plural === "pods" && !kind.group);
  const allColumns = useMemo(() => (usage.size ? [...columns.value, ...USAGE_COLUMNS] : columns.value), [columns.value, usage.size > 0]);
  const shown = allColumns.map((c, i) => ({ c, i })).filter(({ c }) => wide.value || c.priority === 0);
  const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
  const all = useMemo(() => {
    if (!usage.size) return live.items.value;
    return live.items.value.map((row) => {
      const used = usage.get(`${row.meta.namespace}/${row.meta.name}`);
      return { ...row, cells: [...row.cells, used ? Math.round(used.cpu * 1000) : null, used ? Math.round(used.memory / 2 ** 20) : null] };
    });
  }, [live.items.value, usage]);
  const rows = useMemo(
    () => sorted(all.filter((row) => matches(row, words)), order.value, allColumns),
    [all, search.value, order.value, allColumns],
  );
  // Drop hidden columns only after searching and sorting, which use the original cell indexes.
  const visible = useMemo(
    () => rows.map((row) => ({ ...row, cells: shown.map(({ i }) => row.cells[i] ?? null) })),
    [rows, wide.value, allColumns],
  );
  const place = (at: number) => (at < 0 ? -1 : shown[at]!.i);
  const isPods = kind.plural === "pods" && !kind.group && !viewRevision.value;
  // Rows that the search hides are never acted on.
  const targets = viewRevision.value ? [] : rows.filter((row) => selected.value.has(row.uid));

  return (
    <Page
      title={pluralTitle(kind)}
      note={live.ready.value ? (words.length ? `${rows.length} of ${all.length}` : String(all.length)) : "…"}
      tools={
        <>
          {isPods && words.length > 0 && !targets.length && <LogsLink pods={rows} />}
          <input
            class="search"
            type="search"
            placeholder="Search  /"
            aria-label="Search"
            value={search.value}
            onInput={(e) => (search.value = e.currentTarget.value)}
          />
          <label class="switch">
            <input type="checkbox" checked={wide.value} onChange={() => (wide.value = !wide.value)} />
            Wide
          </label>
        </>
      }
    >
      <Rows
        columns={shown.map(({ c }) => c)}
        rows={visible}
        withNamespace={kind.namespaced && !namespace.value && !isNarrow.value}
        order={{ column: shown.findIndex(({ i }) => i === order.value.column), down: order.value.down }}
        onOrder={(o) => (order.value = { column: place(o.column), down: o.down })}
        open={(row) => linkToObject(kind, row.meta.namespace, row.meta.name)}
        from={search.value}
        selected={viewRevision.value ? undefined : selected}
        empty={!live.ready.value ? "" : live.error.value || (words.length ? "No matches." : "No resources found.")}
      />
      {targets.length > 0 && (
        <div class="bar selection" role="group" aria-label="Selected rows">
          <b>{targets.length} selected</b>
          {isPods && <LogsLink pods={targets} />}
          <Actions kind={kind} targets={targets.map((row) => row.meta)} deleted={() => (selected.value = new Set())} />
        </div>
      )}
    </Page>
  );
}
