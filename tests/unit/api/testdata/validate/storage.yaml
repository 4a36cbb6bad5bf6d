base:
  apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data, namespace: default}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
row: nothing asked
merge: {spec: {accessModes: null, resources: null}}
causes:
- "spec.accessModes: Required value: at least 1 access mode is required"
- "spec.resources[storage]: Required value"
---
row: modes
merge: {spec: {accessModes: [ReadWriteOncePod, Odd]}}
causes:
- "spec.accessModes[1]: Unsupported value: \"Odd\": supported values: \"ReadOnlyMany\", \"ReadWriteMany\", \"ReadWriteOnce\", \"ReadWriteOncePod\""
- "spec.accessModes: Forbidden: may not use ReadWriteOncePod with other access modes"
---
row: it is bound
update: true
merge: {spec: {volumeName: pv-1}}
causes: []
---
row: it does not change
update: true
merge: {spec: {accessModes: [ReadWriteMany]}}
causes: ["spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n  spec.accessModes[0]: \"ReadWriteOnce\" -> \"ReadWriteMany\""]
---
row: it grows
update: true
old_merge: {status: {phase: Bound}}
merge: {spec: {resources: {requests: {storage: 2Gi}}}, status: {phase: Bound}}
causes: []
---
row: it does not shrink
update: true
old_merge: {status: {phase: Bound, capacity: {storage: 1Gi}}}
merge: {spec: {resources: {requests: {storage: 1Mi}}}, status: {phase: Bound}}
causes: ["spec.resources.requests.storage: Forbidden: field can not be less than status.capacity"]
---
base:
  apiVersion: v1
  kind: PersistentVolume
  metadata: {name: pv-1}
  spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /data}}
---
row: no source, no capacity
merge: {spec: {hostPath: null, capacity: null}}
causes: ["spec.capacity: Required value", "spec: Required value: must specify a volume type"]
---
row: local volumes are somewhere
merge: {spec: {hostPath: null, local: {path: /data}}}
causes: ["spec.nodeAffinity: Required value: Local volume requires node affinity"]
---
base:
  apiVersion: storage.k8s.io/v1
  kind: StorageClass
  metadata: {name: fast}
  provisioner: example.com/disk
---
row: no provisioner
merge: {provisioner: null}
causes: ["provisioner: Required value"]
---
row: it stays
update: true
merge: {provisioner: example.com/other, parameters: {a: b}, volumeBindingMode: WaitForFirstConsumer}
causes:
- "volumeBindingMode: Invalid value: \"WaitForFirstConsumer\": field is immutable"
- "parameters: Forbidden: updates to parameters are forbidden."
- "provisioner: Forbidden: updates to provisioner are forbidden."
---
base:
  apiVersion: v1
  kind: LimitRange
  metadata: {name: l, namespace: default}
  spec: {limits: [{type: Container, max: {cpu: "2"}}]}
---
row: order
merge: {spec: {limits: [{type: Container, min: {cpu: "3"}, max: {cpu: "2"}, default: {cpu: "3"}, defaultRequest: {cpu: "3"}}]}}
causes:
- "spec.limits[0].min[cpu]: Invalid value: \"3\": min value 3 is greater than max value 2"
- "spec.limits[0].defaultRequest[cpu]: Invalid value: \"3\": default request value 3 is greater than max value 2"
- "spec.limits[0].default[cpu]: Invalid value: \"3\": default value 3 is greater than max value 2"
---
base:
  apiVersion: v1
  kind: ResourceQuota
  metadata: {name: q, namespace: default}
  spec: {hard: {pods: "10"}}
---
row: negative
merge: {spec: {hard: {pods: -1}}}
causes: ["spec.hard[pods]: Invalid value: \"-1\": must be greater than or equal to 0"]
---
base:
  apiVersion: v1
  kind: Node
  metadata: {name: node-1}
