// Helm releases, read from Helm's Secrets with the viewer's own permissions.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { getJson } from "./api";
import { Empty, Page, Panel, Search, State } from "./components";
import { reconnected } from "./connection";
import { decodeRelease, harmlessDescription, objectsOf, type Release, toYaml } from "./helm-release";
import { kindOf } from "./kinds";
import { listOptions } from "./list-options";
import { Rows } from "./rows";
import { type Doc, type Live, useLive } from "./live";
import { sorted } from "./sorting";
import { linkTo, linkToObject, namespace, now, revisionQuery, route, viewRevision } from "./state";
import { afterFailure, hasData, isOutage, LOADING } from "./status";
import { StatusLine } from "./status-view";
import { type Column, matches, type Row, table, toneOf } from "./table";
import { age } from "./text";

const secretsIn = (ns: string) => `/api/v1/${ns ? `namespaces/${encodeURIComponent(ns)}/` : ""}secrets`;
const label = (record: Row, key: string) => record.meta.labels?.[key] ?? "";
const revisionOf = (record: Row) => Number(label(record, "version"));
const newestFirst = (records: Row[]) => [...records].sort((a, b) => revisionOf(b) - revisionOf(a));
const columnsOf = (...names: string[]): Column[] => names.map((name) => ({ name, type: "string", format: "", priority: 0, description: "" }));

// Watches only the metadata of the records, because each can take a megabyte.
function useRecords(ns: string, name = ""): Live<Row> {
  const query = new URLSearchParams({ labelSelector: "owner=helm" + (name && ",name=" + name), fieldSelector: "type=helm.sh/release.v1" }).toString();
  return useLive(table(secretsIn(ns), () => {}, query), viewRevision.value, ns + query);
}

async function readRelease({ meta }: Row, signal: AbortSignal): Promise<Release> {
  const path = `${secretsIn(meta.namespace ?? "")}/${encodeURIComponent(meta.name)}?${revisionQuery(viewRevision.value)}`;
  for (;;) {
    const secret = await getJson<Doc>(path, undefined, signal).catch((e) => (isOutage(e) && !signal.aborted ? null : Promise.reject(e)));
    if (secret) return decodeRelease(secret.data?.release ?? "");
    await reconnected(signal);
  }
}

// Reads `records` one by one, again after Helm has changed their status, and keeps the result of `reduce` for each.
function useReleases<T>(records: Row[], reduce: (release: Release) => T): (record: Row) => T | Error | undefined {
  const keyOf = (record: Row) => `${record.uid}/${label(record, "status")}`;
  const known = useSignal(new Map<string, T | Error>());
  useEffect(() => {
    const wanted = new Set(records.map(keyOf));
    known.value = new Map([...known.value].filter(([key]) => wanted.has(key)));
    const aborted = new AbortController();
    const readAll = async () => {
      for (const record of records.filter((r) => !known.value.has(keyOf(r)))) {
        const result = await readRelease(record, aborted.signal)
          .then(reduce)
          .catch((e: Error) => e);
        if (aborted.signal.aborted) return;
        known.value = new Map(known.value).set(keyOf(record), result);
      }
    };
    void readAll();
    return () => aborted.abort();
  }, [records.map(keyOf).join()]);
  const current = known.value;
  return (record) => current.get(keyOf(record));
}

// One row for each record. `first` gives the leading cells.
function useRows(records: Row[], first: (record: Row) => Row["cells"]): Row[] {
  const summaryOf = useReleases(records, (r) => [r.chart, r.chartVersion, r.appVersion, harmlessDescription(r)]);
  return records.map((record) => {
    const summary = summaryOf(record) ?? ["", "", "", ""];
    const details = summary instanceof Error ? ["", "", "", summary.message] : summary;
    return { ...record, cells: [...first(record), label(record, "status"), null, ...details] };
  });
}

const DETAILS = ["Status", "Age", "Chart", "Version", "App version", "Description"];
const LIST_COLUMNS = columnsOf("Name", "Revision", ...DETAILS);
const HISTORY_COLUMNS = columnsOf("Revision", ...DETAILS);

