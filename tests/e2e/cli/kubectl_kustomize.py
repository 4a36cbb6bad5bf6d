#!/usr/bin/env python3
"""Builds the same kustomizations with `skiff kubectl` and kubectl. The output must be identical."""
import difflib
import os
import subprocess

import harness
from harness import Cluster, check

harness.fetch_kubectl()
cluster = Cluster()  # never started
root = cluster.data / "kustomizations"

WORKLOADS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}, finalizers: [a/a, a/b]}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      serviceAccountName: robot
      imagePullSecrets: [{name: login}]
      topologySpreadConstraints: [{topologyKey: zone, labelSelector: {matchLabels: {app: web}}}]
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{labelSelector: {matchLabels: {a: b}}}]}}
      initContainers: [{name: init, image: "registry.example:5000/init@sha256:abc", envFrom: [{secretRef: {name: login}}]}]
      containers:
      - name: web
        image: nginx:1.27
        args: [a, b]
        ports: [{containerPort: 80, name: http}, {containerPort: 81, name: admin}]
        env:
        - {name: A, value: yes}
        - {name: B, valueFrom: {configMapKeyRef: {name: settings, key: a}}}
        - {name: URL, value: "http://host:80/x"}
      - {name: sidecar, image: nginx-exporter}
      volumes: [{name: c, configMap: {name: settings}}, {name: d, persistentVolumeClaim: {claimName: data}}]
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {}}
spec: {ports: [{name: a, port: 80, protocol: TCP}, {name: b, port: 81, protocol: TCP}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly, annotations: {count: 3, switch: on}}
spec: {jobTemplate: {spec: {template: {spec: {containers: [{name: c, image: nginx, envFrom: [{configMapRef: {name: settings}}]}]}}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec: {serviceName: web, volumeClaimTemplates: [{metadata: {name: d}}]}
"""
OTHERS = """
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: local, annotations: {config.kubernetes.io/local-config: "true"}}, data: {n: "3", host: a.b}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: read}, rules: [{resourceNames: [settings, other]}]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: read}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: read}
  subjects: [{kind: ServiceAccount, name: robot}, {kind: ServiceAccount, name: default}, {kind: ServiceAccount, name: x, namespace: z}]
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web}
  spec: {tls: [{secretName: login}], rules: [{http: {paths: [{backend: {service: {name: web}}}]}}]}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web}, spec: {scaleTargetRef: {kind: Deployment, name: web}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: {podSelector: {}, ingress: [{from: [{podSelector: {matchLabels: {a: b}}}]}]}}
- apiVersion: example.com/v1
  kind: Boat
  metadata: {name: ark}
  spec: {on: off, crew: [{name: a}], deck: {containers: [{image: "nginx:1"}]}, ratio: 1.5, text: "%s", mode: 0644}
""" % (
    "word " * 30
)
CLUSTER = """
{apiVersion: v1, kind: Namespace, metadata: {name: old}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: read}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: read}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: read}
subjects: [{kind: ServiceAccount, name: robot, namespace: default}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hook}
webhooks: [{clientConfig: {service: {name: web, namespace: default}}}]
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: boats.example.com}}
"""
WEB = "apiVersion: apps/v1, kind: Deployment, metadata: {name: web}"
FILES = {
    "base/workloads.yaml": WORKLOADS,
    "base/others.yaml": OTHERS,
    "cluster/all.yaml": CLUSTER,
    "base/app.env": '\ufeff# comment\n  X=1 \r\nY="q"\nEMPTY\n',
    "base/conf/site.conf": "a <b> & \u2028 é\x1b\x08\n" * 9,
    "base/kustomization.yaml": """
