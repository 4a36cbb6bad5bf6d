"""The built-in runtime starts processes and connects their streams as containerd does (e2e.cri_processes)."""
import json
import os

import pytest

from common import wait_equal
from manifests import BUSYBOX, busybox_pod
from process_cases import ProcessCases, kubectl
from pods import start_pods, wait_exec, wait_output


class TestBuiltIn(ProcessCases):
    REFUSED = 255


def test_programs_run_from_shared_memory(server):
    """As with runc 1.2 and later."""
    assert server.run_script(BUSYBOX, "busybox cp /bin/busybox /dev/shm/echo; /dev/shm/echo runs") == "runs"


@pytest.mark.parametrize("escalation, denied", [(False, ["stat", "newfstatat", "statx", "sendto"]), (True, ["sendto"])])
def test_seccomp_profile_need_not_allow_more_than_runc_uses(server, api, escalation, denied):
    path = server.data / "kubelet/seccomp" / f"{escalation}.json"
    path.parent.mkdir(exist_ok=True)
    rule = {"names": denied, "action": "SCMP_ACT_ERRNO"}
    path.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}))
    profile = {"type": "Localhost", "localhostProfile": path.name}
    context = {"seccompProfile": profile, "allowPrivilegeEscalation": escalation}
    start_pods(api, busybox_pod("pod", container={"command": ["sleep", "1000"], "securityContext": context}))
    assert api.exec("pod", "echo", "runs").stdout == "runs\n"


def test_first_process_of_a_shared_namespace_is_pause(server):
    assert server.run_script(BUSYBOX, "cat /proc/1/cmdline", spec={"shareProcessNamespace": True}) == "/pause\0"


def test_passwd_that_is_no_regular_file_is_not_read(api):
    start_pods(api, busybox_pod("pod"))
    for script in "busybox mkfifo /etc/passwd", "busybox ln -sf /dev/zero /etc/passwd", "true":
        assert api.sh("pod", f"echo $HOME; {script}") == "/\n"


@pytest.mark.isolated
def test_shim_keeps_no_pipes_of_ended_commands(server, api):
    start_pods(api, busybox_pod("pod"))
    descriptors = f"/proc/{server.shims()[0]}/fd"
    before = len(os.listdir(descriptors))
    for _ in range(3):
        api.exec("pod", "echo")
    wait_equal(lambda: len(os.listdir(descriptors)), before)


@pytest.mark.isolated
def test_command_outlasts_a_restart(server, api):
    start_pods(api, busybox_pod("pod"))
    script = "echo started; until test -e /tmp/go; do sleep 0.05; done; echo more; echo done > /tmp/end"
    with kubectl(server, api, "exec", "pod", "--", "sh", "-c", script) as client:
        client.stdout.readline()
        server.restart()
    wait_exec(api, "pod")
    wait_output(api, "pod", "echo > /tmp/go; cat /tmp/end", "done\n")
