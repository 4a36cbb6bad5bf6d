"""Probes and HTTP hooks against a real server, and the end of a pod that exceeds its own limit."""
import contextlib
import http.server
import threading

import harness
from harness import busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = harness.Cluster()
PORT = 18080
requests = {}  # the headers, by path


class Handler(http.server.BaseHTTPRequestHandler):
    """Answers /STATUS/LOCATION with a long page."""

    def handle(self):
        # The base class would wait for the end of a line in a TLS handshake.
        if self.rfile.peek(1).startswith(b"\x16"):
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self):
        requests[self.path] = self.headers
        self.send_response(int(self.path[1:4]))
        self.send_header("Location", self.path[4:])
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(b"x" * 20_000)

    def log_message(self, *_):
        pass


def get(path, **more):
    return {"httpGet": {"host": "127.0.0.1", "port": PORT, "path": path, **more}}


HEADERS = [{"name": "X-A", "value": "1"}, {"name": "X-A", "value": "2"}, {"name": "Accept", "value": ""}]
PASSING = {
    "long-page": get("/200/headers", httpHeaders=HEADERS),
    "space": get("/200/a b"),
    "no-redirect": get("/300/500"),
    "host-name": {"tcpSocket": {"host": "localhost", "port": PORT}},
}
FAILING = {"long-error": get("/500"), "redirect": get("/302/500"), "redirects": get("/302" * 10 + "/200")}
UNKNOWN = {"no-program": {"exec": {"command": ["/absent"]}}, "no-port": get("/200", port="absent")}
HOOKS = {"redirected": get("/302/200/redirected"), "plain": get("/200/plain", scheme="HTTPS")}


def container(name, **fields):
    return {"name": name, "image": "local/busybox:1", "command": ["sleep", "1000"], **fields}


def probed(kind, actions):
    timing = {"periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 1}
    return [container(name, **{kind: {**action, **timing}}) for name, action in actions.items()]


def pod(name, containers):
    return {**busybox_pod(name), "spec": {"terminationGracePeriodSeconds": 0, "containers": containers}}


def statuses(name):
    return cluster.get_pod(name)["status"].get("containerStatuses", [])


def has_event(name, text):
    events = cluster.get_json("/api/v1/namespaces/default/events")["items"]
    return any(e["involvedObject"]["name"] == name and text in e["message"] for e in events)


def start():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.start()
    cluster.import_busybox()
    wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)
    cluster.apply(
        pod("passing", probed("readinessProbe", PASSING)),
        *(pod(c["name"], [c]) for c in probed("readinessProbe", FAILING) + probed("livenessProbe", UNKNOWN)),
        pod("hooks", [container(name, lifecycle={"postStart": hook}) for name, hook in HOOKS.items()]),
        busybox_pod(
            "hung",
            "trap 'exit 0' TERM; sleep 1000 & wait",
            {"livenessProbe": {"tcpSocket": {"port": 1}, "periodSeconds": 1}},
            restartPolicy="OnFailure",
        ),
        busybox_pod(
            "overfull",
            "seq 500000 >/v/file; sleep 1000",
            {"volumeMounts": [{"name": "v", "mountPath": "/v"}]},
            volumes=[{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}],
        ),
    )


def probes_fail():
    for name in FAILING:
        wait_for(f"the failure of {name}", lambda: has_event(name, "Readiness probe failed"))
        assert not statuses(name)[0]["ready"], f"{name} is ready"


def probes_pass():
    wait_for("readiness", lambda: {s["name"] for s in statuses("passing") if s["ready"]} == set(PASSING))
    headers = requests["/200/headers"]
    assert headers.get_all("X-A") == ["1", "2"] and "Accept" not in headers, str(headers)
    assert headers["Connection"] == "close" and headers["User-Agent"].startswith("kube-probe/1."), str(headers)


def probes_that_cannot_run_kill_nothing():
    for name in UNKNOWN:
        wait_for(f"the error of {name}", lambda: has_event(name, "unknown state"))
        assert not has_event(name, "failed liveness probe"), f"{name} was killed"


def a_hung_container_restarts_although_it_exits_with_0():
    wait_for("the restart", lambda: statuses("hung")[0]["restartCount"] > 0)


def hooks_follow_redirects_and_fall_back_to_http():
    for name in HOOKS:
        headers = wait_for(f"the hook {name}", lambda: requests.get(f"/200/{name}"))
        assert headers["User-Agent"].startswith("kube-lifecycle/1."), str(headers)


def an_own_limit_is_no_disruption():
    wait_for("the eviction", lambda: cluster.get_pod("overfull")["status"].get("reason") == "Evicted", 60)
    assert "DisruptionTarget" not in str(cluster.get_pod("overfull")["status"]), "the pod counts as disrupted"


STEPS = [
    start,
    probes_fail,
    probes_pass,
    probes_that_cannot_run_kill_nothing,
    a_hung_container_restarts_although_it_exits_with_0,
    hooks_follow_redirects_and_fall_back_to_http,
    an_own_limit_is_no_disruption,
]
raise SystemExit(harness.run_steps("probes_and_hooks", STEPS, cluster))
