base:
  apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: default}
  spec:
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec: {containers: [{name: c, image: nginx}]}
---
row: negative
merge: {spec: {replicas: -1, minReadySeconds: -1, revisionHistoryLimit: -1}}
causes:
- "spec.replicas: Invalid value: -1: must be greater than or equal to 0"
- "spec.minReadySeconds: Invalid value: -1: must be greater than or equal to 0"
- "spec.revisionHistoryLimit: Invalid value: -1: must be greater than or equal to 0"
---
row: no selector
merge: {spec: {selector: null}}
causes:
- "spec.selector: Required value"
- "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`"
---
row: empty selector
merge: {spec: {selector: {matchLabels: null}}}
causes: ["spec.selector: Invalid value: {}: empty selector is invalid for deployment"]
---
row: another selector
merge: {spec: {selector: {matchLabels: {app: other}}}}
causes: ["spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`"]
---
row: the selector stays
update: true
merge: {spec: {selector: {matchLabels: {app: other}}, template: {metadata: {labels: {app: other}}}}}
causes: ["spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"other\"}}: field is immutable"]
---
row: restart policy
merge: {spec: {template: {spec: {restartPolicy: Never}}}}
causes: ["spec.template.spec.restartPolicy: Unsupported value: \"Never\": supported values: \"Always\""]
---
row: nothing may move
merge: {spec: {strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 0}}}}
causes: ["spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0"]
---
row: percentages
merge: {spec: {strategy: {rollingUpdate: {maxSurge: lots, maxUnavailable: 120%}}}}
causes:
- "spec.strategy.rollingUpdate.maxSurge: Invalid value: \"lots\": a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')"
- "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: \"120%\": must not be greater than 100%"
---
row: recreate does not roll
merge: {spec: {strategy: {type: Recreate, rollingUpdate: {maxSurge: 1}}}}
causes: ["spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'"]
---
row: strategy
merge: {spec: {strategy: {type: BigBang}}}
causes: ["spec.strategy.type: Unsupported value: \"BigBang\": supported values: \"Recreate\", \"RollingUpdate\""]
---
row: deadline
merge: {spec: {minReadySeconds: 600}}
causes: ["spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds"]
---
row: the template is validated
merge: {spec: {template: {metadata: {labels: {app: web, "b ": c}}, spec: {containers: [{name: c}]}}}}
causes:
- "spec.template.labels: Invalid value: \"b \": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
- "spec.template.spec.containers[0].image: Required value"
---
row: status alone
update: true
subresource: status
merge: {spec: {replicas: -1}, status: {replicas: 1, readyReplicas: 2}}
causes: ["status.readyReplicas: Invalid value: 2: cannot be greater than status.replicas"]
---
row: without the subresource the status is not looked at
update: true
merge: {status: {replicas: 1, readyReplicas: 2}}
causes: []
---
base:
  apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent, namespace: default}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec: {containers: [{name: c, image: a}]}
---
row: both ways
merge: {spec: {updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}}}
causes: ["spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero"]
---
row: neither way
merge: {spec: {updateStrategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 0}}}}
causes: ["spec.updateStrategy.rollingUpdate.maxUnavailable: Required value: cannot be 0 when maxSurge is 0"]
---
base:
  apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db, namespace: default}
  spec:
    serviceName: db
    selector: {matchLabels: {app: db}}
    template:
      metadata: {labels: {app: db}}
      spec: {containers: [{name: c, image: a}]}
---
row: what may change
update: true
merge: {spec: {replicas: 5, template: {spec: {containers: [{name: c, image: b}]}}}}
causes: []
---
row: what may not
update: true
merge: {spec: {serviceName: other}}
causes: ["spec: Forbidden: updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden\n  spec.serviceName: \"db\" -> \"other\""]
---
row: policies
merge: {spec: {podManagementPolicy: Sometimes, updateStrategy: {type: Odd}}}
causes:
- "spec.podManagementPolicy: Invalid value: \"Sometimes\": must be 'OrderedReady' or 'Parallel'"
- "spec.updateStrategy: Invalid value: {\"type\":\"Odd\"}: must be 'RollingUpdate' or 'OnDelete'"
---
row: a claim template is a volume
merge:
  spec:
    volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
    template:
      spec: {containers: [{name: c, image: a, volumeMounts: [{name: data, mountPath: /data}]}]}
causes: []
---
row: another volume is not
merge:
  spec:
    template:
      spec: {containers: [{name: c, image: a, volumeMounts: [{name: data, mountPath: /data}]}]}
causes: ["spec.template.spec.containers[0].volumeMounts[0].name: Not found: \"data\""]
---
row: claims are checked
merge: {spec: {volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce]}}]}}
causes: ["spec.volumeClaimTemplates[0].spec.resources[storage]: Required value"]
---
base:
  apiVersion: apps/v1
  kind: ControllerRevision
  metadata: {name: db-1, namespace: default}
  data: {spec: {}}
  revision: 1
---
row: data may not change
update: true
merge: {data: {spec: {a: b}}, revision: 2}
causes: ["data: Invalid value: {\"spec\":{\"a\":\"b\"}}: field is immutable"]
---
row: data has to be an object
merge: {data: null}
causes: ["data: Required value: data is mandatory"]
---
base:
  apiVersion: batch/v1
  kind: Job
  metadata: {name: once, namespace: default}
  spec:
    template:
      spec: {restartPolicy: Never, containers: [{name: c, image: a}]}
