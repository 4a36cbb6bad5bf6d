"""What the OpenAPI document does not say about valid objects, for inflate.py.

The name of a field is like Pod.spec.containers.0.env, where 0 is a list's item and * a map's value. Regular expressions match its
end, and the first that matches counts."""

FLOW_USER = {"kind": "User", "user": {"name": "n#"}}
NON_RESOURCE_RULE = {"verbs": ["get"], "nonResourceURLs": ["/n#"]}
OPAQUE = {"opaque": {"driver": "a.b", "parameters": {}}}
DEVICE = {"driver": "a.b", "pool": "a", "device": "n#"}
# Valid list items and nested objects where the required fields alone are not valid, by type name. # is the item's index.
EXAMPLES = {
    "Container": {"name": "n#", "image": "absent", "imagePullPolicy": "Never"},
    "ContainerPort": {"containerPort": "#"},
    "EnvVar": {"name": "N#", "value": "$(N1)"},
    "EnvFromSource": {"configMapRef": {"name": "kube-root-ca.crt"}, "prefix": "n#"},
    "VolumeMount": {"name": "v", "mountPath": "/n#"},
    "Volume": {"name": "n#"},
    "VolumeProjection": {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "n#"}]}},
    "KeyToPath": {"key": "ca.crt", "path": "n#"},
    "ConfigMapVolumeSource": {"name": "kube-root-ca.crt"},
    "DownwardAPIVolumeFile": {"path": "n#", "fieldRef": {"fieldPath": "metadata.name"}},
    "ExecAction": {"command": ["a"]},
    "HTTPGetAction": {"port": 80},
    "HostAlias": {"ip": "10.9.#", "hostnames": ["a"]},
    "Toleration": {"key": "n#", "operator": "Exists"},
    "Taint": {"key": "n#", "effect": "NoSchedule"},
    "LabelSelectorRequirement": {"key": "n#", "operator": "NotIn", "values": ["a"]},
    "NodeSelectorRequirement": {"key": "n#", "operator": "NotIn", "values": ["a"]},
    "NodeSelector": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "a", "operator": "DoesNotExist"}]}]},
    "NodeSelectorTerm": {"matchExpressions": [{"key": "n#", "operator": "DoesNotExist"}]},
    "PreferredSchedulingTerm": {"weight": 1, "preference": {"matchExpressions": [{"key": "n#", "operator": "Exists"}]}},
    "PodAffinityTerm": {"topologyKey": "n#", "labelSelector": {}},
    "WeightedPodAffinityTerm": {"weight": 1, "podAffinityTerm": {"topologyKey": "n#", "labelSelector": {}}},
    "TopologySpreadConstraint": {
        "maxSkew": 1,
        "topologyKey": "n#",
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {},
    },
    "PodResourceClaim": {"name": "n#", "resourceClaimName": "n#"},
    "OwnerReference": {"apiVersion": "v1", "kind": "ConfigMap", "name": "n#", "uid": "n#"},
    "PersistentVolumeClaim": {
        "metadata": {"name": "n#"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}},
    },
    "ServicePort": {"name": "n#", "port": "#"},
    "EndpointPort": {"name": "n#", "port": "#"},
    "EndpointAddress": {"ip": "10.9.#"},
    "EndpointSubset": {"addresses": [{"ip": "10.9.#"}], "ports": [{"name": "a", "port": "#"}]},
    "LoadBalancerIngress": {"ip": "10.9.#"},
    "IPBlock": {"cidr": "10.0.0.0/8"},
    "NetworkPolicyPeer": {"podSelector": {"matchLabels": {"n#": "a"}}},
    "NetworkPolicyPort": {"port": "#"},
    "NetworkPolicyIngressRule": {"ports": [{"port": "#"}]},
    "NetworkPolicyEgressRule": {"ports": [{"port": "#"}]},
    "IngressRule": {
        "host": "n#.example",
        "http": {
            "paths": [
                {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "n#", "port": {"number": 80}}}}
            ]
        },
    },
    "HTTPIngressPath": {
        "path": "/n#",
        "pathType": "Prefix",
        "backend": {"service": {"name": "a", "port": {"number": 80}}},
    },
    "IngressTLS": {"hosts": ["n#.example"], "secretName": "n#"},
    "PolicyRule": {"verbs": ["get"], "apiGroups": [""], "resources": ["n#"]},
    "Subject": {"kind": "User", "name": "n#"},
    "LimitRangeItem": {"type": "example.com/n#"},
    "MetricSpec": {
        "type": "Resource",
        "resource": {"name": "n#", "target": {"type": "Utilization", "averageUtilization": 50}},
    },
    "Validation": {"expression": "# > 0"},
    "Variable": {"name": "n#", "expression": "# + 1"},
    "ValidationRule": {"rule": "# > 0"},
    "RuleWithOperations": {"apiGroups": ["n#"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["a"]},
    "NamedRuleWithOperations": {
        "apiGroups": ["n#"],
        "apiVersions": ["v1"],
        "operations": ["CREATE"],
        "resources": ["a"],
    },
    "ValidatingWebhook": {
        "name": "n#.example.com",
        "clientConfig": {"url": "https://a.invalid"},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    },
    "JSONSchemaProps": {"type": "string"},
    "CustomResourceDefinitionVersion": {
        "name": "v#",
        "served": True,
        "storage": False,
        "schema": {"openAPIV3Schema": {"type": "object"}},
    },
    "ContainerRestartRule": {"action": "Restart", "exitCodes": {"operator": "In", "values": ["#"]}},
    "SecretVolumeSource": {"secretName": "absent", "optional": True},
    "SecretProjection": {"name": "absent", "optional": True},
    "ResourceHealth": {"resourceID": "n#", "health": "Healthy"},
    "PodFailurePolicyRule": {"action": "Count", "onExitCodes": {"operator": "In", "values": ["#"]}},
    "SuccessPolicyRule": {"succeededCount": 1},
    "CustomResourceColumnDefinition": {"name": "n#", "type": "string", "jsonPath": ".n#"},
    "CustomResourceSubresourceScale": {"specReplicasPath": ".spec.a", "statusReplicasPath": ".status.a"},
    "SelectableField": {"jsonPath": ".n#"},
    "MatchCondition": {"name": "n#", "expression": "# > 0"},
    "AuditAnnotation": {"key": "n#", "valueExpression": "'#'"},
    "Mutation": {"patchType": "JSONPatch", "jsonPatch": {"expression": "[#].map(x, JSONPatch{})"}},
    "PolicyRulesWithSubjects": {"subjects": [FLOW_USER], "nonResourceRules": [NON_RESOURCE_RULE]},
    "NonResourcePolicyRule": NON_RESOURCE_RULE,
    "ResourcePolicyRule": {"verbs": ["get"], "apiGroups": ["n#"], "resources": ["a"], "clusterScope": True},
    "FlowSchemaCondition": {"type": "n#", "status": "True"},
    "PriorityLevelConfigurationCondition": {"type": "n#", "status": "True"},
    "ScopedResourceSelectorRequirement": {"scopeName": "PriorityClass", "operator": "In", "values": ["n#"]},
    "TopologySelectorTerm": {"matchLabelExpressions": [{"key": "n#", "values": ["a"]}]},
    "DeviceSelector": {"cel": {"expression": "# > 0"}},
    "DeviceRequest": {"name": "n#", "exactly": {"deviceClassName": "a"}},
    "DeviceConstraint": {"matchAttribute": "a.b/n#"},
    "DeviceClassConfiguration": OPAQUE,
    "DeviceClaimConfiguration": OPAQUE,
    "DeviceAllocationConfiguration": {"source": "FromClaim", **OPAQUE},
    "DeviceRequestAllocationResult": {"request": "a", **DEVICE},
    "AllocatedDeviceStatus": DEVICE,
    "DeviceAttribute": {"bool": True},
    "DeviceCounterConsumption": {"counterSet": "n#", "counters": {"a": {"value": "1"}}},
    "CounterSet": {"name": "n#", "counters": {"a": {"value": "1"}}},
    "Quantity": "1",
    "IntOrString": "#",
    "Time": "2026-01-01T00:00:00Z",
    "MicroTime": "2026-01-01T00:00:00.000000Z",
}
EXAMPLES["EphemeralContainer"] = EXAMPLES["Container"]
EXAMPLES["MutatingWebhook"] = EXAMPLES["ValidatingWebhook"]
# The same for strings, and for the keys of maps, by field name.
STRINGS = {
    "finalizers": "example.com/n#",
    "externalIPs": "10.9.#",
    "except": "10.9.#/32",
    "loadBalancerSourceRanges": "10.9.#/32",
    "addresses": "10.9.#",
    "ip": "10.9.#",
    "status": "True",
    **dict.fromkeys(
        "limits requests capacity allocatable default defaultRequest max min maxLimitRequestRatio overhead podFixed "
        "allocatedResources allocatedResourceStatuses controllerName".split(),
        "example.com/n#",
    ),
    "hard": "count/n#",
    "used": "count/n#",
    "accessModes": "ReadWriteOnce",
    "allowOrigins": "https://n#.test",
    "declaredFeatures": "N#",
    "ips": "10.9.#/32",
    "iqn": "iqn.2001-04.com.example:a",
    "lastTransitionTime": "2026-01-01T00:00:00Z",
    "operations": "CREATE",
    "scopes": "Terminating",
    "verbs": "get",
    "volumeLifecycleModes": "Persistent",
    "nonResourceURLs": "/n#",
}
# The same by the field's whole name, where the type has none or says too little.
PLACES = {
    r"matchFields\.0": {"key": "metadata.name", "operator": "NotIn", "values": ["n#"]},
    r"volumeClaimTemplate\.spec": EXAMPLES["PersistentVolumeClaim"]["spec"],
    r"allocatedResourceStatuses\.\*": "NodeResizePending",
    r"(all|any|one)Of\.0": {"minProperties": "#"},
    r"FlowSchema.*subjects\.0": FLOW_USER,
    r"backendRefs\.0": {"name": "n#", "port": 80},
    r"filters\.0": {"type": "ExtensionRef", "extensionRef": {"group": "a.test", "kind": "A", "name": "n#"}},
    r"(requestRedirect|urlRewrite)\.path": {"type": "ReplaceFullPath"},
    r"subjectAltNames\.0": {"type": "Hostname", "hostname": "n#.test"},
    r"Gateway\.status\.addresses\.0": {"type": "IPAddress", "value": "10.9.#"},
    r"HelmChart\.spec\.set\.\*": "a",
    r"ResourceClaim.*(config|constraints)\.0\.requests\.0": "n#",
    r"validValues\.0": "#k",
}
# The start of a deep path, and its repeated segment.
PATHS = {
    r"(nfs|paths\.0|service)\.path|replaceFullPath": ("", "/a"),
    r"statusReplicasPath": (".status", ".a"),
    r"(specReplicas|labelSelector|json)Path": (".spec", ".a"),
    r"": ("a", "/a"),
}
WEBHOOK = {"clientConfig": {"url": "https://a.invalid"}, "conversionReviewVersions": ["v1"]}
ALLOCATION = {"allocation": {"devices": {"results": [{"request": "a", **DEVICE, "device": "n1"}]}}}
# What the object that has this field needs besides. None removes a field.
SIBLINGS = {
    r"matchExpressions\.0\.values": {"operator": "NotIn"},
    r"env\.0\.valueFrom": {"value": None},
    r"fileKeyRef\.path": {"volumeName": "v"},
    r"ontainers\.0\.restartPolicyRules": {"restartPolicy": "Always"},
    r"volumes\.0\.(?!name|emptyDir)\w+": {"emptyDir": None},
    r"sources\.0\.(?!configMap)\w+": {"configMap": None},
    r"targetWWNs": {"lun": 0},
    r"PersistentVolume\.spec\.local": {"hostPath": None, "nodeAffinity": {"required": EXAMPLES["NodeSelector"]}},
    r"PersistentVolume\.spec\.(cephfs|csi|glusterfs|iscsi|rbd)": {"hostPath": None},
    r"ClusterRole\.rules\.0\.nonResourceURLs": {"apiGroups": None, "resources": None},
    r"onPodConditions": {"onExitCodes": None},
    r"successPolicy": {"completionMode": "Indexed", "completions": 1},
    r"conversion\.webhook": {"strategy": "Webhook", "webhook": WEBHOOK},
    r"clientConfig\.service": {"url": None},
    r"openAPIV3Schema\.default": {"default": {"apiVersion": "a/b", "kind": "A"}},
    r"to\.0\.ipBlock": {"podSelector": None},
    r"loadBalancerSourceRanges": {"type": "LoadBalancer"},
    r"listeners\.0\.tls": {"protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "a"}]}},
    r"filters\.0\.requestHeaderModifier": {"type": "RequestHeaderModifier", "extensionRef": None},
    r"filters\.0\.responseHeaderModifier": {"type": "ResponseHeaderModifier", "extensionRef": None},
    r"filters\.0\.requestRedirect": {"type": "RequestRedirect", "extensionRef": None},
    r"filters\.0\.urlRewrite": {"type": "URLRewrite", "extensionRef": None},
    r"filters\.0\.cors": {"type": "CORS", "extensionRef": None},
    r"requests\.0\.firstAvailable": {"exactly": None},
    r"\.bindingConditions": {"bindingFailureConditions": ["a"]},
    r"bindingFailureConditions": {"bindingConditions": ["a"]},
    r"ResourceClaim\.status\.(devices|reservedFor)": ALLOCATION,
    r"ResourceSlice\.spec\.devices\.0\.capacity": {"allowMultipleAllocations": True},
    r"validValues": {"default": "1k"},
    r"capacity\.\*\.requestPolicy": {"value": "1G"},
    r"sharedCounters": {"devices": None},
}


def add_pod_claims(pod, items):
    pod["spec"]["resourceClaims"] = [{"name": one["name"], "resourceClaimName": "a"} for one in items]


def add_device_volumes(pod, _):
    containers = pod["spec"].get("ephemeralContainers") or pod["spec"]["containers"]
    claim = {"persistentVolumeClaim": {"claimName": "a"}}
    pod["spec"]["volumes"] += [{"name": device["name"], **claim} for device in containers[0]["volumeDevices"]]


def add_mapped_resources(pod, mappings):
    container = pod["spec"]["containers"][0]
    for mapping in mappings:
        mapping.update(containerName=container["name"], resourceName="example.com/" + mapping["resourceName"])
    container["resources"] = {"limits": {mapping["resourceName"]: "1" for mapping in mappings}}


def add_device_requests(claim, names):
    claim["spec"]["devices"]["requests"] += [{"name": name, "exactly": {"deviceClassName": "a"}} for name in names]


def add_allocated_devices(claim, devices):
    claim["status"]["allocation"]["devices"]["results"] = [{"request": "a", **device} for device in devices]


def add_selectable_properties(crd, fields):
    properties = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
    properties.update({field["jsonPath"][1:]: {"type": "string"} for field in fields})


# For fields whose items refer to others: changes the object, given the field's value.
REFERENCES = {
    r"resources\.claims|resourceClaimStatuses": add_pod_claims,
    r"volumeDevices(\.0\.devicePath)?": add_device_volumes,
    r"requestMappings": add_mapped_resources,
    r"containers\.0\.resources\.requests": lambda pod, amounts: pod["spec"]["containers"][0]["resources"].update(
        limits=amounts
    ),
    r"ReplicationController\.spec\.selector": lambda one, labels: one["spec"]["template"]["metadata"].update(
        labels=labels
    ),
    r"ResourceClaim.*(config|constraints)\.0\.requests": add_device_requests,
    r"ResourceClaim\.status\.devices": add_allocated_devices,
    r"declaredFeatures": lambda _, names: names.sort(),
    r"selectableFields": add_selectable_properties,
    r"Service\.status\.loadBalancer.*": lambda service, _: service["spec"].update(type="LoadBalancer"),
}
# Kubernetes accepts no large value in these: they have a few fixed values, are no lists or maps, or must stay empty.
NEVER_LARGE = (
    r"fieldRef\.fieldPath|resizePolicy|nameservers|ephemeralContainers\.0\.(ports|restartPolicyRules)|(host|pod|cluster)IPs"
    r"|ipFamilies|podCIDRs|\.cidrs|usages|policyTypes|validationActions|allowMethods|PersistentVolume\.spec\.capacity"
    r"|Schema\.(additional(Items|Properties)|items|definitions|dependencies(\.\*)?|patternProperties)"
    r"|HelmChart\.spec\.set\.\*|attributes\.\*\.(bools|ints|strings|versions)"
)
