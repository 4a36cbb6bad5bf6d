"""Writes that kube-apiserver treats differently from the general rule for their field get the same status, warnings and
stored object. tests/upstream/write_diff.py finds such cases."""
import json

import pytest

from seeds import send_yaml

CORE = "/api/v1/namespaces/default/"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
AUTOSCALER = "metadata: {name: a}, spec: {maxReplicas: 2, scaleTargetRef: {%s, name: a}, metrics: [{type: Resource, resource: {name: cpu, target: {%s}}}]}"
UTILIZATION = "type: Utilization, averageUtilization: 50"
EVENT = (
    "metadata: {name: %s}, regarding: {namespace: default}, eventTime: '2026-01-01T00:00:00.000000Z', reportingController: a.io/a,"
    " reportingInstance: a, action: a, reason: a, type: Normal"
)
DEFINITION = (
    "metadata: {name: things.example.com}, spec: {group: example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions:"
    " [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}},"
    " additionalPrinterColumns: [{name: a, type: string, jsonPath: .a, format: %s}]}]}"
)
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SCHEMA = (
    "metadata: {name: things.example.com}, spec: {group: example.com, scope: Cluster, names: {plural: things, kind: Thing}, versions:"
    " [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, properties: {%s}}}}]}"
)
RULE = "a: {type: integer, default: %d, x-kubernetes-validations: [{rule: self > 5}]}"
APPS = "/apis/apps/v1/namespaces/default/"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
POD = "metadata: {name: a}, spec: {containers: [{name: a, image: a, %s}], %s}"
TEMPLATE = "template: {metadata: {labels: {a: a}}, spec: {restartPolicy: %s, containers: [{name: a, image: a}]}}"
WORKLOAD = "metadata: {name: a}, spec: {selector: {matchLabels: {a: a}}, " + TEMPLATE % "Always" + ", %s}"
VOLUME = (
    "metadata: {name: a}, spec: {capacity: {storage: 1}, accessModes: [ReadWriteOnce], nfs: {server: a, path: %s}, %s}"
)
POLICY = (
    "metadata: {name: a}, spec: {matchConstraints: {resourceRules: [{apiGroups: [a], apiVersions: [v1], resources: [a], operations: [CREATE]}]},"
    " variables: [{name: a, expression: 'true'}], validations: [{expression: variables.%s == true}]}"
)
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
CREATES = [
    (201, CORE + "events", "metadata: {name: 'system:Reader.17a'}, involvedObject: {namespace: default}"),
    (201, "/apis/events.k8s.io/v1/namespaces/default/events", EVENT % "a"),
    (422, "/apis/events.k8s.io/v1/namespaces/default/events", EVENT % "'system:reader'"),
    (201, BUDGETS, "metadata: {name: Web, finalizers: [abc]}"),
    (201, "/apis/coordination.k8s.io/v1/namespaces/default/leases", "metadata: {name: a, finalizers: [abc]}"),
    (422, CORE + "configmaps", "metadata: {name: a, finalizers: [abc]}"),
    (201, CORE + "configmaps", "metadata: {name: a}, data: {!!merge <<: {a: b}}"),
    (201, AUTOSCALERS, AUTOSCALER % ("apiVersion: v1, kind: ReplicationController", UTILIZATION)),
    (422, AUTOSCALERS, AUTOSCALER % ("kind: Deployment", UTILIZATION)),
    (
        422,
        AUTOSCALERS,
        AUTOSCALER[:-1] % ("apiVersion: apps/v1, kind: Deployment", UTILIZATION)
        + ", behavior: {scaleDown: {policies: []}}}",
    ),
    (422, AUTOSCALERS, AUTOSCALER % ("apiVersion: apps/v1, kind: Deployment", UTILIZATION + ", averageValue: 1")),
    (422, CORE + "services", "metadata: {name: a}, spec: {ipFamilies: [IPv5], ports: [{port: 80}]}"),
    (422, CORE + "services", "metadata: {name: a}, spec: {clusterIPs: [10.43.0.9], ports: [{port: 80}]}"),
    (201, CORE + "services", "metadata: {name: a}, spec: {type: LoadBalancer, ports: [{port: 10250}]}"),
    (201, DEFINITIONS, DEFINITION % "password"),
    (422, DEFINITIONS, DEFINITION % "unknown"),
    (201, DEFINITIONS, SCHEMA % (RULE % 6)),
    (422, DEFINITIONS, SCHEMA % (RULE % 1)),
    (422, DEFINITIONS, SCHEMA % "a: {type: string, $schema: a}"),
    (201, DEFINITIONS, SCHEMA % "a: {type: string, anyOf: [{minLength: 1}]}"),
    (422, DEFINITIONS, SCHEMA % "a: {type: string, anyOf: [{$ref: a}]}"),
    (422, DEFINITIONS, SCHEMA % "a: {type: array, items: {type: string}, not: {uniqueItems: true}}"),
    (422, DEFINITIONS, SCHEMA.replace("example.com", "a.k8s.io") % ""),
    (201, POLICIES, POLICY % "a"),
    (422, POLICIES, POLICY % "b"),
    (422, CORE + "pods", POD % ("securityContext: {runAsUser: 1}", "os: {name: windows}")),
    (422, CORE + "pods", POD % ("", "volumes: [{name: a, iscsi: {targetPortal: a, iqn: a, lun: 0}}]")),
    (
        422,
        CORE + "secrets",
        "metadata: {name: a}, type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: a}",
    ),
    (422, "/api/v1/persistentvolumes", VOLUME % ("relative", "")),
    (422, "/apis/networking.k8s.io/v1/servicecidrs", "metadata: {name: a}, spec: {cidrs: [10.9.0.1/24]}"),
    (
        201,
        APPS + "statefulsets",
        (WORKLOAD % "").replace("restartPolicy", "hostname: Not_used, subdomain: a/b, restartPolicy"),
    ),
    (422, APPS + "deployments", (WORKLOAD % "").replace("restartPolicy", "subdomain: a/b, restartPolicy")),
    (422, CORE + "services", "metadata: {name: a}, spec: {ipFamilyPolicy: '', ports: [{port: 80}]}"),
    (
        422,
        "/apis/networking.k8s.io/v1/ipaddresses",
        "metadata: {name: 10.0.0.1, generateName: a}, spec: {parentRef: {resource: pods, name: a}}",
    ),
    (
        422,
        "/apis/certificates.k8s.io/v1/certificatesigningrequests",  # only the PEM header
        "metadata: {name: a}, spec: {signerName: a.b/c, usages: [any], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0=}",
    ),
]
# Whether the text is part of the created object, as JSON with sorted keys.
STORED = [
    (CORE + "pods", POD % ("lifecycle: {stopSignal: SIGINT}", "os: {name: linux}"), "stopSignal", False),
    (APPS + "statefulsets", WORKLOAD % "updateStrategy: {rollingUpdate: {maxUnavailable: 2}}", "maxUnavailable", False),
    (CORE + "pods", "metadata: {name: a}, spec: {containers: [{name: a, image: UPPER}]}", "IfNotPresent", True),
    (
        CORE + "pods",
        "metadata: {name: a}, spec: {containers: [{name: a, image: %s}]}" % ("a" * 248),
        "IfNotPresent",
        True,
    ),
    (
        CORE + "serviceaccounts",
        "metadata: {name: a}, secrets: [{name: a, kind: Secret}]",
        '"secrets": [{"name": "a"}]',
        True,
    ),
    ("/api/v1/persistentvolumes", VOLUME % ("/a", ""), "lastPhaseTransitionTime", True),
]
WARNINGS = [
    ("/api/v1/persistentvolumes", VOLUME % ("/a", "persistentVolumeReclaimPolicy: Recycle"), "Recycle"),
    (CORE + "pods", POD % ("ports: [{containerPort: 1, hostIP: 10.0.0.1}]", ""), "hostIP"),
    (CORE + "secrets", "metadata: {name: a}, type: kubernetes.io/tls, stringData: {tls.crt: a, tls.key: a}", "PEM"),
    (DEFINITIONS, SCHEMA % "a: {type: string, format: unheard}", "unheard"),
]


