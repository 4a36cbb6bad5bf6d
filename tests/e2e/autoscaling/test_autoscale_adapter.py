"""HPAs with custom and external metrics from an aggregated adapter, like KEDA's or Prometheus'."""
import http.server
import json
import ssl
import subprocess
import sys
import threading

import harness
from harness import Cluster, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(
    flags=["--horizontal-pod-autoscaler-sync-period", "1s", "--sim-nodes", "2", "--disable", "kubelet,network,proxy"]
)
ADDRESS = "198.51.100.7"  # on lo of the test's own network namespace
GROUPS = {"custom.metrics.k8s.io": "v1beta2", "external.metrics.k8s.io": "v1beta1"}
load = {"hits": 30, "visits": 40, "messages": 50}


class Adapter(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path = self.path.split("?")[0].replace("%2A", "*").split("/")[2:]
        metric = "/".join(path[4:])
        response = None
        if len(path) == 2:
            response = {"kind": "APIResourceList", "groupVersion": "/".join(path), "resources": []}
        elif metric == "pods/*/hits":
            pods = cluster.json("get", "pods", "-l", "app=pods")["items"]
            response = {
                "items": [
                    {"describedObject": {"name": p["metadata"]["name"]}, "value": str(load["hits"] // len(pods))}
                    for p in pods
                ]
            }
        elif metric in ("ingresses.networking.k8s.io/entry/visits", "messages"):
            response = {"items": [{"value": str(load[path[-1]])}]}
        self.send_response(200 if response else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(json.dumps(response))))
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    def log_message(self, *args):
        pass


def create(version, kind, name, labels=None, **body):
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": labels}, **body}),
    )


def start():
    subprocess.run(["ip", "addr", "add", ADDRESS, "dev", "lo"], check=True)
    subprocess.run(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out crt -subj /CN=adapter".split(),
        cwd=cluster.data,
        check=True,
        capture_output=True,
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cluster.data / "crt", cluster.data / "key")
    server = http.server.ThreadingHTTPServer((ADDRESS, 443), Adapter)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.start()
    create("v1", "Service", "adapter", spec={"ports": [{"port": 443}]})
    create(
        "discovery.k8s.io/v1",
        "EndpointSlice",
        "adapter",
        {"kubernetes.io/service-name": "adapter"},
        addressType="IPv4",
        ports=[{"port": 443}],
        endpoints=[{"addresses": [ADDRESS]}],
    )
    for group, version in GROUPS.items():
        create(
            "apiregistration.k8s.io/v1",
            "APIService",
            f"{version}.{group}",
            spec={
                "group": group,
                "version": version,
                "groupPriorityMinimum": 100,
                "versionPriority": 10,
                "insecureSkipTLSVerify": True,
                "service": {"name": "adapter", "namespace": "default"},
            },
        )


def autoscale(source, metric, **more):
    cluster.kubectl("create", "deployment", source, "--image=any")
    create(
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        source,
        spec={
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": source},
            "minReplicas": 1,
            "maxReplicas": 9,
            "behavior": {
                "scaleDown": {
                    "stabilizationWindowSeconds": 0,
                    "policies": [{"type": "Percent", "value": 100, "periodSeconds": 1}],
                },
                "scaleUp": {"policies": [{"type": "Pods", "value": 9, "periodSeconds": 1}]},
            },
            "metrics": [
                {
                    "type": source.title(),
                    source: {
                        "metric": {"name": metric},
                        "target": {"type": "AverageValue", "averageValue": "10"},
                        **more,
                    },
                }
            ],
        },
    )


def wait_for_replicas(name, replicas):
    try:
        wait_for(
            f"{replicas} of {name}", lambda: cluster.json("get", "deployment", name)["spec"]["replicas"] == replicas, 40
        )
    except harness.Failure as problem:
        raise harness.Failure(f"{problem}\n{cluster.kubectl('describe', 'hpa', name).stdout}") from None


def scales_on_a_pods_metric():
    autoscale("pods", "hits")
    wait_for_replicas("pods", 3)


def scales_on_an_object_metric():
    autoscale(
        "object", "visits", describedObject={"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "entry"}
    )
    wait_for_replicas("object", 4)


def scales_on_an_external_metric():
    autoscale("external", "messages")
    for messages, replicas in ((50, 5), (0, 1), (20, 2)):
        load["messages"] = messages
        wait_for_replicas("external", replicas)
    # As upstream, where HPAScaleToZero is disabled.
    refused = cluster.kubectl("patch", "hpa", "external", "-p", '{"spec": {"minReplicas": 0}}', ok=False)
    assert "must be greater than or equal to 1" in refused.stderr


sys.exit(
    harness.run_steps(
        "autoscale_adapter",
        [start, scales_on_a_pods_metric, scales_on_an_object_metric, scales_on_an_external_metric],
        cluster,
    )
)
