"""Pod networking with the CNI reference plugins (Debian's containernetworking-plugins). A test
plugin at the end of the chain records its input and fails on request."""
import contextlib
import json
import os
import pathlib
import signal
import subprocess
import time

import debian
import harness
from harness import check, wait_for

PLUGINS = debian.ROOT / "usr/lib/cni"
if not (PLUGINS / "ptp").exists():
    harness.skip("needs containernetworking-plugins")
harness.fetch_kubectl()
harness.enter_namespace()

for args in (
    "link add uplink type bridge",
    "addr add 10.77.0.1/24 dev uplink",
    "link set uplink up",
    "route add default dev uplink",
):
    subprocess.run(["ip", *args.split()], check=True)
cluster = harness.Cluster()
home = cluster.data / "plugins"
cluster.flags = [
    "--pod-network",
    "cni",
    "--node-ip",
    "10.77.0.1",
    "--cni-conf-dir",
    f"{home}/net.d",
    "--cni-bin-dir",
    f"{home},{PLUGINS}",
]

WITNESS = f"""#!/bin/sh
config=$(cat)
echo "$CNI_COMMAND $CNI_ARGS $config" >>{home}/calls
if [ -e {home}/refuse-$CNI_COMMAND ]; then echo '{{"code": 11, "msg": "the agent is away"}}'; exit 1; fi
if [ -e {home}/look-up ]; then
  name=${{CNI_ARGS#*K8S_POD_NAME=}}
  {cluster.skiff} kubectl --kubeconfig {cluster.kubeconfig} get pod -n kube-system ${{name%%;*}} >&2 || exit 1
fi
[ $CNI_COMMAND = DEL ] || echo "$config" | jq .prevResult
"""
CHAIN = {
    "cniVersion": "1.0.0",
    "name": "theirs",
    "plugins": [
        {
            "type": "ptp",
            "ipam": {
                "type": "host-local",
                "subnet": "10.42.200.0/24",
                "routes": [{"dst": "0.0.0.0/0"}],
                "dataDir": str(home),
            },
        },
        {"type": "witness", "capabilities": {"bandwidth": True, "portMappings": True}},
    ],
}


def leases():
    return {path.name for path in (home / "theirs").glob("10.*")}


def addresses():
    return {pod["status"].get("podIP") for pod in cluster.json("get", "pods", "--all-namespaces")["items"]}


def calls(command):
    return [line for line in harness.text_of(home / "calls").splitlines() if line.startswith(command)]


def run(name, *more):
    cluster.kubectl("run", name, "--image=skiff/demo", *more)


def ready(name):
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")


def the_node_waits_for_a_plugin():
    cluster.start()
    wait_for("the reason", lambda: "no CNI configuration in" in cluster.kubectl("get", "nodes", "-o", "json").stdout)
    # Like the installer pods of CNI plugins.
    run("installer", '--overrides={"spec": {"hostNetwork": true, "tolerations": [{"operator": "Exists"}]}}')
    ready("installer")
    cluster.kubectl("delete", "pod", "installer")
    (home / "net.d").mkdir(parents=True)
    (home / "witness").write_text(WITNESS)
    (home / "witness").chmod(0o755)
    (home / "net.d" / "00-broken.conf").write_text("{")
    (home / "net.d" / "10-theirs.conflist").write_text(json.dumps(CHAIN))
    cluster.kubectl("wait", "--for=condition=Ready", "node", "--all")


def pods_find_services_by_name():
    run("web", "--port=8080", "--expose")
    run("client", "--annotations=kubernetes.io/egress-bandwidth=10M")
    ready("web")
    ready("client")
    wait_for("these and two component pods", lambda: addresses() == leases() and len(leases()) == 4)
    wait_for(
        "an answer",
        lambda: "web"
        in cluster.kubectl("exec", "client", "--", "/skiff", "demo", "get", "http://web:8080/", ok=False).stdout,
    )
    call = next(line for line in calls("ADD") if "K8S_POD_NAME=client;" in line)
    assert '"egressRate":10000000' in call
    assert not pathlib.Path("/sys/class/net/skiff0").exists(), "skiff has made its own bridge"


def component(label):
    (pod,) = cluster.json("get", "pods", "-n", "kube-system", "-l", label)["items"]
    return pod


