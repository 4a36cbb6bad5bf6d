"""docs/guides/dashboard.md in a real browser: every view, and what must not get in. The flows are in dashboard/flows.mjs."""
import json
import os
import socket

import pytest

import sandbox
import tools
from browser import FLOWS, WEB, Page, chromium, node_modules, screenshots
from common import SKIFF, run, text_of, wait_for
from local_clusters import LocalUser
from manifests import demo_pod, deployment, manifest, network_policy, service

pytestmark = pytest.mark.long
NODES = "/api/v1/nodes"
APPS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: skiff/demo}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: shop}
data: {colour: red}
---
apiVersion: v1
kind: Pod
metadata: {name: giant, namespace: shop}
spec: {containers: [{name: giant, image: skiff/demo, resources: {requests: {cpu: "500"}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: crash, namespace: broken}
spec:
  initContainers: [{name: setup, image: local/busybox:1, command: [sh, -c, 'echo -e "\\e[31mno database\\e[0m"; exit 3']}]
  containers: [{name: app, image: skiff/demo}]
---
apiVersion: v1
kind: Pod
metadata: {name: absent, namespace: broken}
spec: {containers: [{name: app, image: local/absent:1, imagePullPolicy: Never}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.harbor.example}
spec:
  group: harbor.example
  scope: Namespaced
  names: {plural: boats, singular: boat, kind: Boat}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns: [{name: Home, type: string, jsonPath: .spec.home}]
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {home: {type: string}}}}}}
"""
DETAILS = """
apiVersion: v1
kind: Secret
metadata: {name: login, namespace: details}
stringData: {word: swordfish}
---
apiVersion: v1
kind: Pod
metadata: {name: configured, namespace: details}
spec:
  volumes: [{name: login, secret: {secretName: login}}]
  containers:
  - name: app
    image: local/busybox:1
    command: [sh, -c, 'i=0; while [ $i -lt 20 ]; do i=$((i+1)); echo line $i; done; exec sleep 10000']
    env: [{name: MODE, value: fast}, {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: word}}}]
    volumeMounts: [{name: login, mountPath: /etc/login, readOnly: true}]
    readinessProbe: {exec: {command: ["true"]}, periodSeconds: 5}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: nowhere, namespace: details}
spec: {defaultBackend: {service: {name: absent, port: {number: 80}}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: keep}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [configmaps], resourceNames: [batch-kept]}
  validations: [{expression: "false", message: it must stay}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: keep}
