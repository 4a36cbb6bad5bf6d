// What the page says while it has no login or no connection.
import type { JSX } from "preact";
import { stale } from "./api";
import { type Connection, connection } from "./connection";
import { Drafts } from "./drafts";
import { linkError } from "./session";

export function Login(): JSX.Element {
  return (
    <main class="login">
      <img src="/icon.svg" alt="" width="56" height="56" />
      <h1>Login link required</h1>
      <p>
        Run <code>skiff open</code>, or press Enter in its terminal, to get a new link. Each link works once.
      </p>
      {linkError.value && <p class="error-message">{linkError.value}</p>}
      <Drafts />
    </main>
  );
}

// The cause, a command, and what follows it.
const ADVICE: Record<Exclude<Connection, "connected">, [string, string, string]> = {
  "no-server": ["The API server is not responding. This page resumes when it does. To find the cause, run", "skiff status", ""],
  rejected: ["The API server no longer accepts your credentials. Update your kubeconfig, and restart", "skiff open", ""],
  "no-dashboard": ["The dashboard's server has stopped. To resume this page, run", `skiff open --port ${location.port || 80}`, " and open its link"],
  "logged-out": ["The login has ended. To resume this page, open the link that", "skiff open", " has printed, in this tab or another"],
};
const NO_QUORUM = ["The server has no quorum. This page shows its local copy, which may be out of date. Run", "skiff status", ""];

export function ConnectionBanner(): JSX.Element | null {
  if (connection.value === "connected" && !stale.value) return null;
  const [cause, command, rest] = connection.value === "connected" ? NO_QUORUM : ADVICE[connection.value];
  return (
    <p class="error-message banner" role="alert">
      {cause} <code>{command}</code>
      {rest}.
    </p>
  );
}
