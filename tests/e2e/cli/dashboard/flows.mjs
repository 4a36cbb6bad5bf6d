// A tour of every view in one tab: flows.mjs CHROMIUM SHOTS LINK. Exit code 1 when a flow fails; its screenshot is in SHOTS.
// A further argument: only flows whose names hold it, after the first; or "reader", "routes" or "local".
import assert from "node:assert/strict";
import { launch, openTab } from "./harness.mjs";

const [executablePath, shots, link, only = ""] = process.argv.slice(2);
const chromium = await launch(executablePath);
const tour = await openTab(chromium, new URL(link).origin, shots);
const { browser, page, troubles, main, see, open, row, focused, confirm, tabTo, audit } = tour;
const shot = (name) => process.env.SKIFF_SHOTS && tour.shot(name);

// Earlier flows replace pods, and one that is starting or terminating has no log and runs no command.
async function listTwoWebPods() {
  await open("list/core/pods?q=app%3Dweb");
  await page.waitForFunction(() => {
    const rows = [...document.querySelectorAll(".rows .row")];
    return document.querySelector("h1")?.textContent === "Pods" && rows.length === 2 && rows.every((r) => r.textContent.includes("1/1Running"));
  });
}

const listed = (...names) => page.waitForFunction((all) => [...document.querySelectorAll(".rows .row .name")].map((e) => e.textContent).join() === all, names.join());

// Opens the object's link to a pod of the Deployment `web`, and returns the new tab.
async function follow() {
  const [tab] = await Promise.all([browser.waitForEvent("page"), page.locator(".routes a[target]").click()]);
  await tab.getByText("web-").waitFor();
  assert.notEqual(new URL(tab.url()).origin, tour.origin);
  return tab;
}

