"""The seccompDefault setting, the handlers that a node lists, and what a timed-out probe leaves."""
import pytest

from common import wait_for
from manifests import BUSYBOX, busybox_pod
from node_state import process_with
from nodes import Server
from pods import PRIVILEGED, runtime_class, start_pods


@pytest.fixture(scope="module")
def server():
    server = Server(name="node")
    return server.start_node(*server.kubelet_config(seccompDefault=True, allowedUnsafeSysctls=["net.*"]))


def test_seccomp_applies_unless_the_pod_opts_out(server):
    script = "busybox awk '/^Seccomp:/ {print $2}' /proc/self/status"
    unconfined = {"securityContext": {"seccompProfile": {"type": "Unconfined"}}}
    assert server.run_script(BUSYBOX, script) == "2"
    assert server.run_script(BUSYBOX, script, spec=unconfined) == "0"
    assert server.run_script(BUSYBOX, script, securityContext=PRIVILEGED) == "0"


def test_only_the_listed_handler_runs(server, api):
    assert {one.get("name", "") for one in api.get("node", "node")["status"]["runtimeHandlers"]} - {""} == {"skiff"}
    api.create(runtime_class("skiff"), runtime_class("runc"), busybox_pod("runc", runtimeClassName="runc"))
    assert server.run_script(BUSYBOX, "echo started", spec={"runtimeClassName": "skiff"}) == "started"
    api.wait_event("runc", text="--container-runtime-endpoint")


def test_timed_out_probe_leaves_no_processes(api):
    """The first probe starts an orphan, a process in another session and a child, and hangs. The later ones succeed."""
    script = """test -e /tmp/hung && exit
        (/bin/sleep 1001 &); busybox setsid /bin/sleep 1001 & echo > /tmp/hung; /bin/sleep 1001; true"""
    probe = {"exec": {"command": ["sh", "-c", script]}, "periodSeconds": 1, "timeoutSeconds": 2}
    start_pods(api, busybox_pod("probed", container={"readinessProbe": probe}))
    wait_for("their end", lambda: not process_with("/bin/sleep", "1001"))


@pytest.mark.parametrize("name", ["net.core.somaxconn", "net.ipv4.neigh.eth0.gc_stale_time"])
def test_an_allowed_unsafe_sysctl_is_set(server, name):
    spec = {"securityContext": {"sysctls": [{"name": name, "value": "777"}]}}
    assert server.run_script(BUSYBOX, f"cat /proc/sys/{name.replace('.', '/')}", spec=spec) == "777"
