"""Narrow permissions do not imply wider ones: mirror pods, CSR and ResourceClaim statuses, and the encryption status."""
import base64
import json
import subprocess
import sys

from harness import check, enter_namespace, fetch_kubectl, run_steps
from rest import RestCluster

RBAC = "/apis/rbac.authorization.k8s.io/v1"
CSRS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"


def named(name, **fields):
    return {"metadata": {"name": name}, **fields}


def main():
    fetch_kubectl()
    enter_namespace()
    cluster = RestCluster(["jane"])
    expect = cluster.expect

    def grant(verb, resource):
        name = resource.replace("/", "-")
        expect(
            201,
            "POST",
            RBAC + "/clusterroles",
            named(name, rules=[{"apiGroups": ["*"], "resources": [resource], "verbs": [verb]}]),
        )
        expect(
            201,
            "POST",
            RBAC + "/clusterrolebindings",
            named(name, roleRef={"kind": "ClusterRole", "name": name}, subjects=[{"kind": "User", "name": "jane"}]),
        )

    def node_restriction():
        def as_node(status, method, path, body=None, node="one"):
            headers = {"Impersonate-User": "system:node:" + node, "Impersonate-Group": "system:nodes"}
            expect(status, method, path + "?dryRun=All", body, headers=headers)

        def mirror(owners, **spec):
            return {
                "metadata": {
                    "name": "a",
                    "annotations": {"kubernetes.io/config.mirror": "a"},
                    "ownerReferences": owners,
                },
                "spec": {"nodeName": "one", "containers": [{"name": "a", "image": "a"}], **spec},
            }

        pods = "/api/v1/namespaces/default/pods"
        node = expect(201, "POST", "/api/v1/nodes", named("one"))
        owner = {"apiVersion": "v1", "kind": "Node", "name": "one", "uid": node["metadata"]["uid"], "controller": True}
        as_node(403, "POST", pods, mirror([]))
        for change in {"uid": "a"}, {"controller": False}, {"blockOwnerDeletion": True}, {"apiVersion": "a.io/v1"}:
            as_node(403, "POST", pods, mirror([owner | change]))
        as_node(403, "POST", pods, mirror([owner], resourceClaims=[{"name": "a", "resourceClaimTemplateName": "a"}]))
        for status, volume in (
            (201, {"cinder": {"volumeID": "a"}}),
            (201, {"projected": {"sources": [{"downwardAPI": {}}]}}),
            (403, {"cinder": {"volumeID": "a", "secretRef": {"name": "a"}}}),
            (403, {"csi": {"driver": "a"}}),
            (403, {"glusterfs": {"endpoints": "a", "path": "a"}}),
            (403, {"projected": {"sources": [{}]}}),
        ):
            as_node(status, "POST", pods, mirror([owner], volumes=[{"name": "a", **volume}]))

        # The restrictions also hold for what a role grants.
        role, nodes = {"kind": "ClusterRole", "name": "cluster-admin"}, [{"kind": "Group", "name": "system:nodes"}]
        expect(201, "POST", RBAC + "/clusterrolebindings", named("nodes", roleRef=role, subjects=nodes))
        expect(201, "POST", pods, mirror([]))
        as_node(201, "POST", pods + "/a/eviction", named("a"))
        as_node(403, "POST", pods + "/a/eviction", named("a"), node="two")
        as_node(403, "DELETE", pods + "/a", node="")
        pod = expect(200, "GET", pods + "/a")
        del pod["metadata"]["resourceVersion"]
        pod["spec"]["containers"][0]["image"] = "b"
        as_node(403, "PUT", pods + "/a", pod)
        leases = "/apis/coordination.k8s.io/v1/namespaces/{}/leases"
        as_node(403, "POST", leases.format("default"), named("one"))
        pool = {"name": "a", "generation": 1, "resourceSliceCount": 1}
        for path, spec in (
            (leases.format("kube-node-lease"), {}),
            ("/apis/storage.k8s.io/v1/csinodes", {"drivers": []}),
            ("/apis/resource.k8s.io/v1/resourceslices", {"nodeName": "one", "driver": "a.io", "pool": pool}),
        ):
            expect(201, "POST", path, named("one", spec=spec))
            as_node(200, "DELETE", path + "/one")
            as_node(403, "DELETE", path + "/one", node="two")
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}
        as_node(403, "POST", "/api/v1/namespaces/default/persistentvolumeclaims", named("a", spec=claim))

    def csr_conditions_require_sign():
        pem = subprocess.run(
            [
                "openssl",
                "req",
                "-new",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-keyout",
                cluster.data / "csr.key",
                "-subj",
                "/CN=a",
            ],
            check=True,
            capture_output=True,
        ).stdout
        spec = {"request": base64.b64encode(pem).decode(), "signerName": "example.com/a", "usages": ["client auth"]}
        expect(201, "POST", CSRS, named("a", spec=spec))
        failed = {"status": {"conditions": [{"type": "Failed", "status": "True"}]}}
        grant("patch", "certificatesigningrequests/status")
        expect(200, "PATCH", CSRS + "/a/status", {}, user="jane")
        expect(403, "PATCH", CSRS + "/a/status", failed, user="jane")
        grant("sign", "signers")
        expect(200, "PATCH", CSRS + "/a/status", failed, user="jane")

    def claim_status_requires_the_selected_node():
        grant("patch", "resourceclaims/status")
        grant("associated-node:patch", "resourceclaims/driver")
        device = {"driver": "example.com", "pool": "a", "device": "a"}
        for operator, status in ("In", 200), ("NotIn", 422):
            name = operator.lower()
            expect(
                201,
                "POST",
                CLAIMS,
                named(name, spec={"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": "a"}}]}}),
            )
            term = {"matchFields": [{"key": "metadata.name", "operator": operator, "values": ["one"]}]}
            allocation = {
                "devices": {"results": [{"request": "a", **device}]},
                "nodeSelector": {"nodeSelectorTerms": [term]},
            }
            expect(200, "PATCH", f"{CLAIMS}/{name}/status", {"status": {"allocation": allocation}})
            expect(
                status,
                "PATCH",
                f"{CLAIMS}/{name}/status",
                {"status": {"devices": [device]}},
                headers={
                    "Impersonate-User": "jane",
                    "Impersonate-Extra-authentication.kubernetes.io%2Fnode-name": "one",
                },
            )

    def encryption_status_omits_the_command():
        keys = expect(200, "GET", "/skiff/v1/encryption")["from"]
        cluster.stop()
        cluster.flags += ["--encryption-keys-command", f"env TOKEN=canary cat {keys}"]
        cluster.start()
        status = expect(200, "GET", "/skiff/v1/encryption")
        assert status["source"] == "command" and "canary" not in json.dumps(status), status

    return run_steps(
        "least_privilege",
        [
            cluster.start,
            node_restriction,
            csr_conditions_require_sign,
            claim_status_requires_the_selected_node,
            encryption_status_omits_the_command,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
