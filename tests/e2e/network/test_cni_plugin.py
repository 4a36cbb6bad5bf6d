"""The built-in pod network as a CNI plugin, with the CNI reference plugins chained after it."""
import json
import os
import pathlib
import subprocess
import sys

import debian
import harness
from harness import check, wait_for
from node_network import PORT, Namespace, Node, policy, sh

PLUGINS = debian.ROOT / "usr/lib/cni"
if not (PLUGINS / "tuning").exists():
    harness.skip("needs containernetworking-plugins")
harness.fetch_kubectl()
harness.enter_namespace()
debian.mount_over_host()  # keeps /etc/cni out of the host
sh("rm -rf /etc/cni && mkdir -p /etc/cni/net.d")
node = Node()
BIN, CONFIGS = node.data / "bin", pathlib.Path("/etc/cni/net.d")
OWN = CONFIGS / "10-skiff.conflist"
node.flags += ["--cni-bin-dir", f"{BIN},{PLUGINS}"]


def chain(name, *plugins):
    config = json.loads(OWN.read_text())
    config["plugins"] += plugins
    (CONFIGS / name).write_text(json.dumps(config))


def tuning(value):
    return {"type": "tuning", "sysctl": {"net.core.somaxconn": value}, "dataDir": str(node.data / "tuning")}


def somaxconn(name):
    return node.pods[name].sh("cat /proc/sys/net/core/somaxconn").strip()


def veths():
    return sh("ip -o link show master skiff0").count("\n")


def nothing_is_installed_until_a_pod_mounts_the_directory():
    node.start()
    node.run_pods(early="client")
    assert not BIN.exists() and not list(CONFIGS.iterdir()), "the plugin is installed"
    volumes = [{"name": "cni", "hostPath": {"path": f"{CONFIGS}/"}}]
    spec = {"hostNetwork": True, "volumes": volumes}
    node.kubectl("run", "installer", "--image=skiff/demo", "--overrides", json.dumps({"spec": spec}))
    wait_for("the configuration", OWN.exists)
    node.kubectl("delete", "pod", "installer", "--now")


def appended_plugins_run():
    (CONFIGS / "05-other.conf").write_text('{"cniVersion": "1.0.0", "name": "other", "type": "bridge"}')
    chain(OWN.name, tuning("501"))
    node.run_pods(chained="web")
    assert somaxconn("chained") == "501"
    assert "05-other.conf" in node.log_text(), "the ignored configuration is not logged"
    wait_for("the pod", lambda: node.pods["early"].get(node.pods["chained"].ip) == "chained")
    wait_for("DNS", node.pods["chained"].resolves)


def a_configuration_in_front_wins_and_policies_apply():
    chain("00-front.conflist", tuning("502"))
    node.apply(policy("deny", "closed", policyTypes=["Ingress"]))
    node.run_pods(front="closed")
    assert somaxconn("front") == "502"
    wait_for("the policy", lambda: node.pods["early"].get(node.pods["front"].ip) is None)
    assert node.host.get(node.pods["front"].ip, timeout=10) == "front", "the node does not reach the pod"


def a_restart_keeps_pods_and_configuration():
    before = OWN.read_text()
    node.stop()
    node.start()
    node.run_pods(later="web")
    assert OWN.read_text() == before and somaxconn("later") == "502", OWN.read_text()
    assert somaxconn("early") not in ("501", "502"), "the plugins ran for a pod that had its network"
    assert node.pods["early"].get(node.pods["chained"].ip, timeout=10) == "chained", "the pods have lost their network"
    node.kubectl("delete", "pods", "chained", "front", "later")
    wait_for("the interfaces to go", lambda: veths() == 1 and not list((node.data / "cni").iterdir()))


def another_runtime_can_call_the_plugin():
    space = f"skiff-cni-{os.getpid()}"
    config = {"cniVersion": "0.4.0", "name": "skiff", **json.loads(OWN.read_text())["plugins"][0]}

    def call(command, interface="eth0"):
        env = {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": "x1",
            "CNI_NETNS": f"/run/netns/{space}",
            "CNI_IFNAME": interface,
        }
        done = subprocess.run([BIN / "skiff"], input=json.dumps(config), env=env, capture_output=True, text=True)
        return done.returncode, json.loads(done.stdout or "{}")

    sh(f"ip netns add {space}")
    try:
        assert "1.0.0" in call("VERSION")[1]["supportedVersions"], str(call("VERSION"))
        assert call("ADD", "net1")[1]["code"] == 4 and call("CHECK")[0] == 1, "a second interface is accepted"
        code, result = call("ADD")
        assert code == 0 and result["ips"][0]["version"] == "4" and result["cniVersion"] == "0.4.0", str(result)
        inside = Namespace(f"/run/netns/{space}")
        wait_for("a pod", lambda: inside.get(node.pods["early"].ip, PORT) == "early")
        assert result["ips"][0]["address"] in inside.sh("ip addr show eth0"), str(result)
        assert call("DEL", "net1")[0] == 0 and call("CHECK")[0] == 0, "deleting another interface detaches eth0"
        assert call("DEL")[0] == 0 and call("DEL")[0] == 0 and veths() == 1, "DEL leaves the interface"
        node.stop()
        assert call("ADD")[1]["code"] == 11, str(call("ADD"))
    finally:
        sh(f"ip netns del {space}")


def switching_to_another_network_removes_the_configuration():
    node.flags += ["--pod-network", "cni"]
    node.start()
    wait_for("the removal", lambda: not OWN.exists())
    assert (CONFIGS / "05-other.conf").exists(), "another configuration is gone"


steps = [
    nothing_is_installed_until_a_pod_mounts_the_directory,
    appended_plugins_run,
    a_configuration_in_front_wins_and_policies_apply,
    a_restart_keeps_pods_and_configuration,
    another_runtime_can_call_the_plugin,
    switching_to_another_network_removes_the_configuration,
]
sys.exit(harness.run_steps("cni_plugin", steps, node))
