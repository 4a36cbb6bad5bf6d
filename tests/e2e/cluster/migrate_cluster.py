#!/usr/bin/env python3
"""The nodes of a k3s cluster move to skiff with the commands that `skiff migrate` prints, and it grows to three servers."""
import json
import re

import harness
import k3s_data
from harness import check, wait_for
from k3s_data import AGENT, AGENT_VOLUME, SERVER
from systemd_machines import SystemdMachines

harness.fetch_kubectl()
harness.enter_namespace()
machines = SystemdMachines(SERVER, AGENT, "second", "third")
first, agent, second, third = machines.all
K3S = "/var/lib/rancher/k3s"
recorded = k3s_data.make_server(first.path(K3S), "kine")
tls = first.path(K3S) / "server/tls"
reports = {}


def kubectl(arguments):
    return first.types(f"kubectl --kubeconfig /var/lib/skiff/kubeconfig {arguments}")


def node(name):
    return json.loads(kubectl(f"get node {name} -o json"))


def migrate(machine, flags=""):
    """Returns the command that the report ends with."""
    (machine.path(K3S) / "agent/images").mkdir()
    harness.docker_archive(machine.path(K3S) / "agent/images/busybox.tar", "local/busybox:1", ["sh"])
    reports[machine] = machine.types(f"skiff migrate {flags}")
    return reports[machine].split("To start skiff, run: ")[1].strip()


def join(machine, command, name):
    flags = re.search(rf"^  {name}(?: \(server\))?, with (.*)", reports[first], re.M)[1]
    token = re.search(r"skiff10::\S+", first.types("skiff token create"))[0]
    told = machine.types(f"{command} {flags}".replace("URL", f"https://{first.ip}:6443").replace("TOKEN", token))
    check("not joined" not in told and "not ready" not in told, told)


def move_node(machine, name):
    before = node(name)
    machine.types("hostname renamed")
    join(machine, migrate(machine, "--node-only"), name)
    after = node(name)
    check(after["status"]["nodeInfo"]["kubeletVersion"].endswith("+skiff"), after["status"])
    check(after["metadata"]["uid"] == before["metadata"]["uid"], "the Node was replaced")
    check(after["spec"]["podCIDR"] == before["spec"]["podCIDR"], "the pod range has changed")


def the_first_server_is_imported():
    arguments = "server --server https://box:6443 --node-label rack=2"
    k3s_data.insert_node(first.path(K3S) / "server/db/state.db", "second", 2, arguments, "v1.34.1+k3s1")
    first.types(migrate(first) + " -- --cluster-init")


def an_agent_joins_with_its_name_and_volume():
    k3s_data.make_agent(agent.path(K3S), tls, AGENT)
    k3s_data.write(agent.path(K3S) / f"storage/{AGENT_VOLUME}_default_readings/file", "21")
    move_node(agent, AGENT)
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "readings"}}]
    pod = harness.busybox_pod("reader", container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=volumes)
    kubectl(f"create -f - <<'END'\n{json.dumps(pod)}\nEND")
    wait_for("the volume's data", lambda: kubectl("exec reader -- cat /v/file || true") == "21", 90)
    wait_for("a pod on the server", lambda: "hello" in kubectl("exec reader -- wget -T 2 -qO- http://web || true"), 90)


def a_server_of_k3s_and_a_new_one_join():
    k3s_data.make_agent(second.path(K3S), tls, "second")
    (second.path(K3S) / "server/tls").mkdir(parents=True)
    move_node(second, "second")
    join(third, "skiff install -- --server URL --token TOKEN", "second")

    def voters():
        servers = json.loads(first.types("skiff status -o json || true"))["servers"]
        return [s["healthy"] and s["role"] in ("voter", "leader") for s in servers] == [True] * 3

    wait_for("three voters", voters, 60)


def the_new_servers_accept_the_old_credentials_without_the_first():
    first.types("systemctl stop skiff")
    for machine in second, third:
        client = f"kubectl --server https://{machine.ip}:6443 --certificate-authority {tls}/server-ca.crt"
        admin = f"{client} --client-certificate {tls}/client-admin.crt --client-key {tls}/client-admin.key"
        write = f"{admin} label --overwrite secret password via={machine.ip} -o yaml || true"
        wait_for("a write", lambda: "Y2FuYXJ5LTdmM2E=" in machine.types(write), 60)
        for token in recorded["tokens"]:
            check("reader" in machine.types(f"{client} --token {token.strip()} get pods"), "the pods")


STEPS = [
    the_first_server_is_imported,
    an_agent_joins_with_its_name_and_volume,
    a_server_of_k3s_and_a_new_one_join,
    the_new_servers_accept_the_old_credentials_without_the_first,
]
raise SystemExit(harness.run_steps("migrate_cluster", STEPS, machines))
