"""docs/guides/dashboard.md in a real browser: every view, and what must not get in. The flows are in dashboard/flows.mjs."""
import http.client
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest.mock

import harness
from harness import Cluster, check, skip, wait_for
from local_clusters import LocalCluster

WEB = harness.ROOT / "web"
FLOWS = pathlib.Path(__file__).with_name("dashboard") / "flows.mjs"
CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")

if not (WEB / "node_modules" / "playwright-core").exists():
    raise harness.Failure("failed to find web/node_modules: npm could not download the packages during the build")
if CHROMIUM is None:
    skip("needs Chromium: Debian's package chromium")
harness.fetch_kubectl()
harness.enter_namespace()


def unit_tests():
    """Pure TypeScript, with node's own runner; and the types of everything."""
    with tempfile.TemporaryDirectory() as out:
        tests = [str(p) for p in sorted((WEB / "test").glob("*.test.ts"))]
        subprocess.run(
            [
                str(WEB / "node_modules/.bin/esbuild"),
                *tests,
                "--bundle",
                "--platform=node",
                "--format=esm",
                f"--outdir={out}",
                "--out-extension:.js=.mjs",
                "--log-level=warning",
            ],
            check=True,
        )
        done = subprocess.run(
            ["node", "--test", *map(str, pathlib.Path(out).glob("*.mjs"))], capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout[-3000:]
    done = subprocess.run(
        ["node", "node_modules/typescript/bin/tsc", "--noEmit"], cwd=WEB, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout[-3000:]


APPS = """
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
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
kind: Namespace
metadata: {name: broken}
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
kind: Namespace
metadata: {name: details}
---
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


class Open:
    """Runs `skiff open` as an interactive user would."""

    def __init__(self, cluster, *flags, env=None, browser=False):
        selection = [] if env else ["--kubeconfig", str(cluster.kubeconfig)]
        self.process = subprocess.Popen(
            [cluster.skiff, "open", *([] if browser else ["--no-browser"]), *selection, *flags],
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        text = ""
        while not (found := re.search(r"http://(\S+):(\d+)/#key=(\w+)", text)):
            line = self.process.stdout.readline()
            assert line, "skiff open ended: " + text
            text += line
        self.link, self.host, self.port, self.key = found.group(0), found.group(1), int(found.group(2)), found.group(3)

    def request(self, path, method="GET", body=None, **headers):
        """Status and text; headers with underscores for dashes."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        fields = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, body=body, headers=fields)
        response = connection.getresponse()
        text = response.read()
        connection.close()
        return response.status, response.headers, text

    def end(self):
        self.process.terminate()
        assert self.process.wait(10) == 0, "skiff open did not end well"


def hostile(cluster, page):
    """Sends requests that must be rejected, and that a browser would not send."""
    nodes = "/api/v1/nodes"
    assert page.request(nodes)[0] == 401, "no token"
    assert page.request(nodes, Authorization="Bearer " + page.key)[0] == 401, "the link's key is no token"
    status, headers, _ = page.request("/")
    assert status == 200 and "default-src 'none'" in headers["Content-Security-Policy"], str(headers)
    assert "Set-Cookie" not in headers, "a cookie"
    assert page.request("/", Host=f"harbor.example:{page.port}")[0] == 403, "a name that somebody points at this machine"

    key = json.dumps({"key": page.key})
    foreign = page.request("/page/session", "POST", key, Origin="http://127.0.0.1:30080")[0]
    assert foreign == 403, "a pod's page on a node port may not begin a session"
    status, _, text = page.request("/page/session", "POST", key)
    assert status == 200, text
    token = "Bearer " + json.loads(text)["token"]
    assert page.request("/page/session", "POST", key)[0] == 401, "a link works twice"
    assert page.request("/page/session", "POST", "{")[0] == 400, "no document"

    assert page.request(nodes, Authorization=token)[0] == 200, "the token"
    assert page.request(nodes, Authorization=token, Origin="http://127.0.0.1:30080")[0] == 403, "another origin with the token"
    assert page.request(nodes, Authorization=token, Sec_Fetch_Site="cross-site")[0] == 403, "another site"
    for path in (
        "/api/v1/namespaces/shop/services/web:80/proxy/",
        "/api/v1/namespaces/shop/services/web:80/%70roxy/",
        "/api/v1/nodes/x/proxy/metrics",
    ):
        assert page.request(path, Authorization=token)[0] == 403, "a pod's page below the page's own address: " + path
    for path in ("/nothing", "/page/nothing"):
        assert page.request(path, Authorization=token)[0] in (400, 404), path
    # The headers prevent a browser from rendering any response as a page.
    _, headers, _ = page.request(nodes, Authorization=token)
    assert headers["X-Content-Type-Options"] == "nosniff" and "sandbox" in headers["Content-Security-Policy"], str(headers)

    def call(name, /, **params):
        status, _, text = page.request("/page/" + name, "POST", json.dumps(params), Authorization=token)
        return status, json.loads(text)

    web = {"namespace": "shop", "name": "web", "service": True, "port": 80}
    assert page.request("/page/forward", "POST", json.dumps(web))[0] == 401, "a forward without a token"
    for wrong, status in (({"port": 70000}, 400), ({"name": ""}, 400), ({"name": "absent"}, 404)):
        assert call("forward", **web | wrong)[0] == status, str(wrong)
    address = call("forward", **web)[1][0]["address"]
    assert not address.startswith("127.0.0."), f"a workload shares its host with the dashboard: {address}"
    for user, allowed in ((0, True), (12345, False)):
        output = subprocess.run(["curl", "-s", "-m", "10", address], capture_output=True, text=True, user=user).stdout
        assert output.startswith("web-") == allowed, f"user {user} got {output!r} from the forward"
    assert page.request(nodes, Authorization=token, Origin="http://" + address)[0] == 403, "a forwarded page with the token"
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=10) as idle:
        idle.sendall(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
        idle.recv(1)
        assert call("forward", **web, stop=True)[1] == [], "the forward is still open"
        while idle.recv(1000):  # ends with the forward
            pass
    assert call("forward", **web)[0] == 200, "skiff open must also end well with an open forward"
    assert call("clusters")[1] == [] and call("switch", context="skiff")[0] == 404, "a switch to a cluster that is not local"

    refused = cluster.skiff_command("open", "--address", "0.0.0.0", "--kubeconfig", str(cluster.kubeconfig), ok=False)
    assert refused.returncode == 1 and "must be a loopback address" in refused.stderr, refused.stderr


def browser_link_is_for_its_user(cluster):
    """Every user can read the arguments of xdg-open."""

    def log_in(key, uid):
        os.seteuid(uid)
        try:
            return page.request("/page/session", "POST", json.dumps({"key": key}))[0]
        finally:
            os.seteuid(0)

    with tempfile.TemporaryDirectory() as directory:
        opener, link = pathlib.Path(directory, "xdg-open"), pathlib.Path(directory, "link")
        opener.write_text(f'#!/bin/sh\necho "$1" > {link}\n')
        opener.chmod(0o755)
        link.touch()
        with unittest.mock.patch.dict(os.environ, DISPLAY=":0", PATH=f"{directory}:{os.environ['PATH']}"):
            page = Open(cluster, browser=True)
        try:
            key = wait_for("xdg-open", link.read_text).strip().partition("#key=")[2]
            assert log_in(key, 65534) == 401, "another user logged in with the browser's link"
            assert log_in(key, 0) == 200, "the browser's link"
            assert log_in(page.key, 65534) == 200, "the printed link, as through another account's SSH tunnel"
        finally:
            page.end()


def undo_finds_later_crds(cluster, page):
    token = json.loads(page.request("/page/session", "POST", json.dumps({"key": page.key}))[2])["token"]

    def undo(created):
        body = {"namespace": "later", "revision": int(created["metadata"]["resourceVersion"]), "dryRun": True}
        status, _, text = page.request("/page/undo", "POST", json.dumps(body), Authorization="Bearer " + token)
        assert status == 200, text
        return json.loads(text)["text"]

    undo(cluster.json("create", "namespace", "later"))
    cluster.kubectl("apply", "-f", "-", stdin=APPS.split("---")[-1].replace("boat", "widget").replace("Boat", "Widget"))
    widget = "apiVersion: harbor.example/v1\nkind: Widget\nmetadata: {name: sample, namespace: later}"
    created = wait_for("the CRD", lambda: cluster.kubectl("create", "-f", "-", "-ojson", stdin=widget, ok=False).stdout)
    cluster.kubectl("delete", "-f", "-", stdin=widget)
    assert "sample" in undo(json.loads(created)), "the undo omits the custom resource"


def browse(link, *only):
    with tempfile.TemporaryDirectory(prefix="skiff-e2e-browser-") as profile:
        environment = dict(os.environ, HOME=profile)
        done = subprocess.run(
            ["node", str(FLOWS), str(WEB), CHROMIUM, profile, link, *only],
            env=environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=500,
        )
    print(done.stdout, flush=True)
    assert done.returncode == 0, "a flow failed"


def flows(cluster, page):
    browse(page.link)
    replicas = cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"]
    assert replicas == 2, f"the undo brought back {replicas} replicas"
    assert cluster.json("-n", "shop", "get", "configmap", "settings")["data"]["colour"] == "red", "the namespace was not brought back"
    left = [m["metadata"]["name"] for m in cluster.json("-n", "details", "get", "configmaps")["items"]]
    assert left == ["batch-b", "batch-kept", "kube-root-ca.crt", "other"], f"other rows were deleted: {left}"
    deployments = cluster.json("-n", "details", "get", "deployments")["items"]
    restarted = [d["metadata"]["name"] for d in deployments if "annotations" in d["spec"]["template"]["metadata"]]
    assert restarted == ["first", "third"], f"other rows were restarted: {restarted}"


def restricted_user(cluster):
    done = cluster.skiff_command(
        "user", "add", "jane", "--role", "view", "--namespace", "shop", "--data-dir", str(cluster.data)
    )
    kubeconfig = cluster.data / "jane"
    kubeconfig.write_text(done.stdout)
    page = Open(cluster, "--kubeconfig", str(kubeconfig))
    try:
        browse(page.link, "reader")
    finally:
        page.end()


def install_chart(cluster):
    """Two revisions by the real Helm, and a record that it did not write."""
    with tempfile.TemporaryDirectory() as home:
        chart = pathlib.Path(home, "chart")
        (chart / "templates").mkdir(parents=True)
        (chart / "Chart.yaml").write_text("{apiVersion: v2, name: banner, version: 1.2.3, appVersion: v9}")
        (chart / "values.yaml").write_text("text: hello\nfont: {size: 12}\n")
        (chart / "templates/map.yaml").write_text(
            "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: banner-text\ndata:\n  text: {{ .Values.text }}\n"
        )
        for text in ("first", "second"):
            subprocess.run(
                [
                    harness.tools_dir() / "helm",
                    "upgrade",
                    "--install",
                    "promo",
                    chart,
                    "-n",
                    "shop",
                    "--set",
                    f"text={text}",
                ],
                check=True,
                env={"HOME": home, "KUBECONFIG": str(cluster.kubeconfig)},
                stdout=subprocess.DEVNULL,
            )
    cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "helm.sh/release.v1",
            "stringData": {"release": "nonsense"},
            "metadata": {
                "name": "damaged",
                "namespace": "shop",
                "labels": {"owner": "helm", "name": "damaged", "version": "1", "status": "failed"},
            },
        }
    )


