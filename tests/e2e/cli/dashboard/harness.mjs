// Chromium, and the steps that all flows of the dashboard share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const require = createRequire(new URL("../../../../web/", import.meta.url));

export function launch(executablePath) {
  const args = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  // Chromium's own sandbox does not start for root.
  if (process.getuid() === 0) args.push("--no-sandbox");
  return require("playwright-core").chromium.launch({ executablePath, args });
}

// Replaces the page in the binary by the output of `vite build`, so that an edit needs no new binary.
async function servePage(browser, origin, dist) {
  await browser.grantPermissions(["local-network-access"]);
  await browser.route((url) => url.origin === origin && /^\/(assets\/.*)?$/.test(url.pathname), (route) => {
    const { pathname } = new URL(route.request().url());
    return route.fulfill({ path: join(dist, pathname === "/" ? "index.html" : pathname) });
  });
}

// A browser profile with one tab. `troubles` collects uncaught errors, requests to other origins and the findings of audit().
// Screenshots go into the directory `shots`.
export async function openTab(chromium, origin, shots) {
  const timeout = Number(process.env.SKIFF_FLOW_SECONDS ?? 60) * 1000;
  const browser = await chromium.newContext({ viewport: { width: 1280, height: 800 } });
  browser.setDefaultTimeout(timeout);
  if (process.env.SKIFF_WEB_DIST) await servePage(browser, origin, process.env.SKIFF_WEB_DIST);
  const page = await browser.newPage();
  const troubles = [];
  const tab = {
    browser,
    page,
    origin,
    troubles,
    main: page.locator("main"),
    see: (text) => page.getByText(text, { exact: false }).filter({ visible: true }).first().waitFor(),
    open: (address) => page.goto(`${tab.origin}/#/${address}`),
    row: (name) => page.locator(".rows .row", { hasText: name }).first(),
    button: (name) => page.getByRole("button", { name, exact: true }),
    focused: (selector) => page.locator(selector + ":focus").waitFor(),

    async shot(name) {
      const path = join(shots, name.replace(/\W+/g, "-") + ".png");
      await page.screenshot({ path });
      return path;
    },

    // Presses the dialog's button. The dialog closes once the server has answered.
    async confirm(name) {
      await page.locator("dialog").getByRole("button", { name }).click();
      await page.locator("dialog").waitFor({ state: "detached" });
    },

    // Repeats `check` until it does not throw, and returns its result. A timeout throws its last error.
    async eventually(check) {
      const end = Date.now() + timeout;
      for (let pause = 50; ; pause = Math.min(pause * 1.5, 500)) {
        try {
          return await check();
        } catch (error) {
          if (Date.now() > end) throw error;
        }
        await new Promise((resolve) => setTimeout(resolve, pause));
      }
    },

    // Presses Tab until `locator` has the focus.
    async tabTo(locator) {
      await locator.waitFor();
      for (let presses = 0; !(await locator.evaluate((e) => e === document.activeElement)); presses++) {
        assert.ok(presses < 15, "it takes more than 15 Tabs");
        await page.keyboard.press("Tab");
      }
    },

    // Runs all of axe-core's default rules, and the one for contrast in the other theme too. Violations fail the flow.
    async audit(name) {
      if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(readFileSync(require.resolve("axe-core/axe.min.js"), "utf8"));
      await page.mouse.move(0, 0);
      if (process.env.SKIFF_SHOTS) await tab.shot(name);
      troubles.push(...(await page.evaluate(violations)).map((violation) => `${name}: ${violation}`));
    },

    // Returns "" if `flow` passes without troubles, or else the error and the path of a screenshot.
    async attempt(name, flow) {
      try {
        await flow();
        assert.deepEqual(troubles.splice(0), []);
        return "";
      } catch (error) {
        return [error.stack, ...troubles.splice(0), "screenshot: " + (await tab.shot(name).catch(String))].join("\n");
      }
    },
  };
  page.on("pageerror", (error) => troubles.push(String(error.stack)));
  page.on("console", (message) => {
    if (/Content Security Policy|Refused to/.test(message.text())) troubles.push(message.text());
  });
  page.on("request", (request) => {
    if (!/^(data|blob):/.test(request.url()) && new URL(request.url()).origin !== tab.origin) troubles.push("asked " + request.url());
  });
  return tab;
}

// Runs in the page.
async function violations() {
  const options = { resultTypes: ["violations"], preload: false };
  const { dataset } = document.documentElement;
  const theme = dataset.theme;
  const first = await window.axe.run(options);
  dataset.theme = theme === "dark" ? "light" : "dark";
  const second = await window.axe.run({ ...options, runOnly: ["color-contrast"] });
  dataset.theme = theme;
  // A live view may have replaced an element while it was checked.
  const present = (v) => v.nodes.filter((n) => document.querySelector(n.target[0]));
  return [...first.violations, ...second.violations].flatMap((v) => present(v).map((n) => `${v.id}: ${n.html.slice(0, 120)}: ${n.failureSummary}`));
}
