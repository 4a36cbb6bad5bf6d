// runner.mjs CHROMIUM SHOTS: runs the flows that tests/e2e/lib/browser.py names, each in a new browser profile.
// Both sides write lines of JSON. A flow changes the cluster by asking that module to call a function.
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { launch, openTab } from "./harness.mjs";

const [executablePath, shots] = process.argv.slice(2);
const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const receive = async () => JSON.parse((await input.next()).value ?? "null");
const send = (message) => process.stdout.write(JSON.stringify(message) + "\n");
console.log = console.error;

// `remote("api").get("pod", "web", { namespace: "shop" })` calls api.get("pod", "web", namespace="shop") in Python.
function remote(target) {
  const call = async (method, args) => {
    send({ target, method, args });
    const { result, error } = await receive();
    if (error) throw new Error(`${target}.${method}: ${error}`);
    return result;
  };
  return new Proxy({}, { get: (_, method) => (...args) => call(method, args) });
}

async function run({ file, name, link, namespace }) {
  const tab = await openTab(chromium, new URL(link).origin, shots);
  const cluster = remote("cluster");
  const logIn = async (link) => {
    tab.origin = new URL(link).origin;
    await tab.page.goto(link);
    await tab.page.getByLabel("Namespace", { exact: true }).waitFor();
  };
  const actAs = async (rules, clusterRules = []) => {
    await cluster.set_rights(rules, clusterRules);
    await tab.page.goto("about:blank");
    await logIn(await cluster.open_as_user());
  };
  const failure = await tab.attempt(name, async () => {
    const { flows } = await import(pathToFileURL(file).href);
    await logIn(link);
    await flows[name]({ ...tab, namespace, api: remote("api"), cluster, test: remote("test"), logIn, actAs });
  });
  await tab.browser.close();
  send({ failure });
}

const chromium = await launch(executablePath);
for (let flow; (flow = await receive()); ) await run(flow);
await chromium.close();
