"""An exec's process can exit before the one that forked it into the container's PID namespace."""
import subprocess

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()


def an_exec_ends_although_its_creator_is_delayed():
    cluster.start()
    cluster.import_busybox()
    cluster.apply(busybox_pod("box"))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/box", "--timeout=90s")
    (shim,) = cluster.shims()
    with subprocess.Popen(
        ["strace", "-f", "-p", str(shim), "-e", "trace=clone", "-e", "inject=clone:delay_exit=1s"],
        stderr=subprocess.PIPE,
        text=True,
    ) as strace:
        try:
            wait_for("strace", lambda: "TracerPid:\t0" not in harness.text_of(f"/proc/{shim}/status"))
            done = cluster.kubectl("exec", "box", "--", "sh", "-c", "echo out; exit 3", ok=False, seconds=30)
        finally:
            strace.terminate()
        assert "DELAYED" in strace.stderr.read(), "strace delayed no fork"
    assert (done.stdout, done.returncode) == ("out\n", 3), str(done)


raise SystemExit(harness.run_steps("short_processes", [an_exec_ends_although_its_creator_is_delayed], cluster))
