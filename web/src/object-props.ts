// Definitions shared by the object detail view and its tabs.
import type { Kind } from "./kinds";
import type { Doc } from "./live";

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
