"""configs/examples/shop.yaml on three machines: DNS discovery works, NetworkPolicies are enforced,
and the Ingress keeps serving when any worker is removed."""
import http.client
import json
import shutil
import ssl
import subprocess
import threading
import time

import harness
from harness import check, wait_for
from multinode import TestCluster

if not shutil.which("openssl"):
    harness.skip("needs openssl, to make certificates")
harness.fetch_kubectl()
harness.enter_namespace()

SHOP = harness.ROOT / "configs" / "examples" / "shop.yaml"
HOST = "shop.example"

testbed = TestCluster(agents="bc")
a, b, c = (testbed.servers[n] for n in "abc")


def objects(kind, *more):
    return json.loads(a.kubectl("get", kind, "-o", "json", *more).stdout)["items"]


def is_ready(o):
    return any(k["type"] == "Ready" and k["status"] == "True" for k in o["status"].get("conditions", []))


def nodes_of(app):
    return [
        p["spec"]["nodeName"]
        for p in objects("pods", "-n", "shop", "-l", f"app={app}")
        if is_ready(p) and "deletionTimestamp" not in p["metadata"]
    ]


def visit(server, timeout=20):
    tls = ssl._create_unverified_context()  # the example's certificate is self-signed
    connection = http.client.HTTPSConnection(server.ip, 443, timeout=timeout, context=tls)
    try:
        connection.request("GET", "/", headers={"Host": HOST})
        return connection.getresponse().status
    finally:
        connection.close()


class TrafficGenerator:
    """Sends requests to one node in a loop, each on a new connection, and records failures."""

    def __init__(self, server):
        self.server, self.requests, self.failed, self.stopped = server, 0, [], False
        self.threads = [threading.Thread(daemon=True, target=self.run) for _ in range(4)]
        for thread in self.threads:
            thread.start()

    def run(self):
        while not self.stopped:
            try:
                code = visit(self.server)
            except (OSError, http.client.HTTPException) as problem:
                code = repr(problem)
            self.requests += 1
            if code != 200:
                self.failed.append(code)
            time.sleep(0.02)

    def stop(self):
        self.stopped = True
        for thread in self.threads:
            thread.join()
        assert self.requests > 10, f"only {self.requests} requests"
        assert not self.failed, f"{len(self.failed)} of {self.requests} requests failed: {self.failed[:3]}"


def the_example_is_served():
    a.start()
    token = testbed.command("token", "create", "--agent").stdout.strip()
    for agent in (b, c):
        agent.begin("--server", f"https://{a.ip}:6443", "--token", token)
    wait_for("three nodes", lambda: sum(map(is_ready, objects("nodes"))) == 3, 40)
    a.kubectl("apply", "-f", "-", stdin=SHOP.read_text())
    files = testbed.directory
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-days",
            "2",
            "-subj",
            f"/CN={HOST}",
            "-keyout",
            str(files / "key"),
            "-out",
            str(files / "crt"),
        ],
        check=True,
        capture_output=True,
    )
    a.kubectl("-n", "shop", "create", "secret", "tls", "shop-tls", f"--cert={files}/crt", f"--key={files}/key")
    wait_for("a front end on every node", lambda: set(nodes_of("front")) == set("abc"), 60)
    wait_for("queue and database", lambda: len(nodes_of("queue")) == 2 and nodes_of("database"), 60)

    def open_everywhere():
        try:
            return all(visit(s) == 200 for s in testbed.servers.values())
        except OSError:
            return False

    wait_for("every node serves it", open_everywhere, 30)


def network_policies_are_enforced():
    def reaches(one, other):
        done = a.kubectl("-n", "shop", "exec", one, "--", "/skiff", "demo", "get", f"http://{other}/", ok=False)
        return done.returncode == 0 and other in done.stdout

    wait_for("the front end asks the queue", lambda: reaches("deploy/front", "queue"))
    wait_for("the queue asks the database", lambda: reaches("deploy/queue", "database"))
    assert not reaches("deploy/front", "database"), "the front end reaches the database"


def a_node_failure_loses_no_request():
    for worker in (b, c):
        traffic = TrafficGenerator(a)
        try:
            time.sleep(1)
            worker.cut(True)
            worker.kill()
            time.sleep(15)
        finally:
            traffic.stop()
        worker.cut(False)
        worker.begin("--server", f"https://{a.ip}:6443")
        wait_for("it is back", lambda: sum(map(is_ready, objects("nodes"))) == 3, 60)
        wait_for("all front ends", lambda: len(nodes_of("front")) == 3, 60)


STEPS = [the_example_is_served, network_policies_are_enforced, a_node_failure_loses_no_request]
raise SystemExit(harness.run_steps("shop", STEPS, testbed))