const flows = {
  async "the link opens a session, once"() {
    await page.goto(link);
    await see("Needs attention");
    assert.ok(!page.url().includes("key="), "the key stays in the address");
    assert.deepEqual(await browser.cookies(), []);
    await page.reload();
    await see("Needs attention");
    const other = await browser.newPage();
    await other.goto(link);
    await other.getByText("already").waitFor();
    await other.close();
  },

  async "the cluster map shows nodes, pods and what is wrong"() {
    await open("overview");
    await see("Insufficient cpu");
    await page.getByRole("img", { name: /1 node with \d+ pods/ }).waitFor();
    await page.waitForFunction(() => {
      const canvas = document.querySelector(".cluster-map canvas");
      if (!canvas?.width || !canvas.height) return false;
      const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
      const colors = new Set();
      for (let i = 0; i < data.length; i += 4) colors.add((data[i] << 16) | (data[i + 1] << 8) | data[i + 2]);
      return colors.size > 20;
    });
  },

  async "lists have kubectl's columns, search, and follow changes"() {
    await open("list/core/pods");
    await page.getByLabel("Namespace").selectOption("shop");
    await row("giant").waitFor();
    assert.match(await page.locator(".rows .head").innerText(), /Name[\s\S]*Ready[\s\S]*Status[\s\S]*Restarts[\s\S]*Age/);
    await page.getByLabel("Wide").check();
    assert.match(await page.locator(".rows .head").innerText(), /IP[\s\S]*Node/);
    await page.keyboard.press("/");
    await page.getByLabel("Search", { exact: true }).fill("app=web running");
    await page.waitForFunction(() => document.querySelectorAll(".rows .row").length === 2);
    await page.getByLabel("Search", { exact: true }).fill("");
    await page.locator(".rows").focus();
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "Details" }).waitFor();
  },

  async "custom resources are listed"() {
    await open("list/harbor.example/boats");
    await row("heron").waitFor();
    assert.match(await row("heron").innerText(), /Lisbon/);
  },

  async "YAML is edited, compared, applied"() {
    await open("object/core/configmaps/shop/settings/yaml");
    const editor = page.locator(".cm-content");
    await editor.getByText("colour: red").waitFor();
    assert.ok(!(await editor.innerText()).includes("managedFields"));
    await editor.getByText("colour: red").dblclick();
    await page.keyboard.type("blue");
    await page.getByRole("button", { name: "Review" }).click();
    await page.locator(".cm-deletedChunk", { hasText: "red" }).waitFor();
    await page.locator(".cm-changedLine", { hasText: "blue" }).waitFor();
    await page.getByRole("button", { name: "Apply" }).click();
    await see("ConfigMap settings in shop was updated.");
  },

  async "new objects, and refusals in the server's words"() {
    await open("new");
    await page.locator(".cm-content").click();
    await page.keyboard.insertText("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: Wrong, namespace: shop}\n");
    await page.getByRole("button", { name: "Dry run" }).click();
    await see("Invalid value");
    await open("events");
    await see("New object has unapplied changes.");
    await tour.button("Discard").click();
    await page.getByText("has unapplied changes").waitFor({ state: "detached" });
  },

  async "scale, look at the history, undo"() {
    await open("object/apps/deployments/shop/web");
    await page.getByRole("button", { name: "Scale" }).click();
    await page.getByLabel("Replicas").fill("5");
    await confirm("Scale");
    await page.getByRole("link", { name: "History", exact: true }).last().click();
    const change = page.locator("article", { hasText: "spec.replicas" }).filter({ hasText: "modified" }).first();
    await change.locator("ins", { hasText: "5" }).waitFor();
    await change.getByRole("button", { name: "Undo this" }).click();
    await page.locator(".plan", { hasText: "spec.replicas" }).waitFor();
    await confirm("Undo");
    await see("Undone.");
  },

  async "the timeline shows and restores earlier revisions"() {
    await open("object/core/configmaps/shop/settings");
    await page.locator(".datum", { hasText: "blue" }).waitFor();
    await page.getByLabel("Namespace").selectOption("shop");
    const slider = page.getByRole("slider", { name: "Cluster history" });
    // Each step waits for its revision, so that a slow machine does not go back too far.
    const backToRed = async () => {
      await slider.focus();
      for (let red = false; !red; ) {
        const listed = page.waitForResponse((r) => /configmaps\?.*resourceVersionMatch=Exact/.test(r.url()) && !r.request().headers().accept.includes("Table"));
        await page.keyboard.press("ArrowLeft");
        red = (await (await listed).json()).items[0].data.colour === "red";
      }
      await page.locator(".datum", { hasText: "red" }).waitFor();
    };
    await backToRed();
    await page.getByRole("button", { name: "Back to now" }).click();
    await page.locator(".datum", { hasText: "blue" }).waitFor();
    await backToRed();
    await page.getByRole("button", { name: "Undo shop to here" }).click();
    await page.locator(".plan", { hasText: "settings" }).waitFor();
    await confirm("Undo");
    await see("Undone.");
    await page.locator(".datum", { hasText: "red" }).waitFor();
  },

  async "why a pod is nowhere"() {
    await open("object/core/pods/shop/giant/why");
    await see("is unscheduled");
    await see("NodeResourcesFit");
  },

  async "logs of several pods, a rollout, events"() {
    await listTwoWebPods();
    await open("object/apps/deployments/shop/web/logs");
    await see("from 2 pods");
    await main.getByRole("link", { name: "Rollout" }).click();
    await see("revision 1");
    await open("events");
    await see("Scheduled");
  },

  async "a command in a pod"() {
    await listTwoWebPods();
    await row("web-").click();
    await page.getByRole("link", { name: "Terminal" }).click();
    await page.getByLabel("Command").fill("/skiff version --short");
    // Each click replaces the terminal before any timer of the previous one has fired.
    await page.getByRole("button", { name: "Run" }).evaluate(async (button) => {
      for (let i = 0; i < 4; i++) await button.click();
    });
    await page.locator(".xterm-rows", { hasText: "skiff v" }).waitFor();
    await page.locator(".xterm textarea").focus();
    await page.keyboard.press("Shift+Tab");
    await focused(".terminal button");
    await audit("terminal");
  },

  async "traffic and metrics"() {
    await open("traffic");
    await page.locator(".traffic .box", { hasText: "NodePort" }).waitFor();
    await page.waitForFunction(() => document.querySelectorAll(".traffic path").length >= 2);
    await page.locator(".traffic + p", { hasText: "Not tested: " }).waitFor();
    await shot("traffic");
    await open("metrics");
    await page.locator(".plot canvas").first().waitFor();
  },

  async "anything is found by a part of its name"() {
    await page.keyboard.press("Control+k");
    await page.getByLabel("Find anything").fill("sett");
    await page.locator(".palette li", { hasText: "settings" }).waitFor();
    await page.keyboard.press("Enter");
    await page.locator("h1", { hasText: "settings" }).waitFor();
  },

  async "a crash can be debugged from the overview, also in a new tab"() {
    await open("overview");
    await page.getByLabel("Namespace").selectOption("");
    await see("init container setup exited with code 3");
    await page.locator(".problem pre", { hasText: /^no database$/ }).waitFor();
    const other = await browser.newPage();
    await other.goto(tour.origin + "/" + (await page.locator(".problem", { hasText: "crash" }).getAttribute("href")));
    const line = other.locator(".logs .text span span", { hasText: "no database" }).first();
    assert.match(await line.getAttribute("style"), /bad-ink/);
    await other.close();
    await open("object/core/pods/broken/crash");
    await see("exit code 3");
    await open("object/core/pods/broken/crash/logs");
    await page.getByLabel("Previous").check();
    await see("no database");
    await open("list/core/pods");
    await see("Memory (Mi)");
    await open("object/core/pods/broken/absent");
    await main.locator(".container", { hasText: "is not present" }).waitFor();
  },

  async "Helm releases have revisions, values and objects"() {
    await open("helm");
    await row("banner").waitFor();
    assert.match(await row("promo").innerText(), /promo\s+2\s+deployed[\s\S]*banner\s+1\.2\.3\s+v9\s+Upgrade complete/);
    await row("failed to decode").waitFor();
    await shot("helm-list");
    await row("promo").click();
    await page.getByRole("button", { name: "Show" }).click();
    await see("text: second");
    await see("size: 12");
    await row("Install complete").waitFor();
    await shot("helm-release");
    await row("superseded").click();
    await see("text: first");
    await page.getByRole("link", { name: "banner-text" }).click();
    await page.locator(".datum", { hasText: "second" }).waitFor();
  },

  async "a Service and a pod open through a forward, outside the dashboard's origin"() {
    await open("object/core/services/shop/web");
    await page.getByRole("button", { name: "Forward" }).click();
    const tab = await follow();
    assert.deepEqual(await tab.evaluate(() => [window.opener, sessionStorage.length, localStorage.length, document.referrer]), [null, 0, 0, ""]);
    await tab.close();
    await shot("forward-service");
    await page.getByRole("button", { name: "Stop" }).click();
    await page.getByRole("button", { name: "Forward" }).waitFor();
    await row("Running").click();
    await page.getByLabel("Port to forward").fill("8080");
    await page.keyboard.press("Enter");
    await (await follow()).close();
    await shot("forward-pod");
  },

  async "warnings about nodes are shown, and a deleted namespace is restored with its objects"() {
    await open("list/core/nodes");
    await page.locator(".rows .row").first().click();
    await page.getByRole("button", { name: "Cordon" }).click();
    await confirm("Cordon");
    await page.getByRole("button", { name: "Uncordon" }).waitFor();
    await open("overview");
    await page.locator(".problem", { hasText: "is cordoned" }).click();
    await page.getByRole("button", { name: "Uncordon" }).click();
    await confirm("Uncordon");
    await see("was uncordoned");
    await open("history");
    const change = page.locator("article", { hasText: "Namespace gone" }).first();
    await change.locator(".state", { hasText: "deleted" }).waitFor();
    await change.getByRole("button", { name: "Undo this" }).click();
    await page.locator(".plan", { hasText: "configmap/kept recreated" }).waitFor();
    await confirm("Undo");
    await see("Undone.");
  },

  async "a pod's first page has its environment, mounts, probes and last log lines"() {
    const secretRequests = [];
    const record = (request) => request.url().includes("/secrets") && secretRequests.push(request.url());
    page.on("request", record);
    await open("object/core/pods/details/configured");
    await main.locator(".last-lines", { hasText: "line 20" }).waitFor();
    const text = await main.innerText();
    assert.match(text, /MODE\s+fast[\s\S]*PASSWORD\s+Secret login\s*key word/);
    assert.match(text, /\/etc\/login\s+Secret login\s*read-only/);
    assert.match(text, /readiness\s+exec true, every 5s/);
    assert.doesNotMatch(text, /line 12|swordfish/);
    page.off("request", record);
    assert.deepEqual(secretRequests, []);
    await page.getByRole("button", { name: "Show PASSWORD" }).click();
    await see("swordfish");
    await audit("pod");
    await page.getByRole("button", { name: "Hide PASSWORD" }).click();
    await page.getByText("swordfish").waitFor({ state: "detached" });
  },

  async "several rows are deleted by keyboard alone, and a refusal is named"() {
    await page.getByLabel("Namespace", { exact: true }).selectOption("details");
    await page.keyboard.press("Control+k");
    await focused(".palette input");
    await page.keyboard.type("configmaps");
    await page.locator(".palette [aria-selected=true]", { hasText: "ConfigMap" }).waitFor();
    await page.keyboard.press("Enter");
    await listed("batch-a", "batch-b", "batch-c", "batch-kept", "kube-root-ca.crt", "other");
    await focused("main");
    for (const key of ["j", "Control+a", "/"]) await page.keyboard.press(key);
    await see("6 selected");
    await page.keyboard.type("batch");
    await see("4 selected");
    for (const key of ["ArrowDown", "j", "Space"]) await page.keyboard.press(key);
    await see("3 selected");
    await tabTo(main.getByRole("button", { name: "Delete" }));
    await audit("selection");
    await page.keyboard.press("Enter");
    await page.locator("dialog", { hasText: /Delete 3 ConfigMaps in details\?.*batch-a.*details\/batch-c.*details\/batch-kept: .*it must stay/s }).waitFor();
    await tabTo(page.locator("dialog").getByRole("button", { name: "Delete" }));
    await page.keyboard.press("Enter");
    await page.locator("dialog", { hasText: /batch-c: deleted.*details\/batch-kept: .*it must stay.*1 of 3 failed/s }).waitFor();
    await listed("batch-b", "batch-kept");
    await audit("dialog");
    await page.keyboard.press("Escape");
    await focused(".selection button");
    await page.keyboard.press("/");
    await page.keyboard.press("Control+a");
    await page.keyboard.type("other");
    await listed("other");
    // The focus moves between the closing of a dialog and its event.
    await page.keyboard.press("Control+k");
    await page.locator(".palette").evaluate((dialog) => (dialog.close(), document.querySelector(".rows").focus()));
    await page.locator(".palette").waitFor({ state: "detached" });
    await focused(".rows");
    await page.keyboard.press("/");
    await page.keyboard.press("Enter");
    await page.locator("h1", { hasText: "other" }).waitFor();
    await focused("main");
  },

  async "several rows are restarted and show their logs"() {
    await page.getByLabel("Namespace", { exact: true }).selectOption("details");
    await open("list/apps/deployments");
    await listed("first", "second", "third");
    for (const name of ["first", "third"]) await page.getByLabel("Select " + name).click();
    await page.getByRole("button", { name: "Restart" }).click();
    await confirm("Restart");
    await see("2 Deployments in details were restarted.");
    await open("list/core/pods");
    await page.getByLabel("Select configured").click();
    await page.getByRole("link", { name: "Logs of 1 pod" }).click();
    await main.locator(".logs", { hasText: "line 12" }).waitFor();
  },

  async "every view passes axe-core"() {
    await page.getByLabel("Namespace", { exact: true }).selectOption("");
    for (const [address, ready] of [
      ["overview", ".problem:has-text('leads to the Service absent')"],
      ["traffic", ".traffic .box:has(.bad):has-text('details'):has-text('the Service absent')"],
      ["metrics", ".u-legend"],
      ["events", ".reports .line"],
      ["helm", ".rows .row"],
      ["helm/shop/promo", ".panel .rows .row"],
      ["list/core/pods", ".rows .row:has-text('giant')"],
      ["list/batch/jobs", ".empty:has-text('No resources')"],
      ["object/apps/deployments/shop/web", ".panel .rows .row"],
      ["object/apps/deployments/shop/web/yaml", ".cm-line"],
      ["object/apps/deployments/shop/web/rollout", ".cell"],
      ["object/apps/deployments/shop/web/history", "article ins"],
      ["object/core/pods/shop/giant/why", ".choice"],
      ["object/core/pods/broken/crash/logs", ".logs .text span span"],
    ]) {
      await open(address);
      await main.locator(ready).first().waitFor();
      await audit(address);
    }
    await page.keyboard.press("Control+k");
    await focused(".palette input");
    await audit("quick search");
    assert.deepEqual(troubles.splice(0), []);
    await page.evaluate(() => document.querySelector("dialog").append(document.createElement("button")));
    await audit("a button without a name");
    assert.match(troubles.splice(0).join(), /button-name/);
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
  },

  async "a server that does not respond is not shown as healthy"() {
    const server = Number(process.env.SKIFF_SERVER_PID);
    await open("overview");
    await see("all ready");
    process.kill(server, "SIGSTOP");
    try {
      await see("Unknown: the API server is not responding");
      assert.doesNotMatch(await main.innerText(), /all ready|live/);
    } finally {
      process.kill(server, "SIGCONT");
    }
    await see("all ready");
    await page.getByLabel("Namespace").selectOption("shop");
  },

  async "dark and light"() {
    const theme = () => page.evaluate(() => document.documentElement.dataset.theme);
    const button = page.getByTitle("Theme: system, dark, light");
    await button.click();
    assert.equal(await theme(), "dark");
    await button.click();
    assert.equal(await theme(), "light");
  },

  async "a narrow screen has everything too"() {
    await page.setViewportSize({ width: 390, height: 800 });
    await page.getByRole("button", { name: "Menu" }).click();
    await page.getByRole("link", { name: "Deployments" }).click();
    await row("web").waitFor();
    const wide = await page.evaluate(() => document.documentElement.scrollWidth);
    assert.ok(wide <= 390, `the page is ${wide} pixels wide`);
  },
};

