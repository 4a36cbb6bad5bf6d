"""The seccompDefault setting, the handlers that a node lists, and what a timed-out probe leaves."""
import os

import harness
from harness import check, wait_for
from image_lab import ImageLab, process_with

harness.fetch_kubectl()
harness.enter_namespace()
node = ImageLab()
IMAGE = "busybox:1"
SECCOMP = "busybox awk '/^Seccomp:/ {print $2}' /proc/self/status"


def start():
    (node.data / "kubelet.yaml").write_text("kind: KubeletConfiguration\nseccompDefault: true\n")
    node.flags += ["--kubelet-config", str(node.data / "kubelet.yaml")]
    node.start()
    node.wait_for_service_account()
    node.load(name=IMAGE)


def seccomp_default():
    unconfined = {"seccompProfile": {"type": "Unconfined"}}
    node.expect("2", IMAGE, SECCOMP)
    node.expect("0", IMAGE, SECCOMP, spec={"securityContext": unconfined})
    node.expect("0", IMAGE, SECCOMP, securityContext={"privileged": True})


def every_listed_handler_runs():
    handlers = {h.get("name", "") for h in node.json("get", "nodes")["items"][0]["status"]["runtimeHandlers"]} - {""}
    assert handlers == {"skiff"}, f"the node lists {handlers}"
    for handler in handlers:
        node.add_runtime_class(handler)
        node.expect("started", IMAGE, "echo started", spec={"runtimeClassName": handler})
    node.add_runtime_class("runc")
    node.create_pod("runc", runtimeClassName="runc", containers=[{"name": "c", "image": IMAGE}])
    wait_for("the Event", lambda: "--container-runtime-endpoint" in node.kubectl("get", "events").stdout)


def timed_out_probes():
    """The first probe starts a child, an orphan and a process in another session, and hangs. The later ones succeed."""
    sleeps = [["sleep", f"{os.getpid()}0{n}"] for n in range(3)]
    child, orphan, detached = map(" ".join, sleeps)
    script = f"test -e /tmp/hung && exit; ({orphan} &); busybox setsid {detached} & echo > /tmp/hung; {child}; true"
    container = {"name": "c", "image": IMAGE, "command": ["sleep", "1000"]}
    container["readinessProbe"] = {"exec": {"command": ["sh", "-c", script]}, "periodSeconds": 1, "timeoutSeconds": 2}
    node.create_pod("probed", containers=[container])
    node.wait_until_ready("probed")
    for args in sleeps:
        wait_for(f"the end of {args}", lambda: not process_with(*args))


STEPS = [start, seccomp_default, every_listed_handler_runs, timed_out_probes]
raise SystemExit(harness.run_steps("runtime_defaults", STEPS, node))
