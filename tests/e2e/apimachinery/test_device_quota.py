"""A quota on an extended resource covers pods and the ResourceClaims of the DeviceClass that provides it."""
import json

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--disable", "kubelet"])
EXPLICIT, IMPLICIT = "requests.example.com/gpu", "requests.deviceclass.resource.kubernetes.io/gpu"


def claim(name, count, **metadata):
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {"name": name, **metadata},
        "spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu", "count": count}}]}},
    }


def pod(name, count):
    return busybox_pod(name, container={"resources": {"limits": {"example.com/gpu": count}}})


def expect_used(explicit, implicit):
    wanted = {EXPLICIT: str(explicit), IMPLICIT: str(implicit)}
    wait_for(f"usage {wanted}", lambda: cluster.json("get", "quota", "q").get("status", {}).get("used") == wanted)


def expect_refused(document):
    done = cluster.kubectl("create", "-f", "-", stdin=json.dumps(document), ok=False)
    assert "exceeded quota" in done.stderr, f"{document['metadata']['name']}: {done.stdout}{done.stderr}"


def pods_and_claims_share_the_quota():
    cluster.start()
    wait_for("the default ServiceAccount", lambda: cluster.json("get", "serviceaccounts")["items"])
    cluster.apply(
        {
            "apiVersion": "resource.k8s.io/v1",
            "kind": "DeviceClass",
            "metadata": {"name": "gpu"},
            "spec": {"extendedResourceName": "example.com/gpu"},
        },
        {
            "apiVersion": "v1",
            "kind": "ResourceQuota",
            "metadata": {"name": "q"},
            "spec": {"hard": {EXPLICIT: 5, IMPLICIT: 9}},
        },
        pod("p", 2),
        claim("a", 3),
    )
    expect_used(5, 3)
    expect_refused(pod("more", 1))
    expect_refused(claim("more", 1))


def the_claim_of_a_pod_counts_once():
    owner = {
        "apiVersion": "v1",
        "kind": "Pod",
        "name": "p",
        "uid": cluster.json("get", "pod", "p")["metadata"]["uid"],
        "controller": True,
    }
    generated = {"annotations": {"resource.kubernetes.io/extended-resource-claim": "true"}, "ownerReferences": [owner]}
    expect_refused(claim("too-large", 3, **generated))
    cluster.apply(claim("generated", 2, **generated))
    expect_used(5, 5)
    expect_refused(claim("forged", 1, **generated))
    cluster.kubectl("delete", "resourceclaim", "a")
    expect_used(2, 2)
    cluster.apply(pod("more", 3))


raise SystemExit(
    harness.run_steps("device_quota", [pods_and_claims_share_the_quota, the_claim_of_a_pod_counts_once], cluster)
)
