"""NetworkPolicies with many ipBlock exceptions are enforced, and do not affect the policies of other namespaces."""
import ipaddress
import re

import pytest

from clusters import Cluster
from common import sh, text_of, wait_for
from manifests import PORT, busybox_pod, demo_pod, network_policy
from networks import connects

PODS = {"client": "default", "neighbor": "default", "server": "default", "other": "other"}  # name: namespace


def filler(count):
    """Addresses that are not adjacent, so that each needs its own interval. Half are below the pod CIDR, half above."""
    return [f"{ipaddress.ip_address('10.200.0.0' if i % 2 else '10.1.0.0') + 2 * i}/32" for i in range(count)]


def all_except(pod, count):
    return [{"ipBlock": {"cidr": "0.0.0.0/0", "except": [pod.ip + "/32", *filler(count - 1)]}}]


def web_pod(name, **spec):
    return busybox_pod(name, f"exec httpd -f -p {PORT} -h /www", metadata={"labels": {"app": name}}, **spec)


@pytest.fixture(scope="module")
def pods(server):
    server.api.create_namespace("other")
    for name, namespace in PODS.items():
        server.api.create(web_pod(name), namespace=namespace)
    return {name: server.pod_network(server.api.wait_ready(name, namespace=PODS[name])) for name in PODS}


@pytest.fixture
def api(server, pods):
    """Each test starts with all traffic allowed."""
    set_policy(server.api, "server", "Ingress", [{}])
    for name in PODS:
        wait_until(True, pods["client"], pods[name])
    wait_until(True, pods["neighbor"], pods["server"])
    return server.api


def set_policy(api, pod, direction, rules):
    """Replaces the one policy of the pod's namespace."""
    api.apply(
        network_policy("policy", pod, policyTypes=[direction], **{direction.lower(): rules}), namespace=PODS.get(pod)
    )


def wait_until(allowed, source, target):
    wait_for(f"{source.ip} to {target.ip}: {allowed=}", lambda: connects(source, target.ip, PORT) == allowed)


def check_other_namespace(api, pods):
    for rules in [], [{}]:
        set_policy(api, "other", "Ingress", rules)
        wait_until(bool(rules), pods["client"], pods["other"])


@pytest.mark.parametrize("count, denied, allowed", [(70, "client", "neighbor"), (1000, "neighbor", "client")])
def test_ingress_exceptions(api, pods, count, denied, allowed):
    set_policy(api, "server", "Ingress", [{"from": all_except(pods[denied], count)}])
    check_other_namespace(api, pods)
    wait_until(False, pods[denied], pods["server"])
    wait_until(True, pods[allowed], pods["server"])


def test_egress_exceptions(api, pods):
    set_policy(api, "client", "Egress", [{"to": all_except(pods["neighbor"], 1000)}])
    wait_until(False, pods["client"], pods["neighbor"])
    wait_until(True, pods["client"], pods["server"])
    check_other_namespace(api, pods)


def test_port_ranges_are_enforced_and_listed_by_nft(api, pods):
    for last, allowed in (8079, False), (8080, True):
        ports = [{"port": 1}, {"port": 80}, {"port": 8000, "endPort": last}, {"port": 8081, "endPort": 65535}]
        set_policy(api, "server", "Ingress", [{"from": all_except(pods["neighbor"], 70), "ports": ports}])
        wait_until(allowed, pods["client"], pods["server"])
    listed = sh("nft list table ip skiff-policy")
    assert "8000-65535" in listed and "10.1.0.1-10.1.0.3" in listed


def test_a_pod_is_isolated_until_it_has_stopped(server, api, pods):
    api.create(web_pod("leaving", terminationGracePeriodSeconds=30))
    leaving = server.pod_network(api.wait_ready("leaving"))
    wait_until(True, pods["client"], leaving)
    set_policy(api, "leaving", "Ingress", [])
    wait_until(False, pods["client"], leaving)
    wait_until(True, pods["client"], pods["neighbor"])

    def has_stopped():
        assert not connects(pods["client"], leaving.ip, PORT), "a deleted pod has lost its policy"
        return not connects(leaving, "127.0.0.1", PORT)

    # The process ignores SIGTERM, so it outlives its Pod object by two seconds.
    api.delete("pod", "leaving", gracePeriodSeconds=0)
    wait_for("the end of the pod", has_stopped)


@pytest.mark.isolated
def test_agent_watches_all_pods_only_while_a_policy_exists():
    a, b = cluster = Cluster(servers="a", agents="b")
    rule = {"level": "Metadata", "users": ["system:node:b"], "verbs": ["watch"]}
    audit = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [rule]}
    cluster.start("--audit-policy-file", a.write("audit.json", audit), "--audit-log-path", a.files / "audit.log")
    a.api.wait("serviceaccount", "default")
    a.api.create(demo_pod("server", nodeName="b"), demo_pod("client", nodeName="a"))
    server, client = b.pod_network(a.api.wait_ready("server")), a.pod_network(a.api.wait_ready("client"))

    def is_watching():
        lines = str(re.findall(r'.*"/api/v1/pods\?(?!.*fieldSelector).*', text_of(a.files / "audit.log")))
        return lines.count("ResponseStarted") > lines.count("ResponseComplete")

    # Each policy denies the client only if the agent knows its current label.
    for label in "first", "second":
        wait_until(True, client, server)
        a.api.patch("pod", "client", {"metadata": {"labels": {"app": label}}})
        others = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [label]}]}
        set_policy(a.api, "server", "Ingress", [{"from": [{"podSelector": others}]}])
        wait_until(False, client, server)
        wait_for("the watch", is_watching)
        a.api.delete("networkpolicy", "policy")
        wait_for("the end of the watch", lambda: not is_watching())
