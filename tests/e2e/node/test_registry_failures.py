"""A server whose registry fails: the advice fits the cause, and its pods survive a reboot."""
import http.server
import re
import ssl
import threading

import pytest

from api import Api, tls_context
from common import sh, wait_for
from images import Registry, layer_of
from manifests import busybox_pod
from node_state import reset_as_by_reboot
from nodes import Server
from pods import container_status, start_pods, wait_container
from x509 import key_pair, new_certificate

IMAGE = "127.0.0.1:5000/app"
ADVICE = {
    "present": ({"image": IMAGE}, "imagePullPolicy: IfNotPresent"),
    "unknown-ca": ({"image": "192.0.2.1:5002/200"}, "the registry's CA"),
    "private": ({"image": "127.0.0.1:5001/401"}, "add credentials"),
    "misspelled": ({"image": "127.0.0.1:5001/404"}, "correct the image name or"),
    "throttled": ({"image": "127.0.0.1:5001/429"}, "use a mirror"),
    "down": ({"image": "127.0.0.1:1/app"}, "DNS and proxy"),
    "never": ({"image": "absent", "imagePullPolicy": "Never"}, "from Never"),
}


class Refusal(http.server.BaseHTTPRequestHandler):
    """Answers /v2/STATUS/... with that status."""

    def do_GET(self):
        self.send_response(int(self.path.split("/")[2] or 200))
        self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_HEAD = do_GET


def serve_refusals(address, certificate=None):
    server = http.server.ThreadingHTTPServer(address, Refusal)
    if certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


@pytest.fixture(scope="module")
def server():
    """It runs the pod "app", whose registry has stopped."""
    # A registry on a loopback address would be tried without TLS. A later change would restart the server.
    sh("ip addr add 192.0.2.1/32 dev lo")
    server = Server().start()
    registry = Registry(server.files)
    registry.push("app", "latest", ["true"])
    server.api.wait("serviceaccount", "default")
    start_pods(server.api, busybox_pod("app", "echo started; sleep 1000", {"image": IMAGE}))
    registry.stop()
    return server


def test_logs_are_found_from_the_first_request_after_a_restart(server):
    kubelet = Api("https://127.0.0.1:10250", tls_context(**key_pair(server.data / "pki/admin")))
    for _ in range(3):
        server.stop()
        server.begin()
        first = wait_for(
            "the kubelet", lambda: kubelet.attempt("GET", "/containerLogs/default/app/box").status, pause=0.001
        )
        assert first == 200
        server.wait_until_ready()


def test_pod_restarts_after_a_reboot_without_its_registry(server):
    assert "/app@sha256:" in container_status(server.api.get("pod", "app"))["imageID"]
    server.kill()
    reset_as_by_reboot(server.state)
    server.start()
    wait_container(server.api, "app", lambda status: status["restartCount"] == 1 and status["ready"])


def test_an_imported_image_stands_in_and_is_kept_at_a_restart(server, api):
    name = server.load(layer_of(word=b"first"), name="127.0.0.1:1/imported:latest")
    script = "until [ -e /tmp/exit ]; do sleep 0.1; done"
    policies = {"always": "Always", "present": "IfNotPresent"}
    pods = [busybox_pod(pod, script, {"image": name, "imagePullPolicy": policies[pod]}) for pod in policies]
    start_pods(api, *pods)
    api.wait_event("always", "UsingLocalImage", "connection refused")
    server.load(layer_of(word=b"second"), name=name)
    for pod in policies:
        api.sh(pod, "echo > /tmp/exit", ok=False)
        wait_container(api, pod, lambda status: status["restartCount"] == 1 and status["ready"])
        assert api.sh(pod, "cat /word") == "first"


def test_advice_fits_the_cause(server, api, tmp_path):
    def advice():
        found = dict(re.findall(r"/(\S+) failed to pull.*\n(.*)", server.skiff("status").stdout))
        return {name: found[name] for name in ADVICE}

    serve_refusals(("127.0.0.1", 5001))
    serve_refusals(("192.0.2.1", 5002), new_certificate(tmp_path / "unknown", "/CN=registry"))
    api.create(*(busybox_pod(name, container=container) for name, (container, _) in ADVICE.items()))
    for name, text in wait_for("a warning for each pod", advice, pause=0.5).items():
        assert ADVICE[name][1] in text
