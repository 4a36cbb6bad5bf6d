// Resource list with kubectl's columns, search, and actions on the selected rows.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { Actions } from "./actions";
import { findKind, type Kind, pathOf } from "./kinds";
import { listOptions } from "./list-options";
import { useLive } from "./live";
import { usePodUsage } from "./poll";
import { Rows } from "./rows";
import { sorted } from "./sorting";
import { isNarrow, linkTo, linkToObject, viewRevision, namespace, route } from "./state";
import { hasData } from "./status";
import { type Column, matches, type Row, table } from "./table";
import { countOf, pluralTitle } from "./text";
import { Page, Search, UnknownKind } from "./components";

const MAX_LOG_PODS = 100; // each container takes one of the browser's 255 WebSockets
const USAGE_COLUMNS: Column[] = [
  { name: "CPU (m)", type: "integer", format: "", priority: 0, description: "CPU usage in millicores" },
  { name: "Memory (Mi)", type: "integer", format: "", priority: 0, description: "Working set in mebibytes" },
];

export function List(): JSX.Element {
  const [, group = "core", plural = "pods"] = route.value.parts;
  const kind = findKind(group === "core" ? "" : group, plural);
  if (!kind) return <UnknownKind plural={plural} />;
  return <KindList key={kind.group + kind.plural} kind={kind} />;
}

function LogsLink({ pods }: { pods: Row[] }): JSX.Element | null {
  if (!pods.length) return null;
  if (pods.length > MAX_LOG_PODS) return <button disabled>Logs of at most {MAX_LOG_PODS} pods</button>;
  const names = pods.map((row) => `${row.meta.namespace}/${row.meta.name}`).join(",");
  return (
    <a class="button" href={linkTo("logs") + "?pods=" + encodeURIComponent(names)}>
      Logs of {countOf(pods.length, "pod")}
    </a>
  );
}

function KindList({ kind }: { kind: Kind }): JSX.Element {
  const columns = useSignal<Column[]>([]);
  const selected = useSignal<ReadonlySet<string>>(new Set());
  const path = pathOf(kind, namespace.value);
  const source = table(path, (c) => (columns.value = c));
  const live = useLive(source, viewRevision.value, path);
  const usage = usePodUsage(namespace.value, kind.plural === "pods" && !kind.group);
  const allColumns = useMemo(() => (usage.size ? [...columns.value, ...USAGE_COLUMNS] : columns.value), [columns.value, usage.size > 0]);
  const { search, words, order, wide, setSearch, setOrder, setWide } = listOptions(allColumns);
  const status = live.status.value;
  const all = useMemo(() => {
    if (!usage.size) return live.items.value;
    return live.items.value.map((row) => {
      const used = usage.get(`${row.meta.namespace}/${row.meta.name}`);
      return { ...row, cells: [...row.cells, used ? Math.round(used.cpu * 1000) : null, used ? Math.round(used.memory / 2 ** 20) : null] };
    });
  }, [live.items.value, usage]);
  const ordered = useMemo(() => sorted(all, order, allColumns), [all, order.column, order.down, allColumns]);
  const rows = useMemo(() => ordered.filter((row) => matches(row, words)), [ordered, search]);
  const isPods = kind.plural === "pods" && !kind.group && !viewRevision.value;
  // Rows that the search hides are never acted on.
  const targets = viewRevision.value ? [] : rows.filter((row) => selected.value.has(row.uid));

  return (
    <Page
      title={pluralTitle(kind)}
      note={hasData(status) && (words.length ? `${rows.length} of ${all.length}` : String(all.length))}
      status={status}
      tools={
        <>
          {isPods && words.length > 0 && !targets.length && <LogsLink pods={rows} />}
          <Search value={search} set={setSearch} />
          <label class="switch">
            <input type="checkbox" checked={wide} onChange={() => setWide(!wide)} />
            Wide
          </label>
        </>
      }
    >
      <Rows
        columns={allColumns}
        brief={!wide}
        rows={rows}
        withNamespace={kind.namespaced && !namespace.value && !isNarrow.value}
        order={order}
        onOrder={setOrder}
        open={(row) => linkToObject(kind, row.meta.namespace, row.meta.name)}
        from={`${search} ${route.value.query.get("sort")}`}
        selected={viewRevision.value ? undefined : selected}
        empty={!hasData(status) ? "" : words.length ? "No matches." : "No resources found."}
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