---
row: jobs end
merge: {spec: {template: {spec: {restartPolicy: null}}}}
causes: ["spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\""]
---
row: negative
merge: {spec: {parallelism: -1, backoffLimit: -1, activeDeadlineSeconds: -1, ttlSecondsAfterFinished: -1, completions: -1}}
causes:
- "spec.parallelism: Invalid value: -1: must be greater than or equal to 0"
- "spec.completions: Invalid value: -1: must be greater than or equal to 0"
- "spec.activeDeadlineSeconds: Invalid value: -1: must be greater than or equal to 0"
- "spec.backoffLimit: Invalid value: -1: must be greater than or equal to 0"
- "spec.ttlSecondsAfterFinished: Invalid value: -1: must be greater than or equal to 0"
---
row: indexed
merge: {spec: {completionMode: Indexed, parallelism: 2}}
causes: ["spec.completions: Required value: when completion mode is Indexed"]
---
row: each index with its limits
merge: {spec: {completionMode: Indexed, completions: 3, maxFailedIndexes: 4, successPolicy: {rules: [{succeededIndexes: "0,2-5"}, {}, {succeededIndexes: "0,1", succeededCount: 3}]}}}
causes:
- "spec.backoffLimitPerIndex: Required value: when maxFailedIndexes is specified"
- "spec.maxFailedIndexes: Invalid value: 4: must be less than or equal to completions"
- "spec.successPolicy.rules[0].succeededIndexes: Invalid value: \"0,2-5\": error parsing succeededIndexes: not a list of indexes in order, each below completions"
- "spec.successPolicy.rules[1]: Required value: at least one of succeededCount or succeededIndexes must be specified"
- "spec.successPolicy.rules[2].succeededCount: Invalid value: 3: must be less than or equal to 2 (the number of indexes in the specified succeededIndexes field)"
---
row: a failure policy
merge: {spec: {podFailurePolicy: {rules: [{action: FailIndex, onExitCodes: {containerName: x, operator: In, values: [2, 0]}}]}}}
causes:
- "spec.podFailurePolicy.rules[0].action: Invalid value: \"FailIndex\": requires the backoffLimitPerIndex to be set"
- "spec.podFailurePolicy.rules[0].onExitCodes.containerName: Invalid value: \"x\": must be one of the container or initContainer names in the pod template"
- "spec.podFailurePolicy.rules[0].onExitCodes.values[1]: Invalid value: 0: must not be 0 for the In operator"
- "spec.podFailurePolicy.rules[0].onExitCodes.values: Invalid value: [2,0]: must be ordered"
---
row: the template stays
update: true
merge: {spec: {completionMode: NonIndexed, completions: 3, template: {metadata: {labels: {a: b}}}}}
ops: [{op: replace, path: /spec/template/spec, value: {containers: [], restartPolicy: Never}}]
causes:
- "spec.template.spec.containers: Required value"
- "spec.completions: Invalid value: 3: field is immutable"
- "spec.template: Invalid value: {\"metadata\":{\"labels\":{\"a\":\"b\"}},\"spec\":{\"containers\":[],\"restartPolicy\":\"Never\",\"terminationGracePeriodSeconds\":30,\"dnsPolicy\":\"ClusterFirst\",\"securityContext\":{},\"schedulerName\":\"default-scheduler\"}}: field is immutable"
---
base:
  apiVersion: batch/v1
  kind: CronJob
  metadata: {name: nightly, namespace: default}
  spec:
    schedule: "0 3 * * *"
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: a}]}}}}
---
row: schedules
merge: {spec: {schedule: "0 3 * *"}}
causes: ["spec.schedule: Invalid value: \"0 3 * *\": expected exactly 5 fields, found 4: [0 3 * *]"]
---
row: no schedule
merge: {spec: {schedule: ""}}
causes: ["spec.schedule: Required value"]
---
row: zones
merge: {spec: {schedule: "TZ=UTC 0 3 * * *", timeZone: Local}}
causes:
- "spec.schedule: Invalid value: \"TZ=UTC 0 3 * * *\": cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
- "spec.timeZone: Invalid value: \"Local\": timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
---
row: long name
merge: {metadata: {name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}}
causes: ["metadata.name: Invalid value: \"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\": must be no more than 52 characters"]
---
row: a time zone there is
merge: {spec: {timeZone: Europe/Berlin}}
causes: []
---
row: and one there is not
merge: {spec: {timeZone: bad-time-zone}}
causes: ["spec.timeZone: Invalid value: \"bad-time-zone\": unknown time zone bad-time-zone"]
---
base:
  apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: h, namespace: default}
  spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
---
row: bounds
merge: {spec: {minReplicas: 5, maxReplicas: 2}}
causes: ["spec.maxReplicas: Invalid value: 2: must be greater than or equal to `minReplicas`"]
---
row: no target
merge: {spec: {scaleTargetRef: null}}
causes: ["spec.scaleTargetRef.kind: Required value", "spec.scaleTargetRef.name: Required value"]