spec: {policyName: keep, validationActions: [Deny]}
"""
BOAT = """
apiVersion: harbor.example/v1
kind: Boat
metadata: {name: heron, namespace: shop}
spec: {home: Lisbon}
"""
CHART = {
    "Chart.yaml": "{apiVersion: v2, name: banner, version: 1.2.3, appVersion: v9}",
    "values.yaml": "text: hello\nfont: {size: 12}\n",
    "templates/map.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: banner-text\ndata:\n  text: {{ .Values.text }}\n",
}


@pytest.fixture
def page(server):
    with Page("--no-browser", "--kubeconfig", server.kubeconfig) as page:
        yield page


@pytest.fixture(scope="module")
def shop(server):
    server.api.create_namespace("shop")
    server.api.create_namespace("broken")
    server.api.create(APPS, BOAT)
    server.api.wait_rollout("deployment", "web", namespace="shop")
    return server.api.in_namespace("shop")


@pytest.fixture
def browse(tmp_path):
    program = chromium()

    def run_flows(page, *only, **variables):
        env = dict(os.environ, HOME=str(tmp_path), **variables)
        done = run(
            "node", FLOWS / "flows.mjs", program, screenshots(), page.link, *only, env=env, timeout=None, ok=False
        )
        assert done.returncode == 0, done.stdout + done.stderr

    return run_flows


def test_the_unit_tests_pass(tmp_path):
    flags = "--platform=node --format=esm --entryFileNames=[name].mjs --chunkFileNames=[name].mjs".split()
    run(node_modules() / ".bin/rolldown", *WEB.glob("test/*.test.ts"), *flags, f"--dir={tmp_path}")
    run("node", "--test", *tmp_path.glob("*.test.mjs"))


def test_only_the_page_is_served_without_a_token(page):
    assert page.request(NODES).status == 401
    assert page.request(NODES, Authorization="Bearer " + page.key).status == 401
    response = page.request("/")
    assert response.status == 200 and "default-src 'none'" in response.headers["Content-Security-Policy"]
    assert "Set-Cookie" not in response.headers
    assert page.request("/", Host=f"harbor.example:{page.port}").status == 403


def test_a_link_begins_one_session_and_not_from_the_page_of_a_pod(page):
    key = json.dumps({"key": page.key})
    assert page.request("/page/session", "POST", key, Origin="http://127.0.0.1:30080").status == 403
    assert page.request("/page/session", "POST", key).status == 200
    assert page.request("/page/session", "POST", key).status == 401
    assert page.request("/page/session", "POST", "{").status == 400


def test_a_token_is_useless_to_other_origins(page):
    page.log_in()
    assert page.request(NODES).status == 200
    assert page.request(NODES, Origin="http://127.0.0.1:30080").status == 403
    assert page.request(NODES, Sec_Fetch_Site="cross-site").status == 403


def test_no_other_content_is_rendered_in_the_dashboards_origin(page, shop):
    page.log_in()
    web = "/api/v1/namespaces/shop/services/web:80"
    for path in f"{web}/proxy/", f"{web}/%70roxy/", f"{NODES}/x/proxy/metrics":
        assert page.request(path).status == 403
    for path in "/nothing", "/page/nothing":
        assert page.request(path).status in (400, 404)
    headers = page.request(NODES).headers
    assert headers["X-Content-Type-Options"] == "nosniff" and "sandbox" in headers["Content-Security-Policy"]


def test_a_forward_is_for_its_user_and_has_another_origin(page, shop):
    web = {"namespace": "shop", "name": "web", "service": True, "port": 80}
    assert page.call("forward", **web).status == 401
    page.log_in()
    for wrong, status in ({"port": 70000}, 400), ({"name": ""}, 400), ({"name": "absent"}, 404):
        assert page.call("forward", **web | wrong).status == status
    address = page.result("forward", **web)[0]["address"]
    assert not address.startswith("127.0.0."), "a workload shares its host with the dashboard"

    def answers(uid):
        return run("curl", "-s", "-m", "10", address, user=uid, ok=False).stdout.startswith("web-")

    wait_for("the pod to listen", lambda: answers(0))
    assert not answers(12345)
    assert page.request(NODES, Origin="http://" + address).status == 403
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=10) as brief:
        brief.sendall(b"GET /healthz HTTP/1.1\r\nHost: web\r\n\r\n")
        brief.shutdown(socket.SHUT_WR)
        assert b"ok\n" in brief.makefile("rb")
    with socket.create_connection((host, int(port)), timeout=10) as idle:
        idle.sendall(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
        idle.recv(1)
        assert page.result("forward", **web, stop=True) == []
        while idle.recv(1000):  # ends with the forward
            pass
    page.result("forward", **web)  # skiff open must also end well with an open forward


def test_there_is_no_switch_to_a_cluster_that_is_not_local(page):
    page.log_in()
    assert page.result("clusters") == [] and page.call("switch", context="skiff").status == 404


def test_it_listens_only_on_loopback(server):
    done = run(SKIFF, "open", "--address", "0.0.0.0", "--kubeconfig", server.kubeconfig, ok=False)
    assert done.returncode == 1 and "must be a loopback address" in done.stderr


def test_the_browsers_link_is_for_its_user(server):
    """Every user can read the arguments of xdg-open."""

    def log_in(key, uid):
        os.seteuid(uid)
        try:
            return page.call("session", key=key).status
        finally:
            os.seteuid(0)

    link = server.files / "link"
    server.write("xdg-open", f'#!/bin/sh\necho "$1" > {link}\n').chmod(0o755)
    env = dict(os.environ, DISPLAY=":0", PATH=f"{server.files}:{os.environ['PATH']}")
    with Page("--kubeconfig", server.kubeconfig, env=env) as page:
        key = wait_for("xdg-open", lambda: text_of(link)).strip().partition("#key=")[2]
        assert log_in(key, 65534) == 401
        assert log_in(key, 0) == 200
        assert log_in(page.key, 65534) == 200, "the printed link, as through another account's SSH tunnel"


def test_undo_finds_later_crds(api, page):
    def undo(created):
        revision = int(created["metadata"]["resourceVersion"])
        return page.result("undo", namespace=api.namespace, revision=revision, dryRun=True)["text"]

    page.log_in()
    undo(api.get("namespace", api.namespace))
    api.create(APPS.split("---")[-1].replace("boat", "widget").replace("Boat", "Widget"))
    widget = api.create(manifest("Widget", "sample", "harbor.example/v1"))
    api.delete("widget", "sample")
    assert "sample" in undo(widget)


def test_undo_needs_the_plan_of_its_preview(api, page):
    page.log_in()
    api.wait("configmap", "kube-root-ca.crt")
    revision = int(api.create(manifest("ConfigMap", "kept"))["metadata"]["resourceVersion"])
    target = {"namespace": api.namespace, "revision": revision}
    api.create(manifest("ConfigMap", "shown"))
    plan = page.result("undo", **target, dryRun=True).get("plan", "")
    api.create(manifest("Secret", "later"))
    assert page.call("undo", **target, plan=plan).status == 409 and page.call("undo", **target).status == 400
    assert api.find("configmap", "shown") and api.find("secret", "later")


def install_chart(server, shop):
    """Two revisions by the real Helm, and a record that it did not write."""
    chart = sandbox.directory()
    (chart / "templates").mkdir()
    for name, text in CHART.items():
        (chart / name).write_text(text)
    env = {"HOME": server.files, "KUBECONFIG": server.kubeconfig}
    for text in "first", "second":
        run(tools.helm(), "upgrade", "--install", "promo", chart, "-n", "shop", "--set", f"text={text}", env=env)
    labels = {"labels": {"owner": "helm", "name": "damaged", "version": "1", "status": "failed"}}
    shop.create(
        manifest("Secret", "damaged", "v1", labels, type="helm.sh/release.v1", stringData={"release": "nonsense"})
    )


@pytest.mark.isolated
def test_every_view_works_in_a_browser(server, shop, page, browse):
    details = server.api.create_namespace("details")
    details.create(DETAILS, *(deployment(name, replicas=0) for name in ("first", "second", "third")))
    details.create(*(manifest("ConfigMap", name) for name in ("batch-a", "batch-b", "batch-c", "batch-kept", "other")))
    server.api.create_namespace("gone").create(manifest("ConfigMap", "kept"))
    server.api.delete("namespace", "gone")
    install_chart(server, shop)

    browse(page, SKIFF_SERVER_PID=str(server.process.pid))
    assert shop.get("deployment", "web")["spec"]["replicas"] == 2
    assert shop.get("configmap", "settings")["data"]["colour"] == "red"
    assert details.names("configmap") == ["batch-b", "batch-kept", "kube-root-ca.crt", "other"]
    restarted = [d for d in details.list("deployment") if "annotations" in d["spec"]["template"]["metadata"]]
    assert [d["metadata"]["name"] for d in restarted] == ["first", "third"]


@pytest.mark.full
def test_a_restricted_user_sees_refusals(server, shop, browse):
    kubeconfig = server.write("jane", server.skiff(*"user add jane --role view --namespace shop".split()).stdout)
    with Page("--no-browser", "--kubeconfig", kubeconfig) as page:
        browse(page, "reader")


@pytest.mark.full
def test_the_traffic_view_marks_broken_routes(api, page, browse):
    for name, target in {"works": 8080, "wrong-port": 81, "denied": 8080, "unserved": 8080}.items():
        spec = {"defaultBackend": {"service": {"name": name, "port": {"number": 80}}}}
        spec |= {"ingressClassName": "absent"} if name == "unserved" else {}
        api.create(demo_pod(name), service(name, name, [{"port": 80, "targetPort": target}]))
        api.create(manifest("Ingress", name, "networking.k8s.io/v1", spec=spec))
    api.create(network_policy("deny-all", "denied"))
    browse(page, "routes")


@pytest.mark.full
@pytest.mark.isolated
def test_local_clusters_can_be_switched(browse):
    user = LocalUser()
    for line in "up idle", "stop idle", "up one", "up two --nodes 2":
        user.skiff(line)
    api = user.api("two")
    with socket.create_server(("127.0.0.1", 31000)):
        api.create(deployment("web"), service("web", "web", [{"port": 80, "nodePort": 31000}], type="NodePort"))
        api.wait_rollout("deployment", "web")
        with Page("--no-browser", env=user.env) as page:
            browse(page, "local")
