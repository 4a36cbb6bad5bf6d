"""Kills shims, containers and the server in several pod states. The pod must reach the state in its
spec and leak nothing: mounts, cgroups, namespaces, links and directories are counted before and
after."""
import ctypes
import http.client
import json
import os
import pathlib
import signal
import ssl
import subprocess
import threading

import harness
from harness import Cluster, check, children_of, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
before = {}


def pod(name, command, policy="Always", **more):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"test": "faults"}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "restartPolicy": policy,
            "volumes": [{"name": "m", "emptyDir": {"medium": "Memory"}}, {"name": "d", "emptyDir": {}}],
            "containers": [
                {
                    "name": "box",
                    "image": "local/busybox:1",
                    "command": ["sh", "-c", command],
                    "volumeMounts": [{"name": "m", "mountPath": "/m"}, {"name": "d", "mountPath": "/d"}],
                }
            ],
            **more,
        },
    }


def apply(*documents):
    cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))


def status(name):
    return cluster.get_pod(name)["status"]


def state(name):
    """(running, restarts) of its container"""
    all = status(name).get("containerStatuses", [])
    return ("running" in all[0]["state"], all[0]["restartCount"]) if all else (False, 0)


def shim_of(name):
    """The shim that is the parent of the pod's processes."""
    id = status(name)["containerStatuses"][0]["containerID"].split("//")[1]
    for shim in cluster.shims():
        for child in children_of(shim):
            if id in harness.text_of(f"/proc/{child}/cgroup"):
                return shim, child
    raise harness.Failure(f"no process of {name} found")


def count_leftovers():
    """What pods leave on a machine, counted."""
    mounts = [line.split()[1] for line in open("/proc/mounts")]
    ours = [m for m in mounts if m.startswith((str(cluster.state), str(cluster.data)))]
    links = subprocess.run(["ip", "-o", "link"], capture_output=True, text=True).stdout.count(": skf")
    pods = [
        p
        for d in ("kubelet/pods", "runtime/containers")
        if (cluster.data / d).exists()
        for p in (cluster.data / d).iterdir()
    ]
    state_dir = pathlib.Path(cluster.state)
    sandboxes = [p for d in ("sandboxes", "netns") if (state_dir / d).exists() for p in (state_dir / d).iterdir()]
    return {
        "mounts": len(ours),
        "groups": harness.pod_groups(cluster.state),
        "links": links,
        "directories": len(pods),
        "sandboxes": len(sandboxes),
        "shims": len(cluster.shims()),
    }


def start():
    cluster.start()
    wait_for(
        "the node",
        lambda: "True"
        in cluster.kubectl("get", "nodes", "-o", "jsonpath={..status.conditions[?(@.type=='Ready')].status}").stdout,
    )
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    cluster.image("import", str(archive))
    # The first pod creates the persistent host resources: the bridge and the directories.
    apply(pod("first", "true", "Never"))
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/first", "--timeout=60s")
    cluster.kubectl("delete", "pod", "first")
    wait_for("the first pod's end", lambda: not any(n for kind, n in count_leftovers().items() if kind != "mounts"))
    before.update(count_leftovers())


def killed_containers_follow_the_restart_policy():
    apply(pod("always", "sleep 1000"), pod("never", "sleep 1000", "Never"), pod("onfailure", "sleep 1000", "OnFailure"))
    for name in ("always", "never", "onfailure"):
        wait_for(f"{name} runs", lambda: state(name)[0], 60)
        os.kill(shim_of(name)[1], signal.SIGKILL)
    wait_for("always runs again", lambda: state("always") == (True, 1), 30)
    wait_for("onfailure runs again", lambda: state("onfailure") == (True, 1), 30)
    wait_for("never has failed", lambda: status("never")["phase"] == "Failed", 30)
    ended = status("never")["containerStatuses"][0]["state"]["terminated"]
    assert ended["exitCode"] == 137, str(ended)


def a_killed_shim_terminates_its_pod():
    for name in ("always", "onfailure"):
        shim, child = shim_of(name)
        os.kill(shim, signal.SIGKILL)

        def moved():
            try:
                return state(name)[0] and shim_of(name)[0] != shim
            except harness.Failure:
                return False  # the status is stale

        wait_for(f"{name} runs in a new sandbox", moved, 60)
        assert "skiff" not in harness.text_of(f"/proc/{child}/cgroup"), f"{name}: a process outlived its shim"


