"""Probes and HTTP hooks against a real server, and the end of a pod that exceeds its own limit."""
import contextlib
import http.server
import threading

import pytest

from common import wait_for
from manifests import busybox_pod
from pods import container_status, events_of, pod_with, start_pods, wait_container, wait_evicted

PORT = 18080


class Handler(http.server.BaseHTTPRequestHandler):
    """Answers /STATUS/LOCATION with a long page."""

    def handle(self):
        # The base class would wait for the end of a line in a TLS handshake.
        if self.rfile.peek(1).startswith(b"\x16"):
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self):
        self.server.requests[self.path] = self.headers
        self.send_response(int(self.path[1:4]))
        self.send_header("Location", self.path[4:])
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(b"x" * 20_000)


def get(path, **more):
    return {"httpGet": {"host": "127.0.0.1", "port": PORT, "path": path, **more}}


PASSING = {
    "space": get("/200/a b"),
    "no-redirect": get("/300/500"),
    "host-name": {"tcpSocket": {"host": "localhost", "port": PORT}},
}
FAILING = {"long-error": get("/500"), "redirect": get("/302/500"), "redirects": get("/302" * 10 + "/200")}
UNKNOWN = {"no-program": {"exec": {"command": ["/absent"]}}, "no-port": get("/200", port="absent")}
HOOKS = {"redirected": get("/302/200/redirected"), "plain": get("/200/plain", scheme="HTTPS")}


@pytest.fixture(autouse=True)
def requests():
    """The headers that the HTTP server has received, by path."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Handler) as server:
        server.requests = {}
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server.requests
        server.shutdown()


def probed(action, kind="readinessProbe"):
    return busybox_pod(
        "pod", container={kind: {**action, "periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 1}}
    )


@pytest.mark.parametrize("name", FAILING)
def test_probe_fails(api, name):
    api.create(probed(FAILING[name]))
    api.wait_event("pod", text="Readiness probe failed")
    assert not wait_container(api, "pod", lambda status: status["state"]["running"])["ready"]


@pytest.mark.parametrize("name", PASSING)
def test_probe_passes(api, name):
    start_pods(api, probed(PASSING[name]))


def test_probe_sends_its_headers(api, requests):
    own = [{"name": "X-A", "value": "1"}, {"name": "X-A", "value": "2"}, {"name": "Accept", "value": ""}]
    start_pods(api, probed(get("/200/headers", httpHeaders=own)))
    headers = requests["/200/headers"]
    assert headers.get_all("X-A") == ["1", "2"] and "Accept" not in headers
    assert headers["Connection"] == "close" and headers["User-Agent"].startswith("kube-probe/1.")


@pytest.mark.parametrize("name", UNKNOWN)
def test_probe_that_cannot_run_kills_nothing(api, name):
    api.create(probed(UNKNOWN[name], "livenessProbe"))
    api.wait_list("event", lambda events: sum(e["count"] for e in events if "unknown state" in e["message"]) > 1)
    assert "failed liveness probe" not in events_of(api, "pod")
    assert container_status(api.get("pod", "pod"))["restartCount"] == 0


def test_hung_container_restarts_although_it_exits_with_0(api):
    probe = {"livenessProbe": {"tcpSocket": {"port": 1}, "periodSeconds": 1}}
    api.create(busybox_pod("hung", "trap 'exit 0' TERM; sleep 1000 & wait", probe, restartPolicy="OnFailure"))
    wait_container(api, "hung", lambda status: status["restartCount"] > 0)


@pytest.mark.parametrize("name", HOOKS)
def test_hooks_follow_redirects_and_fall_back_to_http(api, requests, name):
    api.create(busybox_pod("pod", container={"lifecycle": {"postStart": HOOKS[name]}}))
    assert wait_for("the hook", lambda: requests[f"/200/{name}"])["User-Agent"].startswith("kube-lifecycle/1.")


def test_eviction_for_an_own_limit_is_no_disruption(api):
    api.create(pod_with("overfull", {"emptyDir": {"sizeLimit": "1Mi"}}, "seq 500000 >/v/file; sleep 1000"))
    assert "DisruptionTarget" not in str(wait_evicted(api, "overfull")["status"])
