"""Inflates each list, map, string and number of each kind in the server's OpenAPI document, one at a time, and measures
how long the event loop of a complete server leaves another client's request unanswered.

A stall is measured in CPU time of the loop's thread, so it does not depend on the load of the machine."""
import collections
import contextlib
import copy
import functools
import http.client
import itertools
import json
import os
import re
import select
import threading
import time

from api import CONNECTION_ERRORS
from common import SANITIZER
from extensions import DEFINITIONS
from field_examples import EXAMPLES, PATHS, PLACES, REFERENCES, SIBLINGS, STRINGS
from memory_cgroup import limit_memory
from nodes import Server
from seeds import FIELDS, NAMES, create_from_yaml, signing_request
from slowdown import cpu_factor

FIELD_BYTES = 900_000  # below the 1 MiB limit of ConfigMaps and Secrets
MAX_ITEMS = 20_000
MEMORY_LIMIT = 2 << 30
HUNG_SECONDS = 4  # of CPU time; the server is then replaced
NAMESPACE = "inflated"

CONTAINER = "{name: c, image: skiff/demo}"
RUNNING = (
    "{terminationGracePeriodSeconds: 0, containers: [%s], volumes: [{name: v, emptyDir: {}}], restartPolicy: %%s}"
    % CONTAINER
)
# Only the kind Pod runs on the node, so that a replica count does not start a hundred containers.
PENDING = (
    "template: {metadata: {labels: {a: b}}, spec: {nodeSelector: {absent: x}, containers: [%s], restartPolicy: %%s}}"
    % CONTAINER
)
WORKLOAD = "spec: {selector: {matchLabels: {a: b}}, %s}" % (PENDING % "Always")
WIDGET_SCHEMA = """{type: object, properties: {spec: {type: object, properties: {
    size: {type: integer}, text: {type: string, pattern: '^(a|b)*$'}, free: {type: object, x-kubernetes-preserve-unknown-fields: true},
    set: {type: array, x-kubernetes-list-type: set, items: {type: string}},
    map: {type: object, additionalProperties: {type: string}},
    checked: {type: array, maxItems: 20000, items: {type: integer}, x-kubernetes-validations: [{rule: 'self.all(x, x >= 0)'}]},
    keyed: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name],
            items: {type: object, required: [name], properties: {name: {type: string}, color: {type: string, default: red}}}}}}}}"""
WIDGETS = (
    "spec: {group: inflate.example.com, scope: Namespaced, names: {plural: widgets,"
    " kind: Widget}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: %s}}]}"
    % WIDGET_SCHEMA
)
SEEDS = {
    **FIELDS,
    "configmaps": "",
    "secrets": "",
    "pods": "spec: " + RUNNING % "Always",
    "deployments": WORKLOAD,
    "replicasets": WORKLOAD,
    "daemonsets": WORKLOAD,
    "statefulsets": WORKLOAD.replace("{selector", "{podManagementPolicy: Parallel, selector"),
    "replicationcontrollers": "spec: {%s}" % (PENDING % "Always"),
    "jobs": "spec: {%s}" % (PENDING % "Never"),
    "events": "involvedObject: {namespace: %s}, reason: a, message: b" % NAMESPACE,
    "services": "spec: {selector: {app: resident}, ports: [{name: a, port: 65000}]}",
    "endpointslices": "addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}], ports: [{name: a, port: 80}]",
    "endpoints": "subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{name: a, port: 80}]}]",
    "networkpolicies": "spec: {podSelector: {}}",
    "poddisruptionbudgets": "spec: {selector: {}}",
    "horizontalpodautoscalers": "spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 2}",
    "gatewayclasses": "spec: {controllerName: example.com/a}",
    "gateways": "spec: {gatewayClassName: skiff, listeners: [{name: a, port: 8080, protocol: HTTP}]}",
    "grpcroutes": "spec: {parentRefs: [{name: resident}]}",
    "httproutes": "spec: {parentRefs: [{name: resident}]}",
    "tlsroutes": "spec: {parentRefs: [{name: resident}], hostnames: [a.test], rules: [{backendRefs: [{name: a, port: 1}]}]}",
    "listenersets": "spec: {parentRef: {name: resident}, listeners: [{name: a, port: 8081, protocol: HTTP}]}",
    "backendtlspolicies": "spec: {targetRefs: [{group: '', kind: Service, name: a}], "
    "validation: {hostname: a.test, caCertificateRefs: [{group: '', kind: ConfigMap, name: a}]}}",
    "referencegrants": "spec: {from: [{group: '', kind: A, namespace: a}], to: [{group: '', kind: Secret}]}",
}

