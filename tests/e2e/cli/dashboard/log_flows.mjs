// The flows of test_dashboard_logs.py.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

// A script waits with `gate NAME` until the flow calls release(), which outlasts a restart of the container.
const GATE = "gate() { until [ -e /work/$1 ]; do sleep 0.1; done; }; ";
const release = (t, name, gate, container = "box") => t.api.sh(name, `touch /work/${gate}`, { container });
const box = (script, name = "box") => ({ name, image: "local/busybox:1", command: ["sh", "-c", GATE + script], volumeMounts: [{ name: "work", mountPath: "/work" }] });
const podSpec = (script, spec) => ({ terminationGracePeriodSeconds: 0, volumes: [{ name: "work", emptyDir: {} }], containers: [box(script)], ...spec });
const pod = (name, script, spec = {}) => ({ apiVersion: "v1", kind: "Pod", metadata: { name }, spec: podSpec(script, spec) });
const numbers = (from, to) => Array.from({ length: to - from + 1 }, (_, i) => String(from + i));

async function startPod(t, name, script, spec) {
  await t.api.create(pod(name, script, spec));
  await t.api.wait_ready(name);
}

const openPod = (t, name, tab = "logs") => t.open(`object/core/pods/${t.namespace}/${name}/${tab}`);
const openPods = (t, names) => t.open("logs?pods=" + names.map((name) => `${t.namespace}/${name}`).join());
const shows = (t, ...rows) => t.eventually(async () => assert.deepEqual(await t.page.locator(".logs .lines > div > :last-child").allTextContents(), rows));
const line = (t, text) => t.page.locator(".log-line > span").getByText(text, { exact: true }).first();

// Returns the lines of the downloaded file.
async function download(t, button = "Download") {
  const [file] = await Promise.all([t.page.waitForEvent("download"), t.button(button).click()]);
  const lines = (await readFile(await file.path(), "utf8")).split("\n").slice(0, -1);
  return lines.map((text) => /^\d{4}-\S+Z (?<source>\S+) (?<text>.*)$/s.exec(text).groups);
}

const textsOf = (lines, source = "") => lines.filter((l) => l.source.includes(source)).map((l) => l.text);
// A failed deepEqual() of long arrays takes minutes.
const assertSame = (actual, wanted) => assert.ok(actual.join("\n") === wanted.join("\n"), `${actual.length} lines instead of ${wanted.length}, or other ones`);

// The number of the first line in the viewport.
const topLine = (t) =>
  t.page.locator(".logs .text").evaluate((view) => {
    const { top } = view.getBoundingClientRect();
    return Number([...view.querySelectorAll(".log-line")].find((row) => row.getBoundingClientRect().bottom > top + 2)?.textContent);
  });

