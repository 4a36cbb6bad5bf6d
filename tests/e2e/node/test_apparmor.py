"""Containers get skiff's AppArmor profile and can signal their processes, whatever skiff's own label is.

These tests change the kernel's policy, so they run only in a virtual machine: ./dev vm apparmor."""
import pathlib

import pytest

from common import IN_VM, SKIFF, run, text_of
from manifests import BUSYBOX, busybox_pod
from nodes import Server

pytestmark = [
    pytest.mark.isolated,
    pytest.mark.skipif(not IN_VM, reason="it would replace this machine's AppArmor policy"),
]
RESTRICTION = pathlib.Path("/proc/sys/kernel/apparmor_restrict_unprivileged_unconfined")  # since Linux 6.7
EARLIER_PROFILE = """profile skiff-default flags=(attach_disconnected,mediate_deleted) {
  file, network, capability, signal (receive) peer=unconfined, signal peer=skiff-default, ptrace peer=skiff-default,
}"""
# Reading the link needs the permission to ptrace. The shell reports the signal as 128 + 15.
ACT = "sleep 1000 & readlink /proc/$!/root; kill $! && wait $! 2>/dev/null; echo $?"


@pytest.mark.parametrize("label", ["unconfined", "skiff", "terminal"])
def test_containers_are_confined_and_can_signal(label):
    if RESTRICTION.exists():
        RESTRICTION.write_text("1")
    run("apparmor_parser", "-Kr", input=EARLIER_PROFILE)
    server = Server()
    if label != "unconfined":
        server.binary = server.files / "skiff"
        run("cp", SKIFF, server.binary)
        run("apparmor_parser", "-Kr", input=f"profile {label} {server.binary} flags=(unconfined) {{}}")
    api = server.start_node().api
    assert text_of(f"/proc/{server.process.pid}/attr/current").split()[0] == label
    seen = server.run_script(BUSYBOX, f"cat /proc/self/attr/current; {ACT}")
    assert "skiff-default" in seen and seen.endswith(" / 143")

    context = {"runAsUser": 1000, "appArmorProfile": {"type": "RuntimeDefault"}}
    script = "trap 'exit 7' TERM; sleep 1000 & wait"
    api.create(busybox_pod("box", script, securityContext=context, restartPolicy="Never"))
    api.wait_ready("box")
    assert api.sh("box", ACT).split() == ["/", "143"]
    api.patch("pod", "box", {"spec": {"activeDeadlineSeconds": 1}})
    ended = api.wait("pod", "box", lambda pod: pod["status"]["containerStatuses"][0]["state"]["terminated"])
    assert ended["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 7, "skiff's signal was denied"
