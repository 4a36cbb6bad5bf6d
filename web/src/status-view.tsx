// The one way in which views show the status of their data.
import type { JSX } from "preact";
import type { DataState, Status } from "./status";
import "./status-view.css";

const TITLES: Record<DataState, string> = {
  loading: "Loading…",
  live: "",
  partial: "Incomplete",
  stale: "Out of date",
  forbidden: "Not allowed",
  failed: "Failed to load",
};

// One line with the state and its reason, or nothing while the data is live. Page and Panel include it.
// `failure` replaces "Failed to load".
export function StatusLine({ status, failure }: { status?: Status; failure?: string }): JSX.Element | null {
  if (!status || status.state === "live") return null;
  return (
    <p class={"status-line " + status.state} role="status">
      <b>{(status.state === "failed" && failure) || TITLES[status.state]}</b>
      {status.reason && ": " + status.reason}
    </p>
  );
}
