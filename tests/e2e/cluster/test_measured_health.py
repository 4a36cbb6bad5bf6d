"""`skiff status` is never green while a node is broken, whatever the cause, and is green while none is.
Node a is the server, b an agent, and c an agent behind NAT."""
import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys

import harness
from harness import check, wait_for
from multinode import SKIFF, TestCluster, run
from node_network import DUAL_STACK, Namespace, sh

harness.fetch_kubectl()
harness.enter_namespace()

GREEN = "Nothing needs attention"
PODS = "10.42.0.0/16"
TOKEN = "chosen-for-the-agents"
INGRESS = {"defaultBackend": {"service": {"name": "kubernetes", "port": {"number": 443}}}}
testbed = TestCluster(DUAL_STACK, agents="b", behind_nat="c")
a, b, c = testbed.servers.values()


def status(*flags):
    return testbed.command("status", *flags).stdout


def wait_until_green(what):
    output = []
    try:
        wait_for(what, lambda: output.append(status()) or GREEN in output[-1], 60, 0.2)
    except harness.Failure as failure:
        raise harness.Failure(f"{failure}\n{output[-1:]}")
    return output[-1]


def join(agent):
    agent.begin("--server", f"https://{a.ip}:6443", "--token", TOKEN)
    wait_for(agent.name, lambda: " Ready " in a.kubectl("get", "node", agent.name, ok=False).stdout, 60)


def apply(*objects):
    a.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def get(*args):
    return json.loads(a.kubectl("get", *args, "-o", "json").stdout)


def networking(kind, name, spec, namespace="default"):
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "networking.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": spec}


@contextlib.contextmanager
def changed(prefix, change, repair):
    run(*prefix, "sh", "-ec", change)
    try:
        yield
    finally:
        run(*prefix, "sh", "-ec", repair)


def on_b(change, repair):
    return changed(["nsenter", "-t", str(b.process.pid), "-m", "-n"], change, repair)


def nft_table(family, hook, rule):
    return (
        f"nft 'table {family} fault {{ chain fault {{ type {hook}; {rule}; }}; }}'",
        f"nft delete table {family} fault",
    )


def in_switch(rule):
    return changed([], *nft_table("bridge", "filter hook forward priority 0", rule))


def rule_on_b(rule, hook="filter hook prerouting priority -350"):
    return on_b(*nft_table("ip", hook, rule))


