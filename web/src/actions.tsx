// Actions on one object or on the selected rows: scale, restart, cordon and delete.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { request } from "./api";
import { Confirm } from "./components";
import { type Kind, pathOf } from "./kinds";
import type { Meta } from "./live";
import { notify } from "./state";
import { pluralTitle } from "./text";

const MERGE = "application/merge-patch+json";

export function patch(path: string, change: object): Promise<Response> {
  return request(path + "?fieldManager=skiff-page", { method: "PATCH", type: MERGE, body: JSON.stringify(change) });
}

function restarted(): object {
  const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
  return { spec: { template: { metadata: { annotations } } } };
}

const fullName = (m: Meta) => (m.namespace ? `${m.namespace}/${m.name}` : m.name);

export interface ActionsProps {
  kind: Kind;
  targets: Meta[];
  spec?: { replicas?: number; unschedulable?: boolean }; // of a single target, if it is known
  deleted: () => void;
}

export function Actions({ kind, targets, spec, deleted }: ActionsProps): JSX.Element {
  // A dialog acts on the objects that it lists, even if the selection changes meanwhile.
  const dialog = useSignal<{ action: "scale" | "delete"; targets: Meta[] } | null>(null);
  const replicas = useSignal(1);
  const close = () => (dialog.value = null);
  const apps = kind.group === "apps" && ["deployments", "statefulsets", "daemonsets"].includes(kind.plural);
  const node = kind.group === "" && kind.plural === "nodes";
  const nameOf = (all: Meta[]) => (all.length === 1 ? all[0]!.name : `${all.length} ${pluralTitle(kind)}`);
  const were = (all: Meta[]) => `${nameOf(all)} ${all.length === 1 ? "was" : "were"}`;

  // Tries every target. Fails with a line for each failure; an open dialog then keeps only those targets.
  const forEach = async (all: Meta[], act: (path: string, target: Meta) => Promise<unknown>) => {
    const failures = new Map<Meta, string>();
    for (const target of all) {
      await act(pathOf(kind, target.namespace, target.name), target).catch((e: Error) => failures.set(target, `${fullName(target)}: ${e.message}`));
    }
    if (!failures.size) return;
    if (dialog.value?.targets === all) dialog.value = { ...dialog.value, targets: [...failures.keys()] };
    throw new Error([...(all.length > 1 ? [`${failures.size} of ${all.length} failed.`] : []), ...failures.values()].join("\n"));
  };
  const patchAll = (change: object, text: string) =>
    forEach(targets, (path) => patch(path, change)).then(
      () => notify(text),
      (e: Error) => notify(e.message, true),
    );
  const cordon = (unschedulable: boolean) => (
    <button onClick={() => patchAll({ spec: { unschedulable } }, `${were(targets)} ${unschedulable ? "cordoned" : "uncordoned"}.`)}>
      {unschedulable ? "Cordon" : "Uncordon"}
    </button>
  );
  const openScale = () => {
    replicas.value = spec?.replicas ?? 1;
    dialog.value = { action: "scale", targets };
  };
  const remove = async (all: Meta[]) => {
    // The UID spares another object that has taken the name since.
    await forEach(all, (path, { uid }) => request(path, { method: "DELETE", body: JSON.stringify({ propagationPolicy: "Background", preconditions: { uid } }) }));
    deleted();
    notify(`${were(all)} deleted. The History shows whether that can be undone.`);
  };
  const listed = dialog.value?.targets ?? [];
  const names = listed.length > 1 && (
    <pre class="plan" tabIndex={0}>
      {listed.map(fullName).join("\n")}
    </pre>
  );
  return (
    <>
      {kind.subresources.includes("scale") && <button onClick={openScale}>Scale</button>}
      {apps && <button onClick={() => patchAll(restarted(), `Rolling restart of ${nameOf(targets)} started.`)}>Restart</button>}
      {node && cordon(!spec?.unschedulable)}
      {node && !spec && cordon(false)}
      {kind.verbs.includes("delete") && (
        <button class="quiet-danger" onClick={() => (dialog.value = { action: "delete", targets })}>
          Delete
        </button>
      )}
      {dialog.value?.action === "scale" && (
        <Confirm title={`Scale ${nameOf(listed)}`} action="Scale" close={close} run={() => forEach(listed, (path) => patch(path + "/scale", { spec: { replicas: replicas.value } }))}>
          <label class="field">
            Replicas
            <input type="number" min={0} value={replicas.value} onInput={(e) => (replicas.value = e.currentTarget.valueAsNumber || 0)} />
          </label>
          {names}
        </Confirm>
      )}
      {dialog.value?.action === "delete" && (
        <Confirm title={`Delete ${listed.length === 1 ? kind.kind + " " : ""}${nameOf(listed)}?`} action="Delete" danger close={close} run={() => remove(listed)}>
          <p>Dependent objects are also deleted. Undo can restore volume data only from local and retained volumes.</p>
          {names}
        </Confirm>
      )}
    </>
  );
}
