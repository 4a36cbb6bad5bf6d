#!/usr/bin/env python3
"""Has the client-go of the newest release read and write one object of each of its resources, in JSON and protobuf."""
import base64
import json
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e" / "lib"))
import harness
import languages
import seeds
from rest import RestCluster
from x509 import NEW_KEY, openssl

RELEASE = "1." + (HERE / "go" / "go.mod").read_text().split("k8s.io/client-go v0.")[1].split(".")[0]
OUTSIDE_CLIENT_GO = "/apis/apiextensions.k8s.io/", "/apis/apiregistration.k8s.io/"


def add_seeds_of_1_37(directory):
    key = *NEW_KEY, "-keyout", directory / "key", "-subj", "/CN=a"
    authority = openssl("req", "-x509", *key)
    openssl("req", "-new", *key, "-outform", "DER", "-out", directory / "stub")
    request = {
        "signerName": "a.io/b",
        "stubPKCS10Request": base64.b64encode((directory / "stub").read_bytes()).decode(),
        **{owner + part: "a" for owner in ("pod", "node", "serviceAccount") for part in ("Name", "UID")},
    }
    seeds.FIELDS.update(
        clustertrustbundles="spec: " + json.dumps({"trustBundle": authority}),
        podcertificaterequests="spec: " + json.dumps(request),
        devicetaintrules="spec: {deviceSelector: {driver: a.io}, taint: {key: a, effect: NoSchedule}}",
        storageversionmigrations="spec: {resource: {group: '', resource: configmaps}}",
    )


def main():
    harness.fetch_kubectl()
    client = languages.go("round_trip", HERE / "go")
    harness.enter_namespace()
    cluster = RestCluster()
    cluster.flags += ["--emulated-version", RELEASE]
    try:
        cluster.start()
        cluster.expect(201, "POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        add_seeds_of_1_37(cluster.data)
        paths = seeds.create_one_object_per_resource(cluster)
        objects = [path for path in paths if path.rpartition("/")[0] not in paths]
        cluster.kubectl("wait", "flowschema/sample", "--for=condition=Dangling=False")
        known = [path for path in objects if not path.startswith(OUTSIDE_CLIENT_GO)]
        return subprocess.run([*client, cluster.kubeconfig, *known]).returncode
    finally:
        cluster.remove()


if __name__ == "__main__":
    sys.exit(main())
