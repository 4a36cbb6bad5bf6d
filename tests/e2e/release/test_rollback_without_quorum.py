"""A faulty release has stopped all three servers. `skiff.previous install` repairs one after another."""
import pytest

from machines import INSTALLED
from systemd_machines import SystemdMachine


@pytest.mark.full
def test_the_previous_release_is_installed_without_a_quorum():
    first, *others = servers = [SystemdMachine(name) for name in ("one", "two", "three")]
    first.shell("skiff install -- --disable kubelet --cluster-init")
    for server in others:
        server.shell(f"skiff install -- --disable kubelet {first.join_flags()}")
    for server in servers:
        server.shell("cp bin/skiff faulty; echo >> faulty; ./faulty install")
        server.shell("rm -r /var/lib/skiff/probation")  # as after an hour
    first.shell("skiff kubectl create configmap kept")
    for server in servers:
        server.fail_with_new_binary(good=f"{INSTALLED}.previous")
        server.shell("systemctl restart skiff || true")

    output = first.shell(f"{INSTALLED}.previous install 2>&1 || echo status $?", seconds=240)
    assert "continue with the next server" in output and "status 1" in output, output
    first.shell(f"systemctl restart skiff; cmp bin/skiff {INSTALLED}")
    for server in others:
        server.shell(f"{INSTALLED}.previous install; skiff kubectl get configmap kept")


@pytest.mark.full
def test_an_upgrade_is_kept_if_the_quorum_was_lost_before():
    first, second = SystemdMachine("four"), SystemdMachine("five")
    first.shell("skiff install -- --disable kubelet --cluster-init")
    second.shell(f"skiff install -- --disable kubelet {first.join_flags()}; systemctl stop skiff")
    output = first.shell("cp bin/skiff new; echo >> new; ./new install 2>&1 || echo status $?", seconds=240)
    assert "the new version is installed and runs" in output and "status 1" in output, output
    second.shell("systemctl start skiff")
    first.api().wait("namespace", "default")
    first.shell(f"cmp new {INSTALLED}; test -e /var/lib/skiff/probation/pending")