// The link of a user with read-only access to one namespace.
const asReader = {
  async "few rights: one's own pods, and refusals in the server's words"() {
    await page.goto(link);
    await page.getByRole("img", { name: /1 node with \d+ pods/ }).waitFor();
    assert.equal(await page.getByLabel("Namespace").inputValue(), "shop");
    await open("list/core/secrets");
    await see("secrets is forbidden");
    await open("object/apps/deployments/shop/web");
    await page.getByRole("button", { name: "Scale" }).click();
    await see('resource "deployments/scale"');
    await page.getByRole("button", { name: "Cancel" }).click();
    await open("helm");
    await see("secrets is forbidden");
    await open("object/core/services/shop/web");
    await page.getByRole("button", { name: "Forward" }).click();
    await see('"pods/portforward"');
  },
};

// Four Ingresses, each with a Service of the same name.
const ofRoutes = {
  async "broken routes are marked, with their causes"() {
    const box = (resource, name) => page.locator(`[data-box^="${resource}/"][data-box$="/${name}"]`);
    await page.goto(link);
    await page.getByLabel("Namespace").selectOption("");
    await open("traffic");
    for (const [resource, name, cause] of [
      ["services", "wrong-port", "accepts no connections"],
      ["services", "denied", "is closed to the Ingress proxy"],
      ["ingresses", "unserved", "no controller serves its class absent"],
    ]) {
      await box(resource, name).getByText(cause).waitFor();
      await box("ingresses", name).locator("b.bad").waitFor();
    }
    await box("ingresses", "works").locator("b:not(.bad)").waitFor();
  },
};

