"""The control plane's and the Service proxy's metrics mean what the kubernetes-mixin rules assume."""
import json
import socket
from concurrent import futures

import harness
from harness import Cluster, busybox_pod, check, metric_value, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
TERMINATIONS = "apiserver_request_terminations_total"
PROGRAMMING = "kubeproxy_network_programming_duration_seconds"
TRIGGER = "endpoints.kubernetes.io/last-change-trigger-time"


def value(*series):
    return metric_value(cluster.kubectl("get", "--raw", "/metrics").stdout, *series)


def start():
    cluster.start()
    cluster.import_busybox()
    pod = busybox_pod("app", "sleep 1000")
    pod["metadata"]["labels"] = {"app": "web"}
    cluster.apply(pod)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/app", "--timeout=90s")


def only_one_endpoint_has_the_control_plane():
    node = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
    kubelet = cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/metrics").stdout
    server = cluster.kubectl("get", "--raw", "/metrics").stdout
    for series in [
        ("apiserver_request_total", 'resource="nodes"', 'scope="cluster"', 'verb="LIST"'),
        ("apiserver_request_sli_duration_seconds_bucket", 'le="30"'),
        ("scheduler_pod_scheduling_sli_duration_seconds_count",),
        ("scheduler_scheduling_attempt_duration_seconds_count", 'result="scheduled"'),
    ]:
        assert metric_value(server, *series), f"the server has no positive {series}"
        assert metric_value(kubelet, series[0]) is None, f"the kubelet has {series[0]} too"
    assert metric_value(kubelet, "process_resident_memory_bytes"), "the kubelet has no process metrics"


def requests_have_upstream_labels():
    cluster.kubectl("create", "configmap", "created")
    cluster.kubectl(
        "apply",
        "--server-side",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied"}}),
    )
    for verb in ("POST", "APPLY"):
        assert value("apiserver_request_total", 'resource="configmaps"', 'scope="resource"', f'verb="{verb}"'), "no " + verb
    for verb in ("GET", "POST"):
        assert value("apiserver_request_total", 'code="500"', f'verb="{verb}"') == 0, "no error series for " + verb


def endpoint_changes_are_timed():
    def trigger():
        slices = cluster.json("get", "endpointslices", "-l", "kubernetes.io/service-name=web")["items"]
        return slices and slices[0]["metadata"].get("annotations", {}).get(TRIGGER)

    assert value(PROGRAMMING + "_count") == 0, "a change was timed before there was one"
    cluster.kubectl("expose", "pod/app", "--name=headless", "--port=80", "--cluster-ip=None")
    cluster.kubectl("expose", "pod/app", "--name=web", "--port=80")
    wait_for("the Service's sample", lambda: value(PROGRAMMING + "_count") == 1)
    first = trigger()
    cluster.kubectl("annotate", "endpointslices", "-l", "kubernetes.io/service-name=web", "unrelated=1")
    cluster.kubectl("label", "pod/app", "app-")
    wait_for("a later trigger time", lambda: trigger() > first)
    wait_for("the pod's sample", lambda: value(PROGRAMMING + "_count") == 2)
    assert value(PROGRAMMING + "_sum") > 0, "the samples are zero"


def a_refused_eviction_is_no_termination():
    cluster.kubectl("label", "pod/app", "app=web")
    cluster.kubectl("create", "pdb", "web", "--selector=app=web", "--min-available=1")
    wait_for("the budget's status", lambda: cluster.json("get", "pdb/web")["status"].get("currentHealthy") == 1)
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "app"}})
    cluster.kubectl(
        "create", "--raw", "/api/v1/namespaces/default/pods/app/eviction", "-f", "-", stdin=eviction, ok=False
    )
    assert value("apiserver_request_total", 'code="429"', "eviction") == 1, "the eviction was not refused"
    assert value(TERMINATIONS) == 0, f"{value(TERMINATIONS)} terminations"