def container_state(list_name, name, state):
    return {"status": {list_name: [{"name": name, "state": state}]}}


# An object, and merge patches that are sent in order.
UPDATES = [
    (
        CORE + "configmaps",
        "metadata: {name: a}",
        [
            (422, "", {"metadata": {"deletionGracePeriodSeconds": 1}}),
            (422, "", {"metadata": {"generateName": "not valid"}}),
        ],
    ),
    (
        CORE + "services",
        "metadata: {name: a}, spec: {ports: [{port: 80}]}",
        [
            (422, "/status", {"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}}),
            (200, "", {"spec": {"type": "LoadBalancer"}}),
            (200, "/status", {"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}}),
            (200, "", {"spec": {"type": "NodePort"}}),
        ],
    ),
    (
        JOBS,
        "metadata: {name: a}, spec: {%s}" % (TEMPLATE % "Never"),
        [
            (200, "/status", {"status": {"succeeded": 1}}),
            (422, "/status", {"status": {"succeeded": 0}}),
            (422, "/status", {"status": {"completionTime": "2026-01-01T00:00:00Z"}}),
        ],
    ),
    (
        JOBS,
        "metadata: {name: indexed}, spec: {completionMode: Indexed, completions: 5, backoffLimitPerIndex: 1, %s}"
        % (TEMPLATE % "Never"),
        [
            (422, "/status", {"status": {"completedIndexes": "0-2", "failedIndexes": "2"}}),
            (200, "/status", {"status": {"completedIndexes": "0-1,4", "failedIndexes": "2"}}),
        ],
    ),
    (
        JOBS,
        "metadata: {name: manual}, spec: {manualSelector: true, selector: {matchLabels: {a: a}}, %s}"
        % (TEMPLATE % "Never"),
        [(200, "", {"spec": {"parallelism": 2}}), (422, "", {"spec": {"manualSelector": False}})],
    ),
    (
        CORE + "pods",
        POD % ("", ""),
        [
            (
                422,
                "/status",
                {
                    "status": {
                        "ephemeralContainerStatuses": [{"name": "d", "allocatedResourcesStatus": [{"name": "a"}]}]
                    }
                },
            )
        ],
    ),
    (
        JOBS.replace("jobs", "cronjobs"),
        "metadata: {name: a}, spec: {schedule: '@daily', jobTemplate: {spec: {%s}}}" % (TEMPLATE % "Never"),
        [(200, "", {"spec": {"jobTemplate": {"spec": {"completionMode": "Indexed", "completions": 2}}}})],
    ),
    (
        APPS + "daemonsets",
        WORKLOAD % "",
        [(200, "/status", {"status": {"collisionCount": 2}}), (422, "/status", {"status": {"collisionCount": 1}})],
    ),
    ("/api/v1/nodes", "metadata: {name: a}", [(422, "/status", {"status": {"capacity": {"cpu": "-1"}}})]),
    (
        CORE + "pods",
        (
            POD
            % (
                "",
                "restartPolicy: Never, initContainers: [{name: b, image: a}, {name: c, image: a, restartPolicy: Always}]",
            )
        ),
        [
            step
            for statuses, name, status in [
                ("initContainerStatuses", "c", 200),
                ("initContainerStatuses", "b", 422),
                ("ephemeralContainerStatuses", "d", 422),
                ("containerStatuses", "a", 422),
            ]
            for step in [
                (200, "/status", container_state(statuses, name, {"terminated": {"exitCode": 1}})),
                (status, "/status", container_state(statuses, name, {"running": {}})),
            ]
        ],
    ),
]


def cases(names, rows):
    """Names each row by its resource."""
    column = names.split(", ").index("path")
    return pytest.mark.parametrize(names, rows, ids=[row[column].rpartition("/")[2] for row in rows])


@pytest.fixture
def send(admin):
    """Like send_yaml(), but checks the status and returns the body. Deletes the new objects after the test."""
    created = []

    def send(status, method, path, fields):
        response = send_yaml(admin, method, path, fields)
        assert response.status == status, response.text
        if (status, method) == (201, "POST") and "dryRun" not in path:
            created.append(response.body)
        return response.body

    yield send
    for one in reversed(created):
        admin.delete(one["kind"], one["metadata"]["name"])


@cases("status, path, fields", CREATES)
def test_a_create_gets_upstreams_status(send, status, path, fields):
    send(status, "POST", path + "?dryRun=All", fields)


@cases("path, fields, text, present", STORED)
def test_an_object_is_stored_as_upstream_stores_it(send, path, fields, text, present):
    stored = send(201, "POST", path + "?dryRun=All", fields)
    del stored["metadata"]["managedFields"]
    assert (text in json.dumps(stored, sort_keys=True)) == present


@cases("path, fields, text", WARNINGS)
def test_a_create_gets_upstreams_warning(admin, path, fields, text):
    response = send_yaml(admin, "POST", path + "?dryRun=All", fields)
    assert response.status == 201 and text in str(response.warnings)


@cases("path, fields, patches", UPDATES)
def test_an_update_gets_upstreams_status(admin, send, path, fields, patches):
    name = send(201, "POST", path, fields)["metadata"]["name"]
    for status, subresource, patch in patches:
        admin.expect(status, "PATCH", f"{path}/{name}{subresource}", patch)


def test_an_update_needs_a_name(admin, send):
    send(201, "POST", CORE + "configmaps", "metadata: {name: a}")
    admin.expect(400, "PUT", CORE + "configmaps/a", {"metadata": {}})


def test_an_applied_port_needs_a_number(send):
    service = "apiVersion: v1, kind: Service, metadata: {name: a}, spec: {%s}"
    send(201, "POST", CORE + "services", service % "type: NodePort, ports: [{port: 80}]")
    send(422, "PATCH", CORE + "services/a?fieldManager=a", service % "ports: [{name: b}]")


def test_status_writes_keep_annotations(admin, send):
    path = "/apis/networking.k8s.io/v1/servicecidrs"
    send(201, "POST", path, "metadata: {name: a}, spec: {cidrs: [10.9.0.0/24]}")
    metadata = admin.expect(200, "PATCH", path + "/a/status", {"metadata": {"annotations": {"a": "b"}}})["metadata"]
    assert "annotations" not in metadata


def test_only_some_changes_advance_the_generation(admin, send):
    annotate = {"metadata": {"annotations": {"a": "b"}}}
    for path, fields, patch, want in [
        (APPS + "deployments", WORKLOAD % "", annotate, 2),
        ("/apis/storage.k8s.io/v1/csidrivers", "metadata: {name: a}", {"spec": {"requiresRepublish": True}}, 1),
        ("/apis/scheduling.k8s.io/v1/priorityclasses", "metadata: {name: a}, value: 1", {"description": "a"}, 1),
    ]:
        send(201, "POST", path, fields)
        metadata = admin.expect(200, "PATCH", path + "/a", patch)["metadata"]
        assert metadata.get("generation") == want, f"{path}: {metadata}"


def test_string_data_is_owned_as_data(send):
    send(201, "POST", CORE + "secrets?fieldManager=a", "metadata: {name: a}, stringData: {k: a}")
    secret = "apiVersion: v1, kind: Secret, metadata: {name: a}, %s"
    send(409, "PATCH", CORE + "secrets/a?fieldManager=b", secret % "data: {k: Yg==}")
    send(200, "PATCH", CORE + "secrets/a?fieldManager=b", secret % "stringData: {k: b}")


def test_applying_without_the_last_label_keeps_other_metadata(send):
    claim = "apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a, %s}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}"
    send(201, "PATCH", CORE + "persistentvolumeclaims/a?fieldManager=a", claim % "labels: {a: b}")
    metadata = send(200, "PATCH", CORE + "persistentvolumeclaims/a?fieldManager=a", claim % "")["metadata"]
    assert "labels" not in metadata and metadata.get("finalizers") == ["kubernetes.io/pvc-protection"]


def test_a_new_custom_resource_gets_the_default_status(admin, send):
    send(
        201,
        "POST",
        DEFINITIONS,
        SCHEMA % "status: {type: object, default: {phase: New}, properties: {phase: {type: string}}}",
    )
    admin.wait_condition("crd", "things.example.com", "Established")
    thing = send(
        201,
        "POST",
        "/apis/example.com/v1/things",
        "apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, status: {phase: Old}",
    )
    assert thing.get("status") == {"phase": "New"}


def test_current_metrics_survive_autoscaling_v1(admin, send):
    metrics = [
        {"type": "Resource", "resource": {"name": "cpu", "current": {"averageValue": "1", "averageUtilization": 10}}},
        {"type": "Pods", "pods": {"metric": {"name": "a"}, "current": {"averageValue": "2"}}},
        {
            "type": "Object",
            "object": {
                "metric": {"name": "b"},
                "describedObject": {"kind": "Service", "name": "a"},
                "current": {"value": "3"},
            },
        },
        {"type": "External", "external": {"metric": {"name": "c"}, "current": {"value": "4", "averageValue": "5"}}},
    ]
    send(201, "POST", AUTOSCALERS, AUTOSCALER % ("apiVersion: apps/v1, kind: Deployment", UTILIZATION))
    admin.expect(200, "PATCH", AUTOSCALERS + "/a/status", {"status": {"currentMetrics": metrics}})
    url = AUTOSCALERS.replace("v2", "v1") + "/a/status"
    old = admin.expect(200, "GET", url)
    annotated = json.loads(old["metadata"]["annotations"]["autoscaling.alpha.kubernetes.io/current-metrics"])
    assert annotated[3]["external"] == {"metricName": "c", "currentValue": "4", "currentAverageValue": "5"}
    admin.expect(200, "PUT", url, old)
    stored = admin.expect(200, "GET", AUTOSCALERS + "/a")
    assert stored["status"]["currentMetrics"] == metrics and "annotations" not in stored["metadata"]
    del metrics[3]["external"]["current"]["value"]
    admin.expect(200, "PATCH", AUTOSCALERS + "/a/status", {"status": {"currentMetrics": metrics}})
    annotations = admin.expect(200, "GET", url)["metadata"]["annotations"]
    assert '"currentValue":"0"' in annotations["autoscaling.alpha.kubernetes.io/current-metrics"]


def test_a_negative_limit_and_the_log_of_an_unbound_pod_are_not_errors(admin, send):
    admin.expect(200, "GET", CORE + "configmaps?limit=-1")
    send(201, "POST", CORE + "pods", POD % ("", ""))
    admin.expect(204, "GET", CORE + "pods/a/log")


def test_a_system_priority_class_cannot_be_deleted(admin):
    admin.expect(403, "DELETE", "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical")


def test_initial_events_need_no_bookmarks(admin):
    admin.wait("service", "kubernetes")
    event = admin.expect(
        200, "GET", CORE + "services?watch=1&timeoutSeconds=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
    )
    assert event["type"] == "ADDED"
