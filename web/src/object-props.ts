// Definitions shared by the object detail view and its tabs.
import type { Kind } from "./kinds";
import type { Doc } from "./live";

export interface ObjectProps {
  kind: Kind;
  doc: Doc;
}

// The label selector for an object's pods, or "" if it has none.
export function podSelector({ kind, doc }: ObjectProps): string {
  const labels = kind.plural === "services" ? doc.spec?.selector : doc.spec?.selector?.matchLabels;
  if (!labels || typeof labels !== "object") return "";
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(",");
}
