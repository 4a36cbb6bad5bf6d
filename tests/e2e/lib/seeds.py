"""One valid object for each built-in resource."""
import base64

import sandbox
import x509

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
    % ", ".join(
        "{type: Resource, resource: {name: %s, target: {type: Utilization, averageUtilization: 50}}}" % name
        for name in ("memory", "cpu")
    ),
    "ingressclasses": "spec: {controller: example.com/a}",
    "ingresses": "spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}",
    "ipaddresses": "spec: {parentRef: {resource: things, name: a}}",
    "jobs": "spec: {podFailurePolicy: {rules: []}, %s}" % (TEMPLATE % "Never"),
    "limitranges": "spec: {limits: []}",
    "mutatingadmissionpolicies": "spec: {%s, reinvocationPolicy: Never, mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[].map(x, JSONPatch{})'}}]}"
    % MATCH,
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
NAMES = {
    "apiservices": "v1.sample.example.com",
    "customresourcedefinitions": "things.example.com",
    "ipaddresses": "198.51.100.1",
}


def signing_request():
    """The value for $CSR in FIELDS."""
    return base64.b64encode(x509.signing_request(sandbox.directory() / "key", "/CN=a").encode()).decode()


def send_yaml(api, method, path, fields):
    """Returns the Response. `fields` are the members of a YAML flow mapping. PATCH is a server-side apply."""
    kind = "application/apply-patch+yaml" if method == "PATCH" else "application/yaml"
    return api.request(method, path, f"---\n{{{fields}}}".encode(), {"Content-Type": kind})


def create_from_yaml(api, collection, name, fields=""):
    response = send_yaml(api, "POST", collection, f"metadata: {{name: {name}}}, {fields}")
    assert response.status == 201, f"{collection}: {response.text}"
    return response.body


def built_in_resources(api):
    """Yields the path of each built-in API version, and each resource or subresource in its discovery document."""
    definitions = api.expect(200, "GET", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions")["items"]
    other = {crd["spec"]["group"] for crd in definitions} | {"sample.example.com"}
    groups = [group for group in api.expect(200, "GET", "/apis")["groups"] if group["name"] not in other]
    for root in ["/api/v1"] + ["/apis/" + version["groupVersion"] for group in groups for version in group["versions"]]:
        for resource in api.expect(200, "GET", root)["resources"]:
            yield root, resource


def create_one_object_per_resource(api):
    """Returns the paths at which the objects and their subresources can be updated."""
    request, created, paths = signing_request(), set(), []
    for root, resource in built_in_resources(api):
        if not {"get", "update"} <= set(resource["verbs"]) or resource["name"].endswith("/proxy"):
            continue
        plural, slash, subresource = resource["name"].partition("/")
        collection = root + ("/namespaces/default/" if resource["namespaced"] else "/") + plural
        name = NAMES.get(plural, "sample")
        paths.append(f"{collection}/{name}{slash}{subresource}")
        if plural not in created:
            created.add(plural)
            fields = FIELDS.get(plural, "").replace("$CSR", request)
            create_from_yaml(api, collection + "?fieldManager=creator", name, fields)
    return paths