def local_clusters():
    user = LocalCluster()
    try:
        for args in ("up idle", "stop idle", "up one", "up two --nodes 2"):
            user.up(*args.split())
        with socket.create_server(("127.0.0.1", 31000)):
            user.kubectl("create", "deployment", "web", "--image=skiff/demo")
            user.kubectl("create", "service", "nodeport", "web", "--tcp=80:8080", "--node-port=31000")
            user.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
            page = Open(user, env=user.env)
            try:
                browse(page.link, "local")
            finally:
                page.end()
    finally:
        user.remove()


def main():
    cluster = Cluster()
    try:
        unit_tests()
        cluster.start()
        os.environ["SKIFF_SERVER_PID"] = str(cluster.process.pid)
        cluster.import_busybox()
        cluster.kubectl("apply", "-f", "-", stdin=APPS)
        wait_for(
            "the custom resource", lambda: cluster.kubectl("apply", "-f", "-", stdin=BOAT, ok=False).returncode == 0
        )
        cluster.kubectl("-n", "shop", "rollout", "status", "deployment/web", "--timeout=60s")
        cluster.kubectl("apply", "-f", "-", stdin=DETAILS)
        for name in "batch-a", "batch-b", "batch-c", "batch-kept", "other":
            cluster.kubectl("-n", "details", "create", "configmap", name)
        for name in "first", "second", "third":
            cluster.kubectl("-n", "details", "create", "deployment", name, "--image=skiff/demo", "--replicas=0")
        for args in ("create namespace gone", "create configmap kept -n gone", "delete namespace gone"):
            cluster.kubectl(*args.split())
        install_chart(cluster)
        for part in (hostile, flows, undo_finds_later_crds):
            page = Open(cluster)
            try:
                part(cluster, page)
            finally:
                page.end()
        restricted_user(cluster)
        browser_link_is_for_its_user(cluster)
    finally:
        cluster.remove()
    local_clusters()
    print("page: ok")


if __name__ == "__main__":
    sys.exit(main())
