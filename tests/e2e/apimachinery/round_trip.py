#!/usr/bin/env python3
"""For every resource, an object that is read and written back is accepted and unchanged, in every encoding."""
import base64
import subprocess
import sys

import harness
from harness import check
from rest import RestCluster

ENCODINGS = ["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"]
POD = "{containers: [{name: c, image: i, resources: {limits: {memory: 1Gi}}}], volumes: [{name: v, projected: {sources: []}}], restartPolicy: %s}"
TEMPLATE = "template: {metadata: {labels: {a: b}}, spec: %s}" % POD
WORKLOAD = "selector: {matchLabels: {a: b}}, " + TEMPLATE % "Always"
CLAIM = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
MATCH = "matchConstraints: {resourceRules: [{apiGroups: [none], apiVersions: [v1], operations: [CREATE], resources: [none]}]}"
WEBHOOKS = "webhooks: [{name: a.example.com, clientConfig: {url: 'https://a.invalid'}, sideEffects: None, admissionReviewVersions: [v1]}]"
BINDING = "roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: User, name: a}]"
DEVICES = "{devices: {requests: [{name: a, exactly: {deviceClassName: a}}], config: [{opaque: {driver: a.b, parameters: {x: 1.0, z: null}}}]}}"

# The fields of one object per resource, in YAML. Resources that are not listed need only a name.
FIELDS = {
    "apiservices": "spec: {group: sample.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1}",
    "certificatesigningrequests": "spec: {request: $CSR, signerName: example.com/a, usages: [client auth]}",
    "clusterrolebindings": BINDING,
    "configmaps": "immutable: true, data: {a: '', b: 'yes', c: \"x\\n \"}, binaryData: {d: YR==}",
    "controllerrevisions": "revision: 1, data: {b: [], a: null, c: 1.0}",
    "cronjobs": "spec: {schedule: '@daily', jobTemplate: {spec: {%s}}}" % (TEMPLATE % "Never"),
    "csinodes": "spec: {drivers: []}",
    "csistoragecapacities": "storageClassName: a, nodeTopology: {}",
    "customresourcedefinitions": "spec: {group: example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true,"
                                 " storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true, properties:"
                                 " {a: {type: integer, minimum: 0, nullable: true, enum: [1, null]}, b: {type: object, additionalProperties: true}}}}}]}",
    "daemonsets": "spec: {%s}" % WORKLOAD,
    "deployments": "spec: {%s}" % WORKLOAD,
    "endpointslices": "addressType: IPv4, endpoints: [], ports: []",
    "events": "involvedObject: {namespace: default}, reason: a, message: b",
    "flowschemas": "spec: {priorityLevelConfiguration: {name: sample}}",
    "horizontalpodautoscalers": "spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 2, behavior: {}, metrics: [%s]}"
                                % ", ".join("{type: Resource, resource: {name: %s, target: {type: Utilization, averageUtilization: 50}}}" % name
                                            for name in ("memory", "cpu")),
    "ingressclasses": "spec: {controller: example.com/a}",
    "ingresses": "spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}",
    "ipaddresses": "spec: {parentRef: {resource: things, name: a}}",
    "jobs": "spec: {podFailurePolicy: {rules: []}, %s}" % (TEMPLATE % "Never"),
    "limitranges": "spec: {limits: []}",
    "mutatingadmissionpolicies": "spec: {%s, reinvocationPolicy: Never, mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[]'}}]}" % MATCH,
    "mutatingadmissionpolicybindings": "spec: {policyName: sample}",
    "mutatingwebhookconfigurations": WEBHOOKS,
    "networkpolicies": "spec: {ingress: [{}, {from: [{podSelector: {}}]}]}",
    "persistentvolumeclaims": "spec: " + CLAIM,
    "persistentvolumes": "spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}",
    "pods": "spec: " + POD % "Always",
    "podtemplates": TEMPLATE % "Always",
    "prioritylevelconfigurations": "spec: {type: Limited, limited: {limitResponse: {type: Reject}}}",
    "replicasets": "spec: {%s}" % WORKLOAD,
    "replicationcontrollers": "spec: {%s}" % (TEMPLATE % "Always"),
    "resourceclaims": "spec: " + DEVICES,
    "resourceclaimtemplates": "spec: {spec: %s}" % DEVICES,
    "resourceslices": "spec: {driver: a.b, allNodes: true, pool: {name: a, resourceSliceCount: 1}}",
    "rolebindings": BINDING,
    "runtimeclasses": "handler: a",
    "secrets": "immutable: true, data: {z: ''}, stringData: {a: b}",
    "servicecidrs": "spec: {cidrs: [192.0.2.0/24]}",
    "services": "spec: {type: NodePort, ports: [{port: 80}]}",
    "statefulsets": "spec: {%s, volumeClaimTemplates: [{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a}, spec: %s},"
                    " {metadata: {name: b}, spec: %s}]}" % (WORKLOAD, CLAIM, CLAIM),
    "storageclasses": "provisioner: a",
    "validatingadmissionpolicies": "spec: {%s, validations: [{expression: 'true'}]}" % MATCH,
    "validatingadmissionpolicybindings": "spec: {policyName: sample, validationActions: [Deny]}",
    "validatingwebhookconfigurations": WEBHOOKS,
    "volumeattachments": "spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}",
    "volumeattributesclasses": "driverName: a, parameters: {a: b}",
}
NAMES = {"apiservices": "v1.sample.example.com", "customresourcedefinitions": "things.example.com", "ipaddresses": "198.51.100.1"}