def ready_dns_endpoints():
    slices = cluster.json("get", "endpointslices", "-n", "kube-system", "-l", "kubernetes.io/service-name=kube-dns")
    return [e["addresses"][0] for s in slices["items"] for e in s["endpoints"] if e["conditions"]["ready"]]


def only_pod_addresses_pass():
    """The rules are those that a plugin would derive from the usual NetworkPolicies for DNS and the Ingress."""
    dns, proxy = (component(label)["status"]["podIP"] for label in ("k8s-app=kube-dns", "app=skiff-ingress"))
    client, web = (cluster.json("get", "pod", name)["status"]["podIP"] for name in ("client", "web"))
    # Cilium translates the address of kube-dns itself, and applies policies to the result.
    wait_for("the DNS pod to be the only ready endpoint", lambda: ready_dns_endpoints() == [dns])
    rules = f"""
    table ip plugin
    delete table ip plugin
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
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)

    def ingress_answers():
        with contextlib.suppress(OSError):
            return harness.http_get("10.77.0.1", 80, timeout=2)[0] == 200

    get = ["exec", "client", "--", "/skiff", "demo", "get", "http://web:8080/"]
    wait_for("a name to resolve", lambda: "web" in cluster.kubectl(*get, ok=False).stdout, 60)
    wait_for("the Ingress", ingress_answers, 60)
    subprocess.run(["nft", "delete", "table", "ip", "plugin"], check=True)


def dns_and_the_ingress_use_the_addresses_of_their_pods():
    cluster.kubectl("create", "ingress", "web", "--rule=/*=web:8080")
    cluster.kubectl("wait", "--for=condition=Ready", "-n", "kube-system", "pods", "--all")
    only_pod_addresses_pass()
    cluster.kill()
    cluster.start()
    only_pod_addresses_pass()
    before = addresses()
    for shim in cluster.shims():
        os.kill(shim, signal.SIGKILL)
    wait_for("new sandboxes", lambda: addresses() == leases() and not addresses() & before, 90)
    only_pod_addresses_pass()
    cluster.kubectl("delete", "ingress", "web")


def check_network_explains_policies_for_dns():
    def resolves(*egress):
        policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "usual"}}
        cluster.apply({**policy, "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": egress}})
        args = ["check", "network", "client", "web:8080", "--kubeconfig", str(cluster.kubeconfig)]
        return "names do not resolve" not in cluster.skiff_command(*args, ok=False).stdout

    system = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}}]
    assert resolves({"to": system}) and not resolves(), "a wrong explanation"
    cluster.kubectl("delete", "networkpolicy", "usual")
    args = ["check", "network", "client", "web:81", "--kubeconfig", str(cluster.kubeconfig)]
    assert "has no port 81" in cluster.skiff_command(*args, ok=False).stdout, "a port that the Service lacks passed"


def network_policies_get_a_warning():
    def warned():
        policy = {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "deny"},
            "spec": {"podSelector": {}},
        }
        output = cluster.kubectl("create", "-f", "-", stdin=json.dumps(policy)).stderr
        cluster.kubectl("delete", "networkpolicy", "deny")
        return "Warning: " + text in output

    text = "skiff does not enforce NetworkPolicies"
    assert warned(), "no API warning"
    assert harness.text_of(cluster.log_file).count(text) == 1, "no warning in the log"
    cluster.stop()
    cluster.flags += ["--disable", "network-policy"]
    cluster.start()
    wait_for("the warning to end", lambda: not warned())
    assert harness.text_of(cluster.log_file).count(text) == 1, "a second warning in the log"


def a_restart_calls_no_plugin():
    before = addresses()
    cluster.kill()
    cluster.start()
    run("later")
    ready("later")
    assert before < addresses() and (len(calls("ADD")), len(calls("DEL"))) == (5, 0), harness.text_of(home / "calls")


def a_restart_repeats_no_startup_probe():
    """Cilium's agent has these probes. A second success of the first made it unready until the next of the second."""
    probe = {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 100}
    container = {"name": "c", "image": "skiff/demo", "startupProbe": probe, "readinessProbe": probe}
    run("probed", "--overrides=" + json.dumps({"spec": {"containers": [container]}}))
    ready("probed")
    path = f"/api/v1/nodes/{cluster.json('get', 'pod', 'probed')['spec']['nodeName']}/proxy/metrics/probes"
    cluster.kill()
    cluster.start()
    wait_for("a readiness probe", lambda: '"Readiness"' in cluster.kubectl("get", "--raw", path, ok=False).stdout)
    assert '"Startup"' not in cluster.kubectl("get", "--raw", path).stdout, "the startup probe ran again"
    cluster.kubectl("delete", "pod", "probed")


