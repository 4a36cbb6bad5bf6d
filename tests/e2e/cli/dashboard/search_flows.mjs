// The global search (Ctrl-K), while the cluster changes behind its dialog.
import assert from "node:assert/strict";
import { configMap, installCrates, mayRead } from "./objects.mjs";

const secret = (name, namespace) => ({ apiVersion: "v1", kind: "Secret", metadata: { name, namespace } });
const state = (page, name) => page.locator(`.palette[data-state=${name}]`).waitFor();

// Opens the dialog, and returns a function that waits for exactly these matches.
async function search({ page, eventually }, text) {
  await page.keyboard.press("Control+k");
  await page.getByLabel("Find anything").fill(text);
  return (...expected) => eventually(async () => assert.deepEqual((await page.locator(".palette li").allTextContents()).sort(), expected.sort()));
}

export const flows = {
  async "objects of any kind are found in every namespace"(tab) {
    const { page, api, cluster, namespace, audit } = tab;
    const other = namespace + "-b";
    await api.create_namespace(other);
    await api.create(secret("heron-key", other));
    await cluster.kubectl("create", "clusterrole", "heron:role", "--verb=get", "--resource=pods");
    await page.getByLabel("Namespace", { exact: true }).selectOption(namespace);
    const finds = await search(tab, "heron");
    const role = "heron:role ClusterRole";
    await finds(`heron-key Secret in ${other}`, role);
    await state(page, "live");
    await audit("search");

    await api.create((await installCrates(api, "found.example"))("heron-crate"));
    await api.delete("namespace", other);
    await finds(`heron-crate Crate in ${namespace}`, role);
    await cluster.stop();
    await state(page, "stale");
    await finds(`heron-crate Crate in ${namespace}`, role);
    await cluster.start();
    await api.delete("clusterrole", "heron:role");
    await finds(`heron-crate Crate in ${namespace}`);
    await state(page, "live");
    await page.keyboard.press("Enter");
    await page.locator("h1", { hasText: "heron-crate" }).waitFor();
    await api.delete("crd", "crates.found.example");
  },

  async "every match can be reached, and stays chosen"(tab) {
    const { page, api } = tab;
    await api.create(...Array.from({ length: 45 }, (_, i) => configMap(`egret-${i + 10}`)), secret("egret-99"));
    await search(tab, "cm egret");
    await state(page, "live");
    for (let presses = 0; presses < 6; presses++) await page.keyboard.press("PageDown");
    await page.keyboard.press("ArrowUp");
    await page.getByRole("option", { name: "egret-53", selected: true }).waitFor();
    await api.delete("cm", "egret-52");
    await page.getByRole("option", { name: "egret-52" }).waitFor({ state: "detached" });
    await page.keyboard.press("Enter");
    await page.locator("h1", { hasText: "egret-53" }).waitFor();
  },

  async "the search says what the user may not list"(tab) {
    const { page, api, cluster, namespace, actAs, see, audit } = tab;
    await api.create(configMap("stork-map"), secret("stork-key"), configMap("stork-far", { namespace: "default" }));
    await actAs([mayRead("configmaps")]);
    const finds = await search(tab, "stork");
    await finds(`stork-map ConfigMap in ${namespace}`);
    await state(page, "partial");
    await see(`Searched only in ${namespace}: ConfigMaps`);
    await page.locator(".gaps p", { hasText: /^Not allowed to list:.* Secrets/ }).waitFor();
    await audit("search with gaps");

    await cluster.set_rights([mayRead("secrets")], [mayRead("namespaces")]);
    await finds(`stork-key Secret in ${namespace}`);
    await cluster.set_rights([]);
    await see("No matches in what was searched.");
    await api.delete("cm", "stork-far", { namespace: "default" });
  },
};
