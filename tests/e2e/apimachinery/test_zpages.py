"""/flagz and /statusz of the API server and the kubelet. route_matrix tests who may read them."""
import base64
import datetime
import json
import sys

from harness import KUBERNETES, check, enter_namespace, fetch_kubectl, metric_value, run_steps, wait_for
from rest import RestCluster

SECRETS = {
    "token": "admits-servers-0123456789",
    "agent token": "admits-agents-0123456789",
    "key": base64.b64encode(b"k" * 32).decode(),
    "password": "hunter2",
}
KUBELET = "/api/v1/nodes/one/proxy"

fetch_kubectl()
enter_namespace()
cluster = RestCluster()
(cluster.data / "token").write_text(SECRETS["token"])
cluster.flags = [
    "--disable",
    "network,proxy,dns,ingress",
    "--token-auth-file",
    str(cluster.data / "tokens.csv"),
    "--node-name",
    "one",
    "--token-file",
    str(cluster.data / "token"),
    "--agent-token",
    SECRETS["agent token"],
    "--encryption-keys-command",
    "echo " + SECRETS["key"],
    "--s3-endpoint",
    f"https://ali:{SECRETS['password']}@127.0.0.1:9",
]


def accept(kind, media="application/json", version="v1beta1"):
    return {"Accept": f"{media};g=config.k8s.io;v={version};as={kind}"}


def text(path, headers=None):
    body = cluster.expect(200, "GET", path, headers=headers)
    return body if isinstance(body, str) else body.decode()


def start():
    cluster.start()
    wait_for("the kubelet", lambda: cluster.kubectl("get", "--raw", KUBELET + "/healthz", ok=False).stdout == "ok")


def flags_have_their_values():
    page = cluster.expect(200, "GET", "/flagz", headers=accept("Flagz"))
    assert ((page["kind"], page["apiVersion"], page["metadata"]["name"])
        == ("Flagz", "config.k8s.io/v1beta1", "kube-apiserver")), str(page)
    for name, value in {
        "node-name": "one",
        "https-port": "6443",
        "cluster-init": "false",
        "disable": "network,proxy,dns,ingress",
    }.items():
        assert page["flags"][name] == value, f"{name}: {page['flags'][name]}"
        assert f"\n{name}: {value}\n" in text("/flagz"), f"the text lacks {name}"
    flags = cluster.expect(200, "GET", KUBELET + "/flagz", headers=accept("Flagz"))["flags"]
    assert flags["kubelet-port"] == "10250" and "datastore" not in flags, str(flags)


def flags_show_no_credentials():
    for path in "/flagz", KUBELET + "/flagz":
        page = cluster.expect(200, "GET", path, headers=accept("Flagz"))
        assert page["flags"]["token"] == "(redacted)", str(page)
        for name, secret in SECRETS.items():
            assert secret not in json.dumps(page) + text(path), f"{path} shows the {name}"


def status_describes_the_process():
    started = metric_value(text("/metrics"), "process_start_time_seconds")
    for prefix, name in ("", "kube-apiserver"), (KUBELET, "kubelet"):
        page = cluster.expect(200, "GET", prefix + "/statusz", headers=accept("Statusz"))
        assert page["metadata"]["name"] == name and page["binaryVersion"].startswith(KUBERNETES + "."), str(page)
        assert datetime.datetime.fromisoformat(page["startTime"]).timestamp() == int(started), f"{page}: {started}"
        assert "/healthz" in page["paths"] and "uptimeSeconds: " in text(prefix + "/statusz"), str(page)
        for path in page["paths"]:
            cluster.expect(200, "GET", prefix + path)


def formats_are_negotiated():
    assert "kind: Statusz" in text("/statusz", accept("Statusz", "application/yaml")), "no YAML"
    assert (cluster.expect(200, "GET", "/statusz", headers=accept("Statusz", version="v1alpha1"))["apiVersion"]
        == "config.k8s.io/v1alpha1"), "v1alpha1"
    assert cluster.kubectl("get", "--raw", "/flagz").stdout == text("/flagz"), "kubectl gets no text"
    for headers in {"Accept": "application/json"}, accept("Statusz"), accept("Flagz", version="v2"):
        cluster.expect(406, "GET", "/flagz", headers=headers)
    cluster.expect(405, "POST", "/flagz", {})
    cluster.expect(404, "GET", "/flagzx")


sys.exit(
    run_steps(
        "zpages",
        [
            start,
            flags_have_their_values,
            flags_show_no_credentials,
            status_describes_the_process,
            formats_are_negotiated,
        ],
        cluster,
    )
)
