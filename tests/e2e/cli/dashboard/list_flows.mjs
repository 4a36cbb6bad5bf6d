// Lists of objects, compared with the API while the cluster changes.
import assert from "node:assert/strict";
import { configMap, installCrates, mayRead } from "./objects.mjs";

const names = (page) => page.locator(".rows .row .name").allTextContents();
const state = (page, name) => page.locator(`.page[data-state=${name}]`).waitFor();
const choose = (page, namespace) => page.getByLabel("Namespace", { exact: true }).selectOption(namespace);

export const flows = {
  async "the columns of a new CRD sort by value"({ page, open, eventually, api, namespace }) {
    await choose(page, namespace);
    await open("list/sorted.example/crates");
    const crate = await installCrates(api, "sorted.example", { Size: "string", Weight: "number", Wait: "string" });
    await api.create(
      crate("a", { Size: "1Gi", Weight: 0.5, Wait: "2h" }),
      crate("b", { Size: "2Ti", Weight: 0.25, Wait: "90s" }),
      crate("c", { Size: "20Gi", Weight: -3, Wait: "5m" }),
      crate("d", { Size: "500Mi" }),
    );
    const shows = (expected) => eventually(async () => assert.equal((await names(page)).join(""), expected));
    for (const [column, expected] of [["Weight", "cbad"], ["Wait", "bcad"], ["Size", "dacb"], ["Size", "bcad"]]) {
      await page.locator(".rows .head").getByRole("button", { name: column }).press("Enter");
      await shows(expected);
    }
    await api.patch("crate", "d", { spec: { Size: "1.5Ti" } });
    await shows("bdca");
    await api.delete("crd", "crates.sorted.example");
    await shows("");
  },

  async "Back and a reload keep the search, the order and the row"({ page, open, focused, eventually, api, namespace }) {
    await api.create(...Array.from({ length: 120 }, (_, i) => configMap(`${i % 2 ? "odd" : "even"}-${i}`)));
    await choose(page, namespace);
    await open("list/core/configmaps");
    await page.getByLabel("Wide").check();
    await page.getByLabel("Search").pressSequentially("odd-");
    for (let presses = 0; presses < 2; presses++) await page.getByRole("button", { name: /^Name\b/ }).press("Enter");
    await eventually(async () => assert.equal((await names(page))[0], "odd-119"));
    await page.keyboard.press("End");
    await page.keyboard.press("Enter");
    await page.locator("h1", { hasText: /odd-1$/ }).waitFor();
    await api.delete("cm", "odd-3");
    for (const action of ["goBack", "reload"]) {
      await page[action]();
      await eventually(async () => assert.deepEqual((await names(page)).slice(-3), ["odd-7", "odd-5", "odd-1"]));
      assert.equal(await page.getByLabel("Search").inputValue(), "odd-");
      assert.ok(await page.getByLabel("Wide").isChecked());
      assert.equal(await page.locator(".row.chosen .name").textContent(), "odd-1");
      await focused(".rows");
    }
  },

  async "a search covers every page of a long list"({ page, open, see, row, eventually, api, namespace }) {
    await api.create(...Array.from({ length: 2100 }, (_, i) => configMap("item-" + i)), configMap("zebra", { labels: { stripes: "yes" } }));
    await choose(page, namespace);
    await open("list/core/configmaps");
    await state(page, "live");
    const { length } = await api.names("cm");
    assert.equal(await page.locator("header .note").textContent(), String(length));
    assert.ok((await names(page)).length < 100);
    await page.locator(".rows").press("End");
    await row("zebra").waitFor();
    await page.getByLabel("Search").fill("stripes=yes");
    await see(`1 of ${length}`);
    await page.keyboard.press("Control+k");
    await page.keyboard.type("zebra");
    await page.getByRole("option", { name: "zebra" }).waitFor();
    await page.keyboard.press("Escape");
    await api.delete("namespace", namespace, { wait: false });
    await eventually(async () => assert.deepEqual(await names(page), []));
  },

  async "a list follows an outage and lost rights"({ page, main, open, eventually, api, cluster, actAs }) {
    await api.create(configMap("one-a"), configMap("other"));
    await actAs([mayRead("configmaps")]);
    await open("list/core/configmaps?q=one-&sort=-Name");
    const shows = (...expected) => eventually(async () => assert.deepEqual(await names(page), expected));
    await shows("one-a");
    await cluster.stop();
    await state(page, "stale");
    await shows("one-a");
    await cluster.start();
    await api.create(configMap("one-b"));
    await shows("one-b", "one-a");
    await state(page, "live");

    // Rights are checked when a watch begins.
    await cluster.set_rights([]);
    await cluster.stop();
    await cluster.start();
    await state(page, "forbidden");
    await shows();
    assert.doesNotMatch(await main.innerText(), /No matches|0 of 0/);
    await cluster.set_rights([mayRead("configmaps")]);
    await shows("one-b", "one-a");
  },
};