@contextlib.contextmanager
def stopped_ingress_proxy():
    children = harness.children_of(b.process.pid)
    (proxy,) = [pid for pid in children if "ingress-proxy" in harness.text_of(f"/proc/{pid}/cmdline")]
    os.kill(proxy, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(proxy, signal.SIGCONT)


def faults():
    """What is broken, and the start of the warning that it must cause."""
    remote, local = "b cannot reach pods on other nodes", "b cannot reach each other"
    api, dns = "b cannot reach the API server", "b cannot reach cluster DNS"
    ingress, runtime = "b cannot reach the Ingress proxy", "b failed to run a test pod"
    range_of_a = get("node", "a")["spec"]["podCIDR"]
    half_of_a = range_of_a.replace("/24", "/25")
    layers, program = b.data / "runtime/containers", next(b.data.glob("images/**/skiff"))
    volumes, output = b.data / "kubelet", "filter hook output priority 0"
    arp_ignore = "/proc/sys/net/ipv4/conf/skiff0/arp_ignore"
    downloads = b.data / "images/ingest"
    return {
        "no Service reaches a pod": (
            rule_on_b(f"ct status dnat ct direction original ip daddr {PODS} drop", "filter hook forward priority 0"),
            "b cannot reach Services",
        ),
        "the host may not connect to Services": (
            rule_on_b("ct state new ct original ip daddr 10.43.0.0/16 drop", output),
            "b itself cannot reach Services",
        ),
        "images cannot be stored": (
            on_b(f"mount --bind -o ro {downloads} {downloads}", f"umount {downloads}"),
            runtime,
        ),
        "the switch checks source addresses": (in_switch(f"ip saddr {PODS} drop"), remote),
        "pod traffic passes in one direction": (in_switch(f"ip daddr {range_of_a} drop"), remote),
        "the switch drops UDP": (in_switch(f"ip saddr {PODS} ip protocol udp drop"), remote + r" \(node a\): UDP"),
        "the switch drops VXLAN": (in_switch("udp dport 8472 drop"), remote + r" \(node a\): TCP over IPv6"),
        "the path loses full-size packets": (
            in_switch(f"ip saddr {PODS} ip length > 1400 drop"),
            "b cannot exchange full-size packets with pods on other nodes",
        ),
        "large requests to the API server are lost": (
            rule_on_b("ip daddr 10.43.0.1 meta length > 1400 drop"),
            "b cannot exchange full-size packets with the API server",
        ),
        "a more specific route": (
            on_b(f"ip route add blackhole {half_of_a}", f"ip route del blackhole {half_of_a}"),
            remote,
        ),
        "a routing rule for forwarded packets": (
            on_b(f"ip rule add iif skiff0 to {PODS} prohibit priority 50", "ip rule del priority 50"),
            local,
        ),
        "no forwarding within the node": (
            rule_on_b("iifname skiff0 oifname skiff0 drop", "filter hook forward priority 0"),
            local,
        ),
        "the gateway has no ARP": (on_b("ip link set skiff0 arp off", "ip link set skiff0 arp on"), dns),
        "the gateway ignores ARP": (on_b(f"echo 8 > {arp_ignore}", f"echo 0 > {arp_ignore}"), dns),
        "the TTL is too low": (rule_on_b("iifname skiff0 ip ttl set 1"), local),
        "payloads are corrupted": (rule_on_b(f"ip daddr {PODS} ip protocol udp @th,64,16 set 0"), local),
        "connection tracking is off": (rule_on_b("iifname skiff0 notrack"), api),
        "another program translates the Service address": (
            rule_on_b(f"ip daddr 10.43.0.1 tcp dport 443 dnat to {a.ip}:1", "nat hook prerouting priority -150"),
            api,
        ),
        "another TLS server answers for the API server": (
            rule_on_b(f"ip daddr 10.43.0.1 tcp dport 443 dnat to {a.ip}:10250", "nat hook prerouting priority -150"),
            api,
        ),
        "no DNS over UDP": (rule_on_b("udp dport 53 drop"), dns),
        "no DNS over TCP": (rule_on_b("tcp dport 53 drop"), dns),
        "the HTTPS port is filtered": (rule_on_b(f"ip daddr {b.ip} tcp dport 443 drop"), ingress),
        "the Ingress proxy hangs": (stopped_ingress_proxy(), ingress),
        "the disk is read-only": (on_b(f"mount --bind -o ro {layers} {layers}", f"umount {layers}"), runtime),
        "the host may not connect to pods": (
            rule_on_b(f"ip daddr {PODS} ct state new reject", output),
            "b itself cannot reach its pods",
        ),
        "the switch drops traffic from the host to pods": (
            in_switch(f"ip saddr {b.ip} ip daddr {PODS} drop"),
            "b itself cannot reach pods on other nodes",
        ),
        "only pods reach the API server": (rule_on_b("tcp dport 6443 reject with tcp reset", output), runtime),
        "the volumes' disk is read-only": (
            on_b(f"mount --bind -o ro {volumes} {volumes}", f"umount {volumes}"),
            runtime,
        ),
        "an image is damaged": (on_b(f"mv {program} {program}.lost", f"mv {program}.lost {program}"), runtime),
    }


def a_healthy_cluster_is_green_despite_network_policies():
    a.start("--agent-token", TOKEN, "--sim-nodes", "2", seconds=60)
    join(b)
    deny = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    apply(
        *(networking("NetworkPolicy", "deny", deny, namespace) for namespace in ("default", "kube-system")),
        networking("Ingress", "web", INGRESS),
    )
    wanted = ["starts containers"] + [
        "reach " + target
        for target in ("each other", "pods on other nodes", "the API server", "cluster DNS", "the Ingress proxy")
    ]

    def all_pass():
        output = testbed.command("check", "network", ok=False).stdout
        return all(re.search(f"^ok .*node {node} {text}$", output, re.M) for node in "ab" for text in wanted)

    wait_for("every probe", all_pass, 60, 0.2)
    wait_until_green("a green status")


def test_pods_leave_nothing_behind():
    assert not harness.shims_of(a.state) and not harness.shims_of(b.state), "a pod is left"
    assert "skf" not in sh(f"ip -n {b.space} link") and harness.pod_groups(b.state) == 0, "a link or cgroup is left"
    rules = f"ip netns exec {b.space} nft list table ip skiff-proxy"
    wait_for("the removal of their Services", lambda: "10.43.0.0 . " not in sh(rules))


def every_fault_is_reported_until_it_is_repaired():
    for name, (fault, warning) in faults().items():
        with fault:
            # A loaded machine can fail other probes too within the short timeout, which may change the wording.
            def reported():
                output = status("--probe-timeout", "1s")
                assert GREEN not in output, f"green although {name}"
                return re.search("^! .*node " + warning, output, re.M)

            wait_for(name, reported)
        wait_until_green(f"the repair of: {name}")


def check_network_fails_too():
    with in_switch(f"ip saddr {PODS} drop"):
        done = testbed.command("check", "network", "--probe-timeout", "1s", ok=False)
    assert done.returncode == 1 and "MISS  pods on node a cannot reach pods on other nodes" in done.stdout, done.stdout


def test_pods_are_authorized_and_bounded():
    path = "/api/v1/nodes/b/proxy/test-pods"
    apply(
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRole",
            "metadata": {"name": "reader"},
            "rules": [
                {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]},
                {"nonResourceURLs": ["*"], "verbs": ["get"]},
            ],
        }
    )
    a.kubectl("create", "clusterrolebinding", "reader", "--clusterrole=reader", "--serviceaccount=default:default")
    token = a.kubectl("create", "token", "default").stdout
    config = json.loads(a.kubectl("config", "view", "--raw", "-o", "json").stdout)
    config["users"][0]["user"] = {"token": token.strip()}
    kubeconfig = testbed.directory / "reader.kubeconfig"
    kubeconfig.write_text(json.dumps(config))

    def readers_status():
        command = ["ip", "netns", "exec", a.space, SKIFF, "status", "--kubeconfig", str(kubeconfig)]
        output = subprocess.run(command, capture_output=True, text=True).stdout
        assert GREEN not in output
        return "? node b was not tested" in output and "! node b" not in output

    wait_for("a status that admits what it could not test", readers_status)
    for header in ([], ["-H", "Authorization: Bearer " + token.strip()]):
        url = f"https://{b.ip}:10250/test-pods"
        code = run("curl", "-skX", "POST", "-o", "/dev/null", "-w", "%{http_code}", *header, url).stdout
        assert code == ("403" if header else "401")
    responses = [a.request("POST", path, timeout=60) for _ in range(17)]
    assert [response[0] for response in responses] == [200] * 16 + [429], str(responses[-2:])
    assert "? node b was not tested: too many" in status(), "no note about the limit"
    first = f"{path}/{json.loads(responses[0][2])['id']}"
    assert a.request("POST", first, {"probes": [{"kind": "tcpEcho"}]})[0] == 400, "an invalid request was accepted"
    b.kill()
    join(b)
    wait_for("the removal of abandoned test pods", lambda: not harness.shims_of(b.state), 60)
    wait_until_green("the restart")


