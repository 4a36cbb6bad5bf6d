"""Kills shims, containers and the server in several pod states. The pod must reach the state in its
spec and leak nothing: mounts, cgroups, namespaces, links and directories are counted before and
after each test."""
import ctypes
import os
import signal
import threading

import pytest

from common import sh, text_of, wait_equal, wait_for
from manifests import busybox_pod
from node_state import children_of, traces_of_pods
from pods import container, container_id, container_status, mounted, start_pods, wait_restarted


def pod(name, policy="Always", container=None, **spec):
    return busybox_pod(
        name,
        container={"volumeMounts": [mounted("/m", "m"), mounted("/d", "d")], **(container or {})},
        volumes=[{"name": "m", "emptyDir": {"medium": "Memory"}}, {"name": "d", "emptyDir": {}}],
        restartPolicy=policy,
        terminationGracePeriodSeconds=1,
        **spec,
    )


def processes_of(server, pod):
    """Returns the shim and the process of the pod's container, or None."""
    for shim in server.shims():
        for child in children_of(shim):
            if container_id(pod) in text_of(f"/proc/{child}/cgroup"):
                return shim, child


def delete_all_pods(api):
    api.expect(200, "DELETE", api.path("pod"))
    api.wait_list("pod", lambda pods: not pods)


@pytest.fixture(scope="module")
def baseline(server):
    """The first pod creates the persistent host resources: the bridge and the directories."""
    server.api.create(pod("first", "Never", {"command": ["true"]}))
    server.api.wait_phase("first", "Succeeded")
    server.api.delete("pod", "first")
    wait_for(
        "the first pod's end", lambda: not any(n for kind, n in traces_of_pods(server).items() if kind != "mounts")
    )
    return traces_of_pods(server)


@pytest.fixture(autouse=True)
def nothing_is_left(server, api, baseline):
    yield
    delete_all_pods(api)
    wait_equal(lambda: traces_of_pods(server), baseline, seconds=30)


def test_killed_container_fails_a_pod_that_never_restarts(server, api):
    os.kill(processes_of(server, start_pods(api, pod("never", "Never")))[1], signal.SIGKILL)
    assert container_status(api.wait_phase("never", "Failed"))["state"]["terminated"]["exitCode"] == 137


@pytest.mark.parametrize("policy", ["Always", pytest.param("OnFailure", marks=pytest.mark.full)])
def test_pod_restarts_after_its_container_and_then_its_shim_are_killed(server, api, policy):
    os.kill(processes_of(server, start_pods(api, pod("box", policy)))[1], signal.SIGKILL)
    wait_restarted(api, "box")
    shim, child = processes_of(server, api.get("pod", "box"))
    os.kill(shim, signal.SIGKILL)
    wait_restarted(api, "box", 2)
    assert processes_of(server, api.get("pod", "box"))[0] != shim
    assert "skiff" not in text_of(f"/proc/{child}/cgroup"), "a process outlived its shim"


def test_server_is_killed_while_pods_come_and_go(server, api):
    start_pods(api, pod("earlier"))
    api.create(*(pod(f"p{i}", initContainers=[container("init", "sleep 0.3")]) for i in range(4)))
    wait_for("one has begun", lambda: len(server.shims()) > 1)
    server.kill()
    server.start()
    first, *_ = [api.wait_ready(f"p{i}") for i in range(4)]
    os.kill(processes_of(server, first)[1], signal.SIGKILL)
    api.delete("pod", "p1", wait=False)
    server.kill()
    assert any(map(children_of, server.shims())), "pods do not run without a server"
    server.start()
    api.wait(
        "pod", "p0", lambda pod: container_status(pod)["state"]["running"] and container_id(pod) != container_id(first)
    )
    api.wait_gone("pod", "p1")


def test_server_starts_while_a_child_of_the_killed_one_has_its_sockets(server, api):
    """As between fork and exec, only for longer: its descriptors are copied, and closed while its successor starts."""
    start_pods(api, pod("running"))
    pidfd_open, pidfd_getfd = 434, 438
    process = ctypes.CDLL(None).syscall(pidfd_open, server.process.pid, 0)
    descriptors = sorted(map(int, os.listdir(f"/proc/{server.process.pid}/fd")))
    copies = [ctypes.CDLL(None).syscall(pidfd_getfd, process, fd, 0) for fd in descriptors]
    assert max(copies) > 0
    server.kill()
    threading.Timer(0.5, lambda: [os.close(fd) for fd in reversed(copies) if fd >= 0]).start()
    server.start()


@pytest.mark.full
def test_many_pods_come_and_go(api):
    """Set SKIFF_PODS=1000 for more."""
    demo = {"image": "skiff/demo", "command": ["/skiff", "version"]}
    for batch in range(int(os.environ.get("SKIFF_PODS", "100")) // 25):
        api.create(*(pod(f"many-{batch}-{i}", "Never", demo) for i in range(25)))
        api.wait_list("pod", lambda pods: all(pod["status"]["phase"] == "Succeeded" for pod in pods))
        delete_all_pods(api)


@pytest.mark.full
def test_node_follows_the_address_of_the_machine_and_keeps_its_pods(server, api):
    processes = processes_of(server, start_pods(api, pod("stays")))
    assert all(traces_of_pods(server).values())
    sh("ip link add lan type veth peer name cable && ip link set cable up && ip link set lan up")

    def addresses(endpoints):
        return [one["ip"] for subset in endpoints["subsets"] for one in subset["addresses"]]

    for address in "10.88.0.5", "10.88.0.6":
        sh(f"ip addr flush dev lan && ip addr add {address}/24 dev lan")
        api.wait("node", "node", lambda node: node["status"]["addresses"][0]["address"] == address)
        server.api.wait("endpoints", "kubernetes", lambda endpoints: addresses(endpoints) == [address])
    after = api.get("pod", "stays")
    assert processes_of(server, after) == processes
    assert "running" in container_status(after)["state"] and container_status(after)["restartCount"] == 0
    assert server.running
