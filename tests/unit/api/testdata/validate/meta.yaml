base:
  apiVersion: v1
  kind: ConfigMap
  metadata: {name: settings, namespace: default}
  data: {a: b}
---
row: no name
merge: {metadata: {name: null}}
causes: ["metadata.name: Required value: name or generateName is required"]
---
row: upper case
merge: {metadata: {name: Settings}}
causes: ["metadata.name: Invalid value: \"Settings\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"]
---
row: an update may keep an error of the stored object
update: true
old_merge: {data: {"not valid!": a}}
merge: {data: {"not valid!": a, c: d}}
causes: []
---
row: no namespace
merge: {metadata: {namespace: null}}
causes: ["metadata.namespace: Required value"]
---
row: bad namespace
merge: {metadata: {namespace: a.b}}
causes: ["metadata.namespace: Invalid value: \"a.b\": must not contain dots"]
---
row: bad label
merge: {metadata: {labels: {"-a": b}}}
causes: ["metadata.labels: Invalid value: \"-a\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"]
---
row: bad label value
merge: {metadata: {labels: {a: "b c"}}}
causes: ["metadata.labels: Invalid value: \"b c\": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"]
---
row: upper case annotations are allowed
merge: {metadata: {annotations: {Example.com/Key: "anything goes"}}}
causes: []
---
row: bad annotation
merge: {metadata: {annotations: {"a/b/c": ""}}}
causes: ["metadata.annotations: Invalid value: \"a/b/c\": a valid label key must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]') with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"]
---
row: finalizers
merge: {metadata: {finalizers: [plain, example.com/mine, orphan]}}
causes: ["metadata.finalizers[0]: Invalid value: \"plain\": name is neither a standard finalizer name nor is it fully qualified"]
---
row: both propagations
merge: {metadata: {finalizers: [orphan, foregroundDeletion]}}
causes: ["metadata.finalizers: Invalid value: [\"orphan\",\"foregroundDeletion\"]: finalizer orphan and foregroundDeletion cannot be both set"]
---
row: incomplete owner
merge: {metadata: {ownerReferences: [{apiVersion: v1, kind: Pod, name: p}]}}
causes: ["metadata.ownerReferences.uid: Invalid value: \"\": must not be empty"]
---
row: owned by an event
merge: {metadata: {ownerReferences: [{apiVersion: v1, kind: Event, name: e, uid: u}]}}
causes: ["metadata.ownerReferences: Invalid value: {\"apiVersion\":\"v1\",\"kind\":\"Event\",\"name\":\"e\",\"uid\":\"u\"}: /v1, Kind=Event is disallowed from being an owner"]
---
row: two controllers
merge:
  metadata:
    ownerReferences:
    - {apiVersion: v1, kind: Pod, name: p, uid: u, controller: true}
    - {apiVersion: v1, kind: Pod, name: q, uid: w, controller: true}
causes: ["metadata.ownerReferences: Invalid value: [{\"apiVersion\":\"v1\",\"kind\":\"Pod\",\"name\":\"p\",\"uid\":\"u\",\"controller\":true},{\"apiVersion\":\"v1\",\"kind\":\"Pod\",\"name\":\"q\",\"uid\":\"w\",\"controller\":true}]: Only one reference can have Controller set to true. Found \"true\" in references for Pod/p and Pod/q"]
---
row: renamed
update: true
merge: {metadata: {name: other}}
causes: ["metadata.name: Invalid value: \"other\": field is immutable"]
---
row: another uid
update: true
old_merge: {metadata: {uid: one}}
merge: {metadata: {uid: two}}
causes: ["metadata.uid: Invalid value: \"two\": field is immutable"]
---
row: no new finalizers while deleting
update: true
old_merge: {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z", finalizers: [a.com/x]}}
merge: {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z", finalizers: [a.com/x, a.com/y]}}
causes: ["metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{\"a.com/y\"}"]
---
row: bad keys
merge: {data: {"a/b": x, "..": z}}
causes:
- "data[..]: Invalid value: \"..\": must not be '..'"
- "data[a/b]: Invalid value: \"a/b\": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')"
---
row: one key twice
merge: {binaryData: {a: YQ==}}
causes: ["data[a]: Invalid value: \"a\": duplicate of key present in binaryData"]
---
row: immutable
update: true
old_merge: {immutable: true}
merge: {immutable: true, data: {a: c}}
causes: ["data: Forbidden: field is immutable when `immutable` is set"]
---
row: no longer immutable
update: true
old_merge: {immutable: true}
causes: ["immutable: Forbidden: field is immutable when `immutable` is set"]
---
base:
  apiVersion: v1
  kind: Namespace
  metadata: {name: team}
---
row: a namespace in a namespace
merge: {metadata: {namespace: x}}
causes: ["metadata.namespace: Forbidden: not allowed on this type"]
---
row: a namespace name is a label
merge: {metadata: {name: a.b}}
causes: ["metadata.name: Invalid value: \"a.b\": must not contain dots"]
---
row: terminating without being deleted
update: true
subresource: status
merge: {status: {phase: Terminating}}
causes: ["status.Phase: Invalid value: \"Terminating\": may only be 'Active' if `deletionTimestamp` is empty"]
---
base:
  apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: "system::Reader", namespace: default}
  rules: [{verbs: [get], apiGroups: [""], resources: [pods]}]
---
row: a path in a name
merge: {metadata: {name: "a/b"}}
causes: ["metadata.name: Invalid value: \"a/b\": may not contain '/'"]
---
row: rules
merge: {rules: [{verbs: []}, {verbs: [get], nonResourceURLs: [/healthz]}]}
causes:
- "rules[0].verbs: Required value: verbs must contain at least one value"
- "rules[0].apiGroups: Required value: resource rules must supply at least one api group"
- "rules[0].resources: Required value: resource rules must supply at least one resource"
- "rules[1].nonResourceURLs: Invalid value: [\"/healthz\"]: namespaced rules cannot apply to non-resource URLs"
---
base:
  apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: readers, namespace: default}
  roleRef: {kind: Role, name: reader}
  subjects: [{kind: User, name: ada}]
