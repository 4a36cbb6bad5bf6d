# What each binary creates, in a namespace of its own. contents.py replaces the placeholders.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Secret, metadata: {name: data}, stringData: {value: $secret}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: data}, data: {value: $name}, binaryData: {bytes: /wD+}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: reader}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: reader}
  rules: [{apiGroups: [""], resources: [secrets], verbs: [get]}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: reader}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
  subjects: [{kind: ServiceAccount, name: reader}]
- apiVersion: v1
  kind: LimitRange
  metadata: {name: defaults}
  spec: {limits: [{type: Container, defaultRequest: {cpu: 0.001, memory: 1024Ki}}]}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: quota}, spec: {hard: {pods: 20, requests.storage: 1Gi}}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db}
  spec:
    serviceName: db
    selector: {matchLabels: {app: db}}
    template:
      metadata: {labels: {app: db}}
      spec:
        terminationGracePeriodSeconds: 0
        containers:
        - name: main
          image: $imported
          command: [sleep, "100000"]
          env: [{name: SECRET, valueFrom: {secretKeyRef: {name: data, key: value}}}]
          volumeMounts:
          - {name: claim, mountPath: /claim}
          - {name: scratch, mountPath: /scratch}
          - {name: secret, mountPath: /secret}
          - {name: config, mountPath: /config, subPath: value}
        volumes:
        - {name: scratch, emptyDir: {}}
        - {name: secret, secret: {secretName: data}}
        - {name: config, configMap: {name: data}}
    volumeClaimTemplates:
    - {metadata: {name: claim}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: pulled}
  spec:
    selector: {matchLabels: {app: pulled}}
    template:
      metadata: {labels: {app: pulled}}
      spec:
        terminationGracePeriodSeconds: 0
        containers: [{name: main, image: $pulled, command: [sleep, "100000"]}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        terminationGracePeriodSeconds: 0
        initContainers: [{name: init, image: $imported, command: ["true"]}]
        containers:
        - name: main
          image: $imported
          command: [httpd, -f, -h, /www]
          ports: [{name: http, containerPort: 80}]
          startupProbe: {tcpSocket: {port: http}, periodSeconds: 1, failureThreshold: 100}
          livenessProbe: {httpGet: {port: http}, timeoutSeconds: 30}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: once}
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: $imported, command: ["true"]}]}}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: never}
  spec:
    schedule: 0 0 31 2 *
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: $imported}]}}}}
- apiVersion: v1
  kind: Service
  metadata: {name: web}
  spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: http}]}
- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web}
  spec:
    rules:
    - host: $name.example.com
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: db}
  spec: {podSelector: {matchLabels: {app: db}}}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: web}
  spec: {minAvailable: 50%, selector: {matchLabels: {app: web}}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata: {name: $name}
  spec:
    matchConstraints:
      resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}]
    validations: [{expression: "object.metadata.name != '$name'", message: refused by $name}]
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata: {name: $name}
  spec: {policyName: $name, validationActions: [Deny]}
