// Definitions shared by the object detail view and its tabs.
import type { Kind } from "./kinds";
import { type Doc, type Meta, objects, useLive } from "./live";
import { viewRevision } from "./state";
import { partial, type Status } from "./status";

export interface ObjectProps {
  kind: Kind;
  doc: Doc;
}

interface Requirement {
  key: string;
  operator: "In" | "NotIn" | "Exists" | "DoesNotExist";
  values?: string[];
}

function requirementText({ key, operator, values = [] }: Requirement): string {
  if (operator === "Exists") return key;
  return operator === "DoesNotExist" ? "!" + key : `${key} ${String(operator).toLowerCase()} (${values})`;
}

// The label selector for an object's pods, or "" if it has none.
export function podSelector({ kind, doc }: ObjectProps): string {
  const selector = kind.plural === "persistentvolumeclaims" ? undefined : doc.spec?.selector; // a claim selects volumes
  const { matchLabels, matchExpressions } = (["services", "replicationcontrollers"].includes(kind.plural) ? { matchLabels: selector } : selector) ?? {};
  const labels = matchLabels && typeof matchLabels === "object" ? Object.entries(matchLabels) : [];
  const requirements: Requirement[] = Array.isArray(matchExpressions) ? matchExpressions : [];
  return [...labels.map(([key, value]) => `${key}=${value}`), ...requirements.map(requirementText)].join(",");
}

const POD_OWNERS = ["apps/ReplicaSet", "apps/StatefulSet", "apps/DaemonSet", "batch/Job", "/ReplicationController"];

export interface PodFilter {
  includes: (pod: Pick<Meta, "ownerReferences">) => boolean; // subscribes the caller, as reading a signal does
  status: Status;
}

// Which of the pods that the object selects belong to it. The selectors of workloads can overlap, as with a canary.
export function usePodFilter(shown: ObjectProps): PodFilter {
  const { kind, doc } = shown;
  const type = `${kind.group}/${kind.kind}`;
  const controllerOf = (meta: Pick<Meta, "ownerReferences">) => meta.ownerReferences?.find((o) => o.controller);
  const isOwn = (meta: Pick<Meta, "ownerReferences">) => controllerOf(meta)?.kind === kind.kind && controllerOf(meta)?.name === doc.metadata.name;
  const path = `/apis/apps/v1/namespaces/${doc.metadata.namespace}/replicasets`;
  const query = "labelSelector=" + encodeURIComponent(podSelector(shown));
  const source = objects(path, ({ metadata }) => ({ uid: metadata.uid, isOwn: isOwn(metadata) }), query);
  const sets = useLive(type === "apps/Deployment" ? source : undefined, viewRevision.value, [type, doc.metadata.name, path, query].join());
  const isRefused = () => sets.status.value.state === "forbidden";
  const status = isRefused() ? partial("pods of other Deployments may be included, because you may not list ReplicaSets") : sets.status.value;
  if (type !== "apps/Deployment") return { includes: POD_OWNERS.includes(type) ? isOwn : () => true, status };
  return { includes: (pod) => isRefused() || sets.items.value.some((set) => set.isOwn && set.uid === controllerOf(pod)?.uid), status };
}
