"""Scheduler customization: KubeSchedulerConfiguration profiles, an extender and a second scheduler,
with explanations from `skiff why`."""
import types

import pytest

from api import condition
from common import SKIFF, run
from manifests import demo_pod, manifest
from networks import serve_json
from nodes import Server

CONFIG = """
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
leaderElection: {leaderElect: false}
podMaxBackoffSeconds: 1
profiles:
- schedulerName: default-scheduler
- schedulerName: packed
  pluginConfig:
  - name: NodeResourcesFit
    args: {scoringStrategy: {type: MostAllocated}}
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: packed, operator: Exists}]}]
extenders:
- urlPrefix: http://127.0.0.1:18888/scheduler
  filterVerb: filter
  prioritizeVerb: prioritize
  preemptVerb: preempt
  weight: 1
  nodeCacheCapable: true
  managedResources: [{name: example.com/licence, ignoredByScheduler: true}]
"""
LICENSED = {"resources": {"limits": {"example.com/licence": 1}}}


def configured(config):
    server = Server(name="node")
    server.flags += ["--scheduler-config", server.write("scheduler.yaml", config)]
    return server


@pytest.fixture(scope="module")
def server(extender):
    return configured(CONFIG).start_node()


@pytest.fixture(scope="module")
def extender():
    """Nodes fit as long as it has licences."""
    state = types.SimpleNamespace(has_licences=False, agrees_to_victims=False)

    def respond(path, body):
        names = body.get("NodeNames")
        if path.endswith("/preempt"):
            return {"NodeNameToMetaVictims": body["NodeNameToMetaVictims"] if state.agrees_to_victims else {}}
        if path.endswith("/prioritize"):
            return [{"Host": name, "Score": 10} for name in names]
        if state.has_licences:
            return {"NodeNames": names, "Error": ""}
        return {"NodeNames": [], "FailedNodes": {name: "no licence is left" for name in names}, "Error": ""}

    serve_json("127.0.0.1", 18888, respond)
    return state


@pytest.fixture
def why(server, api):
    return lambda *args: run(
        SKIFF, "why", *args, "-n", api.namespace, "--kubeconfig", server.kubeconfig, *server.flags
    ).stdout


def wait_until_placed(api, name):
    api.wait("pod", name, lambda pod: pod["spec"]["nodeName"] == "node")


def wait_for_reason(api, name, text):
    api.wait("pod", name, lambda pod: text in condition(pod, "PodScheduled")["message"])


def retry(api, name):
    """A change in the extender causes no cluster event."""
    api.patch("pod", name, {"metadata": {"labels": {"try": "again"}}})


def test_profiles_have_their_own_rules(api, why):
    api.create(demo_pod("plain"), demo_pod("packed", schedulerName="packed"))
    wait_until_placed(api, "plain")
    wait_for_reason(api, "packed", "scheduler-enforced node affinity")
    assert "NodeAffinity" in why("packed")
    api.patch("node", "node", {"metadata": {"labels": {"packed": "yes"}}})
    wait_until_placed(api, "packed")
    # Without the flag, the scheduling is left out while the pod has another problem.
    assert "is on node" in why("packed", "--all-nodes")


def test_why_explains_an_unschedulable_pod(api, why):
    api.create(demo_pod("big", {"resources": {"requests": {"cpu": "1000"}}}))
    wait_for_reason(api, "big", "Insufficient cpu")
    assert "Insufficient cpu (the pod requests 1k cpu" in why("big")


def test_an_extender_affects_placement(api, extender):
    extender.has_licences = False
    api.create(demo_pod("licensed", LICENSED))
    wait_for_reason(api, "licensed", "no licence is left")
    extender.has_licences = True
    retry(api, "licensed")
    wait_until_placed(api, "licensed")


def test_an_extender_agrees_to_victims_or_not(api, extender):
    extender.has_licences, extender.agrees_to_victims = True, False
    port = {"ports": [{"containerPort": 80, "hostPort": 18080}]}
    api.create(manifest("PriorityClass", "high", "scheduling.k8s.io/v1", value=10), demo_pod("victim", port))
    wait_until_placed(api, "victim")
    api.create(demo_pod("urgent", {**LICENSED, **port}, priorityClassName="high"))
    wait_for_reason(api, "urgent", "No victims that the extenders agree to")
    assert api.find("pod", "victim")
    extender.agrees_to_victims = True
    retry(api, "urgent")
    wait_until_placed(api, "urgent")


def test_another_scheduler_places_its_pods(api):
    api.create(demo_pod("foreign", schedulerName="mine"), demo_pod("later"))
    wait_until_placed(api, "later")
    assert "nodeName" not in api.get("pod", "foreign")["spec"]
    binding = manifest("Binding", "foreign", target={"apiVersion": "v1", "kind": "Node", "name": "node"})
    api.expect(201, "POST", api.path("pod", "foreign", subresource="binding"), binding)
    wait_until_placed(api, "foreign")


def test_a_wrong_configuration_is_one_line():
    done = run(*configured(CONFIG.replace("MostAllocated", "Best")).command_line(), ok=False)
    assert done.returncode == 1 and "unknown type Best" in done.stderr and done.stderr.count("\n") == 1
