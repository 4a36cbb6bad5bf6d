"""An idle cluster writes nothing but Leases, in every mode. envtest_go checks the same for `skiff envtest`."""
import json
import subprocess
import time

import harness
from harness import check, wait_for
from multinode import TestCluster

harness.fetch_kubectl()
harness.enter_namespace()
testbed = TestCluster(agents="c")
a, b, c = (testbed.servers[n] for n in "abc")
NO_NODE = ["--disable", "kubelet,network,proxy"]
QUIET_SECONDS = 2


def items(kinds):
    return json.loads(a.kubectl("get", kinds, "-A", "-o", "json").stdout)["items"]


def becomes_idle():
    kinds = a.kubectl("api-resources", "--verbs=watch", "-o", "name").stdout.split()
    kinds.remove("leases.coordination.k8s.io")
    changed = []

    def revision():
        return int(json.loads(a.get("/api/v1/configmaps")[1])["metadata"]["resourceVersion"])

    for _ in range(10):
        before = revision()
        time.sleep(QUIET_SECONDS)
        writes = revision() - before
        changed = [
            (o["kind"], o["metadata"]["name"])
            for o in items(",".join(kinds))
            if int(o["metadata"]["resourceVersion"]) > before
        ]
        # The count also catches objects that are created and deleted, and Leases that are renewed in a loop.
        if not changed and writes <= len(items("leases")):
            break
    else:
        assert False, f"{writes} writes in {QUIET_SECONDS} s; changed: {changed}"


def with_an_agent_and_simulated_nodes():
    a.start("--sim-nodes", "2")
    c.begin("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip())
    wait_for("four nodes", lambda: len(items("nodes")) == 4)
    becomes_idle()
    c.stop()
    a.stop()


def with_raft():
    a.wipe()
    a.start("--cluster-init", *NO_NODE)
    b.start("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create").stdout.strip(), *NO_NODE)
    becomes_idle()
    b.kill()
    a.kill()


def with_etcd():
    a.wipe()
    url = "http://10.77.0.254:2379"
    etcd = subprocess.Popen(
        ["etcd", "--data-dir", testbed.directory / "etcd", "--listen-client-urls", url, "--advertise-client-urls", url],
        stderr=subprocess.DEVNULL,
    )
    try:
        wait_for(
            "etcd",
            lambda: subprocess.run(["curl", "-sf", "--noproxy", "*", url + "/health"], capture_output=True).returncode
            == 0,
        )
        a.start("--datastore", url, *NO_NODE)
        becomes_idle()
        a.stop()
    finally:
        etcd.kill()
        etcd.wait()


raise SystemExit(harness.run_steps("idle", [with_an_agent_and_simulated_nodes, with_raft, with_etcd], testbed))
