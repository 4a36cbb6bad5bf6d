"""Pod networking with the CNI reference plugins (Debian's containernetworking-plugins). A test
plugin at the end of the chain records its input and fails on request."""
import json
import os
import signal
import time

import pytest

import debian
import node_state
import sandbox
from api import ALL, is_ready
from common import GREEN, SKIFF, run, sh, text_of, wait_equal, wait_for
from ingress_fixtures import create_with_warnings, ingress, status
from manifests import demo_pod, manifest, service
from nodes import Server

PLUGINS, NODE = debian.ROOT / "usr/lib/cni", "10.77.0.1"
WITNESS = """#!/bin/sh
config=$(cat)
echo "$CNI_COMMAND $CNI_ARGS $config" >>{home}/calls
if [ -e {home}/refuse-$CNI_COMMAND ]; then echo '{{"code": 11, "msg": "the agent is away"}}'; exit 1; fi
if [ -e {home}/look-up ]; then
  name=${{CNI_ARGS#*K8S_POD_NAME=}}
  {skiff} kubectl --kubeconfig {kubeconfig} get pod -n kube-system ${{name%%;*}} >&2 || exit 1
fi
[ $CNI_COMMAND = DEL ] || echo "$config" | jq .prevResult
"""


@pytest.fixture(scope="module")
def home():
    """The directory of the plugins' configuration and state."""
    return sandbox.directory()


@pytest.fixture(scope="module")
def server(home):
    """Not started yet."""
    if not (PLUGINS / "ptp").exists():
        pytest.skip("needs containernetworking-plugins")
    sh(f"ip link add uplink up type bridge && ip addr add {NODE}/24 dev uplink && ip route add default dev uplink")
    directories = "--cni-conf-dir", home / "net.d", "--cni-bin-dir", f"{home},{PLUGINS}"
    return Server("--pod-network", "cni", "--node-ip", NODE, *directories, name="node")


def install_plugins(server, home):
    ipam = {"type": "host-local", "subnet": "10.42.200.0/24", "routes": [{"dst": "0.0.0.0/0"}], "dataDir": str(home)}
    chain = [
        {"type": "ptp", "ipam": ipam},
        {"type": "witness", "capabilities": {"bandwidth": True, "portMappings": True, "dns": True, "cgroupPath": True}},
    ]
    (home / "net.d").mkdir()
    (home / "witness").write_text(WITNESS.format(home=home, skiff=SKIFF, kubeconfig=server.kubeconfig))
    (home / "witness").chmod(0o755)
    (home / "net.d/00-broken.conf").write_text("{")
    (home / "net.d/10-theirs.conflist").write_text(
        json.dumps({"cniVersion": "1.0.0", "name": "theirs", "plugins": chain})
    )


@pytest.fixture(scope="module")
def api(server, home):
    """With the pods "web" and "client", and two component pods."""
    install_plugins(server, home)
    server.flags += ["--disable", "network-policy"]
    api = server.start_node().api
    client = demo_pod("client", metadata={"annotations": {"kubernetes.io/egress-bandwidth": "10M"}})
    api.create(demo_pod("web"), client, service("web", "web", [{"port": 8080}]))
    api.wait_list("pod", lambda pods: sum(map(is_ready, pods)) == 4, ALL)
    assert len(settled_addresses(api, home)) == len(calls(home, "ADD")) == 4 and not calls(home, "DEL")
    return api


def leases(home):
    return {path.name for path in (home / "theirs").glob("10.*")}


def addresses(api):
    return {pod["status"].get("podIP") for pod in api.list("pod", ALL)}


def settled_addresses(api, home, none_of=frozenset()):
    """Returns the pods' addresses once they are exactly the leased ones."""
    return wait_for("the leases", lambda: (now := addresses(api)) == leases(home) and not now & none_of and now)


def calls(home, command, pod=None):
    lines = text_of(home / "calls").splitlines()
    return [line for line in lines if line.startswith(command) and (not pod or f"K8S_POD_NAME={pod};" in line)]


def wait_until_client_reaches_web(api):
    get = "/skiff", "demo", "get", "http://web:8080/"
    wait_for("an answer", lambda: "web" in api.exec("client", *get, ok=False).stdout)