---
row: kinds
merge: {roleRef: {kind: Pod}, subjects: [{kind: Robot, name: r}]}
causes:
- "roleRef.kind: Unsupported value: \"Pod\": supported values: \"Role\", \"ClusterRole\""
- "subjects[0].kind: Unsupported value: \"Robot\": supported values: \"ServiceAccount\", \"User\", \"Group\""
---
row: another role
update: true
merge: {roleRef: {name: writer}}
causes: ["roleRef: Invalid value: {\"apiGroup\":\"rbac.authorization.k8s.io\",\"kind\":\"Role\",\"name\":\"writer\"}: cannot change roleRef"]
---
base:
  apiVersion: v1
  kind: Secret
  metadata: {name: s, namespace: default}
---
row: tls without a key
merge: {type: kubernetes.io/tls, data: {tls.crt: YQ==}}
causes: ["data[tls.key]: Required value"]
---
row: docker
merge: {type: kubernetes.io/dockerconfigjson}
causes: ["data[.dockerconfigjson]: Required value"]
---
row: type is immutable
update: true
merge: {type: example.com/mine}
causes: ["type: Invalid value: \"example.com/mine\": field is immutable"]
---
base:
  apiVersion: scheduling.k8s.io/v1
  kind: PriorityClass
  metadata: {name: high}
  value: 1000
---
row: too high, reserved
merge: {metadata: {name: system-mine}}
causes: ["metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: system-mine is not a known system priority class"]
---
row: too high
merge: {value: 1000000001}
causes: ["value: Forbidden: maximum allowed value of a user defined priority is 1000000000"]
---
row: changed
update: true
merge: {value: 5}
causes: ["value: Forbidden: may not be changed in an update."]
---
base:
  apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: l, namespace: default}
---
row: ended before it began
merge: {spec: {leaseDurationSeconds: 0, leaseTransitions: -1}}
causes:
- "spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0"
- "spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0"
---
base:
  apiVersion: v1
  kind: Event
  metadata: {name: e, namespace: default}
  involvedObject: {kind: Pod, name: p, namespace: default}
---
row: about another namespace
merge: {involvedObject: {namespace: other}}
causes: ["involvedObject.namespace: Invalid value: \"other\": does not match event.namespace"]
---
base:
  apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: b, namespace: default}
  spec: {minAvailable: 1, selector: {matchLabels: {a: b}}}
---
row: both
merge: {spec: {maxUnavailable: 101%}}
causes:
- "spec: Invalid value: {\"minAvailable\":1,\"selector\":{\"matchLabels\":{\"a\":\"b\"}},\"maxUnavailable\":\"101%\"}: minAvailable and maxUnavailable cannot be both set"
- "spec.maxUnavailable: Invalid value: \"101%\": must not be greater than 100%"
---
row: selectors
merge: {spec: {selector: {matchExpressions: [{key: a, operator: In}, {key: b, operator: Exists, values: [c]}, {key: c, operator: Is}]}}}
causes:
- "spec.selector.matchExpressions[0].values: Required value: must be specified when `operator` is 'In' or 'NotIn'"
- "spec.selector.matchExpressions[1].values: Forbidden: may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
- "spec.selector.matchExpressions[2].operator: Invalid value: \"Is\": not a valid selector operator"
