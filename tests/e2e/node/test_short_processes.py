"""An exec's process can exit before the one that forked it into the container's PID namespace."""
import subprocess

from common import text_of, wait_for
from manifests import busybox_pod
from pods import start_pods


def test_exec_ends_although_its_creator_is_delayed(server, api):
    start_pods(api, busybox_pod("box"))
    (shim,) = server.shims()
    command = ["strace", "-f", "-p", str(shim), "--trace=clone", "--inject=clone:delay_exit=1s"]
    strace = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    wait_for("strace", lambda: "TracerPid:\t0" not in text_of(f"/proc/{shim}/status"))
    done = api.exec("box", "sh", "-c", "echo out; exit 3", ok=False)
    strace.terminate()
    assert "DELAYED" in strace.stderr.read()
    assert (done.stdout, done.returncode) == ("out\n", 3)
