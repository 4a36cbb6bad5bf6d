"""The control plane's and the Service proxy's metrics mean what the kubernetes-mixin rules assume."""
import socket
from concurrent import futures

import pytest

from common import metric_value, wait_equal, wait_for
from manifests import binding, demo_pod, manifest, service

TERMINATIONS = "apiserver_request_terminations_total"
PROGRAMMING = "kubeproxy_network_programming_duration_seconds"
TRIGGER = "endpoints.kubernetes.io/last-change-trigger-time"
REJECTIONS = "apiserver_flowcontrol_rejected_requests_total"
# A webhook that never responds keeps the level's seats occupied.
BUSY_LEVEL = """
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata: {name: busy}
spec:
  type: Limited
  limited: {nominalConcurrencyShares: 0, borrowingLimitPercent: 0, limitResponse: {type: Reject}}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: busy}
spec:
  priorityLevelConfiguration: {name: busy}
  matchingPrecedence: 100
  rules:
  - subjects: [{kind: User, user: {name: busy}}]
    resourceRules: [{verbs: ["*"], apiGroups: [""], resources: [secrets], namespaces: ["*"]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: silent}
webhooks:
- name: silent.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  timeoutSeconds: 30
  clientConfig: {url: "https://127.0.0.1:9443/"}
  rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [secrets]}]
"""
MISSING_API = """
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.missing.example}
spec:
  group: missing.example
  version: v1
  groupPriorityMinimum: 1
  versionPriority: 1
  insecureSkipTLSVerify: true
  service: {namespace: default, name: missing}
"""


def value(api, *series):
    return metric_value(api.text("/metrics"), *series)


@pytest.fixture
def pod(api):
    api.create(demo_pod("web"))
    api.wait_ready("web")


def test_only_one_endpoint_has_the_control_plane(api, pod):
    api.list("node")
    kubelet, server = api.text("/api/v1/nodes/node/proxy/metrics"), api.text("/metrics")
    for series in [
        ("apiserver_request_total", 'resource="nodes"', 'scope="cluster"', 'verb="LIST"'),
        ("apiserver_request_sli_duration_seconds_bucket", 'le="30"'),
        ("scheduler_pod_scheduling_sli_duration_seconds_count",),
        ("scheduler_scheduling_attempt_duration_seconds_count", 'result="scheduled"'),
    ]:
        assert metric_value(server, *series), f"the server has no positive {series}"
        assert metric_value(kubelet, series[0]) is None, f"the kubelet has {series[0]} too"
    assert metric_value(kubelet, "process_resident_memory_bytes"), "the kubelet has no process metrics"


def test_requests_have_upstream_labels(api):
    api.create(manifest("ConfigMap", "created"))
    api.apply(manifest("ConfigMap", "applied"))
    for verb in "POST", "APPLY":
        assert value(api, "apiserver_request_total", 'resource="configmaps"', 'scope="resource"', f'verb="{verb}"')
    for verb in "GET", "POST":
        assert value(api, "apiserver_request_total", 'code="500"', f'verb="{verb}"') == 0


def test_endpoint_changes_are_timed(api, pod):
    assert value(api, PROGRAMMING + "_count") == 0
    api.create(service("headless", "web", [{"port": 80}], clusterIP="None"), service("web", "web", [{"port": 80}]))
    wait_equal(lambda: value(api, PROGRAMMING + "_count"), 1)
    first = api.list("endpointslice", labelSelector="kubernetes.io/service-name=web")[0]["metadata"]
    api.patch("endpointslice", first["name"], {"metadata": {"annotations": {"unrelated": "1"}}})
    api.patch("pod", "web", {"metadata": {"labels": {"app": None}}})
    api.wait_list(
        "endpointslice",
        lambda slices: slices[0]["metadata"]["annotations"][TRIGGER] > first["annotations"][TRIGGER],
        labelSelector="kubernetes.io/service-name=web",
    )
    wait_equal(lambda: value(api, PROGRAMMING + "_count"), 2)
    assert value(api, PROGRAMMING + "_sum") > 0


def test_a_refused_eviction_is_no_termination(api, pod):
    spec = {"selector": {"matchLabels": {"app": "web"}}, "minAvailable": 1}
    api.create(manifest("PodDisruptionBudget", "web", "policy/v1", spec=spec))
    api.wait("pdb", "web", lambda budget: budget["status"]["currentHealthy"] == 1)
    api.expect(429, "POST", api.path("pod", "web", subresource="eviction"), manifest("Eviction", "web", "policy/v1"))
    assert value(api, "apiserver_request_total", 'code="429"', "eviction") == 1
    assert value(api, TERMINATIONS) == 0


class TestTerminations:
    def test_flow_control_rejections_count(self, api):
        def rejected():
            pool.submit(api.impersonating("busy").create, manifest("Secret", "s"), dryRun="All")
            return value(api, REJECTIONS, 'priority_level="busy"')

        with futures.ThreadPoolExecutor(30) as pool, socket.create_server(("127.0.0.1", 9443)):
            api.create(binding("busy", "edit", "busy"), BUSY_LEVEL)
            wait_for("a rejection", rejected)
            api.delete("flowschema", "busy")
            api.delete("validatingwebhookconfiguration", "silent")
        assert value(api, TERMINATIONS, "429") == value(api, REJECTIONS)
        text, writes = api.text("/metrics"), ('resource="secrets"', 'verb="POST"')
        without_webhooks = metric_value(text, "apiserver_request_sli_duration_seconds_sum", *writes)
        assert without_webhooks < metric_value(text, "apiserver_request_duration_seconds_sum", *writes)

    def test_an_unavailable_api_service_is_reported(self, api):
        name = api.create(MISSING_API)["metadata"]["name"]
        wait_equal(lambda: value(api, "aggregator_unavailable_apiservice", name), 1)
        assert value(api, "aggregator_unavailable_apiservice_total", name) == 1
        wait_equal(lambda: api.request("GET", "/apis/missing.example/v1/things").status, 503)
        assert value(api, TERMINATIONS, "503")
        api.delete("apiservice", name)
        wait_equal(lambda: f'name="{name}"' in api.text("/metrics"), False)
