"""HorizontalPodAutoscalers. Metrics come from the scenario's ConfigMap "load", whose keys are POD.CONTAINER and "queue"."""
import http.server
import json
import ssl
import time

import sandbox
from manifests import manifest
from scenario_views import timestamp
from scenarios import background, dig
from x509 import openssl

from .parts import APP, add_node, advance, alive, container, finish_deletions, report, running, workload

GROUPS = {"metrics.k8s.io": ("pods", "PodMetrics"), "external.metrics.k8s.io": ("queue", "ExternalMetricValue")}


def metric_items(objects, resource):
    load, now = dig(objects.get(("ConfigMap", "load")), "data") or {}, timestamp(time.time())
    if resource == "queue":
        yield {"metricName": resource, "timestamp": now, "value": load[resource]}
        return
    for (_, name), one in objects.items():
        if running(one) and f"{name}.c" in load:
            amounts = {key: load[f"{name}.{key}"] for key in "cd"}
            usage = [{"name": key, "usage": {"cpu": n + "m", "memory": n + "Mi"}} for key, n in amounts.items()]
            metadata = {"name": name, "namespace": one["metadata"]["namespace"], "labels": APP}
            yield {"metadata": metadata, "timestamp": now, "window": "15s", "containers": usage}


class MetricsAdapter(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def log_message(self, *_):
        pass

    def answer(self):
        match self.path.partition("?")[0].split("/")[1:]:
            case ["apis", group, version]:
                resource = {"name": GROUPS[group][0], "kind": GROUPS[group][1], "namespaced": True, "verbs": ["get"]}
                listed = {"groupVersion": f"{group}/{version}", "resources": [resource]}
                return {"apiVersion": "v1", "kind": "APIResourceList", **listed}
            case ["apis", group, version, "namespaces", namespace, resource]:
                items = list(metric_items(dict(self.server.cluster.objects[namespace]), resource))
                return {"apiVersion": f"{group}/{version}", "kind": GROUPS[group][1] + "List", "items": items}

    def do_GET(self):
        answer = self.answer()
        body = json.dumps(answer).encode()
        self.send_response(200 if answer else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)


def serve_metrics(cluster):
    key, certificate = sandbox.directory() / "key", sandbox.directory() / "certificate"
    openssl(*"req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost".split(), "-keyout", key, "-out", certificate)
    server, tls = http.server.ThreadingHTTPServer(("", 0), MetricsAdapter), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server.socket.listen(128)
    server.socket, server.cluster = tls.wrap_socket(server.socket, True, do_handshake_on_connect=False), cluster
    background(server.serve_forever)
    cluster.api.create(manifest("Service", "metrics", spec={"type": "ExternalName", "externalName": "localhost"}))
    for group in GROUPS:
        spec = {
            "group": group,
            "version": "v1beta1",
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
            "insecureSkipTLSVerify": True,
            "service": {"namespace": "default", "name": "metrics", "port": server.server_port},
        }
        cluster.api.create(manifest("APIService", "v1beta1." + group, "apiregistration.k8s.io/v1", spec=spec))
        cluster.api.wait_condition("apiservice", "v1beta1." + group, "Available")


def metrics(s):
    def resource(name, unit):
        utilization = {"type": "Utilization", "averageUtilization": s.one(50, 80)}
        return {"name": name, "target": s.one(utilization, {"type": "AverageValue", "averageValue": "100" + unit})}

    target = s.one({"type": "Value", "value": "60"}, {"type": "AverageValue", "averageValue": "25"})
    sources = [
        {"type": "Resource", "resource": resource("cpu", "m")},
        {"type": "Resource", "resource": resource("memory", "Mi")},
        {"type": "ContainerResource", "containerResource": {**resource("cpu", "m"), "container": "c"}},
        {"type": "External", "external": {"metric": {"name": "queue"}, "target": target}},
    ]
    return s.some(sources)


def hpa(s):
    def rules():
        policies = s.some([("Pods", 1), ("Pods", 4), ("Percent", 30), ("Percent", 100)])
        return {
            "stabilizationWindowSeconds": s.one(0, 0, 0, 3600),
            "selectPolicy": s.one("Max", "Max", "Max", "Min", "Min", "Disabled"),
            "policies": [{"type": kind, "value": value, "periodSeconds": 1800} for kind, value in policies],
        }

    def load():
        level, missing = s.one(5, 30, 50, 60, 85, 120), s.randrange(12)
        pods = {f"w-{i}.{c}": None if i == missing else str(level + s.randrange(9)) for i in range(9) for c in "cd"}
        return {"queue": s.maybe(str(level), 0.9) or "0", **pods}

    requests = {"requests": {"cpu": "100m", "memory": "100Mi"}}
    first, second = (container(name=name, resources=s.maybe(requests, 0.95)) for name in "cd")
    sidecar = {**second, "restartPolicy": "Always"}
    target = s.one(workload(containers=[first, second]), workload(containers=[first], initContainers=[sidecar]))
    add_node(s, "a")
    s.create("ConfigMap", "load", data=load())
    s.create("StatefulSet", "w", {**target, "replicas": s.randint(1, 4), "podManagementPolicy": "Parallel"})
    advance(s)
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "w"},
        "minReplicas": s.one(1, 2),
        "maxReplicas": s.randint(3, 8),
        "metrics": metrics(s),
        "behavior": s.maybe({"scaleUp": rules(), "scaleDown": rules()}, 0.7),
    }
    s.quiet = 5
    s.create("HorizontalPodAutoscaler", "h", spec)
    s.walk(
        8,
        (5, lambda: s.set("ConfigMap", "load", "data", load())),
        (3, lambda: report(s, s.any("Pod", alive), s.one("ready", "ready", "unready"))),
        (1, lambda: finish_deletions(s)),
        (1, lambda: s.set("HorizontalPodAutoscaler", "h", "spec.metrics", metrics(s))),
        (0.7, lambda: s.set("StatefulSet", "w", "spec.replicas", s.one(0, 1, 9))),
    )


FAMILIES = (hpa,)
