"""What the API serves, accepts and stores in each emulated version, and with each switchable feature gate.

With --upstream DIR, the same expectations are checked against that kube-apiserver, up to its own version.
"""
import collections
import json

import pytest

import gate_table
import upstream
from common import metric_value, run, wait_for
from extensions import DEFINITIONS, crd, crd_version, establish
from manifests import manifest
from nodes import API_ONLY, Server

MINORS = range(31, 38)
EACH_MINOR = [pytest.param(minor, marks=[pytest.mark.full] * (minor in (32, 33))) for minor in MINORS]
NS = "/namespaces/default/"
BOX = {"name": "c", "image": "i"}
EXIT = {"operator": "In", "values": [1]}
LABELS = {"a": "b"}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": {"containers": [BOX]}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
SLICE = {"driver": "d.io", "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1}, "allNodes": True}
KINDS = {
    "/apis/networking.k8s.io/v1/ipaddresses": 33,
    "/apis/networking.k8s.io/v1/servicecidrs": 33,
    "/apis/resource.k8s.io/v1/resourceclaims": 34,
    "/apis/storage.k8s.io/v1/volumeattributesclasses": 34,
    "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies": 36,
    "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings": 36,
    "/apis/certificates.k8s.io/v1/clustertrustbundles": 37,
    "/apis/certificates.k8s.io/v1/podcertificaterequests": 37,
    "/apis/resource.k8s.io/v1/devicetaintrules": 37,
    "/apis/storagemigration.k8s.io/v1/storageversionmigrations": 37,
}
# The feature is on if the server accepts `spec` and its answer contains `word`. `path` is below /api or /apis.
Feature = collections.namedtuple("Feature", "gate since path spec word name", defaults=["x"])


def pod(gate, since, word, container=None, **spec):
    return Feature(gate, since, "v1" + NS + "pods", {"containers": [{**BOX, **(container or {})}], **spec}, word)


def device(gate, since, **fields):
    spec = {**SLICE, "devices": [{"name": "d", **fields}]}
    return Feature(gate, since, "resource.k8s.io/v1/resourceslices", spec, next(iter(fields)))


def autoscaler(gate, since, word, **spec):
    path = "autoscaling/v2" + NS + "horizontalpodautoscalers"
    return Feature(gate, since, path, {"scaleTargetRef": TARGET, "maxReplicas": 2, **spec}, word)


def rules(action):
    return {"restartPolicy": "Never", "restartPolicyRules": [{"action": action, "exitCodes": EXIT}]}


def projection(**source):
    return [{"name": "v", "projected": {"sources": [source]}}]


FILE_KEY = {"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "f", "key": "A"}}}
EXTERNAL = {"type": "External", "external": {"metric": {"name": "m"}, "target": {"type": "Value", "value": "1"}}}
HOST_BITS = {"podSelector": {}, "ingress": [{"from": [{"ipBlock": {"cidr": "10.1.2.3/8"}}]}]}
JOB = {"template": {"spec": {"restartPolicy": "Never", "containers": [BOX]}}}
NEAR = {"ports": [{"port": 80}], "trafficDistribution": "PreferSameNode"}
FEATURES = [
    pod("RelaxedEnvironmentVariableValidation", 32, "1st", {"env": [{"name": "1st"}]}),
    Feature("JobManagedBy", 32, "batch/v1" + NS + "jobs", {**JOB, "managedBy": "a.io/b"}, "a.io/b"),
    pod("UserNamespacesSupport", 33, "hostUsers", hostUsers=False),
    pod("ProcMountType", 33, "Unmasked", {"securityContext": {"procMount": "Unmasked"}}, hostUsers=False),
    pod("SupplementalGroupsPolicy", 33, "Strict", securityContext={"supplementalGroupsPolicy": "Strict"}),
    pod("SELinuxChangePolicy", 33, "Recursive", securityContext={"seLinuxChangePolicy": "Recursive"}),
    pod("RelaxedDNSSearchValidation", 33, "_a.io", dnsConfig={"searches": ["_a.io"]}),
    pod("PodLifecycleSleepActionAllowZero", 33, "sleep", {"lifecycle": {"preStop": {"sleep": {"seconds": 0}}}}),
    pod(None, 33, "resizePolicy", {"resizePolicy": [{"resourceName": "cpu", "restartPolicy": "NotRequired"}]}),
    pod("PodLevelResources", 34, '"cpu": "3"', resources={"limits": {"cpu": "3"}}),
    pod(None, 34, "resourceClaims", resourceClaims=[{"name": "c", "resourceClaimName": "c"}]),
    Feature("PreferSameTrafficDistribution", 34, "v1" + NS + "services", NEAR, "PreferSameNode"),
    pod("HostnameOverride", 35, "hostnameOverride", hostnameOverride="h"),
    pod("ContainerRestartRules", 35, "Never", rules("Restart")),
    pod("RestartAllContainersOnContainerExits", 36, "RestartAllContainers", rules("RestartAllContainers")),
    pod("EnvFiles", 35, "fileKeyRef", {"env": [FILE_KEY]}, volumes=[{"name": "v", "emptyDir": {}}]),
    pod(
        "ImageVolume",
        35,
        "/mounted",
        {"volumeMounts": [{"name": "v", "mountPath": "/mounted"}]},
        volumes=[{"name": "v", "image": {"reference": "i"}}],
    ),
    pod(None, 37, "clusterTrustBundle", volumes=projection(clusterTrustBundle={"name": "b", "path": "p"})),
    pod(
        None,
        37,
        "podCertificate",
        volumes=projection(podCertificate={"signerName": "a.io/b", "keyType": "ED25519", "keyPath": "k"}),
    ),
    pod(None, 37, "MountOption", securityContext={"seLinuxChangePolicy": "MountOption"}),
    pod(
        None,
        37,
        '"resources": {"limits": {"cpu": "3"}, "requests": {"cpu": "3"}}',
        {"resources": {"limits": {"cpu": "2"}}},
        resources={"requests": {"cpu": "3"}},
    ),
    device("DRADeviceTaints", 36, taints=[{"key": "k", "effect": "NoSchedule"}]),
    device("DRAConsumableCapacity", 36, allowMultipleAllocations=True),
    device("DRADeviceBindingConditions", 36, bindsToNode=True),
    Feature(
        "DRAPartitionableDevices",
        36,
        "resource.k8s.io/v1/resourceslices",
        {**SLICE, "sharedCounters": [{"name": "s", "counters": {"c": {"value": "1"}}}]},
        "sharedCounters",
    ),
    autoscaler("HPAConfigurableTolerance", 35, "tolerance", behavior={"scaleUp": {"tolerance": "0.2"}}),
    autoscaler("HPAScaleToZero", 37, "minReplicas", minReplicas=0, metrics=[EXTERNAL]),
    autoscaler("HPAGeneration", 37, '"generation": 1'),
    Feature(
        "MaxUnavailableStatefulSet",
        37,
        "apps/v1" + NS + "statefulsets",
        {"selector": {"matchLabels": LABELS}, "template": TEMPLATE},
        '"maxUnavailable": 1',
    ),
    Feature("RelaxedServiceNameValidation", 36, "v1" + NS + "services", {"clusterIP": "None"}, "1st", "1st"),
    Feature(None, 37, "storage.k8s.io/v1/csidrivers", {}, "preventPodSchedulingIfMissing"),
]


def send(api, method, path, body=None):
    """Returns the answer without its managedFields, or None if the request is invalid or its resource does not exist."""
    path = ("/api/" if path.startswith("v1/") else "/apis/") + path
    response = api.request(method, path, body)
    assert response.status in (200, 201, 404, 422), response.text
    if response.status >= 400:
        return None
    body = response.body
    body["metadata"].pop("managedFields", None)
    return body


def has(api, feature):
    response = send(
        api, "POST", feature.path + "?dryRun=All", {"metadata": {"name": feature.name}, "spec": feature.spec}
    )
    return feature.word in json.dumps(response, sort_keys=True)


def is_strict(api):
    path = "networking.k8s.io/v1" + NS + "networkpolicies?dryRun=All"
    return not send(api, "POST", path, {"metadata": {"name": "x"}, "spec": HOST_BITS})


def create(api, path, name, **fields):
    assert send(api, "POST", path, {"metadata": {"name": name}, **fields}), f"{path} {name} is invalid"
    return f"{path}/{name}"


def allow_user(api, name, *rules):
    """`rules` are (verb, group, resource)."""
    rbac = "rbac.authorization.k8s.io/v1/"
    rules = [{"verbs": [verb], "apiGroups": [group], "resources": [resource]} for verb, group, resource in rules]
    create(api, rbac + "clusterroles", name, rules=rules)
    subjects, role = [{"kind": "User", "name": "user"}], {"kind": "ClusterRole", "name": name}
    create(api, rbac + "clusterrolebindings", name, subjects=subjects, roleRef=role)


def suspended_job(api, name):
    return create(api, "batch/v1" + NS + "jobs", name, spec={"suspend": True, **JOB})


def can_resize_suspended_job(api):
    spec = {"containers": [{**BOX, "resources": {"limits": {"cpu": "1"}}}]}
    return bool(send(api, "PATCH", suspended_job(api, "resized"), {"spec": {"template": {"spec": spec}}}))


def can_move_job_that_has_run(api):
    job = suspended_job(api, "moved")
    status = {"startTime": "2026-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]}
    assert send(api, "PATCH", job + "/status", {"status": status}), "the Job's status"
    return bool(send(api, "PATCH", job, {"spec": {"template": {"spec": {"nodeSelector": LABELS}}}}))


def bound_pod(api, name):
    send(api, "POST", "v1/nodes", {"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": "z"}}})
    path = create(api, "v1" + NS + "pods", name, spec={"containers": [BOX]})
    assert send(api, "PATCH", path + "/status", {"status": {"nominatedNodeName": name}}), "the nomination"
    create(api, path + "/binding", name, target={"kind": "Node", "name": name})
    return send(api, "GET", path)


def binding_clears_the_nomination(api):
    return "nominatedNodeName" not in bound_pod(api, "nominated")["status"]


def binding_copies_the_zone(api):
    return "labels" in bound_pod(api, "zoned")["metadata"]


def can_resize_init_container(api):
    def spec(cpu):
        return {"initContainers": [{"name": "init", "image": "i", "resources": {"requests": {"cpu": cpu}}}]}

    path = create(api, "v1" + NS + "pods", "resized", spec={"containers": [BOX], **spec("1")})
    return bool(send(api, "PATCH", path + "/resize", {"spec": spec("2")}))


def counts_terminating_replicas(api):
    spec = {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}
    paths = [create(api, "apps/v1" + NS + kind, "x", spec=spec) for kind in ("deployments", "replicasets")]
    answers = [send(api, "PATCH", path + "/status", {"status": {"terminatingReplicas": 1}}) for path in paths]
    [kept] = {"terminatingReplicas" in response["status"] for response in answers}
    return kept


def can_impersonate_for_one_verb(api):
    allow_user(
        api,
        "impersonator",
        ("impersonate:user-info", "authentication.k8s.io", "users"),
        ("impersonate-on:user-info:list", "", "nodes"),
        ("list", "", "limitranges"),
    )
    wait_for("the role", lambda: api.as_user("user").request("GET", "/api/v1/limitranges").status == 200)
    headers = {"Impersonate-User": "system:kube-scheduler"}
    return api.as_user("user").request("GET", "/api/v1/nodes", headers=headers).status == 200


def reserving_needs_a_permission(api):
    if not send(api, "GET", "resource.k8s.io/v1/resourceclaims"):
        return False
    allow_user(api, "reserver", ("*", "resource.k8s.io", "resourceclaims/status"))
    path = "/apis/" + create(api, "resource.k8s.io/v1" + NS + "resourceclaims", "c", spec={}) + "/status"
    wait_for("the role", lambda: api.as_user("user").request("GET", path).status == 200)
    status = {"allocation": {}, "reservedFor": [{"resource": "pods", "name": "p", "uid": "u"}]}
    response = api.as_user("user").request("PATCH", path, {"status": status})
    assert response.status == 200 or "resourceclaims/binding" in response.body["message"]
    return response.status != 200


def baseline_allows(api, sysctl, version):
    labels = {"enforce": "baseline", "enforce-version": version}
    labels = {"pod-security.kubernetes.io/" + key: value for key, value in labels.items()}
    name = version.replace(".", "-")
    send(api, "POST", "v1/namespaces", {"metadata": {"name": name, "labels": labels}})
    create(api, f"v1/namespaces/{name}/serviceaccounts", "default")
    spec = {"containers": [BOX], "securityContext": {"sysctls": [{"name": sysctl, "value": "0"}]}}
    body = {"metadata": {"name": "x"}, "spec": spec}
    return api.request("POST", f"/api/v1/namespaces/{name}/pods", body).status == 201


def can_change_volume_limit(api):
    driver = {"name": "a.io", "nodeID": "n"}
    path = create(api, "storage.k8s.io/v1/csinodes", "limited", spec={"drivers": [driver]})
    return bool(send(api, "PATCH", path, {"spec": {"drivers": [{**driver, "allocatable": {"count": 1}}]}}))


def csi_node_has_status(api):
    path = create(api, "storage.k8s.io/v1/csinodes", "n", spec={"drivers": []})
    spec = {"drivers": [{"name": "a.io", "nodeID": "n"}]}
    response = api.request("PATCH", f"/apis/{path}/status", {"spec": spec})
    assert response.status == 404 or (response.status == 200 and not response.body["spec"]["drivers"])
    return response.status == 200


def can_lower_a_claims_request(api):
    spec = lambda size: {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    path = create(api, "v1" + NS + "persistentvolumeclaims", "lowered", spec=spec("3Gi"))
    assert send(api, "PATCH", path + "/status", {"status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}})
    return bool(send(api, "PATCH", path, {"spec": spec("2Gi")}))


def keeps_the_observed_generation(api):
    path = create(api, "v1" + NS + "pods", "observed", spec={"containers": [BOX]})
    return "observedGeneration" in send(api, "PATCH", path + "/status", {"status": {"observedGeneration": 1}})["status"]


# Gates that one write does not show: the function that tells whether each is on, and the version from which it is.
BEHAVIORS = {
    "ClearingNominatedNodeNameAfterBinding": (binding_clears_the_nomination, 35),
    "ConstrainedImpersonation": (can_impersonate_for_one_verb, 36),
    "DRAResourceClaimGranularStatusAuthorization": (reserving_needs_a_permission, 36),
    "DeploymentReplicaSetTerminatingReplicas": (counts_terminating_replicas, 35),
    "InPlacePodVerticalScalingInitContainers": (can_resize_init_container, 36),
    "MutableCSINodeAllocatableCount": (can_change_volume_limit, 35),
    "MutablePodResourcesForSuspendedJobs": (can_resize_suspended_job, 36),
    "MutableSchedulingDirectivesForSuspendedJobs": (can_move_job_that_has_run, 36),
    "PodObservedGenerationTracking": (keeps_the_observed_generation, 34),
    "RecoverVolumeExpansionFailure": (can_lower_a_claims_request, 32),
    "PodTopologyLabelsAdmission": (binding_copies_the_zone, 35),
    "StrictIPCIDRValidation": (is_strict, 36),
}


@pytest.fixture
def newest(pytestconfig):
    programs = pytestconfig.option.upstream
    return int(run(programs / "kube-apiserver", "--version").stdout.split(".")[1]) if programs else MINORS[-1]


@pytest.fixture
def api_server():
    return Server(*API_ONLY, "--datastore=memory").with_users("user")


@pytest.fixture
def start(api_server, pytestconfig, minor, newest):
    """Starts the server in version 1.MINOR, and returns a client."""
    if minor > newest:
        pytest.skip("kube-apiserver is older")

    def start(*flags):
        programs, flags = pytestconfig.option.upstream, [f"--emulated-version=1.{minor}", *flags]
        api = upstream.start(programs, *flags) if programs else api_server.start(*flags).api
        create(api, "v1" + NS + "serviceaccounts", "default")
        return api

    return start


@pytest.mark.isolated
@pytest.mark.parametrize("minor", EACH_MINOR)
def test_a_version_has_its_features_and_no_later_ones(start, minor, newest, either):
    api = start()
    version = api.expect(200, "GET", "/version")
    assert version.get("emulationMinor", version["minor"]) == str(minor)
    for path, since in KINDS.items():
        api.expect(200 if minor >= since else 404, "GET", path)
    assert not [feature.word for feature in FEATURES if has(api, feature) != (minor >= feature.since)]
    assert not [gate for gate, (is_on, since) in BEHAVIORS.items() if is_on(api) != (minor >= since)]
    assert baseline_allows(api, "net.ipv4.tcp_notsent_lowat", "latest") == (minor >= 37)
    assert not baseline_allows(api, "net.ipv4.tcp_notsent_lowat", "v1.36")
    assert csi_node_has_status(api) == (minor >= 37)
    init = {**BOX, "name": "i", "resizePolicy": [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]}
    spec = {"containers": [BOX], "initContainers": [init]}
    api.post(api.path("pods", dryRun="All"), "x", 201 if minor < 36 else 422, spec=spec)
    if either(minor != newest, False):
        return  # upstream keeps the schema and the version of its binary
    pods = api.path("pods", dryRun="All", fieldValidation="Strict")
    for address in "010.1.2.3", "::ffff:10.1.2.3":
        spec = {"containers": [BOX], "dnsConfig": {"nameservers": [address]}}
        api.post(pods, "x", either(201 if minor < 36 else 422, 422), spec=spec)
    assert version["minor"] == str(minor) and version["gitVersion"].startswith(f"v1.{minor}.")
    schemas = api.expect(200, "GET", "/openapi/v3/api/v1")["components"]["schemas"]
    fields = ("workloadRef", {}, [35]), ("schedulingGroup", {}, [36, 37]), ("evictionResponders", [], [37])
    for field, value, versions in fields:
        assert (field in schemas["io.k8s.api.core.v1.PodSpec"]["properties"]) == (minor in versions)
        api.post(pods, "x", 201 if minor in versions else 400, spec={"containers": [BOX], field: value})


@pytest.mark.isolated
@pytest.mark.parametrize("minor", EACH_MINOR)
def test_gates_can_be_switched(start, minor):
    """Switches every gate that has the other value in that version, and is not locked there."""
    enabled = minor < 36
    switchable = {name: gate for name, gate in gate_table.read().items() if gate.support == "switchable"}
    names = [name for name, gate in switchable.items() if gate.state(minor) == ("off" if enabled else "on")]
    if minor < 34:
        names = [name for name in names if not name.startswith("DRA")]  # their API has no stable version
    if minor >= 36:
        names.remove("PodLevelResources")  # resizing them needs it
    if minor >= 37:
        names.remove("DRADeviceTaints")  # DeviceTaintRules need it
    api = start("--feature-gates=" + ",".join(f"{name}={str(enabled).lower()}" for name in names))
    found = {feature.gate: has(api, feature) for feature in FEATURES if feature.gate in names}
    found.update({gate: BEHAVIORS[gate][0](api) for gate in names if gate in BEHAVIORS})
    assert names and found == dict.fromkeys(names, enabled), "a gate was not switched, or has no test"
    metrics = api.text("/metrics")
    assert {name: metric_value(metrics, "kubernetes_feature_enabled", f'"{name}"') for name in names} == found
    assert metric_value(metrics, "kubernetes_feature_enabled", '"SidecarContainers"') == (1 if minor < 37 else None)


@pytest.mark.parametrize(
    "flags, message",
    [
        ("--emulated-version 1.30", "skiff implements Kubernetes 1.31 to 1.37, but not 1.30"),
        ("--emulated-version 1.33.2", "expected a Kubernetes version from 1.31 to 1.37, without a patch number"),
        ("--feature-gates Bogus=true", "Kubernetes 1.36 has no feature gate Bogus"),
        ("--feature-gates CBORServingAndStorage=true", "cannot be switched and stays disabled"),
    ],
)
def test_bad_flags_are_refused(api_server, flags, message):
    assert message in api_server.refused(*flags.split())


@pytest.mark.isolated
@pytest.mark.parametrize("minor", [34, 36])
def test_whether_a_status_write_owns_metadata(start, minor):
    api = start()
    establish(api, crd("Bag", crd_version(subresources={"status": {}})))
    api.create(manifest("Bag", "a", "example.com/v1", spec={}))
    api.post(api.path("servicecidrs"), "a", spec={"cidrs": ["192.0.2.0/24"]})

    def owns(path):
        patched = api.expect(200, "PATCH", path + "/status?fieldManager=labeler", {"metadata": {"labels": LABELS}})
        return any(one["manager"] == "labeler" for one in patched["metadata"].get("managedFields", []))

    assert [owns(api.path(kind, "a")) for kind in ("Bag", "servicecidr")] == [minor < 36] * 2
    assert owns(DEFINITIONS + "/bags.example.com") == (minor >= 36)


@pytest.mark.isolated
@pytest.mark.parametrize("minor", [34])
def test_later_fixes_of_gated_fields_apply(start, minor):
    api = start()
    request = {"name": "a", "exactly": {"deviceClassName": "a", "tolerations": [{"operator": "Exists"}]}}
    claims = api.path("resourceclaims", dryRun="All")
    assert "tolerations" not in str(api.post(claims, "a", spec={"devices": {"requests": [request]}})["spec"])
    api.post(claims, "a", 422, spec={"devices": {"constraints": [{"distinctAttribute": "example.com/a"}]}})
    api.post(api.path("nodes"), "a")
    node = {"metadata": {"name": "a"}, "status": {"nodeInfo": {"swap": {"capacity": 0}}}}
    api.expect(422, "PUT", "/api/v1/nodes/a/status", node)
    api.post(api.path("nodes"), "b", 422, status=node["status"])
