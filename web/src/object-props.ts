// Definitions shared by the object detail view and its tabs.
import type { Kind } from "./kinds";
import type { Doc, Meta } from "./live";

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
const MAX_NAME = 253;

// Whether a pod that the object selects belongs to it. The selectors of workloads can overlap, as with a canary.
export function includesPod({ kind, doc }: ObjectProps, pod: Meta): boolean {
  const type = `${kind.group}/${kind.kind}`;
  const owner = pod.ownerReferences?.find((o) => o.controller);
  if (POD_OWNERS.includes(type)) return owner?.kind === kind.kind && owner.name === doc.metadata.name;
  if (type !== "apps/Deployment") return true;
  // A ReplicaSet that the Deployment has adopted has a name of its own, and no hash.
  const hash = pod.labels?.["pod-template-hash"];
  return owner?.kind === "ReplicaSet" && (!hash || owner.name === `${doc.metadata.name.slice(0, MAX_NAME - hash.length - 1)}-${hash}`);
}
