// The flows of test_dashboard_writes.py.
import assert from "node:assert/strict";

const SECRET_VALUES = /marlin|bWFybGlu|swordfish|c3dvcmRmaXNo/;
const READ = ["get", "list", "watch"];
const AT_MOST_FIVE = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: five}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [deployments/scale]}]}
  validations: [{expression: "object.spec.replicas <= 5", message: at most five}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: five}
spec: {policyName: five, validationActions: [Deny]}
`;

const configMap = (name, data = {}) => ({ apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data });
const dataOf = async ({ api }, name) => (await api.get("configmap", name)).data;
const replicasOf = async ({ api }, name) => (await api.get("deployment", name)).spec.replicas;
const inDialog = ({ page }, text) => page.locator("dialog", { hasText: text }).waitFor();
const dialogButton = ({ page }, name) => page.locator("dialog").getByRole("button", { name, exact: true });
const select = ({ page, namespace }, name = namespace) => page.getByLabel("Namespace", { exact: true }).selectOption(name);
const editorLine = ({ page }, text) => page.locator(".cm-line", { hasText: text }).filter({ visible: true }).first();
const revisions = ({ page }) => page.locator("article").evaluateAll((all) => all.map((a) => Number(a.dataset.revision)));

// Opens an object's YAML, and replaces the line that has `old`.
async function edit(t, resource, name, old, text) {
  await t.open(`object/${resource}/${t.namespace}/${name}/yaml`);
  await editorLine(t, old).click();
  for (const key of ["End", "Shift+Home"]) await t.page.keyboard.press(key);
  await t.page.keyboard.insertText(text);
  await t.see("Unapplied changes.");
}

async function reviewAndApply(t) {
  await t.button("Review").click();
  await t.button("Apply").click();
  await t.see("was updated.");
}

async function typeNewObject(t, text) {
  await t.open("new");
  await t.see("Enter manifests");
  await t.page.locator(".cm-content").click();
  await t.page.keyboard.press("Control+a");
  await t.page.keyboard.insertText(text);
}

// The error names the line that the editor marks, and that line has `text`.
async function refusedAt(t, sentence, text) {
  const error = t.page.locator(".error-message", { hasText: sentence });
  const line = Number(/Line (\d+)/.exec(await error.innerText())[1]);
  await t.page.locator(".problem-line", { hasText: text }).waitFor();
  assert.ok((await t.page.locator(".cm-line").nth(line - 1).innerText()).includes(text));
}

async function selectRows(t, list, ...names) {
  await select(t);
  await t.open("list/" + list);
  for (const name of names) await t.page.getByLabel("Select " + name).click();
}

export const flows = {
  async "an edit is carried onto the latest version"(t) {
    const { api, button, see, page } = t;
    await t.test.deploy("web", 2);
    await edit(t, "apps/deployments", "web", "  replicas: 2", "replicas: 3");
    await api.patch("deployment", "web", { metadata: { labels: { first: "x" } } });
    await button("Review").click();
    await page.locator(".cm-changedLine", { hasText: "replicas: 3" }).waitFor();
    assert.equal(await page.locator(".cm-deletedChunk").innerText(), "  replicas: 2");
    await api.patch("deployment", "web", { metadata: { labels: { second: "x" } } });
    await button("Apply").click();
    await see("has changed since your review");
    assert.equal(await replicasOf(t, "web"), 2);
    // A change of status needs no new review.
    await api.patch("deployment", "web", { status: { collisionCount: 1 } }, { subresource: "status" });
    await button("Apply").dblclick();
    await see(`Deployment web in ${t.namespace} was updated.`);
    const { spec, metadata } = await api.get("deployment", "web");
    assert.deepEqual([spec.replicas, metadata.labels.first, metadata.labels.second], [3, "x", "x"]);
  },

  async "a conflict is shown side by side"(t) {
    const { api, button, page } = t;
    await api.create(configMap("app", { colour: "red", size: "small" }));
    for (const [old, mine, theirs, choice, kept] of [
      ["red", "blue", "green", "Keep mine", "blue"],
      ["blue", "pink", "grey", "Keep theirs", "grey"],
    ]) {
      await edit(t, "core/configmaps", "app", "colour: " + old, `colour: ${mine}\n  ${mine}: added`);
      await api.patch("configmap", "app", { data: { colour: theirs, size: theirs } });
      await button("Review").click();
      await t.see("Someone else has also changed data.colour.");
      await page.locator(".cm-merge-a .cm-changedLine", { hasText: theirs }).waitFor();
      await page.locator(".cm-merge-b .cm-changedLine", { hasText: mine }).waitFor();
      if (old === "red") await t.audit("conflict");
      await button(choice).click();
      await button("Apply").click();
      await t.see("You can review");
      const data = await dataOf(t, "app");
      assert.deepEqual([data.colour, data.size, data[mine]], [kept, theirs, "added"]);
    }
  },

  async "bad YAML is refused at its line"(t) {
    await t.api.create(configMap("app", { a: "one" }));
    for (const [text, sentence, line] of [
      ["kind: ConfigMap\nimutable: true", "The field imutable is unknown.", "imutable"],
      ["kind: ConfigMap\nimmutable: maybe", "The field immutable needs the type bool, not string.", "maybe"],
      ["kind: ConfigMap\nkind: Secret", "This field appears twice.", "Secret"],
      ["kind: ConfigMap\nbinaryData:\n  a b: eA==", "Invalid value", "a b"],
      ["kind: ConfigMap\nx: y: z", "The YAML is not valid", "x: y: z"],
    ]) {
      await edit(t, "core/configmaps", "app", "kind: ConfigMap", text);
      await t.button("Review").click();
      await refusedAt(t, sentence, line);
      await t.button("Discard").click();
    }
  },

  async "unsaved text outlasts tabs, a reload, the timeline, an outage and the login"(t) {
    const { page, button, cluster } = t;
    await t.api.create(configMap("app", { colour: "red" }));
    await edit(t, "core/configmaps", "app", "colour: red", "colour: blue");
    const kept = () => editorLine(t, "colour: blue").waitFor();
    await t.main.getByRole("link", { name: "Summary" }).click();
    await page.getByRole("link", { name: "Open the editor" }).click();
    await kept();
    const questions = [];
    page.on("dialog", (dialog) => (questions.push(dialog.type()), dialog.accept()));
    await page.reload();
    await kept();
    assert.deepEqual(questions, ["beforeunload"]);
    await page.getByRole("slider").press("ArrowLeft");
    await editorLine(t, "colour: red").waitFor();
    await button("Back to now").click();
    await kept();
    await cluster.stop();
    await button("Review").click();
    await t.see("Nothing was changed.");
    await cluster.start();
    const link = await cluster.start_open();
    await page.reload();
    await button("Show the text").click();
    assert.match(await page.getByLabel("Unapplied text").inputValue(), /colour: blue/);
    await t.logIn(link);
    await t.open(`object/core/configmaps/${t.namespace}/app/yaml`);
    await reviewAndApply(t);
    assert.deepEqual(await dataOf(t, "app"), { colour: "blue" });
    await t.open("history");
    await t.see("modified");
    assert.equal(await page.locator(".draft").count(), 0);
  },

  async "an edit outlasts its object"(t) {
    const { api, button } = t;
    await api.create(configMap("app", { colour: "red" }));
    await edit(t, "core/configmaps", "app", "colour: red", "colour: blue");
    await button("Review").click();
    await button("Apply").waitFor();
    await api.delete("configmap", "app");
    await api.create(configMap("app", { colour: "red", other: "new" }));
    await button("Apply").click();
    await t.see("another object has taken its name");
    assert.deepEqual(await dataOf(t, "app"), { colour: "red", other: "new" });
    await button("Continue editing").click();
    await api.delete("configmap", "app");
    await button("Review").click();
    await button("Continue as a new object").click();
    await button("Create").click();
    await t.see(": created");
    assert.deepEqual(await dataOf(t, "app"), { colour: "blue" });
  },

  async "New object creates only new objects, and each once"(t) {
    const { api, button, namespace } = t;
    await select(t);
    await typeNewObject(t, JSON.stringify(configMap("app", { a: "1" })));
    await button("Create").click();
    await t.see(`ConfigMap app in ${namespace}: created`);
    const yaml = (metadata, field = "data") => `apiVersion: v1\nkind: ConfigMap\nmetadata: {${metadata}}\n${field}: {b: x}\n`;
    await typeNewObject(t, [yaml("generateName: made-"), yaml("name: app"), yaml("name: last", "dta")].join("---\n"));
    await button("Create").dblclick();
    await refusedAt(t, "The field dta is unknown.", "dta");
    assert.match(await t.page.locator(".results").innerText(), /made-\w+ in \S+ created\s+ConfigMap app in .*already exists/);
    await button("Create").click();
    await t.see("created earlier");
    assert.equal((await api.names("configmap")).filter((name) => name.startsWith("made-")).length, 1);
    assert.deepEqual(await dataOf(t, "app"), { a: "1" });
  },

  async "a new kind is created and edited, and keeps its large numbers"(t) {
    const { api } = t;
    await select(t);
    await typeNewObject(t, "{apiVersion: writes.example/v1, kind: Meter, metadata: {name: m}, spec: {count: 9007199254740993, unit: metre}}");
    const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
    const spec = { group: "writes.example", scope: "Namespaced", names: { plural: "meters", kind: "Meter" }, versions: [{ name: "v1", served: true, storage: true, schema }] };
    await api.create({ apiVersion: "apiextensions.k8s.io/v1", kind: "CustomResourceDefinition", metadata: { name: "meters.writes.example" }, spec });
    await api.wait_condition("crd", "meters.writes.example", "Established");
    await t.button("Create").click();
    await t.see(": created");
    await edit(t, "writes.example/meters", "m", "unit: metre", "unit: foot");
    await reviewAndApply(t);
    assert.match(await t.cluster.kubectl("get", "meter", "m", "-o", "yaml"), /count: 9007199254740993\s+unit: foot/);
    await api.delete("crd", "meters.writes.example");
  },

  async "Scale starts from the current numbers, and scales only from those"(t) {
    const { api, page, namespace } = t;
    await t.test.deploy("first", 2);
    await t.test.deploy("second", 3);
    await selectRows(t, "apps/deployments", "first", "second");
    await t.button("Scale").click();
    await inDialog(t, `${namespace}/second: 3 → ?`);
    assert.equal(await page.getByLabel("Replicas").inputValue(), "");
    for (const bad of ["-1", "1.5", ""]) {
      await page.getByLabel("Replicas").fill(bad);
      assert.ok(await dialogButton(t, "Scale").isDisabled(), bad);
    }
    await api.create(AT_MOST_FIVE);
    await t.eventually(() => assert.rejects(t.cluster.kubectl("scale", "deployment/first", "--replicas=6", "--dry-run=server"), /at most five/));
    await page.getByLabel("Replicas").fill("6");
    await inDialog(t, /first: .*at most five.*second: .*at most five/s);
    assert.ok(await dialogButton(t, "Scale").isDisabled());
    for (const kind of ["validatingadmissionpolicybinding", "validatingadmissionpolicy"]) await api.delete(kind, "five");
    await page.getByLabel("Replicas").fill("1");
    await inDialog(t, "second: 3 → 1");
    await api.patch("deployment", "second", { spec: { replicas: 4 } });
    await dialogButton(t, "Scale").click();
    await inDialog(t, /first: scaled.*second: it has changed since the preview.*4 → 1.*1 of 2 failed/s);
    await t.audit("partial failure");
    assert.deepEqual([await replicasOf(t, "first"), await replicasOf(t, "second")], [1, 4]);
    await dialogButton(t, "Scale").click({ trial: true });
    await page.getByLabel("Replicas").press("Enter");
    await t.see("were scaled.");
    assert.equal(await replicasOf(t, "second"), 1);
  },

  async "actions spare an object that has taken the name"(t) {
    const { api } = t;
    for (const action of ["Scale", "Restart", "Delete"]) {
      const name = action.toLowerCase();
      await t.test.deploy(name, 1);
      await selectRows(t, "apps/deployments", name);
      await t.button(action).click();
      await dialogButton(t, action).click({ trial: true });
      await api.delete("deployment", name);
      await t.page.locator(".selection").waitFor({ state: "detached" });
      await t.test.deploy(name, 2);
      await dialogButton(t, action).click();
      await inDialog(t, `${t.namespace}/${name}: it was deleted, and another object has taken its name`);
      assert.equal((await api.get("deployment", name)).metadata.generation, 1);
      await t.button("Cancel").click();
    }
  },

  async "Restart and Roll back do what kubectl does"(t) {
    const { api, button, cluster } = t;
    const { spec } = await t.test.deploy("web", 1).then(() => api.get("deployment", "web"));
    await t.open(`object/apps/deployments/${t.namespace}/web/rollout`);
    await t.see("revision 1");
    await button("Restart").dblclick();
    await dialogButton(t, "Restart").dblclick();
    await t.page.locator(".side.fresh .fields", { hasText: "restartedAt" }).waitFor();
    assert.match(await cluster.kubectl("rollout", "history", "deployment/web"), /\n2 +<none>\s*$/);
    await api.patch("deployment", "web", { spec: { replicas: 2, paused: true } });
    for (const [opener, action] of [["Restart", "Restart"], ["Roll back to revision 1", "Roll back"]]) {
      await button(opener).click();
      await inDialog(t, "is paused");
      assert.ok(await dialogButton(t, action).isDisabled());
      await button("Cancel").click();
    }
    await api.patch("deployment", "web", { spec: { paused: false } });
    await button("Roll back to revision 1").click();
    await inDialog(t, /to revision 1.*restartedAt/s);
    await cluster.kubectl("set", "env", "deployment/web", "LATE=1");
    await t.page.getByText("revision 3").waitFor();
    await dialogButton(t, "Roll back").click();
    await inDialog(t, /changed since the preview.*to revision 2.*LATE/s);
    await t.confirm("Roll back");
    const after = (await api.get("deployment", "web")).spec;
    assert.deepEqual([after.replicas, after.template.spec], [2, spec.template.spec]);
  },

  async "a dialog reports an outage and lost rights"(t) {
    const { api, cluster, button } = t;
    const rights = (...verbs) => [{ apiGroups: [""], resources: ["configmaps"], verbs: [...READ, ...verbs] }];
    await api.create(configMap("app"));
    await t.actAs(rights("delete"));
    await t.open(`object/core/configmaps/${t.namespace}/app`);
    await button("Delete").click();
    await inDialog(t, `Delete ConfigMap app in ${t.namespace}?`);
    await dialogButton(t, "Delete").click({ trial: true });
    await cluster.stop();
    await inDialog(t, "Out of date");
    assert.ok(await dialogButton(t, "Delete").isDisabled());
    await cluster.start();
    await cluster.set_rights(rights());
    await dialogButton(t, "Delete").click();
    await inDialog(t, "cannot delete resource");
    assert.ok(await api.find("configmap", "app"));
  },

  async "a dialog reports a deleted namespace"(t) {
    await t.api.create(configMap("app"));
    await t.open(`object/core/configmaps/${t.namespace}/app`);
    await t.button("Delete").click();
    await dialogButton(t, "Delete").click({ trial: true });
    await t.api.delete("namespace", t.namespace);
    await dialogButton(t, "Delete").click();
    await inDialog(t, `${t.namespace}/app: configmaps "app" not found`);
    await inDialog(t, "Delete failed.");
  },

  async "an undo writes only what it has shown"(t) {
    const { api, page, button } = t;
    await api.create(configMap("kept"), configMap("shown"));
    await select(t);
    await t.open("history");
    await page.locator("article", { hasText: "ConfigMap kept" }).getByRole("button", { name: "View" }).click();
    const held = Promise.withResolvers();
    await page.route("**/page/undo", held.resolve, { times: 1 });
    await button(`Undo ${t.namespace} to here`).click();
    const preview = await held.promise;
    assert.ok(await dialogButton(t, "Undo").isDisabled(), "the button works while the preview runs");
    await preview.continue();
    await inDialog(t, "configmap/shown deleted");
    await api.create(configMap("late"));
    await dialogButton(t, "Undo").click();
    await inDialog(t, /after ConfigMap kept .* was created\?This deletes 2 objects: configmap\/\w+, configmap\/\w+.*configmap\/late deleted/s);
    assert.deepEqual(await api.names("configmap"), ["kept", "kube-root-ca.crt", "late", "shown"]);
    await t.confirm("Undo");
    assert.deepEqual(await api.names("configmap"), ["kept", "kube-root-ca.crt"]);
  },

  async "Undo this keeps later changes"(t) {
    const { page, cluster } = t;
    for (const data of [{ a: "a1", b: "b1" }, { a: "a2", b: "b1" }, { a: "a2", b: "b2" }, { a: "a2", b: "b3" }]) {
      await t.test.apply(configMap("app", data));
    }
    await t.open(`object/core/configmaps/${t.namespace}/app/history`);
    const undo = (value) => page.locator("article", { has: page.locator("ins").getByText(value, { exact: true }) }).getByRole("button", { name: "Undo this" }).click();
    await undo("b2");
    await inDialog(t, "Cannot undo: a later change to configmap/app has also changed data.b");
    assert.ok(await dialogButton(t, "Undo").isDisabled());
    await t.button("Cancel").click();
    await undo("a2");
    await inDialog(t, `ConfigMap app in ${t.namespace}`);
    await t.confirm("Undo");
    assert.deepEqual(await dataOf(t, "app"), { a: "a1", b: "b3" });
    await cluster.skiff("undo", "-n", t.namespace, "configmap/app");
    assert.deepEqual(await dataOf(t, "app"), { a: "a2", b: "b3" });
    await t.api.delete("configmap", "app");
    await t.api.create(configMap("app", { a: "rotated" }));
    await page.locator("article", { has: page.locator(".state", { hasText: "deleted" }) }).getByRole("button", { name: "Undo this" }).click();
    await inDialog(t, "Cannot undo: configmap/app has been created again since");
  },

  async "History pages and searches what skiff history lists"(t) {
    const { api, page, button, namespace } = t;
    await api.create(configMap("lost", { word: "needle" }));
    await api.delete("configmap", "lost");
    await t.test.fill("mine", 60);
    await t.test.fill("noise", 1100, "system:kube-controller-manager");
    const listed = async () => [...(await t.cluster.skiff("history", "-n", namespace, "--limit", "0")).matchAll(/^revision (\d+)/gm)].map((m) => Number(m[1])).reverse();
    await select(t);
    await t.open("history");
    await t.see(`ConfigMap mine-59 in ${namespace}`);
    assert.equal(await page.locator("article button").first().evaluate((b) => globalThis.getComputedStyle(b).opacity), "1");
    await t.tabTo(page.locator("article button").first());
    await t.main.getByRole("button", { name: "Older changes" }).click();
    await t.cluster.stop();
    await t.see("Out of date");
    await t.cluster.start();
    await api.create(configMap("later"));
    const all = await listed();
    await t.eventually(async () => assert.deepEqual(await revisions(t), all));
    await t.eventually(async () => assert.equal(await page.locator(".timeline i").count(), all.length));
    const search = page.getByLabel("Search", { exact: true });
    for (const [words, count] of [["NEEDLE", 1], ["configmap lost", 2], ["noise-0", 0]]) {
      await search.fill(words);
      await t.eventually(async () => assert.equal((await revisions(t)).length, count));
    }
    await t.see("No matching changes by users");
    await page.getByLabel("Include controllers").check();
    await page.locator("article").getByRole("link", { name: "noise-0" }).click();
    await button("Delete").waitFor();
    await page.goBack();
    await t.eventually(async () => assert.equal(await search.inputValue(), "noise-0"));
  },

  async "rights in one namespace give History and the timeline"(t) {
    await t.api.create(configMap("app"));
    await t.actAs([{ apiGroups: ["*"], resources: ["*"], verbs: READ }]);
    await t.page.getByRole("navigation").getByRole("link", { name: "History" }).click();
    await t.main.getByText(`ConfigMap app in ${t.namespace}`).waitFor();
    await t.page.getByRole("slider").waitFor();
    await t.cluster.set_rights([]);
    await t.main.getByText("Not allowed").waitFor();
    assert.deepEqual(await revisions(t), []);
  },

  async "no view writes out a Secret unasked"(t) {
    const { page, button } = t;
    for (const word of ["marlin", "swordfish"]) {
      await t.test.apply({ apiVersion: "v1", kind: "Secret", metadata: { name: "login", annotations: { "example.com/copy": word } }, stringData: { word } });
    }
    const hidesValues = async () => assert.doesNotMatch(await page.content(), SECRET_VALUES);
    const object = `object/core/secrets/${t.namespace}/login`;
    for (const [address, text] of [
      ["history", "last-applied-configuration"],
      ["history?q=swordfish", "No matching changes"],
      [object, "example.com/copy"],
      [object + "/history", "last-applied-configuration"],
    ]) {
      await t.open(address);
      await t.see(text);
      if (!address.includes("?")) await hidesValues();
    }
    await button("Undo this").click();
    await inDialog(t, "data.word");
    await hidesValues();
    await button("Cancel").click();
    await t.open(object + "/yaml");
    await page.locator(".editor").getByRole("button", { name: "Show" }).waitFor();
    await hidesValues();
    await button("Show").click();
    await t.see("c3dvcmRmaXNo");
  },

  async "New object shows every warning of the server"(t) {
    await select(t);
    await t.api.patch("namespace", t.namespace, { metadata: { labels: { "pod-security.kubernetes.io/warn": "baseline" } } });
    const app = { name: "app", image: "skiff/demo", env: [{ name: "TWICE" }, { name: "TWICE" }], securityContext: { privileged: true } };
    await typeNewObject(t, JSON.stringify({ apiVersion: "v1", kind: "Pod", metadata: { name: "loud" }, spec: { containers: [app] } }));
    await t.button("Dry run").click();
    for (const text of ['would violate PodSecurity "baseline:latest"', 'previous definition of "TWICE"']) await t.page.locator(".warning-message", { hasText: text }).waitFor();
  },

  async "Rollout shows the pods of a Deployment with a long name"(t) {
    const name = "long".repeat(14); // the names of its pods lack the end of their ReplicaSet's
    await t.test.deploy(name, 2);
    await t.open(`object/apps/deployments/${t.namespace}/${name}/rollout`);
    await t.eventually(async () => assert.equal(await t.page.locator(".side.fresh .cell").count(), 2));
  },

  async "Delete spares an object that has changed, except in its status"(t) {
    await t.test.deploy("web", 0);
    await t.api.wait_rollout("deployment", "web");
    await t.open(`object/apps/deployments/${t.namespace}/web`);
    await t.button("Delete").click();
    await dialogButton(t, "Delete").click({ trial: true });
    await t.api.patch("deployment", "web", { metadata: { labels: { precious: "yes" } } });
    await dialogButton(t, "Delete").click();
    await inDialog(t, "it has changed since the preview");
    await dialogButton(t, "Delete").click({ trial: true });
    await t.api.patch("deployment", "web", { status: { collisionCount: 1 } }, { subresource: "status" });
    await t.confirm("Delete");
    assert.equal(await t.api.find("deployment", "web"), null);
  },

  async "Delete needs no permission to get the object"(t) {
    await t.api.create(configMap("app"));
    await t.actAs([{ apiGroups: [""], resources: ["configmaps"], verbs: ["list", "watch", "delete"] }]);
    await t.open(`object/core/configmaps/${t.namespace}/app`);
    await t.button("Delete").click();
    await t.confirm("Delete");
    assert.equal(await t.api.find("configmap", "app"), null);
  },

  async "a dry run of new objects says what it cannot check"(t) {
    const versions = [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }];
    const spec = { group: "dry.example", scope: "Cluster", names: { plural: "docks", kind: "Dock" }, versions };
    const documents = [
      { apiVersion: "v1", kind: "Namespace", metadata: { name: "fresh" } },
      { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "inside", namespace: "fresh" } },
      { apiVersion: "apiextensions.k8s.io/v1", kind: "CustomResourceDefinition", metadata: { name: "docks.dry.example" }, spec },
      { apiVersion: "dry.example/v1", kind: "Dock", metadata: { name: "north" } },
      { apiVersion: "apps/v1beta1", kind: "Deployment", metadata: { name: "old" } },
    ];
    await typeNewObject(t, documents.map((document) => JSON.stringify(document)).join("\n---\n"));
    await t.button("Dry run").click();
    await t.see("ConfigMap inside in fresh: cannot be checked until Namespace fresh exists");
    await t.see("Dock north: cannot be checked until CustomResourceDefinition docks.dry.example exists");
    await t.see('Unknown kind "Deployment" in apiVersion "apps/v1beta1".');
    await t.button("Create").click();
    await t.see("ConfigMap inside in fresh: created");
    await t.see("Dock north: created");
    await t.api.delete("crd", "docks.dry.example");
  },

  async "a narrow screen has room for every sentence"(t) {
    const isWide = async (text) => assert.ok((await t.page.getByText(text).first().boundingBox()).width > 200, String(text));
    await t.api.create(configMap("app", { colour: "red" }));
    await select(t);
    await t.page.setViewportSize({ width: 390, height: 800 });
    await edit(t, "core/configmaps", "app", "colour: red", "colour: blue");
    await t.api.patch("configmap", "app", { data: { colour: "green" } });
    await t.button("Review").click();
    await isWide("Someone else has also changed");
    await t.open("history");
    await isWide(/^by admin/);
    await t.button("View").first().click();
    await isWide("after ConfigMap app");
    await t.page.locator(".brand", { hasText: t.namespace }).waitFor();
    await t.audit("narrow");
  },

  async "the editor undoes only edits of the text that it shows"(t) {
    const { page } = t;
    await t.api.create(configMap("app", { colour: "red" }));
    await edit(t, "core/configmaps", "app", "colour: red", "colour: blue");
    await t.button("Discard").click();
    await editorLine(t, "colour: red").click();
    await page.keyboard.press("Control+z");
    await page.keyboard.press("End");
    await page.keyboard.type("dish");
    await editorLine(t, /^ {2}colour: reddish$/).waitFor();
    await page.keyboard.press("Control+z");
    await t.see("You can review");
    await page.keyboard.type("der");
    await page.keyboard.press("Escape");
    await page.keyboard.press("Shift+Tab");
    await page.locator("button:focus", { hasText: "Review" }).waitFor();
  },

  async "History and undo show the changed part of a long value"(t) {
    const data = (word) => ({ file: Array.from({ length: 60 }, (_, i) => `option_${i + 1} = ${i === 4 || i === 44 ? word : "same"}`).join("\n"), line: "x".repeat(500) + word });
    await t.api.create(configMap("app", data("on")));
    await t.api.patch("configmap", "app", { data: data("off") });
    await t.open(`object/core/configmaps/${t.namespace}/app/history`);
    await t.page.locator("article", { hasText: /line 5option_5 = onoption_5 = off.*line 45option_45 = onoption_45 = off.*xon….*xoff/ }).waitFor();
    await t.button("Undo this").click();
    await inDialog(t, /line 45: "option_45 = off" → "option_45 = on".*xoff" \(505 characters\) → \.\.\.x+on"/s);
  },
};
