// The Traffic view, compared with what the Ingress proxy answers and with `skiff status`.
import assert from "node:assert/strict";
import { mayRead } from "./objects.mjs";

const DATABASE = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: db, image: skiff/demo}]}
---
apiVersion: v1
kind: Service
metadata: {name: second}
spec: {selector: {statefulset.kubernetes.io/pod-name: db-1}, ports: [{port: 80, targetPort: 8080}]}
`;
const GATEWAY = `
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: gate}
spec: {gatewayClassName: skiff, listeners: [{name: http, protocol: HTTP, port: 80, hostname: route.example}]}
`;
const ROUTE = `
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: front}
spec: {parentRefs: [{name: gate}], rules: [{backendRefs: [{name: second, port: 80}]}]}
`;
const POLICY = `
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec: {containers: [{name: client, image: skiff/demo}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: second}
spec:
  podSelector: {matchLabels: {statefulset.kubernetes.io/pod-name: db-1}}
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}]}]
`;

// Opens the view for DATABASE. `agree` waits until the proxy answers `code`, and the page and `skiff status` name `cause` or no problem.
async function begin({ page, open, eventually, api, cluster, test, namespace }, kind, plural, host) {
  await api.create(DATABASE);
  await page.getByLabel("Namespace", { exact: true }).selectOption(namespace);
  await open("traffic");
  const box = (resource, name) => page.locator(`[data-box="${resource}/${namespace}/${name}"]`);
  const agree = (code, cause) =>
    eventually(async () => {
      assert.equal(await box(plural, "front").locator("b.bad").count(), cause ? 1 : 0);
      const shown = await box(plural, "front").innerText();
      if (code) assert.equal(await test.status_of(host), code);
      const line = (await cluster.skiff("status")).split("\n").find((text) => text.startsWith(`! ${kind} ${namespace}/front `));
      assert.ok(cause ? line?.includes(cause) && shown.includes(line.slice(2)) : !line, `status: ${line}; page: ${shown}`);
    });
  return { box, agree };
}

export const flows = {
  async "an Ingress is broken whenever it answers 503"(tab) {
    const { page, api, cluster, namespace, audit } = tab;
    const { box, agree } = await begin(tab, "ingress", "ingresses", "ingress.example");
    await cluster.kubectl("create", "ingress", "front", "--rule=ingress.example/*=second:80");
    await agree(200);
    await box("services", "second").getByText("1 endpoint").waitFor();
    assert.equal(await page.locator(".traffic svg > path").count(), 2);

    await api.patch("statefulset", "db", { spec: { replicas: 1 } });
    await agree(503, "has no ready endpoints");
    await box("services", "second").getByText("no endpoints").waitFor();
    await audit("traffic");
    await api.patch("service", "second", { spec: { selector: { "statefulset.kubernetes.io/pod-name": "db-0" }, ports: [{ port: 80, targetPort: 81 }] } });
    await agree(503, "accepts no connections");
    await tab.open("overview");
    await page.locator(".problem", { hasText: /front leads to .* accepts no connections/ }).waitFor();
    await tab.open("traffic");
    await api.patch("service", "second", { spec: { ports: [{ port: 80, targetPort: 8080 }] } });
    await agree(200);
    await cluster.kubectl("annotate", "ingress", "front", "nginx.ingress.kubernetes.io/auth-type=basic", "nginx.ingress.kubernetes.io/auth-secret=absent");
    await agree(503, "names the Secret absent");
    await api.delete("namespace", namespace);
    await tab.see("No Services or pods found.");
  },

  async "a route is drawn between its Gateway and its Service"(tab) {
    const { page, api, namespace, eventually } = tab;
    const { box, agree } = await begin(tab, "httproute", "httproutes", "route.example");
    await api.create(ROUTE);
    await agree(undefined, "no Gateway has accepted it"); // no proxy listens yet
    await api.create(GATEWAY);
    await agree(200);
    await eventually(async () => assert.equal(await page.locator(".traffic svg > path:not(.broken)").count(), 3));
    await api.patch("statefulset", "db", { spec: { replicas: 1 } });
    await agree(503, "has no ready endpoints");
    await tab.audit("traffic with a Gateway");
    await box("gateways", "gate").press("Enter");
    await page.locator("h1", { hasText: "gate" }).waitFor();
    await page.getByRole("navigation", { name: "Views" }).getByRole("link", { name: "HTTPRoutes" }).press("Enter");
    await tab.row("front").click();
    await page.locator(".panel", { hasText: /Needs attention.*has no ready endpoints/ }).waitFor();
    await page.locator(".panel", { hasText: /Conditions at Gateway gate.*Accepted/ }).waitFor();
    await api.delete("namespace", namespace);
  },

  async "Traffic follows policies, an outage and missing rights"(tab) {
    const { page, open, see, api, cluster, namespace, actAs } = tab;
    const { box } = await begin(tab);
    await api.create(POLICY);
    await page.locator(".traffic path.policy").waitFor({ state: "attached" });
    await cluster.stop();
    await page.locator(".page[data-state=stale]").waitFor();
    await cluster.start();
    await api.delete("networkpolicy", "second");
    await page.locator(".traffic path.policy").waitFor({ state: "detached" });
    await page.locator(".page[data-state=live]").waitFor();

    await actAs([mayRead("pods", "services")]);
    await open("traffic");
    await see("Incomplete: EndpointSlices");
    assert.doesNotMatch(await box("services", "second").innerText(), /endpoint/);
    await api.delete("namespace", namespace);
  },
};