class Test:
    def __init__(self):
        self.cluster = RestCluster()
        self.expect = self.cluster.expect
        self.paths = []

    def create_one_object_per_resource(self):
        self.cluster.start()
        self.expect(201, "POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        pem = subprocess.run(["openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout",
                              self.cluster.data / "csr.key", "-subj", "/CN=a"], check=True, capture_output=True).stdout
        groups = self.expect(200, "GET", "/apis")["groups"]
        custom = {crd["spec"]["group"] for crd in self.expect(200, "GET", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions")["items"]}
        groups = [group for group in groups if group["name"] not in custom]
        created = set()
        for root in ["/api/v1"] + ["/apis/" + version["groupVersion"] for group in groups for version in group["versions"]]:
            for resource in self.expect(200, "GET", root)["resources"]:
                if not {"get", "update"} <= set(resource["verbs"]) or resource["name"].endswith("/proxy"):
                    continue
                plural, slash, subresource = resource["name"].partition("/")
                collection = root + ("/namespaces/default/" if resource["namespaced"] else "/") + plural
                name = NAMES.get(plural, "sample")
                self.paths.append(f"{collection}/{name}{slash}{subresource}")
                if plural not in created:
                    created.add(plural)
                    fields = FIELDS.get(plural, "").replace("$CSR", base64.b64encode(pem).decode())
                    self.expect(201, "POST", collection + "?fieldManager=creator", f"---\n{{metadata: {{name: {name}}}, {fields}}}".encode(),
                                headers={"Content-Type": "application/yaml"})
        check(created >= FIELDS.keys(), f"not served: {FIELDS.keys() - created}")
        # These controllers cannot be disabled, and must not write between a GET and a PUT.
        for name, condition in (("crd/things.example.com", "Established"), ("apiservice/v1.sample.example.com", "Available"),
                                ("flowschema/sample", "Dangling=False")):
            self.cluster.kubectl("wait", name, "--for=condition=" + condition)

    def write_back(self, path, encoding):
        before = self.expect(200, "GET", path)
        after = self.expect(200, "PUT", path, self.expect(200, "GET", path, headers={"Accept": encoding}), headers={"Content-Type": encoding})
        check(after == before, f"{path} changed in {encoding}:\n{before}\n{after}")

    def get_and_put_changes_nothing(self):
        failures = []
        for path in self.paths:
            for encoding in ENCODINGS:
                try:
                    self.write_back(path, encoding)
                except harness.Failure as failure:
                    failures.append(str(failure))
        check(not failures, "\n".join(failures))

    def immutable_fields_are_compared_by_value(self):
        path = "/apis/apps/v1/namespaces/default/statefulsets/sample"
        claims = self.expect(200, "GET", path)["spec"]["volumeClaimTemplates"]
        check(all(claim.get("kind") == "PersistentVolumeClaim" for claim in claims), claims)
        for size, status in ("1073741824", 200), ("2Gi", 422):
            claims[0]["spec"]["resources"]["requests"]["storage"] = size
            self.expect(status, "PATCH", path, {"spec": {"volumeClaimTemplates": claims}})

    def custom_resource_keys_are_escaped(self):
        things = "/apis/example.com/v1/namespaces/default/things"
        keys = dict.fromkeys(['a"b', "a\\", "a\n\0", "", "{", "\\u006detadata", 'x":1,"metadata":{"namespace":"kube-system"},"y'], 1)
        self.expect(201, "POST", things, {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, **keys})
        [thing] = self.expect(200, "GET", things)["items"]
        check(keys.items() <= thing.items() and thing["metadata"]["namespace"] == "default", thing)
        for encoding in ENCODINGS[:2]:
            self.write_back(things + "/a", encoding)
        self.expect(200, "DELETE", things + "/a")


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    return harness.run_steps("round_trip", [
        test.create_one_object_per_resource, test.get_and_put_changes_nothing, test.immutable_fields_are_compared_by_value,
        test.custom_resource_keys_are_escaped], test.cluster)


sys.exit(main())