export const flows = {
  async "search, download and scrolling cover a long log"(t) {
    await startPod(t, "long", "seq 100000; gate more; echo more; sleep 1000");
    await t.eventually(async () => assert.equal(await t.api.logs("long", { tailLines: 1 }), "100000\n"));
    const reopen = async () => {
      await openPod(t, "long", "events");
      await t.page.locator(".logs").waitFor({ state: "detached" });
      await openPod(t, "long");
      await line(t, "100000").waitFor();
      await t.see("scroll up for more");
    };
    await reopen();
    await t.audit("logs");
    await t.page.getByLabel("Search in the logs").fill("1234");
    const matches = numbers(1, 100000).filter((n) => n.includes("1234"));
    await shows(t, ...matches);
    assert.deepEqual(textsOf(await download(t, "Download matches")), matches);

    await reopen();
    const saved = await download(t);
    assertSame(textsOf(saved, `${t.namespace}/long/box`), (await t.api.logs("long")).trimEnd().split("\n"));
    assert.equal(saved.length, 100000);

    await reopen();
    const tail = Number(/\d+/.exec(await t.page.locator(".logs .count").innerText()));
    await t.page.locator(".logs .text").evaluate((view) => (view.scrollTop = 0));
    await t.see("100000 lines");
    await t.eventually(async () => assert.equal(await topLine(t), 100001 - tail));
    await release(t, "long", "more");
    await t.see("100001 lines");
    assert.equal(await topLine(t), 100001 - tail);
    await t.main.getByRole("link", { name: "Logs" }).press("Home");
    await t.eventually(async () => assert.equal(await topLine(t), 1));
    await t.page.keyboard.press("End");
    await line(t, "more").waitFor();
  },

  async "init containers, a crash without a newline, a restart and the end"(t) {
    const main = "if [ -e /work/crash ]; then echo second; gate end; echo done; exit 0; fi; echo first; echo; gate crash; printf 'last words'; exit 3";
    await t.api.create(pod("story", main, { restartPolicy: "OnFailure", initContainers: [box("echo preparing; gate ready; echo prepared", "setup")] }));
    await openPod(t, "story");
    await shows(t, "preparing");
    await release(t, "story", "ready", "setup");
    const begin = ["preparing", "prepared", "Container setup exited with code 0.", "first", ""];
    await shows(t, ...begin);
    await release(t, "story", "crash");
    const restart = [...begin, "last words", "Container box exited with code 3.", "second"];
    await shows(t, ...restart);
    await release(t, "story", "end");
    await shows(t, ...restart, "done", "Container box exited with code 0.");
    await t.page.locator(".logs .activity", { hasText: "exited with code 0" }).waitFor();
    await t.page.getByLabel("Previous").check();
    await shows(t, "first", "", "last words");
  },

  async "a rollout is followed to the last line of each old pod"(t) {
    const script = "trap 'echo bye $HOSTNAME; exit' TERM; echo hello $HOSTNAME; while :; do sleep 0.2; done";
    const template = { metadata: { labels: { app: "web" } }, spec: podSpec(script, { terminationGracePeriodSeconds: 60 }) };
    await t.api.create({ apiVersion: "apps/v1", kind: "Deployment", metadata: { name: "web" }, spec: { replicas: 2, selector: { matchLabels: { app: "web" } }, template } });
    await t.api.wait_rollout("deployment", "web");
    const old = await t.api.names("pod");
    await t.open(`object/apps/deployments/${t.namespace}/web/logs`);
    await t.see("2 lines from 2 pods");
    await t.api.patch("deployment", "web", { spec: { template: { metadata: { labels: { round: "2" } } } } });
    await t.eventually(async () => assert.equal(await t.page.getByText("was deleted with its pod").count(), 2));
    await t.see("6 lines from 4 pods");
    const saved = await download(t);
    for (const name of old) assert.deepEqual(textsOf(saved, name), ["hello " + name, "bye " + name]);
    for (const name of await t.api.names("pod")) assert.deepEqual(textsOf(saved, name), ["hello " + name]);
    await t.audit("merged logs");
  },

  async "no line is lost or doubled in an outage"(t) {
    // Bursts of lines have one time, and equal texts.
    const script = "i=0; until [ -e /work/end ]; do i=$((i+1)); printf '%s\\n' $i same same; sleep 0.05; done; echo end; sleep 1000";
    await startPod(t, "steady", script);
    await startPod(t, "crash", "[ -e /work/ran ] && echo again && sleep 1000; touch /work/ran; echo before; gate go; sleep 3; printf unseen; exit 1");
    await openPods(t, ["steady", "crash"]);
    await t.see("Following 2 containers");
    await release(t, "crash", "go");
    await t.cluster.stop();
    await t.page.locator(".logs[data-state=stale]").waitFor();
    assert.doesNotMatch(await t.main.innerText(), /Following/);
    await t.cluster.start();
    await t.page.locator(".logs[data-state=live]").waitFor();
    await t.eventually(() => release(t, "steady", "end"));
    await t.eventually(async () => {
      const saved = await download(t);
      assert.deepEqual(textsOf(saved, "/crash/"), ["before", "unseen", "again"]);
      assert.equal(textsOf(saved, "/steady/").at(-1), "end");
      assertSame(textsOf(saved, "/steady/"), (await t.api.logs("steady")).trimEnd().split("\n"));
    });
  },

  async "many containers, a missing pod, a replaced one and a deleted namespace"(t) {
    const names = numbers(1, 3).map((n) => "pod" + n);
    const containers = numbers(1, 14).map((n) => box("echo $HOSTNAME; exec sleep 1000", "box" + n));
    for (const name of names) await t.api.create(pod(name, "", { containers }));
    await openPods(t, [...names, "absent"]);
    await t.see("42 lines from 3 pods");
    await t.see(`1 pod not found: ${t.namespace}/absent`);
    await t.page.getByLabel("Source").selectOption("Container box1");
    await t.see("3 lines from 3 pods");
    await t.page.getByLabel("Source").selectOption(`Pod ${t.namespace}/pod2`);
    await shows(t, ...Array(14).fill("pod2"));
    assert.deepEqual(textsOf(await download(t)), Array(14).fill("pod2"));
    await t.page.getByLabel("Source").selectOption("");
    await t.api.delete("pod", "pod1");
    await t.api.create(pod("pod1", "", { containers: [box("echo replaced; sleep 1000", "box1")] }));
    await t.see("Following 29 containers");
    await t.see("43 lines");
    assert.deepEqual(textsOf(await download(t), "/pod1/"), [...Array(14).fill("pod1"), "replaced"]);
    await t.api.delete("namespace", t.namespace);
    await t.see("Waiting for pods");
    assert.equal((await download(t)).length, 43);
  },

  async "a log that cannot be read does not hold up the others"(t) {
    for (const name of ["good", "bad"]) await startPod(t, name, "echo $HOSTNAME; sleep 1000");
    await t.page.route("**/pods/bad/log?*", (route) => route.fulfill({ status: 500, body: "no route to the node" }));
    await openPods(t, ["good", "bad"]);
    await t.page.locator(".logs[data-state=partial]", { hasText: "bad/box: no route to the node" }).waitFor();
    assert.deepEqual(textsOf(await download(t)), ["good"]);
    await t.see("The file may be incomplete");
    await t.page.unrouteAll();
    await shows(t, "good", "bad");
  },

  async "a log is polled if no stream can be opened"(t) {
    await t.page.routeWebSocket(/%2Flog%3F/, (socket) => socket.close());
    await t.page.reload();
    await startPod(t, "polled", "echo one; gate more; echo two; sleep 1000");
    await openPod(t, "polled");
    await shows(t, "one");
    await release(t, "polled", "more");
    await shows(t, "one", "two");
  },

  async "rights that are missing, given and lost"(t) {
    const read = (...resources) => [{ apiGroups: [""], resources, verbs: ["get", "list", "watch"] }];
    await startPod(t, "quiet", "echo hello; sleep 1000");
    await t.actAs(read("pods"));
    await openPod(t, "quiet", "terminal");
    await t.see('cannot create resource "pods/exec"');
    await openPod(t, "quiet");
    await t.page.locator(".logs[data-state=forbidden]", { hasText: "pods/log" }).waitFor();
    assert.doesNotMatch(await t.main.innerText(), /No log output|0 lines|Following/);
    await t.cluster.set_rights(read("pods", "pods/log"));
    await shows(t, "hello");
    await t.cluster.set_rights([]);
    await t.cluster.stop();
    await t.cluster.start();
    await t.see("forbidden");
    await t.page.locator(".logs .activity", { hasText: "Following" }).waitFor({ state: "detached" });
  },

  async "the terminal understands quotes, and says why a session ends"(t) {
    const run = async (command) => {
      await t.page.getByLabel("Command").fill(command);
      await t.button("Run").click();
    };
    const screen = (text) => t.page.locator(".xterm-rows", { hasText: text }).waitFor();
    await startPod(t, "shell", "sleep 1000");
    await openPod(t, "shell", "terminal");
    await run(`sh -c 'printf "[%s]" "$@"; exit 7' sh "a b" c\\ d ''`);
    await screen("[a b][c d][]");
    await t.see("exited with code 7");
    await run("echo 'open");
    await t.see("unclosed quote");
    await run("");
    await screen("#");
    await t.page.keyboard.type("kept=yes; echo set$kept\n");
    await screen("setyes");
    await t.page.emulateMedia({ colorScheme: "dark" });
    await t.page.keyboard.type("echo still$kept\n");
    await screen("stillyes");
    await t.cluster.stop();
    await t.see("The session ended");
    await t.cluster.start();

    await t.api.create(pod("crash", "exit 4"));
    await openPod(t, "crash", "terminal");
    await t.see("Container box exited with code 4");
    assert.doesNotMatch(await t.main.innerText(), /no shell|has no/);
    await t.api.create(pod("bare", "", { containers: [{ name: "box", image: "skiff/demo" }] }));
    await openPod(t, "bare", "terminal");
    await t.see("The image has no /bin/sh");
  },

  async "a deletion is noted at its time, and not for finished init containers"(t) {
    await startPod(t, "quiet", "echo only; exec sleep 1000", { initContainers: [box("true", "setup")] });
    await openPod(t, "quiet");
    await t.page.getByLabel("Timestamps").check();
    await t.see("Container setup exited with code 0.");
    await line(t, "only").waitFor();
    const timeOf = (row) => t.page.locator(".lines > div", { hasText: row }).locator("time").innerText();
    await t.eventually(async () => assert.ok(Date.now() - Date.parse(/^\S+/.exec(await t.api.logs("quiet", { timestamps: true }))[0]) > 1000));
    await t.api.delete("pod", "quiet");
    assert.notEqual(await timeOf("Container box was deleted"), await timeOf("only"));
    assert.equal(await t.page.getByText("was deleted with its pod").count(), 1);
  },

  async "a command runs only where it was entered, and a session outlasts other tabs"(t) {
    const screen = (text) => t.page.locator(".xterm-rows", { hasText: text }).waitFor();
    const spec = { containers: [box("exec sleep 1000"), box("exec sleep 1000", "side")] };
    const sessions = [];
    t.page.on("websocket", (socket) => socket.url().includes("/exec?") && sessions.push(new URL(socket.url()).searchParams.get("command")));
    await startPod(t, "db", "", spec);
    await openPod(t, "db", "terminal");
    await screen("#");
    await t.page.getByLabel("Command").fill("echo migrated");
    await t.page.keyboard.press("Enter");
    await screen("migrated");
    await t.api.delete("pod", "db");
    await startPod(t, "db", "", spec);
    await t.see("The pod was replaced.");
    await t.main.getByRole("link", { name: "Summary" }).click();
    await t.page.locator(".container .state.good").nth(1).waitFor();
    await t.main.getByRole("link", { name: "Terminal" }).click();
    await screen("migrated");
    await t.page.getByLabel("Container").selectOption("side");
    await screen("#");
    assert.deepEqual(sessions, ["/bin/sh", "echo", "/bin/sh"]);
  },

  async "a restart before the log was opened is mentioned, and a reload keeps the choices"(t) {
    await t.api.create(pod("again", "[ -e /work/ran ] && echo second && exec sleep 1000; touch /work/ran; echo first; echo other; exit 1"));
    await t.eventually(async () => assert.equal(await t.api.logs("again"), "second\n"));
    await t.api.wait_ready("again");
    await openPod(t, "again");
    await t.page.getByLabel("Search in the logs").fill("first");
    await t.see("No matches.");
    await t.see("Container box had restarted 1 time before this log begins.");
    await t.page.getByLabel("Previous").check();
    await t.page.reload();
    await shows(t, "first");
  },
};