Kind = collections.namedtuple("Kind", "name plural collection api_version has_status schema")
Case = collections.namedtuple(
    "Case", "name kind path schemas"
)  # in a path, 0 is a list's first item and "*" a map's value


class Schemas:
    def __init__(self, definitions):
        self.definitions = definitions

    def resolve(self, schema):
        """Returns the type's short name, if it has one, and its schema."""
        name = schema.get("$ref", "").rpartition("/")[2]
        return name.rpartition(".")[2], self.definitions.get(name, schema)

    def example(self, schema, place):
        """`place` is the field's whole name."""
        name, schema = self.resolve(schema)
        if (known := look_up(PLACES, place) or EXAMPLES.get(name)) is not None:
            return copy.deepcopy(known)
        if "enum" in schema:
            return schema["enum"][0]
        kind = schema.get("type", "object")
        if kind == "object":
            wanted = schema.get("required", []) + ["name"]
            return {
                key: self.example(value, f"{place}.{key}")
                for key, value in schema.get("properties", {}).items()
                if key in wanted
            }
        if kind == "array":
            return [self.example(schema["items"], place + ".0")]
        if kind == "string":
            return "YQ==" if schema.get("format") == "byte" else string_for(place)
        return False if kind == "boolean" else "#"

    def fields(self, schema, seen, path=(), schemas=()):
        """Yields the path of each list, map, string and number. Each type in `seen` is visited only once."""
        name, resolved = self.resolve(schema)
        kind = resolved.get("type", "object")
        if "properties" in resolved:
            if schema.get("$ref") in seen:
                return
            seen.update([schema["$ref"]] if name else [])
            children = sorted(resolved["properties"].items())  # containers before initContainers, which allow less
        else:
            if kind != "boolean" and "enum" not in resolved and name not in ("Time", "MicroTime"):
                yield path, schemas
            inner = resolved.get("items") or resolved.get("additionalProperties")
            children = [(0 if kind == "array" else "*", inner)] if isinstance(inner, dict) else []
        for key, child in children:
            if path or key not in ("apiVersion", "kind"):
                yield from self.fields(child, seen, path + (key,), schemas + (child,))

    def inflated(self, schema, place, max_items):
        name, schema = self.resolve(schema)
        kind = schema.get("type", "object")
        if kind in ("integer", "number") or name == "IntOrString":
            return 2**63 - 1 if schema.get("format") == "int64" else 2**31 - 1
        if kind == "string" and place.lower().endswith("path") and max_items < MAX_ITEMS:
            start, segment = look_up(PATHS, place)
            return start + segment * (max_items // 5 + 1)  # deep, and short enough to be used
        if kind == "string":
            return ("9" if name == "Quantity" else "a") * (FIELD_BYTES * max_items // MAX_ITEMS)
        inner = schema.get("items") or schema.get("additionalProperties")
        inner_place = place + (".0" if kind == "array" else ".*")
        item = json.dumps(self.example(inner, inner_place) if isinstance(inner, dict) else "a")
        if kind == "object":
            item = json.dumps(string_for(place)) + ":" + item
        count = min(max_items, schema.get("maxItems", max_items), FIELD_BYTES // (len(item) + 10))
        items = ",".join(numbered(item, i + 1) for i in range(count))
        return json.loads(f"[{items}]" if kind == "array" else "{" + items + "}")

    def document(self, seed, case, max_items):
        document = parent = copy.deepcopy(seed)
        place = case.kind.name
        for depth, (key, schema) in enumerate(zip(case.path, case.schemas)):
            place += f".{key}"
            key = numbered(string_for(place), 1) if key == "*" else key
            for sibling, wanted in (look_up(SIBLINGS, place) or {}).items():
                parent[sibling] = copy.deepcopy(wanted)
                if wanted is None:
                    del parent[sibling]
            if key == 0 and not parent:
                parent.append(None)
            if depth == len(case.path) - 1:
                value, old = self.inflated(schema, place, max_items), parent[key] if key == 0 else parent.get(key)
                # Other fields of the seed may refer to what it already has.
                if isinstance(value, list) and old and old[0] != value[0]:
                    value = old + value[len(old) :]
                parent[key] = {**old, **value} if isinstance(value, dict) and old else value
            elif not (parent[key] if key == 0 else parent.get(key)):
                parent[key] = json.loads(numbered(json.dumps(self.example(schema, place)), 1))
            parent = parent[key]
        if complete := look_up(REFERENCES, place):
            complete(document, parent)
        return document


@functools.cache
def ends_with(place, regex):
    return bool(re.search(f"(?:{regex})$", place))


def look_up(table, place):
    return next((value for regex, value in table.items() if ends_with(place, regex)), None)


def string_for(place):
    return STRINGS.get(place.rstrip(".0*").rpartition(".")[2], "n#")


def numbered(text, i):
    return text.replace("10.9.#", f"10.9.{i // 250}.{i % 250 + 1}").replace('"#"', str(i)).replace("#", str(i))


def loop_seconds(pid):
    """CPU time of the event loop, which runs on the main thread."""
    with open(f"/proc/{pid}/task/{pid}/schedstat") as file:
        return int(file.read().split()[0]) / 1e9


def start_with_one_loop(server):
    """A server that starts with one CPU runs all strands on its main thread, so the stalls of each are measured."""
    cpus = os.sched_getaffinity(0)
    server.options["env"] = {**os.environ, "SKIFF_CONNECTION_THREADS": "1"}
    os.sched_setaffinity(0, {min(cpus)})
    try:
        server.start()
    finally:
        os.sched_setaffinity(0, cpus)
    for thread in os.listdir(f"/proc/{server.process.pid}/task"):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), cpus)


class Prober(threading.Thread):
    """Keeps in `longest` the most CPU time that the loop used while one GET was unanswered. Kills a server that hangs."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.process, self.longest = server.process, 0.0
        self.hung_seconds = HUNG_SECONDS * cpu_factor()
        self.connection = server.api.connect(timeout=None)
        self.start()

    def run(self):
        with contextlib.suppress(PermissionError):  # on a loaded machine it would otherwise miss stalls
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), -15)
        try:
            while True:
                self.connection.request("GET", "/api/v1/namespaces/default")
                sent = now = loop_seconds(self.process.pid)
                while not select.select([self.connection.sock], [], [], 0.005)[0]:
                    self.longest = max(self.longest, now - sent)
                    if now - sent > self.hung_seconds and not SANITIZER:
                        self.process.kill()
                    now = loop_seconds(self.process.pid)
                self.connection.getresponse().read()
                time.sleep(0.02)
        except CONNECTION_ERRORS:
            pass  # the server has ended


class Inflater:
    def __init__(self, memory_limit=MEMORY_LIMIT):
        self.memory_limit = memory_limit
        http.client._MAXHEADERS = 1000  # each warning is a header
        self.server = None
        self.replace_server()
        self.schemas = Schemas(self.api.expect(200, "GET", "/openapi/v2")["definitions"])
        self.seeds = {}
        self.numbers = itertools.count()  # of object names

    def replace_server(self):
        if self.server:
            self.server.kill()
            self.server.remove()
        self.server = limit_memory(Server().with_users("editor"), self.memory_limit)
        start_with_one_loop(self.server)
        self.api = self.server.api.as_user("admin").create_namespace(NAMESPACE)
        create_from_yaml(self.api, DEFINITIONS, "widgets.inflate.example.com", WIDGETS)
        self.api.create(
            "{apiVersion: v1, kind: Pod, metadata: {name: resident, labels: {app: resident}}, %s}" % SEEDS["pods"]
        )
        self.api.wait_phase("resident", "Running")
        self.api.wait_condition("crd", "widgets.inflate.example.com", "Established")
        self.api.wait("gatewayclass", "skiff")
        self.prober = Prober(self.server)

    def send(self, method, path, body=None, kind="application/json"):
        response = self.api.request(method, path, body, {"Content-Type": kind}, timeout=300)
        return response.status, response.data

    def kinds(self):
        by_kind = {}
        for name, schema in self.schemas.definitions.items():
            for gvk in schema.get("x-kubernetes-group-version-kind", []):
                by_kind[f"{gvk['group']}/{gvk['version']}".lstrip("/"), gvk["kind"]] = {"$ref": "#/definitions/" + name}
        groups = self.api.expect(200, "GET", "/apis")["groups"]
        for version in ["v1"] + [
            group["preferredVersion"]["groupVersion"] for group in groups if group["name"] != "events.k8s.io"
        ]:
            root = "/api/v1" if version == "v1" else "/apis/" + version
            resources = {r["name"]: r for r in self.api.expect(200, "GET", root)["resources"]}
            for plural, r in resources.items():
                if {"create", "delete"} <= set(r["verbs"]) and "/" not in plural:
                    collection = root + (f"/namespaces/{NAMESPACE}/" if r["namespaced"] else "/") + plural
                    yield Kind(
                        r["kind"],
                        plural,
                        collection,
                        version,
                        plural + "/status" in resources,
                        by_kind[version, r["kind"]],
                    )

    def cases(self, every_kind=False):
        """Types that several kinds share, such as PodSpec, are inflated in Pod or the first such kind, or else in `every_kind`."""
        seen = set()
        for kind in sorted(self.kinds(), key=lambda kind: (kind.name != "Pod", kind.name)):
            seen = set() if every_kind else seen - {kind.schema["$ref"]}
            for path, schemas in self.schemas.fields(kind.schema, seen):
                yield Case(".".join([kind.name, *map(str, path)]), kind, path, schemas)

    def seed(self, kind):
        if kind.name not in self.seeds:
            fields = SEEDS.get(kind.plural, "")
            if "$CSR" in fields:
                fields = fields.replace("$CSR", signing_request())
            fields = f"apiVersion: {kind.api_version}, kind: {kind.name}, {fields}"
            seed = create_from_yaml(self.api, kind.collection + "?dryRun=All", NAMES.get(kind.plural, "sample"), fields)
            seed["metadata"] = {"name": seed["metadata"]["name"]}
            if kind.name == "Job":  # generated from the UID
                del seed["spec"]["selector"], seed["spec"]["template"]["metadata"]
            self.seeds[kind.name] = seed
        return self.seeds[kind.name]

    def settle(self, cpu_seconds):
        """Waits until the loop is idle or has used that much CPU time."""
        pid = self.server.process.pid
        began = before = loop_seconds(pid)
        while before - began < cpu_seconds:
            time.sleep(0.04)
            now = loop_seconds(pid)
            with open(f"/proc/{pid}/task/{pid}/stat") as file:
                runnable = file.read().rpartition(") ")[2].startswith("R")
            if now - before < 0.003 and not runnable:
                return
            before = now

    def creation(self, case, number, max_items, prepare=lambda document: document):
        """Returns the object's path, and the arguments of send() that create it. The last carries the field."""
        kind = case.kind
        seed = self.seed(kind)
        if kind.plural not in NAMES:
            seed["metadata"]["name"] = f"sample-{number}"
        path = f"{kind.collection}/{seed['metadata']['name']}"
        document = prepare(self.schemas.document(seed, case, max_items))
        body = json.dumps(document).encode()
        if case.path[0] == "status" and kind.has_status:
            subresource = "/status"
            del document["status"]
        elif case.path[:2] == ("spec", "ephemeralContainers"):
            subresource = "/ephemeralcontainers"
            del document["spec"]["ephemeralContainers"]
        else:
            return path, [("POST", kind.collection, body)]
        patch = "PATCH", path + subresource, body, "application/merge-patch+json"
        return path, [("POST", kind.collection, json.dumps(document).encode()), patch]

    def exercise(self, case, number, max_items=MAX_ITEMS):
        """Creates, updates, applies and deletes the object. Returns the status of the write that carried the field."""
        path, requests = self.creation(case, number, max_items)
        status, response = [self.send(*request) for request in requests][-1]
        target, body = requests[-1][1] if len(requests) > 1 else path, requests[-1][2]
        assert status < 500, f"status {status}: {response[:300]}"
        if status < 300:
            self.settle(1)
            self.send("PATCH", target + "?fieldManager=other&force=true", body, "application/apply-patch+yaml")
            self.send(
                "PATCH", path, b'{"metadata": {"annotations": {"changed": "yes"}}}', "application/merge-patch+json"
            )
            self.settle(0.5)
        if self.send("DELETE", path + "?propagationPolicy=Background&gracePeriodSeconds=0")[0] != 404:
            if case.path[-1] == "finalizers" or case.path[-2:] == ("finalizers", 0):
                self.send("PATCH", path, b'{"metadata": {"finalizers": null}}', "application/merge-patch+json")
            self.settle(10)
        limit = re.search(rb"must have at most (\d+) items", response) if status == 422 else None
        if (limit or status == 413) and max_items == MAX_ITEMS:  # try again just below the limit
            return self.exercise(case, number, int(limit[1]) * 99 // 100 if limit else 990)
        return status

    def run(self, cases, report):
        """Calls report(case, status, seconds of the longest stall). The status is a message if the server failed."""
        for case, number in zip(cases, self.numbers):
            self.prober.longest = 0.0
            log_offset = self.server.log_file.stat().st_size
            try:
                status = self.exercise(case, number)
                with open(self.server.log_file, "rb") as log:
                    log.seek(log_offset)
                    assert b"unexpected exception" not in log.read(), "an exception was logged"
            except (AssertionError, *CONNECTION_ERRORS) as problem:
                status = f"{problem}; log: {self.server.log()[-600:]}"
            report(case, status, self.prober.longest)
            if isinstance(status, str):
                self.replace_server()
