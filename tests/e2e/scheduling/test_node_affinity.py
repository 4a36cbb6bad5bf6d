"""The kubelet and the volume binder apply node affinity as the scheduler does."""
import pytest

from manifests import busybox_pod, manifest


@pytest.fixture(scope="module", autouse=True)
def node_label(server):
    server.api.patch("node", "node", {"metadata": {"labels": {"gen": "5"}}})


def selector(operator):
    return {"nodeSelectorTerms": [{"matchExpressions": [{"key": "gen", "operator": operator, "values": ["3"]}]}]}


def affinity(operator):
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": selector(operator)}}


def status_after_admission(api, **spec):
    api.create(busybox_pod("pod", **spec))
    return api.wait("pod", "pod", lambda pod: pod["status"]["phase"] != "Pending")["status"]


@pytest.mark.parametrize("spec", [{"nodeSelector": {"disk": "none"}}, {"affinity": affinity("Lt")}], ids=min)
def test_kubelet_rejects_a_pod_that_does_not_match(api, spec):
    status = status_after_admission(api, nodeName="node", **spec)
    assert (status["phase"], status.get("reason")) == ("Failed", "NodeAffinity")


def test_kubelet_admits_a_pod_that_matches(api):
    status = status_after_admission(api, nodeName="node", nodeSelector={"gen": "5"}, affinity=affinity("Gt"))
    assert status["phase"] == "Running"


def test_volume_with_a_numeric_comparison(api, tmp_path):
    common = {"storageClassName": "static", "accessModes": ["ReadWriteOnce"]}
    volume = {"local": {"path": str(tmp_path)}, "nodeAffinity": {"required": selector("Gt")}}
    api.create(
        """
        apiVersion: storage.k8s.io/v1
        kind: StorageClass
        metadata: {name: static}
        provisioner: kubernetes.io/no-provisioner
        volumeBindingMode: WaitForFirstConsumer
        """,
        manifest("PersistentVolume", "data", spec={**common, **volume, "capacity": {"storage": "1Gi"}}),
        manifest("PersistentVolumeClaim", "data", spec={**common, "resources": {"requests": {"storage": "1Gi"}}}),
    )
    status = status_after_admission(api, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    assert status["phase"] == "Running"