---
row: taints
merge: {spec: {taints: [{key: a, effect: NoSchedule}, {key: a, effect: NoSchedule}, {effect: Odd}]}}
causes:
- "spec.taints[2].effect: Unsupported value: \"Odd\": supported values: \"NoSchedule\", \"PreferNoSchedule\", \"NoExecute\""
- "spec.taints[1].key: Duplicate value: \"a\""
- "spec.taints[2].key: Invalid value: \"\": name part must be non-empty"
- "spec.taints[2].key: Invalid value: \"\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
---
row: pod ranges are ranges
merge: {spec: {podCIDR: ten, podCIDRs: [ten]}}
causes: ["spec.podCIDRs[0]: Invalid value: \"ten\": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"]
---
row: one pod range of each family
merge: {spec: {podCIDR: 10.42.0.0/24, podCIDRs: [10.42.0.0/24, "fd00:42::/64"]}}
causes: []
---
row: two pod ranges of one family
merge: {spec: {podCIDR: 10.42.0.0/24, podCIDRs: [10.42.0.0/24, 10.42.1.0/24]}}
causes: ["spec.podCIDRs: Invalid value: [\"10.42.0.0/24\",\"10.42.1.0/24\"]: may specify no more than one CIDR for each IP family"]
---
row: a node without a pod range is given one
update: true
merge: {spec: {podCIDR: 10.42.0.0/24, podCIDRs: [10.42.0.0/24]}}
causes: []
---
row: a node keeps its pod range
update: true
old_merge: {spec: {podCIDR: 10.42.1.0/24, podCIDRs: [10.42.1.0/24]}}
merge: {spec: {podCIDR: 10.42.0.0/24, podCIDRs: [10.42.0.0/24]}}
causes: ["spec.podCIDRs: Forbidden: node updates may not change podCIDR except from \"\" to valid"]
---
base:
  apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: gadgets.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: gadgets, kind: Gadget}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
row: names
merge: {metadata: {name: gadgets.example.org}, spec: {names: {kind: gadget-}}}
causes:
- "metadata.name: Invalid value: \"gadgets.example.org\": must be spec.names.plural+\".\"+spec.group"
- "spec.names.singular: Invalid value: \"gadget-\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
- "spec.names.kind: Invalid value: \"gadget-\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
---
row: no stored version
ops: [{op: replace, path: /spec/versions/0/storage, value: false}]
causes: ["spec.versions: Invalid value: [{\"name\":\"v1\",\"served\":true,\"storage\":false,\"schema\":{\"openAPIV3Schema\":{\"type\":\"object\"}}}]: must have exactly one version marked as storage version"]
---
base:
  apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: w}
  webhooks:
  - name: a.example.com
    sideEffects: None
    admissionReviewVersions: [v1]
    clientConfig: {url: "https://example.com/"}
    rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods]}]
---
row: webhooks
ops: [{op: replace, path: /webhooks/0/clientConfig, value: {}}, {op: replace, path: /webhooks/0/sideEffects, value: Some}, {op: replace, path: /webhooks/0/rules/0/operations, value: ["*", CREATE]}, {op: add, path: /webhooks/0/timeoutSeconds, value: 31}]
causes:
- "webhooks[0].clientConfig: Required value: exactly one of url or service is required"
- "webhooks[0].rules[0].operations: Invalid value: [\"*\",\"CREATE\"]: if '*' is present, must not specify other operations"
- "webhooks[0].sideEffects: Unsupported value: \"Some\": supported values: \"None\", \"NoneOnDryRun\""
- "webhooks[0].timeoutSeconds: Invalid value: 31: must be between 1 and 30, inclusive"
---
base: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: s}, provisioner: a.test}
---
row: an empty reclaim policy
ops: [{op: add, path: /reclaimPolicy, value: ""}]
causes: []
---
row: an unknown reclaim policy
ops: [{op: add, path: /reclaimPolicy, value: Keep}]
causes: ["reclaimPolicy: Unsupported value: \"Keep\": supported values: \"Delete\", \"Retain\""]
