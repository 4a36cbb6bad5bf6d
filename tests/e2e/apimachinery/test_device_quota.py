"""A quota on an extended resource covers pods and the ResourceClaims of the DeviceClass that provides it."""
import pytest

from api import ApiError
from manifests import busybox_pod, manifest, owned_by
from nodes import Server

EXPLICIT, IMPLICIT = "requests.example.com/gpu", "requests.deviceclass.resource.kubernetes.io/gpu"


@pytest.fixture(scope="module")
def api_server():
    return Server("--disable", "kubelet").start()


@pytest.fixture(scope="module")
def server(api_server):
    api_server.api.create(
        manifest("DeviceClass", "gpu", "resource.k8s.io/v1", spec={"extendedResourceName": "example.com/gpu"})
    )
    return api_server


@pytest.fixture(autouse=True)
def full_quota(api):
    api.create(manifest("ResourceQuota", "q", spec={"hard": {EXPLICIT: 5, IMPLICIT: 9}}), pod("p", 2), claim("a", 3))
    expect_used(api, 5, 3)


def claim(name, count, **metadata):
    spec = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu", "count": count}}]}}
    return manifest("ResourceClaim", name, "resource.k8s.io/v1", metadata, spec=spec)


def pod(name, count):
    return busybox_pod(name, container={"resources": {"limits": {"example.com/gpu": count}}})


def expect_used(api, explicit, implicit):
    api.wait("quota", "q", lambda quota: quota["status"]["used"] == {EXPLICIT: str(explicit), IMPLICIT: str(implicit)})


def expect_refused(api, document):
    with pytest.raises(ApiError, match="exceeded quota"):
        api.create(document)


def test_pods_and_claims_share_the_quota(api):
    expect_refused(api, pod("more", 1))
    expect_refused(api, claim("more", 1))


def test_the_claim_of_a_pod_counts_once(api):
    generated = owned_by(api.get("pod", "p"), controller=True)
    generated["annotations"] = {"resource.kubernetes.io/extended-resource-claim": "true"}
    expect_refused(api, claim("too-large", 3, **generated))
    api.create(claim("generated", 2, **generated))
    expect_used(api, 5, 5)
    expect_refused(api, claim("forged", 1, **generated))
    api.delete("resourceclaim", "a")
    expect_used(api, 2, 2)
    api.create(pod("more", 3))
