"""HPAs with custom and external metrics from an aggregated adapter, like KEDA's or Prometheus'."""
import pytest

from api import ApiError
from ingress_fixtures import Certificate, endpoint_slice
from manifests import deployment, manifest
from networks import add_local_addresses, serve_json
from nodes import Server

ADDRESS = "198.51.100.7"
GROUPS = {"custom.metrics.k8s.io": "v1beta2", "external.metrics.k8s.io": "v1beta1"}
BEHAVIOR = {
    "scaleDown": {"stabilizationWindowSeconds": 0, "policies": [{"type": "Percent", "value": 100, "periodSeconds": 1}]},
    "scaleUp": {"policies": [{"type": "Pods", "value": 9, "periodSeconds": 1}]},
}


@pytest.fixture(scope="module")
def server():
    add_local_addresses(ADDRESS)
    flags = "--horizontal-pod-autoscaler-sync-period", "1s", "--sim-nodes", "2", "--disable", "kubelet,network,proxy"
    return Server(*flags).start()


@pytest.fixture(scope="module")
def metrics(server):
    """The values that the adapter serves, by the end of their path."""
    metrics = {}

    def respond(url, _):
        path = url.split("?")[0].replace("%2A", "*").split("/")[2:]
        if len(path) == 2:
            return {"kind": "APIResourceList", "groupVersion": "/".join(path), "resources": []}
        value = metrics.get("/".join(path[4:]))
        if value is None:
            return None
        if path[4] != "pods":
            return {"items": [{"value": str(value)}]}
        pods = server.api.names("pod", path[3])
        return {"items": [{"describedObject": {"name": pod}, "value": str(value // len(pods))} for pod in pods]}

    serve_json(ADDRESS, 443, respond, Certificate("adapter").server_context())
    server.api.create(
        manifest("Service", "adapter", spec={"ports": [{"port": 443}]}), endpoint_slice("adapter", [ADDRESS], 443)
    )
    for group, version in GROUPS.items():
        spec = {"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 10}
        spec.update(insecureSkipTLSVerify=True, service={"name": "adapter", "namespace": "default"})
        server.api.create(manifest("APIService", f"{version}.{group}", "apiregistration.k8s.io/v1", spec=spec))
    return metrics


def autoscale(api, source, metric, **more):
    rule = {"metric": {"name": metric}, "target": {"type": "AverageValue", "averageValue": "10"}, **more}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 1,
        "maxReplicas": 9,
        "behavior": BEHAVIOR,
        "metrics": [{"type": source.title(), source: rule}],
    }
    api.create(deployment("web"), manifest("HorizontalPodAutoscaler", "web", "autoscaling/v2", spec=spec))


def wait_for_replicas(api, replicas):
    api.wait("hpa", "web", lambda one: one["status"]["desiredReplicas"] == one["status"]["currentReplicas"] == replicas)
    api.wait("deployment", "web", lambda one: one["spec"]["replicas"] == replicas)


def test_scaling_on_a_pods_metric(api, metrics):
    metrics["pods/*/hits"] = 30
    autoscale(api, "pods", "hits")
    wait_for_replicas(api, 3)


def test_scaling_on_an_object_metric(api, metrics):
    metrics["ingresses.networking.k8s.io/entry/visits"] = 40
    entry = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "entry"}
    autoscale(api, "object", "visits", describedObject=entry)
    wait_for_replicas(api, 4)


def test_scaling_on_an_external_metric(api, metrics):
    autoscale(api, "external", "messages")
    for messages, replicas in (50, 5), (0, 1), (20, 2):
        metrics["messages"] = messages
        wait_for_replicas(api, replicas)
    # As upstream, where HPAScaleToZero is disabled.
    with pytest.raises(ApiError, match="must be greater than or equal to 1"):
        api.patch("hpa", "web", {"spec": {"minReplicas": 0}})
