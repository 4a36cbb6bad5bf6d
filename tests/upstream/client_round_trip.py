#!/usr/bin/env python3
"""Has the client-go of the newest release read and write one object of each of its resources, in JSON and protobuf."""
import base64
import json
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e" / "lib"))
import languages
import sandbox
import seeds
from manifests import manifest
from nodes import API_ONLY, Server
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


client = languages.go("round_trip", HERE / "go")
sandbox.enter()
with sandbox.script():
    server = Server(*API_ONLY, "--emulated-version", RELEASE).start()
    server.api.create(manifest("ServiceAccount", "default"))
    add_seeds_of_1_37(server.files)
    paths = seeds.create_one_object_per_resource(server.api)
    objects = [path for path in paths if path.rpartition("/")[0] not in paths]
    server.api.wait_condition("flowschema", "sample", "Dangling", "False")
    known = [path for path in objects if not path.startswith(OUTSIDE_CLIENT_GO)]
    assert subprocess.call([*client, server.kubeconfig, *known]) == 0, "the client failed"
