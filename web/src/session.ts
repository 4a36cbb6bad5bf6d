// The login: a link's key is exchanged for a token, which the tabs of one origin share.
import { signal } from "@preact/signals";
import { callDashboard, type Cluster, hasStatus, request, setToken, token } from "./api";
import { checkConnection, connection, sleep } from "./connection";
import { cluster, notify } from "./state";

// False until this tab first has a valid token. It stays true if the login ends, so that the views keep their state.
export const entered = signal(false);
// Why the last link was refused.
export const linkError = signal("");

const ASK_INTERVAL = 1000; // milliseconds
const tabs = new BroadcastChannel("skiff.session"); // only pages of this origin can use it
let reloading = false;

const needsToken = () => !reloading && (!entered.value || connection.value === "logged-out");

// Starts to use `offered`, or throws if it is not valid.
async function adopt(offered: string): Promise<void> {
  const found: Cluster = await (await request("/page/cluster", { method: "POST", body: "{}", token: offered })).json();
  // Another `skiff open` may have taken the port. An open dialog must not act on its cluster.
  if (entered.value && (found.server !== cluster.value.server || found.context !== cluster.value.context)) {
    reloading = true;
    setToken(offered, "after-reload");
    return location.reload();
  }
  setToken(offered, "now");
  cluster.value = found;
  if (entered.value) await checkConnection();
  entered.value = true;
}

// Logs in with the key in the address, if it has one, and replaces the address with `next`.
async function openLink(next: string): Promise<void> {
  const key = new URLSearchParams(location.hash.slice(1)).get("key");
  if (!key) return;
  history.replaceState(null, "", next);
  try {
    await adopt((await callDashboard<{ token: string }>("session", { key })).token);
  } catch (e) {
    linkError.value = (e as Error).message;
    notify(linkError.value, true);
  }
}

// Logs in with a link, this tab's earlier token, or that of another tab, and again whenever the login has ended.
export async function keepLoggedIn(): Promise<never> {
  // A link that is opened in a loaded tab changes only the fragment.
  addEventListener("hashchange", (e) => void openLink(e.oldURL));
  tabs.onmessage = ({ data }) => {
    if (data === "token?" && entered.value && !needsToken()) tabs.postMessage({ token });
    if (data.token && needsToken()) adopt(data.token).catch(() => {}); // that tab's login has ended too
  };
  await openLink(location.pathname + "#/overview");
  for (let stored = token; ; await sleep(ASK_INTERVAL)) {
    if (stored && !entered.value) await adopt(stored).catch((e) => hasStatus(e, 401) && (stored = ""));
    if (needsToken()) tabs.postMessage("token?");
  }
}
