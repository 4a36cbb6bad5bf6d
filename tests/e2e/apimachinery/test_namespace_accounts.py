"""A restricted editor under a quota cannot exhaust a node of 512 MiB with what the node derives from its objects."""
import pytest

from clusters import curl
from common import wait_for
from growth import Attacker
from manifests import RESTRICTED, binding, demo_pod, manifest, service
from memory_cgroup import limit_memory, peak_kib
from nodes import Server

pytestmark = [pytest.mark.release_build, pytest.mark.isolated, pytest.mark.full]
LIMIT_MIB = 512


@pytest.fixture
def server():
    server = limit_memory(Server().with_users("editor"), LIMIT_MIB << 20).start()
    yield server
    assert server.running, "skiff was killed"
    print("peak MiB:", peak_kib(server.process.pid) >> 10)
    assert peak_kib(server.process.pid) >> 10 < LIMIT_MIB * 3 / 4
    assert "unexpected exception" not in server.log()


@pytest.fixture
def editor(server):
    team = server.api.create_namespace("team", labels={"pod-security.kubernetes.io/enforce": "restricted"})
    team.create(manifest("ResourceQuota", "q", spec={"hard": {"pods": "10", "services": "10"}}))
    team.create(binding("edit", "edit", "editor", "RoleBinding"))
    editor = team.as_user("editor")
    wait_for("the role", lambda: editor.create(restricted_pod("trial"), dryRun="All"))
    return editor


def restricted_pod(name, count=1, **fields):
    containers = [
        {"name": f"c{i}", "image": "skiff/demo", "securityContext": RESTRICTED, **fields} for i in range(count)
    ]
    return demo_pod(name, containers=containers)


def wide_service(name, block, ports, addresses):
    ips = [f"198.18.{block}.{i + 1}" for i in range(addresses)]
    return service(name, "web", [{"name": f"p{i}", "port": 10_000 + i} for i in range(ports)], externalIPs=ips)


def check_another_namespace_works(server):
    api = server.api.create_namespace("other")
    api.create(demo_pod("web"))
    address = api.create(service("web", "web", [{"port": 80, "targetPort": 8080}]))["spec"]["clusterIP"]
    wait_for("the other namespace's Service", lambda: curl(server.network, address), 120)
    return api


def test_the_namespace_with_the_most_service_rules_loses_first(server, editor):
    def refused(api):
        return {e["involvedObject"]["name"] for e in api.list("events", fieldSelector="reason=TooManyRules")}

    editor.create(restricted_pod("web"))
    editor.wait_ready("web")
    # Each takes more than half of the node's 131,072 elements.
    for i in range(9):
        editor.create(wide_service(f"s{i}", i, 400, 250))
    wait_for("the refusals", lambda: refused(editor) == {f"s{i}" for i in range(1, 9)}, 120)
    other = check_another_namespace_works(server)
    other.create(wide_service("wide", 100, 200, 200))
    editor.wait_event("s0", "TooManyRules", seconds=120)
    assert not refused(other)
    other.delete("service", "wide")
    editor.delete("service", *(f"s{i}" for i in range(8)))
    editor.patch("service", "s8", [{"op": "add", "path": "/spec/ports/0/targetPort", "value": 8080}], type="json")
    address = editor.get("service", "s8")["spec"]["clusterIP"]
    wait_for("the Service that fits now", lambda: curl(server.network, f"{address}:10000"), 120)


def test_policies_that_do_not_fit_get_an_event(server, editor):
    allow = {"ingress": [{"from": [{"podSelector": {}}], "ports": [{"port": 8080}]}] * 500}
    for i in range(100):
        editor.create(manifest("NetworkPolicy", f"p{i}", "networking.k8s.io/v1", spec={"podSelector": {}, **allow}))
    editor.create(restricted_pod("web"))
    editor.wait_ready("web")
    editor.wait_list("events", fieldSelector="reason=TooManyRules,involvedObject.kind=NetworkPolicy")
    check_another_namespace_works(server)


@pytest.mark.parametrize("variables, size", [(50_000, 1), (9, 100_000)], ids=["many", "long"])
def test_environments_are_built_in_turn_and_not_kept(server, editor, variables, size):
    def is_settled(pods):
        states = [c["state"] for pod in pods for c in pod["status"].get("containerStatuses", [])]
        return len(states) == 60 and "ContainerCreating" not in str(states)

    editor.create(manifest("ConfigMap", "large", data={f"k{i}": "x" * size for i in range(variables)}))
    sources = [{"configMapRef": {"name": "large"}, "prefix": prefix} for prefix in ("A", "B")]
    for i in range(10):
        editor.create(restricted_pod(f"p{i}", 6, envFrom=sources))
    other = check_another_namespace_works(server)
    other.create(manifest("ConfigMap", "large", data={f"k{i}": "x" * 100_000 for i in range(5)}))
    other.create(demo_pod("large", {"envFrom": sources[:1]}))
    other.wait_ready("large", seconds=120)
    editor.wait_list("pods", is_settled, seconds=240)


def test_disruption_budgets_do_not_each_keep_their_common_pod(server, editor):
    owner = {"apiVersion": "example.test/v1", "kind": "Owner", "name": "x" * 200_000, "uid": "u", "controller": True}
    pod = restricted_pod("web")
    pod["metadata"]["ownerReferences"] = [owner]
    spec = {"minAvailable": 0, "selector": {}}
    editor.create(*(manifest("PodDisruptionBudget", f"b{i}", "policy/v1", spec=spec) for i in range(1500)))
    editor.create(pod)
    editor.wait_list("pdb", lambda budgets: all(b["status"]["currentHealthy"] == 1 for b in budgets), seconds=120)
    check_another_namespace_works(server)


def test_a_full_server_refuses_to_exchange_padding_for_rules():
    attacker = Attacker()
    editor, rule = attacker.writer, {"from": [{"podSelector": {}}, {"ipBlock": {"cidr": "10.0.0.0/8"}}]}
    rule["ports"] = [{"protocol": protocol, "port": 80} for protocol in ("TCP", "UDP", "SCTP")]

    def policy(i, padding, rules):
        metadata, spec = {"annotations": {"a": "x" * padding}}, {"podSelector": {"matchLabels": {"a": "b"}}}
        return manifest("NetworkPolicy", f"p{i}", "networking.k8s.io/v1", metadata, spec={**spec, "ingress": rules})

    editor.create(*(policy(i, 20_000, []) for i in range(1500)))
    attacker.add_ballast()
    responses = (editor.request("PUT", editor.path("netpol", f"p{i}"), policy(i, 0, [rule] * 90)) for i in range(1500))
    assert next(response.status for response in responses if response.status != 200) == 429
    attacker.victim.create(demo_pod("web"))
    attacker.victim.wait_ready("web")