resources: [workloads.yaml, others.yaml]
configMapGenerator: [{name: settings, literals: [a=1, "b='x=y'"], envs: [app.env], files: [conf/site.conf]}]
secretGenerator: [{name: login, literals: [p=w], files: [long=conf/site.conf]}]""",
    "cluster/kustomization.yml": "resources: [all.yaml, ../base]",
    "blue/kustomization.yaml": "{resources: [../base], namePrefix: blue-}",
    "green/Kustomization": "{resources: [../base], nameSuffix: -green, namespace: green}",
    "red/kustomization.yaml": "{resources: [../base], namePrefix: red-}",
    "component/kustomization.yaml": """
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator: [{name: settings, behavior: merge, literals: [feature=on]}]
replicas: [{name: db, count: 3}]""",
    "loop/kustomization.yaml": "resources: [../case]",
    "case/patch.yaml": "{%s, spec: {replicas: 2}}\n---\n{apiVersion: v1, kind: Service, metadata: {name: web}, $patch: delete}"
    % WEB,
    "case/ops.json": '[{"op": "add", "path": "/metadata/annotations/a~1b", "value": "c"}, {"op": "replace", "path": "/spec/paused", "value": true}]',
    "case/replacement.yaml": "{source: {kind: Secret}, targets: [{select: {kind: Boat}, fieldPaths: [spec.crew.0.name]}]}",
}


def merge(text):
    return "patches:\n- patch: |\n    {%s}" % text


def pod_spec(text):
    return merge(WEB + ", spec: {template: {spec: {%s}}}" % text)


def replace(source, target):
    return "replacements: [{source: {%s}, targets: [{%s}]}]" % (source, target)


# Kustomizations. Those without resources get ../base.
BUILT = [
    "",
    "bases: [../cluster]\nnamespace: new\nnamePrefix: p-\nnameSuffix: -s",
    "resources: [../cluster]\nnamePrefix: p-",
    "resources: [../blue, ../green, ../red]\nnamePrefix: all-",
    "resources: [../green]\nnamespace: other\nsortOptions: {order: fifo}",
    "components: [../component]\nnameSuffix: -x",
    "commonLabels: {tier: '1'}\ncommonAnnotations: {note: 'true'}",
    "labels: [{pairs: {a: x}}, {pairs: {b: x}, includeTemplates: true}, {pairs: {c: x}, includeSelectors: true}]",
    "images: [{name: nginx, newTag: '2'}, {name: 'registry.example:5000/init', newName: mine}, {name: nginx-exporter, digest: 'sha256:1'}]",
    "images: [{name: nginx, newName: 'a:1/b', newTag: t, digest: 'sha256:1'}]",
    "resources: [../blue]\nreplicas: [{name: web, count: 0}, {name: blue-db, count: 2}]\npatches: [{path: patch.yaml}]",
    "patchesStrategicMerge: [patch.yaml, '{%s, spec: {paused: true}}']" % WEB,
    "namePrefix: p-\npatchesJson6902: [{path: ops.json, target: {group: apps, version: v1, kind: Deployment, name: web}}]",
    "patches: [{path: ops.json, target: {kind: Deployment|StatefulSet}}, {path: ops.json, target: {name: nothing}}]",
    "patches: [{target: {kind: Service}, patch: '- {op: replace, path: /metadata/name, value: front}'}]",
    "patches: [{target: {labelSelector: app=web}, patch: '{kind: X, metadata: {name: x, labels: {new: label}}}'}]",
    merge("apiVersion: apps/v1, kind: Deployment, metadata: {name: web, labels: {app: null, new: label}}"),
    "patches: [{target: {kind: Service}, options: {allowNameChange: true}, patch: '{kind: Service, metadata: {name: front}}'}]",
    pod_spec("containers: [{name: sidecar, image: b}, {name: new, resources: {limits: null}}]"),
    pod_spec(
        "containers: [{name: web, args: [c], env: [{name: URL, value: no}, {name: NEW}, {name: A, $patch: delete}]}]"
    ),
    pod_spec("containers: [{name: web, ports: [{containerPort: 81, name: changed}, {containerPort: 82}]}]"),
    pod_spec("containers: [{name: web, ports: [{containerPort: 53, protocol: UDP}]}]"),
    pod_spec("containers: [{name: only}, {$patch: replace}], affinity: {$patch: delete}, volumes: null"),
    pod_spec(
        "affinity: {$patch: replace, nodeAffinity: {}}, volumes: [{name: c, configMap: null, emptyDir: {}}], initContainers: []"
    ),
    pod_spec("containers: [{name: sidecar, $patch: replace, command: [x]}]"),
    merge("apiVersion: apps/v1, kind: Deployment, metadata: {name: web, finalizers: [a/c, a/b]}"),
    merge(
        "apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 81, protocol: TCP, nodePort: 30000}, {port: 82, protocol: TCP}]}"
    ),
    merge("apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 81, nodePort: 30000}]}"),
    merge(
        "apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80, protocol: TCP, $patch: delete}]}"
    ),
    pod_spec("containers: [{name: web, ports: [{containerPort: 81, protocol: TCP, name: changed}]}]"),
    merge(
        "apiVersion: example.com/v1, kind: Boat, metadata: {name: ark}, spec: {crew: [{name: b}], deck: {$patch: delete}}"
    ),
    merge("apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: '2'}"),
    "resources: [../green]\nconfigMapGenerator: [{name: settings, behavior: merge, literals: [a=2]}]\n"
    "secretGenerator: [{name: login, behavior: replace, type: x/y, options: {disableNameSuffixHash: true}}]",
    "generatorOptions: {labels: {a: global, b: global}, immutable: true}\nsecretGenerator: [{name: empty}]\n"
    "configMapGenerator: [{name: empty, namespace: x}, {name: bytes, files: [bytes], options: {labels: {a: local}, annotations: {c: d}}}]",
    "replacements: [{path: replacement.yaml}]\nnamePrefix: p-",
    replace(
        "name: local, fieldPath: data.host",
        "select: {kind: Deployment}, options: {delimiter: /, index: 2}, "
        "fieldPaths: ['spec.template.spec.containers.[name=web].env.[name=URL].value']",
    ),
    replace(
        "name: local, fieldPath: data.n",
        "select: {group: apps}, reject: [{name: db}], options: {create: true}, "
        "fieldPaths: [spec.replicas, 'metadata.annotations.[a.b/c]', 'spec.template.spec.containers.*.env.[name=N].value']",
    ),
    replace(
        "kind: Deployment, fieldPath: spec.selector.matchLabels",
        "select: {kind: Service}, fieldPaths: [spec.selector], options: {create: true}",
    ),
    replace("name: local, fieldPath: data.host, options: {delimiter: ., index: 1}", "select: {kind: Service}"),
]
# Both programs refuse these; skiff's message contains the text.
INVALID = {
    "resources: [../base/others.yaml]": "is not in or below",
    "resources: [link.yaml]": "is not in or below",
    "secretGenerator: [{name: s, files: [/etc/hostname]}]": "is not in or below",
    "patches: [{path: ../base/others.yaml}]": "is not in or below",
    "resources: [../loop]": "cycle",
    "resources: [.]": "cycle",
    "resources: [..]": "cycle",
    "resources: [absent]": "absent",
    "resources: [../base, ../cluster]": "more than one",
    "resources: [../component]": "Component",
    "components: [../blue]": "Component",
    "nonsense: 1": "unknown field",
    "images: [{name: a, newTag: 1.2}]": "must be a string",
    "replicas: [{name: x, count: 1}]": "named x",
    "configMapGenerator: [{name: settings}]": "merge or replace",
    "configMapGenerator: [{name: x, behavior: merge}]": "cannot merge",
    "configMapGenerator: [{name: x, literals: [a=1, a=2]}]": "repeated",
    "patches: [{path: ops.json}]": "target",
    merge("apiVersion: v1, kind: Pod, metadata: {name: x}"): "unique target",
    merge(WEB + ", spec: [1]"): "wrong type",
    'patches: [{target: {kind: Service}, patch: \'[{"op": "remove", "path": "/a/b"}]\'}]': "Service",
    replace("name: web", "select: {kind: Boat}"): "objects match",
    replace("kind: Boat", "select: {kind: Boat}, fieldPaths: [a.b]"): "unable to find",
}
UNSUPPORTED = [
    "resources: ['https://example.com/a.yaml']",
    "components: ['github.com/a/b?ref=1']",
    "helmCharts: [{name: a}]",
    "vars: [{name: A}]",
    "transformers: [a.yaml]",
    "generators: [a.yaml]",
    "configurations: [a.yaml]",
    "labels: [{fields: [{path: a}]}]",
    replace("kind: Boat", "select: {name: settings}, fieldPaths: [data.a.b]"),
]


def build(program, text, *flags):
    base = "" if text.startswith(("resources", "bases")) else "resources: [../base]\n"
    (root / "case/kustomization.yaml").write_text(base + text)
    return subprocess.run(program + ["kustomize", "case", *flags], cwd=root, capture_output=True, text=True, timeout=60)


def ours(text, *flags):
    return build([cluster.skiff, "kubectl"], text, *flags)


def theirs(text, *flags):
    return build([str(harness.tools_dir() / "kubectl")], text, *flags)


def write_files():
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(text.encode())
    (root / "case/bytes").write_bytes(bytes(range(256)))
    os.symlink("../base/others.yaml", root / "case/link.yaml")


def output_matches_kubectl():
    wrong = []
    for case in [(text,) for text in BUILT] + [("resources: [link.yaml]", "--load-restrictor=LoadRestrictionsNone")]:
        a, b = theirs(*case), ours(*case)
        if a.returncode or b.returncode or a.stdout != b.stdout:
            diff = difflib.unified_diff(
                a.stdout.splitlines(), b.stdout.splitlines(), "kubectl", "skiff", lineterm="", n=2
            )
            wrong.append(f"{case}\n{a.stderr if a.returncode else ''}{b.stderr}" + "\n".join(list(diff)[:30]))
    check(not wrong, "\n\n".join(wrong))


def invalid_kustomizations_fail():
    for text, message in INVALID.items():
        done = ours(text)
        check(theirs(text).returncode == 1, f"kubectl accepts {text}")
        check(done.returncode == 1 and not done.stdout and message in done.stderr, f"{text}: {done.stderr}")


def unsupported_features_are_refused():
    for text in UNSUPPORTED:
        done = ours(text)
        check(
            done.returncode == 1 and not done.stdout and "use the full kubectl" in done.stderr, f"{text}: {done.stderr}"
        )


raise SystemExit(
    harness.run_steps(
        "kubectl kustomize",
        [write_files, output_matches_kubectl, invalid_kustomizations_fail, unsupported_features_are_refused],
        cluster,
    )
)
