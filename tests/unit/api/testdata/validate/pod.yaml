base:
  apiVersion: v1
  kind: Pod
  metadata: {name: web, namespace: default}
  spec:
    containers:
    - name: c
      image: nginx
      ports: [{name: http, containerPort: 80}]
      volumeMounts: [{name: data, mountPath: /data}]
    volumes: [{name: data, emptyDir: {}}]
---
row: no containers
merge: {spec: {containers: []}}
causes: ["spec.containers: Required value"]
---
row: no image
ops: [{op: remove, path: /spec/containers/0/image}]
causes: ["spec.containers[0].image: Required value"]
---
row: bad container name
ops: [{op: replace, path: /spec/containers/0/name, value: C}]
causes: ["spec.containers[0].name: Invalid value: \"C\": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"]
---
row: no container name
ops: [{op: remove, path: /spec/containers/0/name}]
causes: ["spec.containers[0].name: Required value"]
---
row: the same name twice
ops: [{op: add, path: /spec/containers/-, value: {name: c, image: a}}]
causes: ["spec.containers[1].name: Duplicate value: \"c\""]
---
row: ports
ops: [{op: replace, path: /spec/containers/0/ports, value: [{}, {containerPort: 70000}, {containerPort: 1, name: "UP"}, {containerPort: 2, name: a1}, {containerPort: 3, name: a1, protocol: ICMP}]}]
causes:
- "spec.containers[0].ports[4].protocol: Unsupported value: \"ICMP\": supported values: \"SCTP\", \"TCP\", \"UDP\""
- "spec.containers[0].ports[0].containerPort: Required value"
- "spec.containers[0].ports[1].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive"
- "spec.containers[0].ports[2].name: Invalid value: \"UP\": must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
- "spec.containers[0].ports[2].name: Invalid value: \"UP\": must contain at least one letter (a-z)"
- "spec.containers[0].ports[4].name: Duplicate value: \"a1\""
---
row: host ports
ops:
- {op: replace, path: /spec/containers/0/ports, value: [{containerPort: 80, hostPort: 80}]}
- {op: add, path: /spec/containers/-, value: {name: d, image: a, ports: [{containerPort: 81, hostPort: 80}]}}
causes: ["spec.containers[1].ports[0].hostPort: Duplicate value: \"TCP//80\""]
---
row: host network
merge: {spec: {hostNetwork: true}}
ops: [{op: add, path: /spec/containers/0/ports/0/hostPort, value: 81}]
causes: ["spec.containers[0].ports[0].hostPort: Invalid value: 81: must match `containerPort` when `hostNetwork` is true"]
---
row: a mount without a volume
ops: [{op: replace, path: /spec/containers/0/volumeMounts/0/name, value: other}]
causes: ["spec.containers[0].volumeMounts[0].name: Not found: \"other\""]
---
row: mounts
ops: [{op: replace, path: /spec/containers/0/volumeMounts, value: [{name: data, mountPath: /a}, {name: data, mountPath: /a, subPath: /x}, {name: data}, {name: data, mountPath: /b, mountPropagation: Bidirectional}, {name: data, mountPath: /c, subPath: a/../b}]}]
causes:
- "spec.containers[0].volumeMounts[2].mountPath: Required value"
- "spec.containers[0].volumeMounts[1].mountPath: Invalid value: \"/a\": must be unique"
- "spec.containers[0].volumeMounts[1].subPath: Invalid value: \"/x\": must be a relative path"
- "spec.containers[0].volumeMounts[3].mountPropagation: Forbidden: Bidirectional mount propagation is available only to privileged containers"
- "spec.containers[0].volumeMounts[4].subPath: Invalid value: \"a/../b\": must not contain '..'"
---
row: volumes
merge: {spec: {volumes: [{name: data, emptyDir: {}}, {name: data, emptyDir: {}, hostPath: {path: /x}}, {name: p, hostPath: {path: /a/../b, type: Odd}}, {name: q, configMap: {}}, {name: r, secret: {secretName: s, items: [{key: k, path: ../x, mode: 512}]}}]}}
causes:
- "spec.volumes[2].hostPath.path: Invalid value: \"/a/../b\": must not contain '..'"
- "spec.volumes[2].hostPath.type: Unsupported value: \"Odd\": supported values: \"\", \"BlockDevice\", \"CharDevice\", \"Directory\", \"DirectoryOrCreate\", \"File\", \"FileOrCreate\", \"Socket\""
- "spec.volumes[1].emptyDir: Forbidden: may not specify more than 1 volume type"
- "spec.volumes[1].name: Duplicate value: \"data\""
- "spec.volumes[3].configMap.name: Required value"
- "spec.volumes[4].secret.items[0].path: Invalid value: \"../x\": must not contain '..'"
- "spec.volumes[4].secret.items[0].mode: Invalid value: 512: must be a number between 0 and 0777 (octal), both inclusive"
---
row: projected
merge: {spec: {volumes: [{name: data, projected: {sources: [{}, {serviceAccountToken: {path: t, expirationSeconds: 60}}, {downwardAPI: {items: [{path: a}, {path: b, fieldRef: {fieldPath: status.podIP}}]}}]}}]}}
causes:
- "spec.volumes[0].projected.sources[1].serviceAccountToken.expirationSeconds: Invalid value: 60: may not specify a duration less than 10 minutes"
- "spec.volumes[0].projected.sources[2].downwardAPI.items[0]: Required value: one of fieldRef and resourceFieldRef is required"
- "spec.volumes[0].projected.sources[2].downwardAPI.items[1].fieldRef.fieldPath: Unsupported value: \"status.podIP\": supported values: \"metadata.annotations\", \"metadata.labels\", \"metadata.name\", \"metadata.namespace\", \"metadata.uid\""
- "spec.volumes[0].projected: Forbidden: a token requires spec.serviceAccountName"
---
row: env
ops: [{op: add, path: /spec/containers/0/env, value: [{name: "a=b"}, {value: x}, {name: a, valueFrom: {}}, {name: b, value: x, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: c, valueFrom: {fieldRef: {fieldPath: metadata.foo}}}, {name: d, valueFrom: {fieldRef: {fieldPath: "metadata.labels['a']"}}}, {name: e, valueFrom: {configMapKeyRef: {key: k}}}]}]
causes:
- "spec.containers[0].env[1].name: Required value"
- "spec.containers[0].env[6].valueFrom.configMapKeyRef.name: Invalid value: \"\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
- "spec.containers[0].env[0].name: Invalid value: \"a=b\": a valid environment variable name must consist only of printable ASCII characters other than '='"
- "spec.containers[0].env[2].valueFrom: Invalid value: \"\": must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`"
- "spec.containers[0].env[3].valueFrom: Invalid value: \"\": may not be specified when `value` is not empty"
- "spec.containers[0].env[4].valueFrom.fieldRef.fieldPath: Invalid value: \"metadata.foo\": error converting fieldPath: field label not supported: metadata.foo"
---
row: envFrom
ops: [{op: add, path: /spec/containers/0/envFrom, value: [{}, {configMapRef: {name: a}, secretRef: {name: b}}]}]
causes:
- "spec.containers[0].envFrom[0]: Invalid value: \"\": must specify one of: `configMapRef` or `secretRef`"
- "spec.containers[0].envFrom[1]: Invalid value: \"\": may not have more than one field specified at a time"
---
row: resources
ops: [{op: add, path: /spec/containers/0/resources, value: {limits: {cpu: "1", memory: -1Gi, gpu: "1"}, requests: {cpu: "2"}}}]
causes:
- "spec.containers[0].resources.limits[gpu]: Invalid value: \"gpu\": must be a standard resource type or fully qualified"
- "spec.containers[0].resources.limits[memory]: Invalid value: \"-1Gi\": must be greater than or equal to 0"
- "spec.containers[0].resources.requests: Invalid value: \"2\": must be less than or equal to cpu limit of 1"
- "spec.containers[0].resources.requests[gpu]: Invalid value: \"gpu\": must be a standard resource type or fully qualified"
- "spec.containers[0].resources.requests[memory]: Invalid value: \"-1Gi\": must be greater than or equal to 0"
---
row: extended resources
ops: [{op: add, path: /spec/containers/0/resources, value: {limits: {example.com/gpu: 1500m}, requests: {example.com/fpga: "1"}}}]
causes:
- "spec.containers[0].resources.limits[example.com/gpu]: Invalid value: \"1500m\": must be an integer"
- "spec.containers[0].resources.limits: Required value: Limit must be set for non overcommitable resources"
- "spec.containers[0].resources.requests[example.com/gpu]: Invalid value: \"1500m\": must be an integer"
---
row: probes
ops: [{op: add, path: /spec/containers/0/livenessProbe, value: {successThreshold: 2}}, {op: add, path: /spec/containers/0/readinessProbe, value: {exec: {}, tcpSocket: {port: 0}, periodSeconds: -1}}, {op: add, path: /spec/containers/0/startupProbe, value: {httpGet: {port: "Web", httpHeaders: [{name: "a b"}]}, terminationGracePeriodSeconds: 0}}]
causes:
- "spec.containers[0].readinessProbe.periodSeconds: Invalid value: -1: must be greater than or equal to 0"
- "spec.containers[0].livenessProbe: Required value: must specify a handler type"
- "spec.containers[0].livenessProbe.successThreshold: Invalid value: 2: must be 1"
- "spec.containers[0].readinessProbe.exec.command: Required value"
- "spec.containers[0].readinessProbe.tcpSocket: Forbidden: may not specify more than 1 handler type"
- "spec.containers[0].startupProbe.httpGet.port: Invalid value: \"Web\": must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
- "spec.containers[0].startupProbe.httpGet.httpHeaders[0].name: Invalid value: \"a b\": a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is '[-A-Za-z0-9]+')"
- "spec.containers[0].startupProbe.terminationGracePeriodSeconds: Invalid value: 0: must be greater than 0"
---
row: security
ops: [{op: add, path: /spec/containers/0/securityContext, value: {runAsUser: -1, privileged: true, allowPrivilegeEscalation: false, seccompProfile: {type: Localhost}}}]
causes:
- "spec.containers[0].securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive"
- "spec.containers[0].securityContext.seccompProfile.localhostProfile: Required value: must be set when seccomp type is Localhost"
- "spec.containers[0].securityContext: Invalid value: {\"privileged\":true,\"runAsUser\":-1,\"allowPrivilegeEscalation\":false,\"seccompProfile\":{\"type\":\"Localhost\"}}: cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
---
row: enums
merge: {spec: {restartPolicy: Sometimes, dnsPolicy: Maybe}}
ops: [{op: add, path: /spec/containers/0/imagePullPolicy, value: Never ever}]
causes:
- "spec.containers[0].imagePullPolicy: Unsupported value: \"Never ever\": supported values: \"Always\", \"IfNotPresent\", \"Never\""
- "spec.restartPolicy: Unsupported value: \"Sometimes\": supported values: \"Always\", \"OnFailure\", \"Never\""
- "spec.dnsPolicy: Unsupported value: \"Maybe\": supported values: \"ClusterFirstWithHostNet\", \"ClusterFirst\", \"Default\", \"None\""
---
row: numbers
merge: {spec: {activeDeadlineSeconds: 0, terminationGracePeriodSeconds: -1}}
causes:
- "spec.activeDeadlineSeconds: Invalid value: 0: must be between 1 and 2147483647, inclusive"
---
row: containers fit into the pod's own resources
ops:
- {op: add, path: /spec/resources, value: {requests: {memory: 4Mi}, limits: {memory: 6Mi}}}
- {op: add, path: /spec/containers/0/resources, value: {limits: {memory: 8Mi}}}
causes:
- "spec.resources.requests[memory]: Invalid value: \"4Mi\": must be greater than or equal to aggregate container requests of 8Mi"
- "spec.resources.containers[0][memory].limits: Invalid value: \"8Mi\": must be less than or equal to pod limits of 6Mi"
---
row: dns
merge: {spec: {dnsPolicy: None, dnsConfig: {nameservers: [a.b]}}}
causes: ["spec.dnsConfig.nameservers[0]: Invalid value: \"a.b\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"]
---
row: dns without servers
merge: {spec: {dnsPolicy: None}}
causes: ["spec.dnsConfig: Required value: must provide `dnsConfig` when `dnsPolicy` is None"]
---
row: tolerations
merge: {spec: {tolerations: [{operator: Equal}, {key: a, operator: Exists, value: b}, {key: a, operator: Exists, effect: NoSchedule, tolerationSeconds: 1}, {key: a, operator: Exists, effect: Odd}]}}
causes:
- "spec.tolerations[3].effect: Unsupported value: \"Odd\": supported values: \"NoSchedule\", \"PreferNoSchedule\", \"NoExecute\""
- "spec.tolerations[0].operator: Invalid value: \"Equal\": operator must be Exists when `key` is empty, which means \"match all values and all keys\""
- "spec.tolerations[1].operator: Invalid value: {\"key\":\"a\",\"operator\":\"Exists\",\"value\":\"b\"}: value must be empty when `operator` is 'Exists'"
- "spec.tolerations[2].effect: Invalid value: \"NoSchedule\": effect must be 'NoExecute' when `tolerationSeconds` is set"
---
row: affinity
merge:
  spec:
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}
        preferredDuringSchedulingIgnoredDuringExecution: [{weight: 0, preference: {matchExpressions: [{key: a, operator: Gt, values: []}]}}]
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: [{labelSelector: {}}]
causes:
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: Required value: must have at least one node selector term"
- "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight: Invalid value: 0: must be in the range 1-100"
- "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].preference.matchExpressions[0].values: Required value: must be specified single value when `operator` is 'Lt' or 'Gt'"
- "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Required value: can not be empty"
---
row: spreading
merge: {spec: {topologySpreadConstraints: [{maxSkew: 0, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}, {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}, {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: Never}]}}
causes:
- "spec.topologySpreadConstraints[2].whenUnsatisfiable: Unsupported value: \"Never\": supported values: \"DoNotSchedule\", \"ScheduleAnyway\""
- "spec.topologySpreadConstraints[0].maxSkew: Invalid value: 0: must be greater than zero"
- "spec.topologySpreadConstraints[1].{topologyKey, whenUnsatisfiable}: Duplicate value: \"{zone, DoNotSchedule}\""
---
row: init containers
merge: {spec: {initContainers: [{name: c, image: a}, {name: i, image: a, livenessProbe: {exec: {command: [x]}}}, {name: s, image: a, restartPolicy: Always, readinessProbe: {exec: {command: [x]}}}]}}
causes:
- "spec.initContainers[0].name: Duplicate value: \"c\""
- "spec.initContainers[1].livenessProbe: Forbidden: may not be set for init containers without restartPolicy=Always"
---
row: ephemeral containers on create
merge: {spec: {ephemeralContainers: [{name: e, image: a, targetContainerName: x, ports: [{containerPort: 1}]}]}}
causes:
- "spec.ephemeralContainers[0].targetContainerName: Not found: \"x\""
- "spec.ephemeralContainers[0].ports: Forbidden: cannot be set for an Ephemeral Container"
- "spec.ephemeralContainers: Forbidden: cannot be set on create"
---
row: gates and a node
merge: {spec: {nodeName: node-1, schedulingGates: [{name: a.b/c}, {name: a.b/c}]}}
causes:
- "spec.schedulingGates[1]: Duplicate value: \"a.b/c\""
- "spec.nodeName: Forbidden: cannot be set until all schedulingGates have been cleared"
---
row: user namespaces
merge: {spec: {hostUsers: false, hostPID: true, shareProcessNamespace: true}}
causes:
- "spec.hostPID: Forbidden: when `hostUsers` is false"
- "spec.shareProcessNamespace: Invalid value: true: ShareProcessNamespace and HostPID cannot both be enabled"
---
row: a new image
update: true
ops: [{op: replace, path: /spec/containers/0/image, value: "nginx:2"}, {op: add, path: /spec/containers/0/imagePullPolicy, value: Always}]
causes: []
---
row: more tolerations, a deadline
update: true
old_merge: {spec: {tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 5}]}}
merge: {spec: {activeDeadlineSeconds: 5, tolerations: [{key: b, operator: Exists}, {key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 9}]}}
causes: []
---
row: another command
update: true
ops: [{op: add, path: /spec/containers/0/command, value: [x]}]
causes: ["spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n  spec.containers[0].command: (unset) -> [\"x\"]"]
---
row: one container more
update: true
ops: [{op: add, path: /spec/containers/-, value: {name: d, image: a}}]
causes: ["spec.containers: Forbidden: pod updates may not add or remove containers"]
---
row: a longer deadline, a lost toleration
update: true
old_merge: {spec: {activeDeadlineSeconds: 5, tolerations: [{key: a, operator: Exists}]}}
merge: {spec: {activeDeadlineSeconds: 6}}
causes:
- "spec.activeDeadlineSeconds: Invalid value: 6: must be less than or equal to previous value"
- "spec.tolerations: Forbidden: existing toleration can not be modified except its tolerationSeconds"
---
row: gates are removed, never added
update: true
old_merge: {spec: {schedulingGates: [{name: a.b/c}]}}
merge: {spec: {schedulingGates: [{name: a.b/d}]}}
causes:
- "spec.schedulingGates: Forbidden: only deletion is allowed, but found new scheduling gate 'a.b/d'"
- "spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n  spec.schedulingGates[0].name: \"a.b/c\" -> \"a.b/d\""
---
row: a gate is removed
update: true
old_merge: {spec: {schedulingGates: [{name: a.b/c}]}}
causes: []
---
row: an ephemeral container joins
update: true
subresource: ephemeralcontainers
merge: {spec: {ephemeralContainers: [{name: e, image: a}]}}
causes: []
---
row: an ephemeral container leaves
update: true
subresource: ephemeralcontainers
old_merge: {spec: {ephemeralContainers: [{name: e, image: a}]}}
causes: ["spec.ephemeralContainers: Forbidden: existing ephemeral containers \"e\" may not be removed\n"]
---
row: resize
update: true
subresource: resize
ops: [{op: add, path: /spec/containers/0/resources, value: {requests: {cpu: "1"}}}]
causes: []
---
row: a finished container starts again
update: true
subresource: status
old_merge: {spec: {restartPolicy: Never}, status: {containerStatuses: [{name: c, state: {terminated: {exitCode: 0}}}]}}
merge: {spec: {restartPolicy: Never}, status: {containerStatuses: [{name: c, state: {running: {}}}]}}
causes: ["status.containerStatuses[0].state: Forbidden: may not be transitioned to non-terminated state"]
---
row: claims for devices
merge:
  spec:
    resourceClaims: [{name: gpu, resourceClaimTemplateName: one-gpu}, {name: gpu}]
    containers: [{name: c, image: i, resources: {claims: [{name: gpu, request: a}, {name: gpu}, {name: nic}]}}]
causes: ["spec.resourceClaims[1].name: Duplicate value: \"gpu\"", "spec.resourceClaims[1]: Invalid value: {\"name\":\"gpu\"}: must specify one of: `resourceClaimName`, `resourceClaimTemplateName`", "spec.containers[0].resources.claims[1]: Duplicate value: \"gpu\"", "spec.containers[0].resources.claims[2]: Not found: \"nic\""]