def a_failure_is_reported_and_leaks_no_address():
    (home / "refuse-ADD").touch()
    began = time.monotonic()
    run("unlucky")
    wait_for(
        "an event",
        lambda: 'plugin type="witness" failed (add): the agent is away' in cluster.kubectl("get", "events").stdout,
    )
    wait_for("a third attempt", lambda: sum("K8S_POD_NAME=unlucky;" in call for call in calls("ADD")) >= 3)
    # A lower bound, which a slow machine cannot break.
    assert time.monotonic() - began >= 3, "the attempts have no back-off"
    (home / "refuse-ADD").unlink()
    ready("unlucky")
    assert addresses() == leases(), f"{addresses()} {leases()}"


def status_tests_the_plugins_network_if_it_can():
    def status():
        return cluster.skiff_command("status", "--data-dir", str(cluster.data)).stdout

    (home / "look-up").touch()  # as Calico does
    wait_for("a green status", lambda: "Nothing needs attention" in status(), 90, 0.5)
    (home / "look-up").unlink()
    (home / "refuse-ADD").touch()
    output = status()
    (home / "refuse-ADD").unlink()
    assert "Nothing needs attention" not in output and "its CNI plugin refused a test pod" in output, output
    assert addresses() == leases(), f"{addresses()} {leases()}"


def a_crash_leaves_no_test_pod_in_the_api():
    def mirrors():
        return cluster.json("get", "pods", "-n", "kube-system", "-l", "app=skiff-test-pod")["items"]

    node = cluster.json("get", "pod", "web")["spec"]["nodeName"]
    cluster.kubectl("create", "--raw", f"/api/v1/nodes/{node}/proxy/test-pods", "-f", "-", stdin="")
    assert len(mirrors()) == 1, "expected one mirror pod"
    cluster.kill()
    cluster.start()
    wait_for("its removal", lambda: not mirrors() and addresses() == leases(), 60)


def status_is_undecided_if_the_plugin_isolates_test_pods():
    def status_without(packets):
        rules = f"table ip plugin {{ chain in {{ type filter hook prerouting priority -300; {packets} drop; }}; }}"
        subprocess.run(["nft", rules], check=True)
        output = cluster.skiff_command("status", "--data-dir", str(cluster.data), "--probe-timeout=1s", ok=False).stdout
        subprocess.run(["nft", "delete", "table", "ip", "plugin"], check=True)
        assert "Nothing needs attention" not in output
        return output

    output = status_without("ip saddr 10.42.200.0/24")
    assert "passes no traffic of test pods" in output and "cannot reach" not in output, output
    wait_for("a partial failure to be a problem", lambda: "cannot reach" in status_without("udp dport 53"), 60)


def a_reboot_leaks_no_address():
    before = addresses()
    cluster.kill()
    harness.end_pods(cluster.state)
    harness.remove_files(cluster.state, cluster.state)
    (home / "refuse-DEL").touch()
    cluster.start()
    wait_for("new addresses", lambda: addresses() == leases() and not addresses() & before, 60)
    (home / "refuse-DEL").unlink()
    wait_for("the old sandboxes to be forgotten", lambda: len(list((cluster.data / "cni").iterdir())) == len(before))


def teardown_uses_the_original_plugin_chain():
    (home / "net.d" / "10-theirs.conflist").unlink()
    cluster.kubectl("delete", "pods", "--all")
    wait_for(
        "only the component pods' leases", lambda: len(leases()) == len(list((cluster.data / "cni").iterdir())) == 2
    )


STEPS = [
    the_node_waits_for_a_plugin,
    pods_find_services_by_name,
    network_policies_get_a_warning,
    a_restart_calls_no_plugin,
    a_restart_repeats_no_startup_probe,
    a_failure_is_reported_and_leaks_no_address,
    status_tests_the_plugins_network_if_it_can,
    a_crash_leaves_no_test_pod_in_the_api,
    status_is_undecided_if_the_plugin_isolates_test_pods,
    dns_and_the_ingress_use_the_addresses_of_their_pods,
    check_network_explains_policies_for_dns,
    a_reboot_leaks_no_address,
    teardown_uses_the_original_plugin_chain,
]
raise SystemExit(harness.run_steps("cni", STEPS, cluster))
