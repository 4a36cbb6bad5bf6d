// Flows that change the cluster, the rights and the login behind a view, and compare the view with the API.
import assert from "node:assert/strict";

const configMap = (name, data = {}) => ({ apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data });
const pod = (name, container = {}, spec = {}, labels = {}) => ({
  apiVersion: "v1",
  kind: "Pod",
  metadata: { name, labels },
  spec: { terminationGracePeriodSeconds: 0, containers: [{ name: "app", image: "local/busybox:1", command: ["sleep", "1000"], ...container }], ...spec },
});
const absentImage = { image: "local/absent:1", imagePullPolicy: "Never" };
const reading = (...resources) => [{ apiGroups: [""], resources, verbs: ["get", "list", "watch"] }];

const selector = (page) => page.getByLabel("Namespace", { exact: true });
const inState = (page, state) => page.locator(`.page[data-state=${state}]`).waitFor();
const panel = (page, title, state) => page.locator(state ? `.panel[data-state=${state}]` : ".panel", { has: page.getByRole("heading", { name: title }) });
const names = (page) => page.locator(".rows .row .name").allInnerTexts();

// The number of dots that have the color of health.
const greenDots = (page) =>
  page.evaluate(() => {
    const probe = document.body.appendChild(document.createElement("i"));
    probe.style.color = "var(--good)";
    const green = getComputedStyle(probe).color;
    probe.remove();
    return [...document.querySelectorAll(".state")].filter((e) => getComputedStyle(e, "::before").backgroundColor === green).length;
  });

