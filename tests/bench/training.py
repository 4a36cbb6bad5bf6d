#!/usr/bin/env python3
"""A workload for the release's profile that no published figure comes from: the life of objects of several kinds, by a service
account with a role, over HTTP/2, in each encoding, while watches are open. Any failed request ends the run."""
import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import operator_objects
import sandbox
from api import objects
from cluster_in_use import APPLY, JSON, MERGE, METADATA, PROTOBUF, TABLE, copies
from nodes import Server

COUNT = 150
ACCOUNT = """
{apiVersion: v1, kind: ServiceAccount, metadata: {name: operator}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: operator}]
"""
SMALL_KINDS = """
{apiVersion: v1, kind: Service, spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: http}]}}
---
{apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: a, renewTime: "2026-01-01T00:00:00.000000Z"}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
"""


class Curl:
    def __init__(self, url, token):
        self.url, self.token, self.files = url, token, sandbox.directory()

    def options(self, path, accept):
        headers = ["-H", f"Authorization: Bearer {self.token}", "-H", f"Accept: {accept}"]
        return ["-fksS", "--http2", "--compressed", *headers, self.url + path]

    def watch(self, path, accept):
        return subprocess.Popen(["curl", *self.options(path + "?watch=1", accept)], stdout=subprocess.DEVNULL)

    def send(self, method, path, bodies, kind=JSON, accept=JSON):
        """Sends the requests on one connection, and returns the responses' bodies. `{}` is the number of the request."""
        command = ["curl", "--fail-early", "--no-progress-meter", "--parallel", "--parallel-max", "8"]
        for i, body in enumerate(bodies):
            if body:
                (self.files / f"in{i}").write_bytes(body if isinstance(body, bytes) else json.dumps(body).encode())
                command += ["-H", f"Content-Type: {kind}", "--data-binary", f"@in{i}"]
            command += ["-X", method, "-o", f"out{i}", *self.options(path.format(i), accept), "--next"]
        assert subprocess.call(command[:-1], cwd=self.files) == 0, f"{method} {path} failed"
        return [(self.files / f"out{i}").read_bytes() for i in range(len(bodies))]


def exercise(curl, path, template, encoding):
    one, nothing = path + "/o{}", [None] * COUNT
    watches = [curl.watch(path, accept) for accept in (JSON, encoding, encoding, TABLE)]
    for manager in "first", "first", "second":
        curl.send("PATCH", f"{one}?fieldManager={manager}&force=true", copies(template, COUNT), APPLY)
    read = curl.send("GET", one, nothing, accept=encoding)
    curl.send("PUT", one, [body.replace(b"mark-1", b"mark-2") for body in read], encoding, encoding)
    merge = "application/strategic-merge-patch+json" if encoding == PROTOBUF else MERGE
    curl.send("PATCH", one, [{"metadata": {"annotations": {"a": "b"}}}] * COUNT, merge, encoding)
    curl.send(
        "PATCH", one, [[{"op": "remove", "path": "/metadata/labels/mark"}]] * COUNT, "application/json-patch+json"
    )
    for query in "", "limit=50", "labelSelector=group+in+(1,2),!mark", "fieldSelector=metadata.name!%3Do1":
        for accept in JSON, encoding, TABLE, METADATA:
            curl.send("GET", f"{path}?{query}", nothing[:5], accept=accept)
    curl.send("DELETE", one, nothing, accept=encoding)
    for watch in watches:
        assert watch.poll() is None, f"a watch of {path} has ended"
        watch.terminate()


def main():
    sandbox.enter(host_disk=True)
    with sandbox.script():
        server = Server("--disable", "kubelet,proxy,network,controllers")
        server.start()
        api, operator = server.api, operator_objects.generated()
        api.apply(ACCOUNT, *operator.crds[:2])
        curl = Curl(api.url, api.token("operator"))
        exercise(curl, api.path(operator.custom["kind"]), operator.custom, JSON)
        secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"values": json.dumps(operator.deployment)}}
        for template in objects(SMALL_KINDS, secret, {**operator.deployment, "kind": "StatefulSet"}):
            exercise(curl, api.path(template["kind"]), template, PROTOBUF)
        server.stop()  # an instrumented binary writes its profile when it exits


if __name__ == "__main__":
    main()