def policy(**spec):
    return manifest("NetworkPolicy", "all", "networking.k8s.io/v1", spec={"podSelector": {}, **spec})


def wait_for_kubelet(api):
    wait_equal(lambda: api.attempt("GET", "/api/v1/nodes/node/proxy/healthz").status, 200)


def crash(server):
    server.kill()
    wait_for_kubelet(server.start().api)


@pytest.mark.isolated
def test_the_node_waits_for_a_plugin(server, home):
    api = server.start().api
    api.wait("node", "node", lambda node: "no CNI configuration in" in str(node))
    api.wait("serviceaccount", "default")
    # Like the installer pods of CNI plugins.
    api.create(demo_pod("installer", hostNetwork=True, tolerations=[{"operator": "Exists"}]))
    api.wait_ready("installer")
    api.delete("pod", "installer")
    install_plugins(server, home)
    api.wait_condition("node", "node")
    api.wait_list("pod", lambda pods: sum(map(is_ready, pods)) == 2, ALL)


@pytest.mark.isolated
def test_network_policies_get_a_warning(server, home):
    def warned():
        warnings = create_with_warnings(server.api, policy())
        server.api.delete("networkpolicy", "all")
        return text in warnings

    text = "skiff does not enforce NetworkPolicies"
    install_plugins(server, home)
    server.start_node()
    wait_for("the warning", warned)
    wait_equal(lambda: server.log().count(text), 1)
    server.restart("--disable", "network-policy")
    wait_for("the warning to end", lambda: not warned())
    assert server.log().count(text) == 1


def test_pods_find_services_by_name(api, home):
    wait_until_client_reaches_web(api)
    assert '"egressRate":10000000' in calls(home, "ADD", "client")[0]
    assert all(text in calls(home, "ADD", "client")[0] for text in ("ndots:5", "/kubepods/"))
    assert not os.path.exists("/sys/class/net/skiff0")


def test_a_restart_calls_no_plugin(server, api, home):
    before, added, deleted = settled_addresses(api, home), calls(home, "ADD"), calls(home, "DEL")
    wait_for_kubelet(server.restart().api)
    crash(server)
    api.create(demo_pod("later"))
    api.wait_ready("later")
    assert before < addresses(api)
    assert (calls(home, "ADD")[:-1], calls(home, "DEL")) == (added, deleted)


def test_a_restart_repeats_no_startup_probe(server, api):
    """Cilium's agent has these probes. A second success of the first made it unready until the next of the second."""
    probe = {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 100}
    api.create(demo_pod("probed", {"startupProbe": probe, "readinessProbe": probe}))
    api.wait_ready("probed")
    crash(server)
    path = "/api/v1/nodes/node/proxy/metrics/probes"
    wait_for("a readiness probe", lambda: '"Readiness"' in api.attempt("GET", path).text)
    assert '"Startup"' not in api.text(path)
    api.delete("pod", "probed")


@pytest.mark.full
def test_a_failure_is_reported_and_leaks_no_address(api, home):
    settled_addresses(api, home)
    (home / "refuse-ADD").touch()
    began = time.monotonic()
    api.create(demo_pod("unlucky"))
    api.wait_event("unlucky", text='plugin type="witness" failed (add): the agent is away')
    wait_for("a third attempt", lambda: len(calls(home, "ADD", "unlucky")) >= 3)
    # A lower bound, which a slow machine cannot break.
    assert time.monotonic() - began >= 3, "the attempts have no back-off"
    (home / "refuse-ADD").unlink()
    api.wait_ready("unlucky")
    assert addresses(api) == leases(home)


@pytest.mark.full
def test_status_tests_the_plugins_network_if_it_can(server, api, home):
    (home / "look-up").touch()  # as Calico does
    wait_for("a green status", lambda: GREEN.search(server.skiff("status").stdout))
    (home / "look-up").unlink()
    (home / "refuse-ADD").touch()
    output = server.skiff("status").stdout
    (home / "refuse-ADD").unlink()
    assert not GREEN.search(output) and "its CNI plugin refused a test pod" in output
    assert addresses(api) == leases(home)


