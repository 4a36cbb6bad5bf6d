"""A server whose registry fails: the advice fits the cause, and its pods survive a reboot."""
import http.client
import http.server
import ssl
import subprocess
import sys
import threading

import harness
from harness import Cluster, Registry, busybox_pod, check, wait_for
from x509 import openssl

harness.fetch_kubectl()
harness.enter_namespace()
# A registry on a loopback address would be tried without TLS. A later change would restart the server.
subprocess.run("ip addr add 192.0.2.1/32 dev lo".split(), check=True)
cluster = Cluster()
IMAGE = "127.0.0.1:5000/app"


class Refusal(http.server.BaseHTTPRequestHandler):
    """Answers /v2/STATUS/... with that status."""

    def do_GET(self):
        status = self.path.split("/")[2]
        self.send_response(int(status or 200))
        self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_HEAD = do_GET

    def log_message(self, *arguments):
        pass


def serve_refusals(address, tls=False):
    server = http.server.ThreadingHTTPServer(address, Refusal)
    if tls:
        pem = cluster.data / "unknown-ca.pem"
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", pem]
        openssl("req", "-x509", *key, "-subj", "/CN=registry", "-out", f"{pem}.crt")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{pem}.crt", pem)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def container_status():
    return cluster.json("get", "pod", "app")["status"]["containerStatuses"][0]


def a_pod_runs_from_the_registry():
    cluster.start(60)
    registry = Registry(cluster.data)
    try:
        registry.push("app", "latest", ["true"])
        wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)
        cluster.apply(busybox_pod("app", "echo started; sleep 1000", {"image": IMAGE}))
        cluster.kubectl("wait", "--for=condition=Ready", "pod/app", "--timeout=90s")
    finally:
        registry.process.kill()
        registry.process.wait()


def logs_are_found_from_the_first_request_after_a_restart():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(cluster.data / "pki/admin.crt", cluster.data / "pki/admin.key")

    def request_log():
        try:
            connection = http.client.HTTPSConnection("127.0.0.1", 10250, context=context, timeout=60)
            connection.request("GET", "/containerLogs/default/app/box")
            return connection.getresponse().status
        except OSError:
            return None

    for _ in range(3):
        cluster.stop()
        starting = threading.Thread(target=cluster.start, args=(60,))
        starting.start()
        first = wait_for("the kubelet", request_log, 60, 0.001)
        starting.join()
        assert first == 200, f"status {first}"


def the_pod_restarts_after_a_reboot_without_its_registry():
    image_id = container_status()["imageID"]
    assert "/app@sha256:" in image_id
    cluster.kill()
    harness.end_pods(cluster.state)
    harness.remove_files(cluster.state, cluster.state)
    cluster.start(60)
    wait_for("the restart", lambda: (status := container_status())["restartCount"] == 1 and status["ready"], 60)


def the_advice_fits_the_cause():
    serve_refusals(("127.0.0.1", 5001))
    serve_refusals(("192.0.2.1", 5002), tls=True)
    cases = {
        "present": ({"image": IMAGE}, "imagePullPolicy: IfNotPresent"),
        "unknown-ca": ({"image": "192.0.2.1:5002/200"}, "the registry's CA"),
        "private": ({"image": "127.0.0.1:5001/401"}, "add credentials"),
        "misspelled": ({"image": "127.0.0.1:5001/404"}, "correct the image name or"),
        "throttled": ({"image": "127.0.0.1:5001/429"}, "use a mirror"),
        "down": ({"image": "127.0.0.1:1/app"}, "DNS and proxy"),
        "never": ({"image": "absent", "imagePullPolicy": "Never"}, "from Never"),
    }
    cluster.apply(*(busybox_pod(name, container=container) for name, (container, _) in cases.items()))

    def advice():
        lines = cluster.skiff_command("status", "--data-dir", str(cluster.data)).stdout.splitlines()
        found = {n: after for n in cases for line, after in zip(lines, lines[1:]) if f"/{n} failed to pull" in line}
        return len(found) == len(cases) and found

    for name, text in wait_for("a warning for each pod", advice, 60, 0.5).items():
        assert cases[name][1] in text, f"{name}: {text}"


STEPS = [
    a_pod_runs_from_the_registry,
    logs_are_found_from_the_first_request_after_a_restart,
    the_pod_restarts_after_a_reboot_without_its_registry,
    the_advice_fits_the_cause,
]
sys.exit(harness.run_steps("registry_failures", STEPS, cluster))
