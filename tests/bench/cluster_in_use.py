"""The requests of kubectl, Helm, operators and informers, for node_bench.py."""
import base64
import concurrent.futures
import contextlib
import json
import os
import subprocess

import operator_objects
from common import wait_for

JSON, PROTOBUF, APPLY = "application/json", "application/vnd.kubernetes.protobuf", "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
TABLE = JSON + ";as=Table;g=meta.k8s.io;v=v1"
METADATA = ",".join(f"{one};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1" for one in (PROTOBUF, JSON))
OPENAPI = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
OBJECTS, LISTS, INFORMERS = 1000, 30, 10


def copies(template, count=OBJECTS):
    return [
        {**template, "metadata": {"name": f"o{i}", "labels": {"group": str(i % 100), "mark": "mark-1"}}}
        for i in range(count)
    ]


class ClusterInUse:
    """`cost(row, operations)` is a context manager that measures its block. Call the methods in their order."""

    def __init__(self, api, operator, cost):
        self.api, self.operator, self.cost = api, operator, cost
        self.deployments = api.path("deployment")

    def send(self, method, path, bodies, kind=JSON, accept=JSON, clients=8):
        """Returns the responses' bodies. `{}` in the path is the number of the request."""

        def one(i):
            headers = {"Content-Type": kind, "Accept": accept}
            response = self.api.request(method, path.format(i), bodies[i], headers, timeout=300)
            assert response.status < 300, f"{method} {path}: {response.status} {response.text[:500]}"
            return response.data

        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            return list(pool.map(one, range(len(bodies))))

    def write(self, row, method, path, bodies, *args, **options):
        # Encoded first, or the cluster's idle work would count for longer.
        bodies = [body if isinstance(body, bytes) else json.dumps(body).encode() for body in bodies]
        with self.cost(row, len(bodies)):
            self.send(method, path, bodies, *args, **options)

    def read(self, row, count, path, accept=JSON, **options):
        with self.cost(row, count):
            return self.send("GET", path, [None] * count, accept=accept, **options)

    def read_initial_events(self, path, count=100):
        """A timeout would end the watch early on a server that is slow."""
        with contextlib.closing(self.api.connect(300)) as connection:
            connection.request("GET", path, headers={**self.api.headers, "Accept": PROTOBUF})
            events = connection.getresponse()
            for _ in range(count):
                assert b"ADDED" in events.read(int.from_bytes(events.read(4), "big"))[:10]

    def crds(self):
        with self.cost("Apply of a large CRD", len(self.operator.crds)):
            self.api.apply(*self.operator.crds)
            for crd in self.operator.crds:
                self.api.wait_condition("crd", crd["metadata"]["name"], "Established")
        self.read("OpenAPI v2 in protobuf", 3, "/openapi/v2", OPENAPI, clients=1)
        self.read("OpenAPI v3 of the core group", 100, "/openapi/v3/api/v1", clients=1)
        self.read("List of the CRDs", 10, self.api.path("crd"), clients=1)

    def custom_resources(self):
        path = self.api.path(self.operator.custom["kind"])
        for row in "Apply of a custom resource", "Apply without a change":
            self.write(row, "PATCH", path + "/o{}?fieldManager=m", copies(self.operator.custom), APPLY)
        self.write("Merge patch", "PATCH", path + "/o{}", [{"metadata": {"labels": {"a": "b"}}}] * OBJECTS, MERGE)
        self.read("List of 1% by label", 500, path + "?resourceVersion=0&labelSelector=group%3D7")
        self.read("List of metadata", LISTS, path + "?resourceVersion=0", METADATA)

    def built_in_kinds(self):
        one, template = self.deployments + "/o{}", self.operator.deployment
        paused = copies({**template, "spec": {**template["spec"], "replicas": 0, "paused": True}})
        self.write("Apply of a Deployment", "PATCH", one + "?fieldManager=m", paused, APPLY)
        # The updates below would conflict with the controller's.
        wait_for("statuses", lambda: all(d["status"]["observedGeneration"] for d in self.api.list("deploy")), 300, 2)
        changed = [body.replace(b"mark-1", b"mark-2") for body in self.read("GET in protobuf", OBJECTS, one, PROTOBUF)]
        self.write("Update in protobuf", "PUT", one, changed, PROTOBUF, PROTOBUF)
        for row, accept in ("List in protobuf", PROTOBUF), ("List in JSON", JSON), ("List as a table", TABLE):
            self.read(row, LISTS, self.deployments + "?resourceVersion=0", accept)
        secrets = [{**s, "data": {"release": base64.b64encode(os.urandom(300_000)).decode()}} for s in copies({}, 100)]
        self.write("Create of a Secret of 300 KB", "POST", self.api.path("secret"), secrets)
        self.write("Create by a single client", "POST", self.api.path("configmap"), copies({}, 500), clients=1)

    def other_lists(self):
        """Of large values, and of a kind that no controller reads."""
        text = '    "expr": "sum(rate(container_cpu_usage_seconds_total[5m]))",\n' * 4500
        maps = [{"metadata": {"name": f"l{i}", "labels": {"large": "1"}}, "data": {"file": text}} for i in range(100)]
        self.send("POST", self.api.path("configmap"), maps)
        for kind, path in {
            "Secrets": self.api.path("secret", resourceVersion=0),
            "ConfigMaps": self.api.path("configmap", resourceVersion=0, labelSelector="large"),
        }.items():
            # Fewer requests may include no garbage collection in upstream.
            self.read(f"List of 100 large {kind} in protobuf", 30, path, PROTOBUF, clients=1)
            self.read(f"List of 100 large {kind} as a table", 10, path, TABLE, clients=1)
        with self.cost("Start of a watch of 100 large Secrets in protobuf", 12):
            with concurrent.futures.ThreadPoolExecutor(3) as pool:
                list(pool.map(self.read_initial_events, [self.api.path("secret", watch=1, resourceVersion=0)] * 12))
        path = self.api.path("podtemplate")
        self.send("POST", path, copies({"template": self.operator.deployment["spec"]["template"]}))
        self.read("List of PodTemplates in protobuf", LISTS, path + "?resourceVersion=0", PROTOBUF)

    def large_custom_resources(self):
        """Such as Argo CD's Applications."""
        spec = {"project": "a", "resources": [{"kind": "Deployment", "name": f"web-{i}"} for i in range(5000)]}
        definition = operator_objects.crd("Application", spec)
        columns = [{"name": "Project", "type": "string", "jsonPath": ".spec.project"}]
        definition["spec"]["versions"][0]["additionalPrinterColumns"] = columns
        self.api.create(definition)
        self.api.wait_condition("crd", definition["metadata"]["name"], "Established")
        path = self.api.path("application")
        self.send("POST", path, copies({"apiVersion": "example.com/v1", "kind": "Application", "spec": spec}, 30))
        self.read("List of 30 large custom resources as a table", 200, path + "?resourceVersion=0", TABLE, clients=1)

    def informers(self, command):
        with self.cost("Start of a client-go informer", INFORMERS):
            process = subprocess.Popen([*command, str(INFORMERS)], stdout=subprocess.PIPE)
            assert int(process.stdout.readline()) == INFORMERS * OBJECTS
        with self.cost(f"Patch that {INFORMERS} informers receive", OBJECTS):
            self.send("PATCH", self.deployments + "/o{}", [{"metadata": {"labels": {"a": "b"}}}] * OBJECTS, MERGE)
            assert process.wait() == 0
