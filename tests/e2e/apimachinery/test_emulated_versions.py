"""What the API serves, accepts and stores in each emulated version, and with each switchable feature gate.

With --upstream DIR, the same expectations are checked against that kube-apiserver, up to its own version.
"""
import collections
import json
import re
import shutil
import subprocess
import sys

import harness
from harness import check
from upstream import UpstreamCluster, cluster_from_arguments

NS = "/namespaces/default/"
BOX = {"name": "c", "image": "i"}
EXIT = {"operator": "In", "values": [1]}
LABELS = {"a": "b"}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": {"containers": [BOX]}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
SLICE = {"driver": "d.io", "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1}, "allNodes": True}
KINDS = {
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
FEATURES = [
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

# Gates that one write does not show: the method of Test that tells whether each is on, and the version from which it is.
BEHAVIORS = {
    "ClearingNominatedNodeNameAfterBinding": ("binding_clears_the_nomination", 35),
    "ConstrainedImpersonation": ("can_impersonate_for_one_verb", 36),
    "DRAResourceClaimGranularStatusAuthorization": ("reserving_needs_a_permission", 36),
    "DeploymentReplicaSetTerminatingReplicas": ("counts_terminating_replicas", 35),
    "InPlacePodVerticalScalingInitContainers": ("can_resize_init_container", 36),
    "MutablePodResourcesForSuspendedJobs": ("can_resize_suspended_job", 36),
    "MutableSchedulingDirectivesForSuspendedJobs": ("can_move_job_that_has_run", 36),
    "PodTopologyLabelsAdmission": ("binding_copies_the_zone", 35),
    "StrictIPCIDRValidation": ("is_strict", 36),
}
GATE_TABLE = (harness.ROOT / "src/api/schema/gate_table.hpp").read_text()
SWITCHABLE = dict(re.findall(r'\{"(\w+)", "([-+TF.]+)", Support::switchable', GATE_TABLE))


class Test:
    def __init__(self):
        self.cluster = cluster_from_arguments(__doc__)
        self.upstream = isinstance(self.cluster, UpstreamCluster)
        with open(self.cluster.data / "tokens.csv", "a") as tokens:
            tokens.write("user,user,user\n")
        self.flags, self.newest = self.cluster.flags, 37
        if self.upstream:
            text = subprocess.check_output([self.cluster.programs / "kube-apiserver", "--version"], text=True)
            self.newest = int(text.split(".")[1])

    def start(self, minor, gates=""):
        """Starts with an empty datastore."""
        self.cluster.stop()
        flags = [f"--emulated-version=1.{minor}"] + [f"--feature-gates={gates}"] * bool(gates)
        if self.upstream:
            shutil.rmtree(self.cluster.data / "etcd", ignore_errors=True)
            self.cluster.start(*flags)
        else:
            self.cluster.flags = self.flags + ["--datastore=memory"] + flags
            self.cluster.start()
        self.cluster.expect(201, "POST", "/api/v1" + NS + "serviceaccounts", {"metadata": {"name": "default"}})

    def send(self, method, path, body=None):
        """Returns the answer without its managedFields, or None if the request is refused as invalid."""
        path = ("/api/" if path.startswith("v1/") else "/apis/") + path
        status, response = self.cluster.request(method, path, body)
        assert status < 300 or status == 422, f"{method} {path}: {status} {response}"
        response["metadata"].pop("managedFields", None)
        return response if status < 300 else None

    def has(self, feature):
        response = self.send(
            "POST", feature.path + "?dryRun=All", {"metadata": {"name": feature.name}, "spec": feature.spec}
        )
        return feature.word in json.dumps(response, sort_keys=True)

    def is_strict(self):
        path = "networking.k8s.io/v1" + NS + "networkpolicies?dryRun=All"
        return not self.send("POST", path, {"metadata": {"name": "x"}, "spec": HOST_BITS})

    def create(self, path, name, **fields):
        assert self.send("POST", path, {"metadata": {"name": name}, **fields}), f"{path} {name} is invalid"
        return f"{path}/{name}"

    def allow_user(self, name, *rules):
        """`rules` are (verb, group, resource)."""
        rbac = "rbac.authorization.k8s.io/v1/"
        rules = [{"verbs": [verb], "apiGroups": [group], "resources": [resource]} for verb, group, resource in rules]
        self.create(rbac + "clusterroles", name, rules=rules)
        subjects, role = [{"kind": "User", "name": "user"}], {"kind": "ClusterRole", "name": name}
        self.create(rbac + "clusterrolebindings", name, subjects=subjects, roleRef=role)

    def suspended_job(self, name):
        template = {"spec": {"restartPolicy": "Never", "containers": [BOX]}}
        return self.create("batch/v1" + NS + "jobs", name, spec={"suspend": True, "template": template})

    def can_resize_suspended_job(self):
        spec = {"containers": [{**BOX, "resources": {"limits": {"cpu": "1"}}}]}
        return bool(self.send("PATCH", self.suspended_job("resized"), {"spec": {"template": {"spec": spec}}}))

    def can_move_job_that_has_run(self):
        job = self.suspended_job("moved")
        status = {"startTime": "2026-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]}
        assert self.send("PATCH", job + "/status", {"status": status}), "the Job's status"
        return bool(self.send("PATCH", job, {"spec": {"template": {"spec": {"nodeSelector": LABELS}}}}))

    def bound_pod(self, name):
        self.send("POST", "v1/nodes", {"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": "z"}}})
        path = self.create("v1" + NS + "pods", name, spec={"containers": [BOX]})
        assert self.send("PATCH", path + "/status", {"status": {"nominatedNodeName": name}}), "the nomination"
        self.create(path + "/binding", name, target={"kind": "Node", "name": name})
        return self.send("GET", path)

    def binding_clears_the_nomination(self):
        return "nominatedNodeName" not in self.bound_pod("nominated")["status"]

    def binding_copies_the_zone(self):
        return "labels" in self.bound_pod("zoned")["metadata"]

    def can_resize_init_container(self):
        def spec(cpu):
            return {"initContainers": [{"name": "init", "image": "i", "resources": {"requests": {"cpu": cpu}}}]}

        path = self.create("v1" + NS + "pods", "resized", spec={"containers": [BOX], **spec("1")})
        return bool(self.send("PATCH", path + "/resize", {"spec": spec("2")}))

    def counts_terminating_replicas(self):
        spec = {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}
        paths = [self.create("apps/v1" + NS + kind, "x", spec=spec) for kind in ("deployments", "replicasets")]
        answers = [self.send("PATCH", path + "/status", {"status": {"terminatingReplicas": 1}}) for path in paths]
        [kept] = {"terminatingReplicas" in response["status"] for response in answers}
        return kept

    def can_impersonate_for_one_verb(self):
        self.allow_user(
            "impersonator",
            ("impersonate:user-info", "authentication.k8s.io", "users"),
            ("impersonate-on:user-info:list", "", "nodes"),
            ("list", "", "limitranges"),
        )
        harness.wait_for("the role", lambda: self.cluster.request("GET", "/api/v1/limitranges", user="user")[0] == 200)
        headers = {"Impersonate-User": "system:kube-scheduler"}
        return self.cluster.request("GET", "/api/v1/nodes", user="user", headers=headers)[0] == 200

    def reserving_needs_a_permission(self):
        self.allow_user("reserver", ("*", "resource.k8s.io", "resourceclaims/status"))
        path = "/apis/" + self.create("resource.k8s.io/v1" + NS + "resourceclaims", "c", spec={}) + "/status"
        harness.wait_for("the role", lambda: self.cluster.request("GET", path, user="user")[0] == 200)
        status = {"allocation": {}, "reservedFor": [{"resource": "pods", "name": "p", "uid": "u"}]}
        code, response = self.cluster.request("PATCH", path, {"status": status}, user="user")
        assert code == 200 or "resourceclaims/binding" in response["message"], response
        return code != 200

    def baseline_allows(self, sysctl, version):
        labels = {"enforce": "baseline", "enforce-version": version}
        labels = {"pod-security.kubernetes.io/" + key: value for key, value in labels.items()}
        name = version.replace(".", "-")
        self.send("POST", "v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        self.create(f"v1/namespaces/{name}/serviceaccounts", "default")
        spec = {"containers": [BOX], "securityContext": {"sysctls": [{"name": sysctl, "value": "0"}]}}
        body = {"metadata": {"name": "x"}, "spec": spec}
        return self.cluster.request("POST", f"/api/v1/namespaces/{name}/pods", body)[0] == 201

    def csi_node_has_status(self):
        path = self.create("storage.k8s.io/v1/csinodes", "n", spec={"drivers": []})
        spec = {"drivers": [{"name": "a.io", "nodeID": "n"}]}
        code, response = self.cluster.request("PATCH", f"/apis/{path}/status", {"spec": spec})
        assert code == 404 or (code == 200 and not response["spec"]["drivers"]), response
        return code == 200

    def version(self, minor):
        self.start(minor)
        version = self.cluster.expect(200, "GET", "/version")
        assert version["emulationMinor"] == str(minor), version
        for path, since in KINDS.items():
            self.cluster.expect(200 if minor >= since else 404, "GET", path)
        wrong = [feature.word for feature in FEATURES if self.has(feature) != (minor >= feature.since)]
        assert not wrong, f"wrong in 1.{minor}: {wrong}"
        wrong = [gate for gate, (method, since) in BEHAVIORS.items() if getattr(self, method)() != (minor >= since)]
        assert not wrong, f"wrong in 1.{minor}: {wrong}"
        assert self.baseline_allows("net.ipv4.tcp_notsent_lowat", "latest") == (minor >= 37), "a sysctl of 1.37"
        assert not self.baseline_allows("net.ipv4.tcp_notsent_lowat", "v1.36"), "it is not safe in a policy of 1.36"
        assert self.csi_node_has_status() == (minor >= 37), "csinodes/status"
        if self.upstream and minor != self.newest:
            return  # upstream keeps the schema and the version of its binary
        for address in "010.1.2.3", "::ffff:10.1.2.3":
            body = {"metadata": {"name": "x"}, "spec": {"containers": [BOX], "dnsConfig": {"nameservers": [address]}}}
            accepted = bool(self.send("POST", "v1" + NS + "pods?dryRun=All", body))
            assert accepted == (self.upstream and minor < 36), address
        assert version["minor"] == str(minor) and version["gitVersion"].startswith(f"v1.{minor}."), version
        schemas = self.cluster.expect(200, "GET", "/openapi/v3/api/v1")["components"]["schemas"]
        for field, value, versions in (
            ("workloadRef", {}, [35]),
            ("schedulingGroup", {}, [36, 37]),
            ("evictionResponders", [], [37]),
        ):
            assert (field in schemas["io.k8s.api.core.v1.PodSpec"]["properties"]) == (minor in versions), field
            body = {"metadata": {"name": "x"}, "spec": {"containers": [BOX], field: value}}
            path = "/api/v1" + NS + "pods?dryRun=All&fieldValidation=Strict"
            self.cluster.expect(201 if minor in versions else 400, "POST", path, body)

    def gates(self, minor, enabled):
        """Switches every gate that has the other value in that version, and is not locked there."""
        names = [name for name, stages in SWITCHABLE.items() if stages[minor - 34] == ("-" if enabled else "+")]
        if minor >= 37:
            names.remove("DRADeviceTaints")  # DeviceTaintRules need it
        self.start(minor, ",".join(f"{name}={str(enabled).lower()}" for name in names))
        found = {feature.gate: self.has(feature) for feature in FEATURES if feature.gate in names}
        found.update({gate: getattr(self, BEHAVIORS[gate][0])() for gate in names if gate in BEHAVIORS})
        wrong = [gate for gate in names if found.get(gate) != enabled]
        assert names and not wrong, f"not switched in 1.{minor}, or without a test: {wrong}"

    def bad_flags_are_refused(self):
        for flags, message in (
            ("--emulated-version 1.33", "expected a Kubernetes version from 1.34 to 1.37"),
            ("--feature-gates Bogus=true", "Kubernetes 1.36 has no feature gate Bogus"),
            ("--feature-gates CBORServingAndStorage=true", "cannot be switched and stays disabled"),
        ):
            self.cluster.stop()
            command = [self.cluster.skiff, "server", "-d", self.cluster.data, *self.flags, "--datastore=memory"]
            done = subprocess.run(command + flags.split(), capture_output=True, text=True, timeout=60)
            assert done.returncode != 0 and message in done.stderr, done.stderr


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    minors = range(34, test.newest + 1)
    steps = [harness.named(f"version_1_{minor}", lambda minor=minor: test.version(minor)) for minor in minors]
    for minor in minors:
        name = f"gates_{'enabled' if minor < 36 else 'disabled'}_in_1_{minor}"
        steps.append(harness.named(name, lambda minor=minor: test.gates(minor, minor < 36)))
    if not test.upstream:
        steps.append(test.bad_flags_are_refused)
    return harness.run_steps("emulated_versions", steps, test.cluster)


if __name__ == "__main__":
    sys.exit(main())
