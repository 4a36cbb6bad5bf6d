"""/flagz and /statusz of the API server and the kubelet. route_matrix tests who may read them."""
import base64
import datetime
import json

import pytest

from common import KUBERNETES, metric_value, wait_for
from nodes import Server

SECRETS = {
    "token": "admits-servers-0123456789",
    "agent token": "admits-agents-0123456789",
    "key": base64.b64encode(b"k" * 32).decode(),
    "password": "hunter2",
}
KUBELET = "/api/v1/nodes/one/proxy"


@pytest.fixture(scope="module")
def server():
    server = Server("--disable", "network,proxy,dns,ingress", name="one")
    server.flags += ["--token-file", server.write("token", SECRETS["token"]), "--agent-token", SECRETS["agent token"]]
    server.flags += ["--encryption-keys-command", "echo " + SECRETS["key"]]
    server.start("--s3-endpoint", f"https://ali:{SECRETS['password']}@127.0.0.1:9")
    wait_for("the kubelet", lambda: server.api.request("GET", KUBELET + "/healthz").text == "ok")
    return server


def accept(kind, media="application/json", version="v1beta1"):
    return {"Accept": f"{media};g=config.k8s.io;v={version};as={kind}"}


def test_flags_have_their_values(api):
    page = api.expect(200, "GET", "/flagz", headers=accept("Flagz"))
    assert (page["kind"], page["apiVersion"]) == ("Flagz", "config.k8s.io/v1beta1")
    assert page["metadata"]["name"] == "apiserver"
    for name, value in {
        "node-name": "one",
        "https-port": "6443",
        "cluster-init": "false",
        "disable": "network,proxy,dns,ingress",
    }.items():
        assert page["flags"][name] == value
        assert f"\n{name}: {value}\n" in api.text("/flagz")
    flags = api.expect(200, "GET", KUBELET + "/flagz", headers=accept("Flagz"))["flags"]
    assert flags["kubelet-port"] == "10250" and "datastore" not in flags


def test_flags_show_no_credentials(api):
    for path in "/flagz", KUBELET + "/flagz":
        page = api.expect(200, "GET", path, headers=accept("Flagz"))
        assert page["flags"]["token"] == "(redacted)"
        for name, secret in SECRETS.items():
            assert secret not in json.dumps(page) + api.text(path), f"{path} shows the {name}"


def test_status_describes_the_process(api):
    started = metric_value(api.text("/metrics"), "process_start_time_seconds")
    for prefix, name in ("", "apiserver"), (KUBELET, "kubelet"):
        page = api.expect(200, "GET", prefix + "/statusz", headers=accept("Statusz"))
        assert page["metadata"]["name"] == name and page["binaryVersion"].startswith(KUBERNETES + ".")
        assert datetime.datetime.fromisoformat(page["startTime"]).timestamp() == int(started)
        assert "/healthz" in page["paths"] and "uptimeSeconds: " in api.text(prefix + "/statusz")
        for path in page["paths"]:
            api.expect(200, "GET", prefix + path)


def test_formats_are_negotiated(server, api):
    assert b"kind: Statusz" in api.expect(200, "GET", "/statusz", headers=accept("Statusz", "application/yaml"))
    page = api.expect(200, "GET", "/statusz", headers=accept("Statusz", version="v1alpha1"))
    assert page["apiVersion"] == "config.k8s.io/v1alpha1"
    assert server.kubectl("get", "--raw", "/flagz").stdout == api.text("/flagz")
    for headers in {"Accept": "application/json"}, accept("Statusz"), accept("Flagz", version="v2"):
        api.expect(406, "GET", "/flagz", headers=headers)
    api.expect(405, "POST", "/flagz", {})
    api.expect(404, "GET", "/flagzx")
