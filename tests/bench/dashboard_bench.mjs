// The browser's side of dashboard_bench.py, as flows for tests/e2e/lib/browser.py.

// Resolves to the page's clocks after the first frame in which each selector has an element with its text.
async function painted(page, expected) {
  const found = await page.waitForFunction((all) => {
    const shows = ([selector, text]) => [...document.querySelectorAll(selector)].some((e) => e.textContent.includes(text));
    const clocks = () => ({ sinceNavigation: performance.now(), wall: Date.now() });
    return Object.entries(all).every(shows) && new Promise((resolve) => setTimeout(() => resolve(clocks())));
  }, expected);
  return found.jsonValue();
}

// Loads the dashboard anew at `address`, and returns the milliseconds until `expected` is shown.
async function firstView({ browser, page, origin }, address, expected) {
  await page.goto("about:blank");
  await (await browser.newCDPSession(page)).send("Network.clearBrowserCache");
  await page.goto(`${origin}/#/${address}`, { waitUntil: "commit" });
  return (await painted(page, expected)).sinceNavigation;
}

async function repeat(runs, measure) {
  const samples = [];
  for (let run = 0; run < runs; run++) samples.push(await measure(run));
  return samples;
}

// The list of pods is open. A new pod's name puts it at the top.
async function changes({ page, api, test }, runs) {
  return repeat(runs, async (run) => {
    const name = "added-" + run;
    const [{ wall }, began] = await Promise.all([painted(page, { ".rows .name": name }), test.create_pod(name)]);
    await api.wait_ready(name);
    await api.delete("pod", name);
    return wall - began;
  });
}

export const flows = {
  async overview(tab) {
    const { runs } = await tab.test.options();
    const complete = { ".total": "all ready", ".cluster-map canvas[aria-label*='3 pods']": "", ".panel[data-state=live] h2": "Needs attention" };
    await tab.test.report("First view of Overview", "ms", await repeat(runs, () => firstView(tab, "overview", complete)));
    await firstView(tab, "list/core/pods", { ".rows .name": "web-" });
    await tab.test.report("A change in a list of 3 pods, until it is on screen", "ms", await changes(tab, runs));
  },

  async list(tab) {
    const { runs, pods } = await tab.test.options();
    const name = `a list of ${pods.toLocaleString("en")} pods`;
    const complete = { ".page[data-state=live] .note": String(pods), ".rows .name": "many-" };
    await tab.test.report("First view of " + name, "ms", await repeat(runs, () => firstView(tab, "list/core/pods", complete)));
    await tab.test.report(`A change in ${name}, until it is on screen`, "ms", await changes(tab, runs));
  },

  async log(tab) {
    const { page, test } = tab;
    const { runs, lines } = await test.options();
    const name = `A log of ${lines.toLocaleString("en")} lines`;
    const samples = await repeat(runs, async () => {
      const open = await firstView(tab, "object/core/pods/default/talker/logs", { ".log-line": `request=${lines}.` });
      const began = Date.now();
      await page.getByLabel("Search in the logs").fill("request=1.");
      const { wall } = await painted(page, { ".logs[data-whole=true] .log-line": "request=1." });
      return { open, search: wall - began, ...(await test.peak_megabytes()) };
    });
    const all = (figure) => samples.map((sample) => sample[figure]);
    await test.report(name + ": open", "ms", all("open"));
    await test.report(name + ": search for its first line", "ms", all("search"));
    await test.report(name + ": peak resident memory of the tab", "MB", all("resident"));
    await test.report(name + ": the same without Chromium's program files", "MB", all("own"));
  },
};