function Releases(): JSX.Element {
  const live = useRecords(namespace.value);
  const { search, words, order, setSearch, setOrder } = listOptions(LIST_COLUMNS);
  const oldestFirst = newestFirst(live.items.value).reverse();
  const latest = [...new Map(oldestFirst.map((r) => [`${r.meta.namespace}/${label(r, "name")}`, r])).values()];
  const rows = useRows(latest, (r) => [label(r, "name"), revisionOf(r)]).filter((row) => matches(row, words));
  return (
    <Page
      title="Helm releases"
      note={hasData(live.status.value) && rows.length}
      status={live.status.value}
      tools={<Search value={search} set={setSearch} />}
    >
      <Rows
        columns={LIST_COLUMNS}
        rows={sorted(rows, order, LIST_COLUMNS)}
        withNamespace={!namespace.value}
        order={order}
        onOrder={setOrder}
        open={(row) => linkTo("helm", row.meta.namespace ?? "", label(row, "name"))}
        empty={!hasData(live.status.value) ? "" : words.length ? "No matches." : "No Helm releases found."}
      />
    </Page>
  );
}

function Text({ title, text }: { title: string; text: string }): JSX.Element {
  return (
    <Panel title={title}>
      <div class="datum">
        <pre tabIndex={0}>{text}</pre>
      </div>
    </Panel>
  );
}

function Revision({ record }: { record: Row }): JSX.Element {
  const release = useReleases([record], (r) => ({ ...r, objects: objectsOf(r.manifest), values: toYaml(r.values), defaults: toYaml(r.defaults) }))(record);
  const revealed = useSignal(false);
  if (!release || release instanceof Error) return <StatusLine status={release ? afterFailure(LOADING, release) : LOADING} />;
  const status = label(record, "status");
  return (
    <div class="columns">
      <div class="stack">
        <Panel title={`Revision ${revisionOf(record)}`}>
          <dl>
            <dt>Status</dt>
            <dd>
              <State tone={toneOf("Status", status)}>{status}</State>
            </dd>
            <dt>Chart</dt>
            <dd>{`${release.chart} ${release.chartVersion}`}</dd>
            <dt>App version</dt>
            <dd>{release.appVersion || "–"}</dd>
            <dt>Deployed</dt>
            <dd>{age(release.updated, now.value)} ago</dd>
            <dt>Description</dt>
            <dd>{revealed.value ? release.description : harmlessDescription(release)}</dd>
          </dl>
        </Panel>
        <Panel title="Objects" side={release.objects.length} class="routes">
          {release.objects.map((o) => {
            const kind = kindOf(o.apiVersion, o.kind);
            return (
              <div class="line">
                <span class="dim">{o.kind}</span>
                {kind ? <a href={linkToObject(kind, kind.namespaced ? o.namespace || record.meta.namespace : "", o.name)}>{o.name}</a> : o.name}
              </div>
            );
          })}
        </Panel>
      </div>
      <div class="stack">
        {revealed.value ? (
          <>
            <Text title="Supplied values" text={release.values} />
            <Text title="Chart defaults" text={release.defaults} />
            {release.notes && <Text title="Notes" text={release.notes} />}
          </>
        ) : (
          <Panel title="Values and notes">
            <div class="line">
              <span class="dim grow">They can contain passwords.</span>
              <button onClick={() => (revealed.value = true)}>Show</button>
            </div>
          </Panel>
        )}
      </div>
    </div>
  );
}

function OneRelease({ ns, name }: { ns: string; name: string }): JSX.Element {
  const live = useRecords(ns, name);
  const records = newestFirst(live.items.value);
  const rows = useRows(records, (r) => [revisionOf(r)]);
  const wanted = route.value.parts[3];
  const shown = wanted ? records.find((r) => label(r, "version") === wanted) : records[0];
  const title = (
    <>
      <a class="up" href={linkTo("helm")}>
        Helm release
      </a>
      {name}
    </>
  );
  return (
    <Page title={title} note={ns} status={live.status.value}>
      <div class="scroll" tabIndex={0}>
        {shown ? <Revision record={shown} /> : hasData(live.status.value) && <Empty>Release or revision not found.</Empty>}
        {rows.length > 0 && (
          <Panel title="Revisions" side={rows.length} class="pods">
            <div style={{ height: Math.min(rows.length, 12) * 31 + 34 + "px" }}>
              <Rows
                columns={HISTORY_COLUMNS}
                rows={rows}
                withNamespace={false}
                order={{ column: 0, down: true }}
                open={(row) => linkTo("helm", ns, name, label(row, "version"))}
                empty=""
              />
            </div>
          </Panel>
        )}
      </div>
    </Page>
  );
}

export default function Helm(): JSX.Element {
  const [, ns, name] = route.value.parts;
  return ns && name ? <OneRelease key={`${ns}/${name}`} ns={ns} name={name} /> : <Releases />;
}
