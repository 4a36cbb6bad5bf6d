"""The built-in pod network as a CNI plugin, with the CNI reference plugins chained after it."""
import json
import os
import pathlib

import pytest

import debian
from common import run, sh, wait_equal, wait_for
from manifests import demo_pod, network_policy
from networks import Network, add_uplink
from nodes import Server

PLUGINS, CONFIGS = debian.ROOT / "usr/lib/cni", pathlib.Path("/etc/cni/net.d")
OWN, OTHER = CONFIGS / "10-skiff.conflist", CONFIGS / "05-other.conf"


@pytest.fixture(scope="module")
def server():
    if not (PLUGINS / "tuning").exists():
        pytest.skip("needs containernetworking-plugins")
    debian.mount_over_host()  # keeps /etc/cni out of the host
    sh("rm -rf /etc/cni && mkdir -p /etc/cni/net.d")
    add_uplink()
    server = Server()
    server.flags += ["--cni-bin-dir", f"{server.files}/bin,{PLUGINS}"]
    return server.start_node()


@pytest.fixture(scope="module", autouse=True)
def early(server):
    """A pod from before the plugin's installation, which happens only once a pod mounts the directory."""
    (early,) = server.run_pods(early="client")
    assert not (server.files / "bin").exists() and not os.listdir(CONFIGS)
    server.api.create(
        demo_pod("installer", hostNetwork=True, volumes=[{"name": "cni", "hostPath": {"path": f"{CONFIGS}/"}}])
    )
    wait_for("the configuration", OWN.exists)
    server.api.delete("pod", "installer")
    OTHER.write_text('{"cniVersion": "1.0.0", "name": "other", "type": "bridge"}')
    append_tuning(server, OWN, 501)
    return early


@pytest.fixture
def in_front(server):
    append_tuning(server, CONFIGS / "00-front.conflist", 502)
    yield
    (CONFIGS / "00-front.conflist").unlink()


def append_tuning(server, path, value):
    config = json.loads(OWN.read_text())
    sysctl = {"net.core.somaxconn": str(value)}
    config["plugins"].append({"type": "tuning", "sysctl": sysctl, "dataDir": str(server.files / "tuning")})
    path.write_text(json.dumps(config))


def somaxconn(pod):
    return int(pod.sh("cat /proc/sys/net/core/somaxconn"))


def veths():
    return sh("ip -o link show master skiff0").count("\n")


def test_appended_plugins_run(server, early):
    (pod,) = server.run_pods(chained="web")
    assert somaxconn(pod) == 501
    assert OTHER.name in server.log()
    wait_equal(lambda: early.get(pod.ip), "chained")
    wait_for("DNS", pod.resolves)


def test_a_configuration_in_front_wins_and_policies_apply(server, early, in_front):
    server.api.create(network_policy("deny", "closed", policyTypes=["Ingress"]))
    (pod,) = server.run_pods(front="closed")
    assert somaxconn(pod) == 502
    wait_equal(lambda: early.get(pod.ip), None)
    assert Network().get(pod.ip, timeout=10) == "front"


def test_a_restart_keeps_pods_and_configuration(server, early, in_front):
    before = OWN.read_text()
    (kept,) = server.run_pods(kept="web")
    (later,) = server.restart().run_pods(later="web")
    assert OWN.read_text() == before and somaxconn(later) == 502
    assert somaxconn(early) not in (501, 502), "the plugins ran for a pod that had its network"
    assert early.get(kept.ip, timeout=10) == "kept"
    server.api.delete("pod", *server.api.names("pod", labelSelector="app!=client"))
    wait_for("the interfaces to go", lambda: veths() == 1 and not os.listdir(server.data / "cni"))


def test_another_runtime_can_call_the_plugin(server, early):
    inside, before = Network.create(), veths()
    config = {"cniVersion": "0.4.0", "name": "skiff", **json.loads(OWN.read_text())["plugins"][0]}

    def call(command, interface="eth0"):
        env = {"CNI_COMMAND": command, "CNI_IFNAME": interface}
        env.update(CNI_CONTAINERID="x1", CNI_NETNS=f"/run/netns/{inside.name}")
        done = run(server.files / "bin/skiff", input=json.dumps(config), env=env, ok=False)
        return done.returncode, json.loads(done.stdout or "{}")

    assert "1.0.0" in call("VERSION")[1]["supportedVersions"]
    assert call("ADD", "net1")[1]["code"] == 4 and call("CHECK")[0] == 1, "a second interface is accepted"
    code, result = call("ADD")
    assert (code, result["ips"][0]["version"], result["cniVersion"]) == (0, "4", "0.4.0")
    wait_equal(lambda: inside.get(early.ip), "early")
    assert result["ips"][0]["address"] in inside.sh("ip addr show eth0")
    assert call("DEL", "net1")[0] == call("CHECK")[0] == 0, "deleting another interface detaches eth0"
    assert call("DEL")[0] == call("DEL")[0] == 0 and veths() == before
    server.stop()
    assert call("ADD")[1]["code"] == 11
    server.start()


@pytest.mark.isolated
def test_switching_to_another_network_removes_the_configuration(server, in_front):
    server.restart("--pod-network", "cni")
    wait_for("the removal", lambda: not OWN.exists())
    assert OTHER.exists()