def a_server_is_killed_while_pods_come_and_go():
    apply(
        *[
            pod(
                f"p{i}",
                "sleep 1000",
                initContainers=[{"name": "i", "image": "local/busybox:1", "command": ["sleep", "0.3"]}],
            )
            for i in range(4)
        ]
    )
    wait_for("one has begun", lambda: len(cluster.shims()) > 2, 30)
    cluster.kill()  # some are being made
    cluster.start()
    cluster.kubectl("wait", "--for=condition=Ready", *[f"pod/p{i}" for i in range(4)], "--timeout=60s")
    os.kill(shim_of("p0")[1], signal.SIGKILL)  # exits while the server is down
    cluster.kubectl("delete", "pod", "p1", "--wait=false")
    cluster.kill()  # one is being ended
    assert any(children_of(s) for s in cluster.shims()), "pods do not run without a server"
    cluster.start()
    wait_for("p0 again", lambda: state("p0")[0], 60)
    wait_for("p1 is gone", lambda: cluster.kubectl("get", "pod", "p1", ok=False).returncode != 0, 60)


def a_killed_servers_child_still_has_its_sockets():
    """As between fork and exec, only for longer: its descriptors are copied, and let go while its successor starts."""
    pidfd_getfd, libc, server = 438, ctypes.CDLL(None), os.pidfd_open(cluster.process.pid)
    copies = [
        libc.syscall(pidfd_getfd, server, fd, 0)
        for fd in sorted(map(int, os.listdir(f"/proc/{cluster.process.pid}/fd")))
    ]
    assert max(copies) > 0, "no descriptor could be copied"
    cluster.kill()
    threading.Timer(0.5, lambda: [os.close(fd) for fd in reversed(copies) if fd >= 0]).start()
    cluster.start()


def many_pods_come_and_go():
    """With volumes, few at a time, over the API itself: kubectl would take longer than the pods. SKIFF_PODS=1000 for more."""
    pki, path = cluster.data / "pki", "/api/v1/namespaces/default/pods"
    tls = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    tls.load_cert_chain(str(pki / "admin.crt"), str(pki / "admin.key"))
    api = http.client.HTTPSConnection("127.0.0.1", 6443, context=tls, timeout=30)

    def request(method, path, body=None):
        api.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
        response = api.getresponse()
        text = response.read()
        assert response.status < 300, f"{method} {path}: {text[:300]}"
        return json.loads(text)

    for batch in range(int(os.environ.get("SKIFF_PODS", "100")) // 25):
        for i in range(25):
            one = pod(f"many-{batch}-{i}", "", "Never")
            one["metadata"]["labels"] = {"test": "many"}
            one["spec"]["containers"][0].update(image="skiff/demo", command=["/skiff", "version"])
            request("POST", path, one)
        many = path + "?labelSelector=test%3Dmany"
        wait_for(
            "they have run",
            lambda: all(p["status"]["phase"] == "Succeeded" for p in request("GET", many)["items"]),
            60,
            0.05,
        )
        request("DELETE", many)
        wait_for("they are gone", lambda: not request("GET", many)["items"], 60, 0.05)


def the_machine_gets_another_address():
    """A link appears, then has another address: the node follows, its pods stay."""
    apply(pod("stays", "sleep 1000"))
    wait_for("a pod", lambda: state("stays")[0], 30)
    seen = count_leftovers()
    assert all(seen.values()), f"what a pod has is not seen: {seen}"
    shim = shim_of("stays")[0]
    subprocess.run(["ip", "link", "add", "lan", "type", "veth", "peer", "name", "cable"], check=True)
    for link in ("cable", "lan"):
        subprocess.run(["ip", "link", "set", link, "up"], check=True)
    for address in ("10.88.0.5", "10.88.0.6"):
        subprocess.run(["ip", "addr", "flush", "dev", "lan"], check=True)
        subprocess.run(["ip", "addr", "add", f"{address}/24", "dev", "lan"], check=True)

        def known():
            nodes = cluster.kubectl("get", "nodes", "-o", "jsonpath={..status.addresses[0].address}", ok=False).stdout
            api = cluster.kubectl("get", "endpoints", "kubernetes", "-o", "jsonpath={..ip}", ok=False).stdout
            return (nodes, api) == (address, address)

        wait_for(f"the node at {address}", known, 40)
    assert shim_of("stays")[0] == shim and state("stays") == (True, 0), "its pod did not stay"
    assert cluster.process.poll() is None, "the server is another process"


def nothing_is_left():
    cluster.kubectl("delete", "pod", "-l", "test=faults", "--timeout=60s")
    wait_for("no trace", lambda: count_leftovers() == before)


STEPS = [
    start,
    killed_containers_follow_the_restart_policy,
    a_killed_shim_terminates_its_pod,
    a_server_is_killed_while_pods_come_and_go,
    a_killed_servers_child_still_has_its_sockets,
    the_machine_gets_another_address,
    many_pods_come_and_go,
    nothing_is_left,
]


def run():
    code = harness.run_steps("faults", STEPS, cluster)
    if before:
        print("before:", before)
    return code


raise SystemExit(run())