def an_ingress_lists_only_nodes_that_serve_it():
    def addresses():
        return {entry["ip"] for entry in get("ingress", "web")["status"]["loadBalancer"].get("ingress", [])}

    wait_for("both addresses", lambda: {a.ip, b.ip} <= addresses())
    a.kubectl("delete", "ingress", "web")
    wait_for("the port to close", lambda: ":80 " not in sh(f"ip netns exec {b.space} ss -ltn"))
    with Namespace(f"/run/netns/{b.space}").socket() as other_program:
        other_program.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other_program.bind(("", 80))
        other_program.listen()
        apply(networking("Ingress", "web", INGRESS))
        wait_for("only the address of a", lambda: {a.ip, b.ip} & addresses() == {a.ip})
        assert "! node b does not serve Ingresses or Gateways on port 80" in status(), "no warning"
    wait_for("both addresses again", lambda: {a.ip, b.ip} <= addresses())


def a_gateway_is_not_programmed_if_its_port_is_taken():
    def conditions():
        found = get("gateway", "web")["status"]
        return {c["type"]: c["reason"] for c in found["listeners"][0]["conditions"]}, found["conditions"]

    with contextlib.ExitStack() as stack:
        for node in a, b:
            other_program = stack.enter_context(Namespace(f"/run/netns/{node.space}").socket())
            other_program.bind(("", 8088))
            other_program.listen()
        spec = {"gatewayClassName": "skiff", "listeners": [{"name": "http", "port": 8088, "protocol": "HTTP"}]}
        apply({**networking("Gateway", "web", spec), "apiVersion": "gateway.networking.k8s.io/v1"})
        wait_for("PortUnavailable", lambda: conditions()[0]["Accepted"] == "PortUnavailable")
        assert any(c["type"] == "Programmed" and c["status"] == "False" for c in conditions()[1]), str(conditions())
    wait_for("Programmed", lambda: conditions()[0]["Programmed"] == "Programmed")


def an_agent_behind_nat_is_no_alarm():
    join(c)
    output = wait_until_green("a green status")
    assert "Note: node c is behind NAT" in output
    own = testbed.command("status", at="c").stdout
    assert GREEN not in own and "run skiff status on a server" in own, own


def check_starts_a_container_and_removes_it():
    output = testbed.command("check", ok=False).stdout
    assert re.search("^ok +container: started", output, re.M), output
    left = list(pathlib.Path("/run").glob("skiff-check*"))  # other tests run the command too
    wait_for(f"the removal of {left}", lambda: not any(path.exists() for path in left))
    # Every other requirement is met.
    inject = ["strace", "-f", "-o", "/dev/null", "-e", "trace=pivot_root", "-e", "inject=pivot_root:error=EINVAL"]
    done = subprocess.run([*inject, SKIFF, "check", "--data-dir", str(a.data)], capture_output=True, text=True)
    assert done.returncode == 1 and re.search("^MISS +container: ", done.stdout, re.M), done.stdout + done.stderr


STEPS = [
    a_healthy_cluster_is_green_despite_network_policies,
    test_pods_leave_nothing_behind,
    every_fault_is_reported_until_it_is_repaired,
    check_network_fails_too,
    test_pods_are_authorized_and_bounded,
    an_ingress_lists_only_nodes_that_serve_it,
    a_gateway_is_not_programmed_if_its_port_is_taken,
    an_agent_behind_nat_is_no_alarm,
    check_starts_a_container_and_removes_it,
]
sys.exit(harness.run_steps("measured_health", STEPS, testbed))
