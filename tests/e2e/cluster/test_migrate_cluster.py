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
    return first.shell(f"kubectl --kubeconfig /var/lib/skiff/kubeconfig {arguments}")


def node(name):
    return json.loads(kubectl(f"get node {name} -o json"))


def migrate(machine, flags=""):
    """Returns the command that the report ends with."""
    (machine.path(K3S) / "agent/images").mkdir()
    harness.docker_archive(machine.path(K3S) / "agent/images/busybox.tar", "local/busybox:1", ["sh"])
    reports[machine] = machine.shell(f"skiff migrate {flags}")
    return reports[machine].split("To start skiff, run: ")[1].strip()


def join(machine, command, name):
    flags = re.search(rf"^  {name}(?: \(server\))?(?:, with |$)(.*)", reports[first], re.M)[1]
    machine.shell(f"{command} {flags}".replace("--server URL --token TOKEN", join_flags()))


def join_flags():
    token = re.search(r"skiff10::\S+", first.shell("skiff token create"))[0]
    return f"--server https://{first.ip}:6443 --token {token}"


def move_node(machine, name):
    before = node(name)
    machine.shell("hostname renamed")
    join(machine, migrate(machine, "--node-only"), name)
    wait_for("its kubelet", lambda: "+skiff" in node(name)["status"]["nodeInfo"]["kubeletVersion"], 60)
    after = node(name)
    assert after["metadata"]["uid"] == before["metadata"]["uid"], "the Node was replaced"
    assert after["spec"]["podCIDR"] == before["spec"]["podCIDR"], "the pod range has changed"


def the_first_server_is_imported():
    arguments = "server --server https://box:6443 --node-label rack=2"
    k3s_data.insert_node(first.path(K3S) / "server/db/state.db", "second", 2, arguments, "v1.34.1+k3s1")
    wants = "/etc/systemd/system/multi-user.target.wants"
    report = first.shell(f"mkdir {wants}; touch {wants}/k3s.service; skiff migrate --dry-run; rm -r {wants}")
    assert "systemctl disable k3s," in report
    first.shell(migrate(first) + " -- --cluster-init")


def another_machine_cannot_take_the_name_of_an_imported_node():
    """Neither with only a token, nor with the certificate of another node as well."""
    for name in AGENT, "second":
        output = third.shell(f"command skiff agent -d /run/{name} --node-name {name} {join_flags()} 2>&1 || true")
        assert "belongs to another machine" in output
    k3s_data.make_agent(third.home / "k3s", tls, "second")
    third.shell(f"skiff migrate --from k3s -d /run/other --config other.yaml --node-name {AGENT}")
    output = third.shell(f"command skiff agent -d /run/other {join_flags()} 2>&1 || true")
    assert "may only request certificates for system:node:second" in output


def an_agent_joins_with_its_name_and_volume():
    k3s_data.make_agent(agent.path(K3S), tls, AGENT)
    k3s_data.write(agent.path(K3S) / f"storage/{AGENT_VOLUME}_default_readings/file", "21")
    move_node(agent, AGENT)
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "readings"}}]
    pod = harness.busybox_pod("reader", container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=volumes)
    kubectl(f"create -f - <<'END'\n{json.dumps(pod)}\nEND")
    wait_for("the volume's data", lambda: kubectl("exec reader -- cat /v/file || true") == "21", 90)
    fetch = "exec reader -- sh -c 'timeout 10 wget -qO- http://web' || true"
    wait_for("a pod on the server", lambda: "hello" in kubectl(fetch), 90)


def containers_start_after_k3s_is_uninstalled():
    """Its script deletes the names of all pods' network namespaces."""
    agent.shell("cd /run/netns; for name in cni-*; do ip netns delete $name; done")
    kubectl("debug reader --profile=general --image=local/busybox:1 -c later -- sleep 1000")
    address = kubectl("get pod reader -o jsonpath={.status.podIP}")
    routes = "exec reader -c later -- cat /proc/net/fib_trie || true"
    wait_for("a new container in the pod's network", lambda: address in kubectl(routes).split(), 60, 0.5)


def its_name_is_bound_to_its_new_key():
    """So it can join again with a token, as after a rotation of the CA."""
    agent.shell("systemctl stop skiff; cd /var/lib/skiff; rm kubeconfig pki/node.crt pki/imported-node.*")
    agent.shell("systemctl start skiff")
    wait_for("a new certificate", lambda: agent.shell("find /var/lib/skiff/pki -name node.crt"), 60)


def a_server_of_k3s_and_a_new_one_join():
    k3s_data.make_agent(second.path(K3S), tls, "second")
    (second.path(K3S) / "server/tls").mkdir(parents=True)
    move_node(second, "second")
    join(third, "skiff install -- --server URL --token TOKEN", "second")

    def voters():
        servers = json.loads(first.shell("skiff status -o json || true"))["servers"]
        return [s["healthy"] and s["role"] in ("voter", "leader") for s in servers] == [True] * 3

    wait_for("three voters", voters, 60)


def the_new_servers_accept_the_old_credentials_without_the_first():
    first.shell("systemctl stop skiff")
    for machine in second, third:
        client = f"kubectl --server https://{machine.ip}:6443 --certificate-authority {tls}/server-ca.crt"
        admin = f"{client} --client-certificate {tls}/client-admin.crt --client-key {tls}/client-admin.key"
        write = f"{admin} label --overwrite secret password via={machine.ip} -o yaml || true"
        wait_for("a write", lambda: "Y2FuYXJ5LTdmM2E=" in machine.shell(write), 60)
        for token in recorded["tokens"]:
            assert "reader" in machine.shell(f"{client} --token {token.strip()} get pods"), "the pods"


def a_node_can_go_back_to_k3s():
    agent.shell(f"skiff uninstall --yes; test ! -L /var/lib/kubelet; grep -r 21 {K3S}/storage; skiff migrate --dry-run")


STEPS = [
    the_first_server_is_imported,
    another_machine_cannot_take_the_name_of_an_imported_node,
    an_agent_joins_with_its_name_and_volume,
    containers_start_after_k3s_is_uninstalled,
    its_name_is_bound_to_its_new_key,
    a_server_of_k3s_and_a_new_one_join,
    the_new_servers_accept_the_old_credentials_without_the_first,
    a_node_can_go_back_to_k3s,
]
raise SystemExit(harness.run_steps("migrate_cluster", STEPS, machines))