def test_a_crash_leaves_no_test_pod_in_the_api(server, api, home):
    def mirrors():
        return api.names("pod", "kube-system", labelSelector="app=skiff-test-pod")

    wait_equal(mirrors, [])
    api.expect((200, 201), "POST", "/api/v1/nodes/node/proxy/test-pods", b"")
    assert len(mirrors()) == 1
    crash(server)
    wait_equal(mirrors, [])
    settled_addresses(api, home)


@pytest.mark.full
def test_status_is_undecided_if_the_plugin_isolates_test_pods(server, api):
    def status_without(packets):
        run("nft", f"table ip plugin {{ chain in {{ type filter hook prerouting priority -300; {packets} drop; }}; }}")
        output = server.skiff("status", "--probe-timeout=1s", ok=False).stdout
        sh("nft delete table ip plugin")
        assert not GREEN.search(output)
        return output

    output = status_without("ip saddr 10.42.200.0/24")
    assert "passes no traffic of test pods" in output and "cannot reach" not in output
    wait_for("a partial failure to be a problem", lambda: "cannot reach" in status_without("udp dport 53"))


def check_that_only_pod_addresses_are_used(api):
    """The rules are those that a plugin would derive from the usual NetworkPolicies for DNS and the Ingress."""

    def address(label):
        (pod,) = api.list("pod", ALL, labelSelector=label)
        return pod["status"]["podIP"]

    def only_the_pod_is_ready(slices):
        return [e["addresses"][0] for s in slices for e in s["endpoints"] or [] if e["conditions"]["ready"]] == [dns]

    dns, proxy, client, web = map(address, ("k8s-app=kube-dns", "app=skiff-ingress", "app=client", "app=web"))
    # Cilium translates the address of kube-dns itself, and applies policies to the result.
    api.wait_list("endpointslice", only_the_pod_is_ready, ALL, labelSelector="kubernetes.io/service-name=kube-dns")
    rules = f"""
    table ip plugin {{
      chain policies {{
        ct state established accept
        ip saddr {client} ip daddr != {{ {dns}, {web} }} drop
        ip daddr {web} ip saddr != {{ {proxy}, {client} }} drop
      }}
      chain in {{ type filter hook input priority 0; jump policies; }}
      chain through {{ type filter hook forward priority 0; jump policies; }}
      chain out {{ type filter hook output priority 0; jump policies; }}
    }}"""
    run("nft", "-f", "-", input=rules)
    wait_until_client_reaches_web(api)
    wait_equal(lambda: status(NODE, to=(NODE, 80)), 200)
    sh("nft delete table ip plugin")


def test_dns_and_the_ingress_use_the_addresses_of_their_pods(server, api, home):
    api.create(ingress("web", host="", backend="web", port=8080, ingress_class=None))
    check_that_only_pod_addresses_are_used(api)
    crash(server)
    check_that_only_pod_addresses_are_used(api)
    before = settled_addresses(api, home)
    for shim in server.shims():
        os.kill(shim, signal.SIGKILL)
    settled_addresses(api, home, none_of=before)
    check_that_only_pod_addresses_are_used(api)
    api.delete("ingress", "web")


def test_check_network_explains_policies_for_dns(server, api):
    def check(target):
        return run(SKIFF, "check", "network", "client", target, "--kubeconfig", server.kubeconfig, ok=False).stdout

    system = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}}]
    api.apply(policy(policyTypes=["Egress"], egress=[{"to": system}]))
    assert "names do not resolve" not in check("web:8080")
    api.apply(policy(policyTypes=["Egress"]))
    assert "names do not resolve" in check("web:8080")
    api.delete("networkpolicy", "all")
    assert "has no port 81" in check("web:81")


@pytest.mark.full
@pytest.mark.isolated
def test_neither_a_reboot_nor_a_removed_configuration_leaks_an_address(server, api, home):
    before = addresses(api)
    server.kill()
    node_state.reset_as_by_reboot(server.state)
    (home / "refuse-DEL").touch()
    server.start()
    settled_addresses(api, home, none_of=before)
    (home / "refuse-DEL").unlink()
    wait_equal(lambda: len(os.listdir(server.data / "cni")), len(before))
    (home / "net.d/10-theirs.conflist").unlink()
    api.delete("pod", "web", "client")
    wait_for("only the component pods' leases", lambda: len(leases(home)) == len(os.listdir(server.data / "cni")) == 2)
    api.wait("node", "node", lambda node: not is_ready(node))
