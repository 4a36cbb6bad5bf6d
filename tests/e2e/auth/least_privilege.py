#!/usr/bin/env python3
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

    def mirror_pod_references():
        for status, fields in (
            (201, {"volumes": [{"name": "a", "cinder": {"volumeID": "a"}}]}),
            (403, {"volumes": [{"name": "a", "cinder": {"volumeID": "a", "secretRef": {"name": "a"}}}]}),
            (403, {"resourceClaims": [{"name": "a", "resourceClaimTemplateName": "a"}]}),
        ):
            pod = {
                "metadata": {"name": "a", "annotations": {"kubernetes.io/config.mirror": "a"}},
                "spec": {"nodeName": "one", "containers": [{"name": "a", "image": "a"}], **fields},
            }
            expect(
                status,
                "POST",
                "/api/v1/namespaces/default/pods?dryRun=All",
                pod,
                headers={"Impersonate-User": "system:node:one", "Impersonate-Group": "system:nodes"},
            )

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
        check(status["source"] == "command" and "canary" not in json.dumps(status), status)

    return run_steps(
        "least_privilege",
        [
            cluster.start,
            mirror_pod_references,
            csr_conditions_require_sign,
            claim_status_requires_the_selected_node,
            encryption_status_omits_the_command,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