// The link of the local cluster "two", which has two nodes. "one" runs too, and "idle" is stopped.
const ofLocalClusters = {
  async "a moved port is linked, and the cluster can be switched"() {
    await page.goto(link);
    await page.getByRole("img", { name: /2 nodes with/ }).waitFor();
    await page.locator(".total", { hasText: /Memory[\d.]+ MiB.* used/ }).waitFor();
    await shot("local-overview");
    await open("object/core/services/default/web");
    await see("http://127.0.0.1:31001/");
    await (await follow()).close();
    await shot("local-service");
    const clusters = page.getByLabel("Local cluster");
    assert.deepEqual(await clusters.locator("option").allInnerTexts(), ["Cluster one", "Cluster two"]);
    const first = tour.origin;
    for (const [name, nodes] of [["Cluster one", /1 node with/], ["Cluster two", /2 nodes with/]]) {
      await clusters.selectOption({ label: name });
      await page.getByRole("img", { name: nodes }).waitFor();
      tour.origin = new URL(page.url()).origin;
      assert.equal(tour.origin === first, name === "Cluster two");
    }
    // Requests to the other dashboard were expected.
    troubles.splice(0, Infinity, ...troubles.filter((t) => !t.startsWith("asked http://127.0.0.1:")));
  },
};

let failed = 0;
const chosen = Object.entries({ reader: asReader, routes: ofRoutes, local: ofLocalClusters }[only] ?? flows).filter(([name], i) => i === 0 || name.includes(only));
for (const [name, flow] of chosen) {
  const failure = await tour.attempt(name, flow);
  if (failure) failed++;
  console.log(failure ? `FAIL  ${name}: ${failure}` : "ok    " + name);
}
await chromium.close();
console.log(`${chosen.length - failed} passed, ${failed} failed`);
process.exit(failed ? 1 : 0);
