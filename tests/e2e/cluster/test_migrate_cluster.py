"""The nodes of a k3s cluster move to skiff with the commands that `skiff migrate` prints, and it grows to three servers."""
import json
import re

import pytest

import images
import k3s_data
import x509
from api import Api, tls_context
from clusters import SECRETS
from common import wait_for
from k3s_data import AGENT, AGENT_VOLUME, SERVER
from manifests import BUSYBOX
from pods import add_ephemeral, claimed, container, pod_with
from systemd_machines import SystemdMachine

K3S = "/var/lib/rancher/k3s"
TLS = K3S + "/server/tls"


def migrate(machine, flags=""):
    """Returns the report, and the command that it ends with."""
    machine.path(K3S + "/agent/images").mkdir()
    images.docker_archive(machine.path(K3S + "/agent/images/busybox.tar"), BUSYBOX, ["sh"])
    return machine.shell(f"skiff migrate {flags}").strip().split("To start skiff, run: ")


def import_the_first_server(first):
    """Returns the flags that the report gives for each other node."""
    arguments = "server --server https://box:6443 --node-label rack=2"
    k3s_data.insert_node(first.path(K3S) / "server/db/state.db", "second", 2, arguments, "v1.34.1+k3s1")
    wants = "/etc/systemd/system/multi-user.target.wants"
    report = first.shell(f"mkdir {wants}; touch {wants}/k3s.service; skiff migrate --dry-run; rm -r {wants}")
    assert "systemctl disable k3s," in report
    report, command = migrate(first)
    first.shell(command + " -- --cluster-init")
    return {n: re.search(rf"^  {n}(?: \(server\))?(?:, with |$)(.*)", report, re.M)[1] for n in (AGENT, "second")}


def check_that_imported_names_cannot_be_taken(first, other):
    """Neither with only a token, nor with the certificate of another node as well."""
    for name in AGENT, "second":
        output = other.shell(f"command skiff agent -d /run/{name} --node-name {name} {first.join_flags()} 2>&1 || true")
        assert "belongs to another machine" in output
    k3s_data.make_agent(other.home / "k3s", first.path(TLS), "second")
    other.shell(f"skiff migrate --from k3s -d /run/other --config other.yaml --node-name {AGENT}")
    output = other.shell(f"command skiff agent -d /run/other {first.join_flags()} 2>&1 || true")
    assert "may only request certificates for system:node:second" in output


def move_node(first, machine, name, flags):
    before = first.api().get("node", name)
    k3s_data.make_agent(machine.path(K3S), first.path(TLS), name)
    machine.shell("hostname renamed")
    _, command = migrate(machine, "--node-only")
    machine.shell(f"{command} {flags[name]}".replace("--server URL --token TOKEN", first.join_flags()))
    after = first.api().wait("node", name, lambda node: "+skiff" in node["status"]["nodeInfo"]["kubeletVersion"])
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert after["spec"]["podCIDR"] == before["spec"]["podCIDR"]


def check_the_agents_volume_and_network(api, agent):
    api.create(pod_with("reader", claimed("readings")))
    address = api.wait_ready("reader")["status"]["podIP"]
    wait_for("the volume's data", lambda: api.sh("reader", "cat /v/file", ok=False) == "21")
    wait_for("a pod on the server", lambda: "hello" in api.sh("reader", "timeout 10 wget -qO- http://web", ok=False))
    # The script that uninstalls k3s deletes the names of all pods' network namespaces.
    agent.shell("cd /run/netns; for name in cni-*; do ip netns delete $name; done")
    add_ephemeral(api, "reader", container("later"))
    wait_for(
        "a new container in the pod's network",
        lambda: address in api.sh("reader", "cat /proc/net/fib_trie", container="later", ok=False).split(),
    )


def check_that_the_name_is_bound_to_the_new_key(agent):
    """So it can join again with a token, as after a rotation of the CA."""
    agent.shell("systemctl stop skiff; cd /var/lib/skiff; rm kubeconfig pki/node.crt pki/imported-node.*")
    agent.shell("systemctl start skiff")
    wait_for("a new certificate", lambda: agent.shell("find /var/lib/skiff/pki -name node.crt"))


def has_three_voters(machine):
    servers = json.loads(machine.shell("skiff status -o json || true"))["servers"]
    return [s["healthy"] and s["role"] in ("voter", "leader") for s in servers] == [True] * 3


def check_old_credentials(machine, tls, tokens):
    admin = Api(f"https://{machine.ip}:6443", tls_context(tls / "server-ca.crt", **x509.key_pair(tls / "client-admin")))
    patch = {"metadata": {"labels": {"via": machine.ip}}}
    wait_for("a write", lambda: "Y2FuYXJ5LTdmM2E=" in admin.attempt("PATCH", f"{SECRETS}/password", patch).text)
    for token in tokens:
        assert "reader" in admin.as_user(token.strip()).names("pod")


@pytest.mark.full
def test_cluster_moves_node_by_node_and_a_node_can_go_back():
    first, agent, second, third = map(SystemdMachine, (SERVER, AGENT, "second", "third"))
    tokens = k3s_data.make_server(first.path(K3S), "kine")["tokens"]
    flags = import_the_first_server(first)
    check_that_imported_names_cannot_be_taken(first, third)

    k3s_data.write(agent.path(K3S) / f"storage/{AGENT_VOLUME}_default_readings/file", "21")
    move_node(first, agent, AGENT, flags)
    check_the_agents_volume_and_network(first.api(), agent)
    check_that_the_name_is_bound_to_the_new_key(agent)

    second.path(TLS).mkdir(parents=True)  # it was a server
    move_node(first, second, "second", flags)
    third.shell(f"skiff install -- {first.join_flags()} {flags['second']}")
    wait_for("three voters", lambda: has_three_voters(first))
    first.shell("systemctl stop skiff")
    for machine in second, third:
        check_old_credentials(machine, first.path(TLS), tokens)

    agent.shell(f"skiff uninstall --yes; test ! -L /var/lib/kubelet; grep -r 21 {K3S}/storage; skiff migrate --dry-run")
