// Object actions: scale, restart, cordon and delete.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { request } from "./api";
import { pathOf } from "./kinds";
import type { ObjectProps } from "./object-props";
import { Confirm } from "./components";
import { go, linkToList, notify } from "./state";

const MERGE = "application/merge-patch+json";

export function patch(path: string, change: object): Promise<Response> {
  return request(path + "?fieldManager=skiff-page", { method: "PATCH", type: MERGE, body: JSON.stringify(change) });
}

function restarted(): object {
  const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
  return { spec: { template: { metadata: { annotations } } } };
}

export function Actions({ kind, doc }: ObjectProps): JSX.Element {
  const openDialog = useSignal("");
  const replicas = useSignal(doc.spec?.replicas ?? 1);
  const { name, namespace } = doc.metadata;
  const path = pathOf(kind, namespace, name);
  const close = () => (openDialog.value = "");
  const apps = kind.group === "apps" && ["deployments", "statefulsets", "daemonsets"].includes(kind.plural);
  const node = kind.group === "" && kind.plural === "nodes";
  const cordoned = !!doc.spec?.unschedulable;
  const reportResult = async (done: Promise<Response>, text: string) => {
    try {
      await done;
      notify(text);
    } catch (e) {
      notify((e as Error).message, true);
    }
  };
  const openScale = () => {
    replicas.value = doc.spec?.replicas ?? 1;
    openDialog.value = "scale";
  };
  return (
    <>
      {kind.subresources.includes("scale") && <button onClick={openScale}>Scale</button>}
      {apps && <button onClick={() => reportResult(patch(path, restarted()), `Rolling restart of ${name} started.`)}>Restart</button>}
      {node && (
        <button onClick={() => reportResult(patch(path, { spec: { unschedulable: !cordoned } }), cordoned ? `${name} was uncordoned.` : `${name} was cordoned.`)}>
          {cordoned ? "Uncordon" : "Cordon"}
        </button>
      )}
      {kind.verbs.includes("delete") && (
        <button class="quiet-danger" onClick={() => (openDialog.value = "delete")}>
          Delete
        </button>
      )}
      {openDialog.value === "scale" && (
        <Confirm
          title={`Scale ${name}`}
          action="Scale"
          close={close}
          run={async () => void (await patch(path + "/scale", { spec: { replicas: Number(replicas.value) } }))}
        >
          <label class="field">
            Replicas
            <input type="number" min={0} value={replicas.value} onInput={(e) => (replicas.value = e.currentTarget.valueAsNumber || 0)} />
          </label>
        </Confirm>
      )}
      {openDialog.value === "delete" && (
        <Confirm
          title={`Delete ${kind.kind} ${name}?`}
          action="Delete"
          danger
          close={close}
          run={async () => {
            await request(path, { method: "DELETE", body: JSON.stringify({ propagationPolicy: "Background" }) });
            go(linkToList(kind));
            notify(`${name} was deleted. Its History shows whether that can be undone.`);
          }}
        >
          <p>Dependent objects are also deleted. Undo can restore volume data only from local and retained volumes.</p>
        </Confirm>
      )}
    </>
  );
}
