// The flows of test_dashboard_writes.py, in the namespace "desk". Each name contains "writes", which selects it in flows.mjs.
import assert from "node:assert/strict";

const MAPS = "/api/v1/namespaces/desk/configmaps";
const VALUES = /marlin|bWFybGlu|swordfish|c3dvcmRmaXNo/;

export function writeFlows({ page, link, open, see, confirm }) {
  // A request from outside the page's code. Returns the body.
  const api = (path, method = "GET", body = undefined) =>
    page.evaluate(
      async (options) => {
        const headers = { Authorization: "Bearer " + globalThis.sessionStorage.getItem("skiff.token"), "Content-Type": "application/json" };
        return (await fetch(options.path, { ...options, headers })).json();
      },
      { path, method, body: JSON.stringify(body) },
    );
  const button = (name) => page.getByRole("button", { name, exact: true });
  const undoButton = page.locator("dialog").getByRole("button", { name: "Undo" });
  const hidesValues = async () => assert.doesNotMatch(await page.content(), VALUES);

  async function createFrom(text) {
    await open("overview");
    await see("Needs attention");
    await open("new");
    await page.locator(".cm-content").click();
    await page.keyboard.insertText(text);
    await page.locator(".editor button.primary").click();
  }

  return {
    async "writes begin with a session"() {
      await page.goto(link);
      await page.getByLabel("Namespace").selectOption("desk");
    },

    async "an undo writes only what it has shown"() {
      await api(MAPS, "POST", { metadata: { name: "kept" } });
      await api(MAPS, "POST", { metadata: { name: "shown" } });
      await open("history");
      const change = page.locator("article", { hasText: "ConfigMap kept" });
      await change.hover();
      await change.getByRole("button", { name: "View" }).click();
      const held = new Promise((resolve) => page.route("**/page/undo", resolve, { times: 1 }));
      await button("Undo desk to here").click();
      const preview = await held;
      assert.ok(await undoButton.isDisabled(), "the button works while the preview runs");
      await preview.fulfill({ status: 503, body: "the preview failed" });
      await see("the preview failed");
      assert.ok(await undoButton.isDisabled(), "the button works without a preview");
      await button("Cancel").click();
      await button("Undo desk to here").click();
      await page.locator(".plan", { hasText: "configmap/shown deleted" }).waitFor();
      await api(MAPS, "POST", { metadata: { name: "late" } });
      await undoButton.click();
      await page.locator(".plan", { hasText: "configmap/late deleted" }).waitFor();
      for (const name of ["shown", "late"]) assert.equal((await api(`${MAPS}/${name}`)).kind, "ConfigMap");
      await confirm("Undo");
      for (const name of ["shown", "late"]) assert.equal((await api(`${MAPS}/${name}`)).code, 404);
    },

    async "New object writes only new objects"() {
      await createFrom(JSON.stringify({ apiVersion: "v1", kind: "ConfigMap", metadata: { name: "app" }, data: { a: "1" } }));
      await see("ConfigMap app in desk: created");
      const yaml = (name) => `{apiVersion: v1, kind: ConfigMap, metadata: {name: ${name}}, data: {b: x}}\n`;
      await createFrom(["first", "app", "last"].map(yaml).join("---\n"));
      await see("ConfigMap last in desk: created");
      assert.match(await page.locator(".results").innerText(), /first in desk: created\s+ConfigMap app in desk: .*already exists/);
      assert.deepEqual((await api(MAPS + "/app")).data, { a: "1" });
    },

    async "no view writes out a Secret unasked"() {
      for (const [address, text] of [
        ["history", "last-applied-configuration"],
        ["object/core/secrets/desk/login", "example.com/copy"],
        ["object/core/secrets/desk/login/history", "last-applied-configuration"],
      ]) {
        await open(address);
        await see(text);
        await hidesValues();
      }
      const change = page.locator("article", { hasText: "modified" });
      await change.hover();
      await change.getByRole("button", { name: "Undo this" }).click();
      await page.locator(".plan", { hasText: "data.word" }).waitFor();
      await hidesValues();
      await button("Cancel").click();
      await open("object/core/secrets/desk/login/yaml");
      await page.locator(".editor").getByRole("button", { name: "Show" }).waitFor();
      await hidesValues();
      await button("Show").click();
      await see("c3dvcmRmaXNo");
    },
  };
}