def flow_control_rejections_are_terminations():
    group = "flowcontrol.apiserver.k8s.io/v1"
    everything = {"verbs": ["*"], "apiGroups": [""], "resources": ["secrets"]}
    cluster.kubectl("create", "clusterrolebinding", "busy", "--clusterrole=edit", "--user=busy")
    # A webhook that never responds keeps the level's seats occupied.
    with socket.create_server(("127.0.0.1", 0)) as silent, futures.ThreadPoolExecutor() as pool:
        cluster.apply(
            {
                "apiVersion": group,
                "kind": "PriorityLevelConfiguration",
                "metadata": {"name": "busy"},
                "spec": {
                    "type": "Limited",
                    "limited": {
                        "nominalConcurrencyShares": 0,
                        "borrowingLimitPercent": 0,
                        "limitResponse": {"type": "Reject"},
                    },
                },
            },
            {
                "apiVersion": group,
                "kind": "FlowSchema",
                "metadata": {"name": "busy"},
                "spec": {
                    "priorityLevelConfiguration": {"name": "busy"},
                    "matchingPrecedence": 100,
                    "rules": [
                        {
                            "subjects": [{"kind": "User", "user": {"name": "busy"}}],
                            "resourceRules": [{**everything, "namespaces": ["*"]}],
                        }
                    ],
                },
            },
            {
                "apiVersion": "admissionregistration.k8s.io/v1",
                "kind": "ValidatingWebhookConfiguration",
                "metadata": {"name": "silent"},
                "webhooks": [
                    {
                        "name": "silent.example.com",
                        "admissionReviewVersions": ["v1"],
                        "sideEffects": "None",
                        "timeoutSeconds": 30,
                        "clientConfig": {"url": f"https://127.0.0.1:{silent.getsockname()[1]}/"},
                        "rules": [
                            {
                                "operations": ["CREATE"],
                                "apiGroups": [""],
                                "apiVersions": ["v1"],
                                "resources": ["secrets"],
                            }
                        ],
                    }
                ],
            },
        )

        def rejected():
            pool.submit(cluster.kubectl, "--as=busy", "create", "secret", "generic", "s", "--dry-run=server", ok=False)
            return value("apiserver_flowcontrol_rejected_requests_total", 'priority_level="busy"')

        try:
            wait_for("a rejection", rejected, 30, 0.5)
        finally:
            cluster.kubectl("delete", "flowschema/busy", "validatingwebhookconfiguration/silent")
            silent.close()
    assert value(TERMINATIONS, "429") == value("apiserver_flowcontrol_rejected_requests_total"), f"{value(TERMINATIONS)} terminations"


def an_unavailable_api_service_is_reported():
    name = "v1.missing.example"
    cluster.apply(
        {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": name},
            "spec": {
                "group": "missing.example",
                "version": "v1",
                "groupPriorityMinimum": 1,
                "versionPriority": 1,
                "insecureSkipTLSVerify": True,
                "service": {"namespace": "default", "name": "missing"},
            },
        }
    )
    wait_for("the gauge", lambda: value("aggregator_unavailable_apiservice", name) == 1)
    assert value("aggregator_unavailable_apiservice_total", name) == 1, "the outage was not counted once"
    cluster.kubectl("get", "--raw", "/apis/missing.example/v1/things", ok=False)
    assert value(TERMINATIONS, "503"), "the request is no termination"
    cluster.kubectl("delete", "apiservice", name)
    wait_for("the reset of the gauge", lambda: value("aggregator_unavailable_apiservice", name) == 0)


raise SystemExit(
    harness.run_steps(
        "monitoring",
        [
            start,
            only_one_endpoint_has_the_control_plane,
            requests_have_upstream_labels,
            endpoint_changes_are_timed,
            a_refused_eviction_is_no_termination,
            flow_control_rejections_are_terminations,
            an_unavailable_api_service_is_reported,
        ],
        cluster,
    )
)