export const flows = {
  async "an outage keeps All namespaces and its problems"({ page, main, see, api, cluster, eventually, audit }) {
    await api.create(pod("broken", absentImage));
    await page.locator(".problem", { hasText: "broken" }).waitFor();
    await cluster.stop();
    await inState(page, "stale");
    await see("This page resumes when it does");
    assert.doesNotMatch(await main.innerText(), /No problems|all ready|live/);
    await audit("outage");
    await cluster.start();
    await inState(page, "live");
    assert.equal(await selector(page).inputValue(), "");
    await eventually(async () => {
      const { warnings } = JSON.parse(await cluster.skiff("status", "-o", "json")).health;
      const expected = warnings.find((w) => w.what.includes("broken"));
      assert.ok((await panel(page, "Needs attention", "live").innerText()).includes(expected.what));
    });
    await api.delete("pod", "broken");
    await page.locator(".problem", { hasText: "broken" }).waitFor({ state: "detached" });
  },

  async "a hung server turns nothing green"({ page, open, api, cluster, namespace, eventually }) {
    await api.create(pod("calm"));
    await api.wait_ready("calm");
    await open(`object/core/pods/${namespace}/calm`);
    await eventually(async () => assert.ok((await greenDots(page)) > 3));
    await cluster.pause();
    await inState(page, "stale");
    assert.equal(await greenDots(page), 0);
    await cluster.resume();
    await inState(page, "live");
    await api.delete("pod", "calm");
    await page.getByText("Deleted", { exact: true }).waitFor();
    assert.equal(await greenDots(page), 0);
  },

  async "a reload during an outage resumes on every view"({ page, main, open, see, api, cluster, namespace }) {
    await api.create(configMap("kept", { colour: "red" }));
    await selector(page).selectOption(namespace);
    await open(`object/core/configmaps/${namespace}/kept`);
    await cluster.stop();
    await page.reload();
    await inState(page, "failed");
    assert.equal(await selector(page).inputValue(), namespace);
    for (const view of ["overview", "events", "helm", "metrics", `object/core/configmaps/${namespace}/kept`]) {
      await open(view);
      await see("Failed to load: the API server is not responding");
      assert.doesNotMatch(await main.innerText(), /No problems|No recent events|No Helm|Unknown resource|Login link/);
    }
    await cluster.start();
    await page.locator(".datum", { hasText: "red" }).waitFor();
    await api.patch("cm", "kept", { data: { colour: "blue" } });
    await page.locator(".datum", { hasText: "blue" }).waitFor();
    assert.equal(await selector(page).inputValue(), namespace);
  },

  async "a new link resumes an old tab, from that tab or another"({ page, browser, open, see, api, cluster, namespace, eventually }) {
    await selector(page).selectOption(namespace);
    await open("list/core/configmaps");
    await page.getByLabel("Search", { exact: true }).fill("made");
    for (const [name, tab] of [["made-1", page], ["made-2", await browser.newPage()]]) {
      await cluster.stop_open();
      await see("The dashboard's server has stopped");
      await api.create(configMap(name));
      const link = await cluster.start_open();
      await see("The login has ended");
      await tab.goto(link);
      await page.bringToFront();
      await eventually(async () => assert.deepEqual(await names(page), (await api.names("cm")).filter((n) => n.startsWith("made"))));
      await page.locator(".banner").waitFor({ state: "detached" });
      assert.match(page.url(), /#\/list\/core\/configmaps/);
      assert.equal(await page.getByLabel("Search", { exact: true }).inputValue(), "made");
    }
  },

  async "an old tab starts again if its port leads to another cluster"({ page, see, cluster }) {
    await page.route("**/page/cluster", async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, json: { ...(await response.json()), context: "elsewhere" } });
    });
    const link = await cluster.start_open();
    await see("The login has ended");
    await Promise.all([page.waitForEvent("load"), page.evaluate((to) => location.assign(to), link)]);
    await page.getByRole("link", { name: "elsewhere" }).waitFor();
    await inState(page, "live");
  },

  async "a new link works on the login page"({ page, see, cluster }) {
    const link = await cluster.start_open();
    await page.reload();
    await see("Login link required");
    await page.goto(link.replace(/key=./, "key=x"));
    await see("already used or has expired");
    await page.goto(link);
    await inState(page, "live");
    assert.ok(!page.url().includes("key="));
  },

  async "resource types come and go"({ page, open, see, row, api, actAs }) {
    const entry = page.getByRole("link", { name: "Buoys" });
    const cycle = async () => {
      await open("list/sea.example/buoys");
      await see("Unknown resource type");
      await api.create({
        apiVersion: "apiextensions.k8s.io/v1",
        kind: "CustomResourceDefinition",
        metadata: { name: "buoys.sea.example" },
        spec: {
          group: "sea.example",
          scope: "Namespaced",
          names: { plural: "buoys", kind: "Buoy" },
          versions: [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }],
        },
      });
      await entry.waitFor();
      await api.create({ apiVersion: "sea.example/v1", kind: "Buoy", metadata: { name: "north" } });
      await row("north").waitFor();
      await api.delete("crd", "buoys.sea.example");
      await entry.waitFor({ state: "detached" });
      await see("Unknown resource type");
    };
    await cycle();
    await actAs([{ apiGroups: ["sea.example"], resources: ["buoys"], verbs: ["list", "watch"] }]);
    await cycle();
  },

  async "the selector keeps a deleted namespace"({ page, api, eventually }) {
    const chosen = () => selector(page).evaluate((select) => select.selectedOptions[0]?.text);
    await api.create_namespace("passing");
    await selector(page).selectOption("passing");
    await api.delete("namespace", "passing");
    await eventually(async () => assert.equal(await chosen(), "passing (not found)"));
    await page.locator(".banner", { hasText: "The selected namespace, passing, does not exist." }).waitFor();
    await panel(page, "Needs attention", "live").waitFor();
    assert.equal(await page.getByText("No problems").count(), 0);
    await api.create_namespace("passing");
    await eventually(async () => assert.equal(await chosen(), "passing"));
    await api.delete("namespace", "passing", { wait: false });
  },

  async "rights are lost and regained"({ page, main, open, see, api, cluster, actAs, namespace, audit }) {
    await actAs(reading("pods", "events"), reading("namespaces"));
    await selector(page).selectOption(namespace);
    await inState(page, "partial");
    await panel(page, "Needs attention", "partial").getByText("What is unknown").click();
    await see("the state of nodes is unknown");
    await see("the state of servers is unknown");
    assert.doesNotMatch(await main.innerText(), /No problems/);
    await audit("partial");
    await cluster.set_rights([], reading("namespaces"));
    await panel(page, "Needs attention", "forbidden").waitFor();
    for (const view of ["helm", "events"]) {
      await open(view);
      await see(`Not allowed: ${view === "helm" ? "secrets" : view} is forbidden`);
      assert.doesNotMatch(await main.innerText(), /No recent events|No Helm/);
    }
    await api.create(pod("broken", absentImage));
    await cluster.set_rights(reading("events"), reading("namespaces"));
    await see("Scheduled");
    await open("metrics");
    await panel(page, "Requests", "forbidden").waitFor();
    await cluster.set_rights([], [{ nonResourceURLs: ["/metrics"], verbs: ["get"] }]);
    await panel(page, "Requests", "live").locator("canvas").waitFor();
    await panel(page, "CPU", "forbidden").waitFor();
    assert.equal(await selector(page).inputValue(), namespace);
  },

  async "events are filtered before they are cut"({ page, open, see, button, test, namespace }) {
    await test.fill_events(1100);
    await selector(page).selectOption(namespace);
    await open("events");
    await see("Showing 500 of 1101");
    await page.getByLabel("Warnings only").check();
    await see("the oldest event");
    await page.getByLabel("Warnings only").uncheck();
    await page.keyboard.press("/");
    await page.keyboard.type("web OLDEST");
    await see("the oldest event");
    await page.keyboard.press("Escape");
    await page.locator("main:focus").waitFor();
    assert.match(await page.title(), /^Events · /);
    await button("Show more").click();
    await button("Show more").click();
    await see("the oldest event");
  },

  async "many pending pods leave the problems in view"({ page, see, button, api, namespace, eventually }) {
    const count = 60;
    await api.create(...Array.from({ length: count }, (_, i) => pod(`waiting-${i}`, {}, { nodeSelector: { absent: "label" } })));
    await selector(page).selectOption(namespace);
    await see(`Showing 20 of ${count}`);
    const [problems, map] = [await panel(page, "Needs attention").boundingBox(), await page.locator(".cluster-map").boundingBox()];
    assert.ok(problems.y < map.y && problems.y < 300);
    await button("Show more").click();
    await button("Show more").click();
    await eventually(async () => assert.equal(await page.locator(".problem").count(), count));
  },

  async "a summary shows all data, and only the pods that are selected"({ page, open, see, api, namespace, eventually }) {
    await api.create({ ...configMap("long", { text: "x".repeat(5000) + "the end" }), binaryData: { blob: "AAEC" } });
    await open(`object/core/configmaps/${namespace}/long`);
    await see("3 bytes of binary data");
    await page.getByRole("button", { name: "Show all 5007 characters" }).click();
    await see("the end");
    const gated = { schedulingGates: [{ name: "example.com/never" }] };
    await api.create(pod("front", {}, gated, { app: "a", tier: "front" }), pod("back", {}, gated, { app: "a", tier: "back" }));
    const matchExpressions = [{ key: "tier", operator: "NotIn", values: ["back", "db"] }];
    await api.create({ apiVersion: "policy/v1", kind: "PodDisruptionBudget", metadata: { name: "a" }, spec: { selector: { matchLabels: { app: "a" }, matchExpressions } } });
    await open(`object/policy/poddisruptionbudgets/${namespace}/a`);
    await eventually(async () => assert.deepEqual(await names(page), ["front"]));
    const conditions = [{ type: "example.com/DiskPressure", status: "Unknown" }, { type: "example.com/Odd", status: "True" }];
    await api.patch("pod", "front", { status: { conditions } }, { subresource: "status" });
    await open(`object/core/pods/${namespace}/front`);
    await see("example.com/Odd");
    assert.equal(await greenDots(page), 0);
  },

  async "scheduling and a shown value follow the cluster"({ page, open, see, button, api, namespace }) {
    const env = [{ name: "COLOUR", valueFrom: { configMapKeyRef: { name: "paint", key: "colour" } } }];
    await api.create(configMap("paint", { colour: "crimson" }), pod("picky", { env }, { nodeSelector: { picked: namespace } }));
    await open(`object/core/pods/${namespace}/picky/why`);
    await page.locator(".choice.refused").waitFor();
    const [node] = await api.names("node");
    await api.patch("node", node, { metadata: { labels: { picked: namespace } } });
    await page.locator(".choice", { hasText: "current" }).waitFor();
    await open(`object/core/pods/${namespace}/picky`);
    await button("Show COLOUR").click();
    await see("crimson");
    await api.patch("cm", "paint", { data: { colour: "indigo" } });
    await see("indigo");
    await api.delete("cm", "paint");
    await see('Failed to load: configmaps "paint" not found');
  },

  async "a pod and a namespace may be named proxy"({ open, see, api }) {
    await api.create_namespace("proxy");
    await api.create(pod("proxy", { command: ["sh", "-c", "echo listening; sleep 1000"] }), { namespace: "proxy" });
    await api.wait_ready("proxy", { namespace: "proxy" });
    await open("object/core/pods/proxy/proxy/logs");
    await see("listening");
    await open("object/core/pods/proxy/proxy/yaml");
    await see("namespace: proxy");
    await api.delete("namespace", "proxy", { wait: false });
  },

  async "an object that may be read but not listed has its page"({ page, open, see, api, cluster, actAs, namespace }) {
    await api.create(configMap("own", { colour: "crimson" }), pod("talker", { command: ["sh", "-c", "echo speaking; sleep 1000"] }));
    await actAs([{ apiGroups: [""], resources: ["configmaps", "pods", "pods/log"], verbs: ["get"] }]);
    await open(`object/core/pods/${namespace}/talker/logs`);
    await page.locator(".log-line", { hasText: "speaking" }).waitFor();
    await open(`object/core/configmaps/${namespace}/own`);
    await see("crimson");
    await panel(page, "Details", "live").waitFor();
    await api.patch("cm", "own", { data: { colour: "indigo" } });
    await see("indigo");
    await api.delete("cm", "own");
    await page.getByText("Deleted", { exact: true }).waitFor();
    await cluster.set_rights([]);
    await see('cannot get resource "configmaps"');
  },

  async "a view that is first opened during an outage resumes"({ page, browser, open, see, cluster }) {
    await page.getByRole("link", { name: "Deployments" }).waitFor(); // views wait for discovery
    await cluster.stop_open();
    await page.route("**/assets/*", (route) => route.abort()); // also those of SKIFF_WEB_DIST
    await open("new");
    await page.locator(".page", { hasText: "New object" }).getByText("Failed to load").waitFor();
    await see("skiff open is not responding");
    await page.unrouteAll();
    await (await browser.newPage()).goto(await cluster.start_open());
    await page.bringToFront();
    await see("Enter manifests");
  },

  async "rejected credentials are not taken for an outage"({ page, open, see, row, api, actAs }) {
    await actAs(reading("configmaps"));
    await open("list/core/configmaps");
    await row("kube-root-ca.crt").waitFor();
    await api.delete("serviceaccount", "user");
    await page.locator(".banner", { hasText: "no longer accepts your credentials" }).waitFor();
    await see("Out of date: the API server rejects the credentials");
  },

  async "the word Loading covers nothing"({ page, open, api, namespace }) {
    await api.create(pod("broken", absentImage));
    await selector(page).selectOption(namespace);
    await page.route(/\/page\/(traffic|entry-points)$/, () => {});
    for (const [view, content] of [["traffic", ".traffic h2"], ["overview", ".problem"]]) {
      await open(view);
      await page.locator(content).first().waitFor();
      const word = page.getByText("Loading…").first();
      await word.waitFor();
      const [above, below] = [await word.boundingBox(), await page.locator(content).first().boundingBox()];
      assert.ok(above.y + above.height <= below.y, view);
    }
  },

  async "Overview says when it has only the pods of one namespace"({ page, see, cluster, actAs, namespace }) {
    await actAs(reading("pods"), reading("nodes", "namespaces"));
    await selector(page).selectOption(namespace);
    await see(`Incomplete: the map has only the pods in ${namespace}`);
    await cluster.set_rights([], reading("nodes", "namespaces", "pods"));
    await inState(page, "live");
  },

  async "a workload has only its own pods, and its Service has all"({ page, open, see, api, namespace, eventually }) {
    const { spec } = pod("", { command: ["sh", "-c", "hostname; exec sleep 1000"] });
    const deployment = (name, labels) => ({ apiVersion: "apps/v1", kind: "Deployment", metadata: { name }, spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } } });
    await api.create(deployment("web", { app: "web" }), deployment("web-canary", { app: "web", track: "canary" }));
    await api.create({ apiVersion: "v1", kind: "Service", metadata: { name: "web" }, spec: { selector: { app: "web" }, ports: [{ port: 80 }] } });
    for (const name of ["web", "web-canary"]) await api.wait_rollout("deployment", name);
    const all = await api.names("pod");
    await open(`object/core/services/${namespace}/web/logs`);
    await see("2 lines from 2 pods");
    await open(`object/apps/deployments/${namespace}/web`);
    await eventually(async () => assert.deepEqual(await names(page), all.filter((name) => !name.includes("canary"))));
    await open(`object/apps/deployments/${namespace}/web/logs`);
    await see("Following 1 container");

    // The adopted ReplicaSet keeps the name of its first owner.
    await api.delete("deployment", "web");
    await api.delete("deployment", "web-canary", { propagationPolicy: "Orphan" });
    await api.create(deployment("heir", { app: "web", track: "canary" }));
    await open(`object/apps/deployments/${namespace}/heir`);
    await eventually(async () => assert.deepEqual(await names(page), all.filter((name) => name.includes("canary"))));
    await open(`object/apps/deployments/${namespace}/heir/logs`);
    await see("Following 1 container");
  },

  async "an object that waits for a finalizer is shown as terminating"({ page, open, see, row, api, namespace }) {
    await api.create({ ...configMap("held"), metadata: { name: "held", finalizers: ["example.com/hold"] } });
    await selector(page).selectOption(namespace);
    await open("list/core/configmaps");
    await api.delete("cm", "held", { wait: false });
    await row("Terminating: held").click();
    await page.locator(".note", { hasText: "Terminating" }).waitFor();
    await see("waits for example.com/hold");
    await api.patch("cm", "held", { metadata: { finalizers: null } });
  },

  async "a forward can be closed after its pod has gone"({ page, open, button, api, namespace, audit }) {
    await api.create(pod("server"));
    await open(`object/core/pods/${namespace}/server`);
    await page.getByLabel("Port to forward").fill("8080");
    await page.keyboard.press("Enter");
    await button("Stop").waitFor();
    await api.delete("pod", "server");
    await page.reload();
    const close = button(`Close ${namespace}/server:8080`);
    await close.waitFor();
    await audit("forwards");
    await close.click();
    await close.waitFor({ state: "detached" });
  },
};
