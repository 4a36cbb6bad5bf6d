// What programs in JavaScript do with a cluster through its official client.
import assert from "node:assert/strict";
import * as k8s from "@kubernetes/client-node";

const config = new k8s.KubeConfig();
config.loadFromFile(process.argv[2]);
const core = config.makeApiClient(k8s.CoreV1Api);
const namespace = "js";

const configMap = (name, data) => ({ metadata: { name, labels: { app: "js" } }, data });
const codeOf = (call) => call.then(() => 200, (problem) => problem.code);

// What happens, in order; next() waits for it.
class Events {
  seen = [];
  waiting = [];
  put(event) {
    if (this.waiting.length > 0) this.waiting.shift()(event);
    else this.seen.push(event);
  }
  next() {
    if (this.seen.length > 0) return Promise.resolve(this.seen.shift());
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error("no event for 20 s")), 20000);
      this.waiting.push((event) => {
        clearTimeout(timer);
        resolve(event);
      });
    });
  }
}

async function objects() {
  await core.createNamespace({ body: { metadata: { name: namespace } } });
  const made = await core.createNamespacedConfigMap({ namespace, body: configMap("one", { a: "1" }) });
  assert.ok(made.metadata.uid && made.metadata.creationTimestamp instanceof Date);
  const changed = await core.replaceNamespacedConfigMap({ namespace, name: "one", body: { ...made, data: { a: "2" } } });
  assert.deepEqual(changed.data, { a: "2" });
  assert.equal(await codeOf(core.replaceNamespacedConfigMap({ namespace, name: "one", body: made })), 409);
  const list = await core.listNamespacedConfigMap({ namespace, labelSelector: "app=js" });
  assert.deepEqual(list.items.map((o) => o.metadata.name), ["one"]);
  assert.equal(await codeOf(core.readNamespacedConfigMap({ namespace, name: "two" })), 404);
}

async function patches() {
  const patch = (kind, body, more) =>
    core.patchNamespacedConfigMap({ namespace, name: "one", body, ...more }, k8s.setHeaderOptions("Content-Type", kind));
  await patch(k8s.PatchStrategy.JsonPatch, [{ op: "add", path: "/data/json", value: "1" }]);
  await patch(k8s.PatchStrategy.MergePatch, { data: { merge: "1", a: null } });
  await patch(k8s.PatchStrategy.StrategicMergePatch, { data: { strategic: "1" } });
  const wish = { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "one" }, data: { apply: "1" } };
  const done = await patch(k8s.PatchStrategy.ServerSideApply, wish, { fieldManager: "js" });
  assert.deepEqual(done.data, { json: "1", merge: "1", strategic: "1", apply: "1" });
  assert.ok(done.metadata.managedFields.some((m) => m.manager === "js" && m.operation === "Apply"));
}

async function untyped() {
  const client = k8s.KubernetesObjectApi.makeApiClient(config);
  const wish = { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "two", namespace }, data: { a: "1" } };
  const apply = (body, manager) => client.patch(body, undefined, undefined, manager, false, k8s.PatchStrategy.ServerSideApply);
  assert.deepEqual((await apply(wish, "js")).data, { a: "1" });
  assert.equal(await codeOf(apply({ ...wish, data: { a: "2" } }, "other")), 409);
  await client.delete(wish);
}

async function watching() {
  const events = new Events();
  const since = (await core.listNamespacedConfigMap({ namespace })).metadata.resourceVersion;
  const watch = await new k8s.Watch(config).watch(`/api/v1/namespaces/${namespace}/configmaps`, { resourceVersion: since },
    (type, object) => events.put([type, object.metadata.name]), () => {});
  await core.createNamespacedConfigMap({ namespace, body: configMap("seen") });
  await core.deleteNamespacedConfigMap({ namespace, name: "seen" });
  assert.deepEqual(await events.next(), ["ADDED", "seen"]);
  assert.deepEqual(await events.next(), ["DELETED", "seen"]);
  watch.abort();
}

async function informer() {
  const events = new Events();
  const list = () => core.listNamespacedConfigMap({ namespace, labelSelector: "app=js" });
  const follower = k8s.makeInformer(config, `/api/v1/namespaces/${namespace}/configmaps`, list, "app=js");
  for (const verb of ["add", "delete"]) follower.on(verb, (object) => events.put([verb, object.metadata.name]));
  await follower.start();
  assert.deepEqual(await events.next(), ["add", "one"]);
  await core.createNamespacedConfigMap({ namespace, body: configMap("more") });
  assert.deepEqual(await events.next(), ["add", "more"]);
  assert.equal(follower.list(namespace).length, 2);
  await core.deleteNamespacedConfigMap({ namespace, name: "more" });
  assert.deepEqual(await events.next(), ["delete", "more"]);
  await follower.stop();
}

// This library elects no leaders itself; its users take a Lease, whose version lets only one of them win.
async function leaders() {
  const leases = config.makeApiClient(k8s.CoordinationV1Api);
  const free = await leases.createNamespacedLease({ namespace, body: { metadata: { name: "leader" }, spec: { leaseDurationSeconds: 10 } } });
  const take = (holderIdentity) => leases.replaceNamespacedLease({ namespace, name: "leader",
    body: { ...free, spec: { ...free.spec, holderIdentity, renewTime: new k8s.V1MicroTime() } } });
  const codes = await Promise.all(["first", "second", "third"].map((name) => codeOf(take(name))));
  assert.deepEqual(codes.sort(), [200, 409, 409]);
}

for (const step of [objects, patches, untyped, watching, informer, leaders]) {
  await step();
  console.log("ok", step.name);
}
process.exit(0);
