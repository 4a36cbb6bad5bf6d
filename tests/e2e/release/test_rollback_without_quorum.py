"""A faulty release has stopped all three servers. `skiff.previous install` repairs one after another."""
import re
import sys

import harness
from harness import check
from systemd_machines import SystemdMachines

harness.enter_namespace()
cluster = SystemdMachines("one", "two", "three")
first = cluster.all[0]
INSTALLED = "/usr/local/bin/skiff"


def all_servers_are_upgraded():
    flags = "--cluster-init"
    for server in cluster.all:
        server.shell(f"skiff install -- --disable kubelet {flags}")
        token = re.search(r"skiff10::\S+", first.shell("skiff token create"))[0]
        flags = f"--server https://{first.ip}:6443 --token {token}"
    for server in cluster.all:
        server.shell("cp bin/skiff faulty; echo >> faulty; ./faulty install")
    first.shell("skiff kubectl create configmap kept")


def the_new_release_stops_working():
    for server in cluster.all:
        server.fail_with_new_binary(good=f"{INSTALLED}.previous")
        server.shell("systemctl restart skiff || true")


def the_first_server_keeps_the_good_binary_and_reports_that_it_is_not_ready():
    output = first.shell(f"{INSTALLED}.previous install 2>&1 || echo status $?", seconds=240)
    assert "continue with the next server" in output and "status 1" in output, output
    first.shell(f"systemctl restart skiff; cmp bin/skiff {INSTALLED}")


def the_second_server_restores_the_quorum():
    for server in cluster.all[1:]:
        server.shell(f"{INSTALLED}.previous install; skiff kubectl get configmap kept")


STEPS = [
    all_servers_are_upgraded,
    the_new_release_stops_working,
    the_first_server_keeps_the_good_binary_and_reports_that_it_is_not_ready,
    the_second_server_restores_the_quorum,
]
sys.exit(harness.run_steps("rollback_without_quorum", STEPS, cluster))
