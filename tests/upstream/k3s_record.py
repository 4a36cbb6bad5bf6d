#!/usr/bin/env python3
"""Records the datastores that e2e.migrate imports, in tests/e2e/lib/k3s_recordings.

usage: k3s_record.py DIR [kine|etcd|beta]    DIR holds kube-apiserver, kube-controller-manager, etcd, etcdctl and kine

kube-apiserver writes through kine, and then through etcd, with k3s' settings. The objects of k3s' own controllers are
written here, with the annotations and finalizers that those use. The recording `beta` has kinds that are stored in beta
versions, and needs Kubernetes 1.33."""
import json
import pathlib
import subprocess
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e/lib"))
import k3s_data
import sandbox
import tools
from api import ALL, Api
from common import run, wait_for
from k3s_data import AGENT, AGENT_VOLUME, LOST_VOLUME, SERVER, SERVER_VOLUME
from postgres_image import DATABASE
from upstream import KUBECONFIG
from x509 import NEW_KEY, openssl

ISSUER = "https://kubernetes.default.svc.cluster.local"
SERVER_ARGS = (
    "server --service-cidr 10.77.0.0/16 --tls-san k3s.example --disable servicelb,metrics-server --secrets-encryption "
    "--token ******** --kube-apiserver-arg audit-log-maxage=7 --kube-apiserver-arg bind-address=10.0.0.1 "
    "--kubelet-arg max-pods=200 --https-listen-port 6443"
)
OBJECTS = """
{apiVersion: v1, kind: ConfigMap, metadata: {name: deleted}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: old}, binaryData: {b: AP8A}}
---
{apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: canary-7f3a}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
---
apiVersion: v1
kind: Secret
metadata: {name: robot-token, annotations: {kubernetes.io/service-account.name: robot}}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: robot, namespace: default}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: 0 3 * * *
  suspend: true
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: local/busybox:1}]}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: absent}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {minAvailable: 50%, selector: {}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: open}, spec: {podSelector: {}, ingress: [{}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {ingressClassName: traefik, defaultBackend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - &version
    name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size}]
    selectableFields: [{jsonPath: .spec.size}]
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {size: {type: integer, maximum: 9}, color: {type: string, default: red}}}
  - {<<: *version, name: v1, storage: false}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gadgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: gadgets, kind: Gadget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
  - {name: v2, served: false, storage: false, schema: {openAPIV3Schema: {type: object, description: another}}}
"""
BETA_FLAGS = ["--runtime-config=api/beta=true", "--feature-gates=ClusterTrustBundle=true,VolumeAttributesClass=true"]


def make(api_version, kind, name, namespace=None, metadata=(), **rest):
    metadata = {"name": name, **({"namespace": namespace} if namespace else {}), **dict(metadata)}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **rest}


def applied_for(name, kind="k3s.cattle.io/v1, Kind=Addon"):
    return {"annotations": {"objectset.rio.cattle.io/owner-gvk": kind, "objectset.rio.cattle.io/owner-name": name}}


def workload(kind, name, namespace, metadata=(), image="absent.example/add-on:1", command=None):
    pod = {"nodeName": SERVER, "containers": [{"name": "c", "image": image, "command": command}]}
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    return make("apps/v1", kind, name, namespace, metadata, spec=spec)


def service(name, namespace, metadata=(), selects=None, port=80, **spec):
    spec = {"selector": {"app": selects or name}, "ports": [{"port": port}], **spec}
    return make("v1", "Service", name, namespace, metadata, spec=spec)


def open_crd(plural, kind, group):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": [version]}
    return make("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", spec=spec)


def node(name, number, arguments, version="v1.34.1+k3s1"):
    metadata = {
        "labels": {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux"},
        "annotations": {"k3s.io/node-args": json.dumps(arguments.split()), "k3s.io/node-env": '{"K3S_DATA_DIR":"/x"}'},
        "finalizers": ["wrangler.cattle.io/node"],
    }
    spec = {"podCIDR": f"10.42.{number}.0/24", "providerID": f"k3s://{name}"}
    return make("v1", "Node", name, None, metadata, spec=spec, status={"nodeInfo": {"kubeletVersion": version}})


def volume(name, claim, host, path=None):
    provisioner = "rancher.io/local-path"
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-path"}
    on_host = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
    spec = {
        **common,
        "capacity": {"storage": "1Gi"},
        "persistentVolumeReclaimPolicy": "Delete",
        "claimRef": {"namespace": "default", "name": claim},
        "hostPath": {"path": path or f"/var/lib/rancher/k3s/storage/{name}_default_{claim}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_host]}},
    }
    annotations = {"annotations": {"pv.kubernetes.io/provisioned-by": provisioner}}
    yield make("v1", "PersistentVolume", name, None, annotations, spec=spec)
    spec = {**common, "volumeName": name, "resources": {"requests": {"storage": "1Gi"}}}
    annotations = {"annotations": {"volume.kubernetes.io/storage-provisioner": provisioner}}
    yield make("v1", "PersistentVolumeClaim", claim, "default", annotations, spec=spec)


def k3s_objects():
    system = "kube-system"
    yield node(SERVER, 0, SERVER_ARGS)
    yield node(AGENT, 1, "agent --node-label site=edge")
    yield workload("Deployment", "coredns", system, applied_for("coredns"))
    yield service("kube-dns", system, applied_for("coredns"), "coredns", 53, clusterIP="10.77.0.10")
    yield workload("Deployment", "local-path-provisioner", system, applied_for("local-storage"))
    yield make(
        "storage.k8s.io/v1",
        "StorageClass",
        "local-path",
        None,
        applied_for("local-storage"),
        provisioner="rancher.io/local-path",
        volumeBindingMode="WaitForFirstConsumer",
    )
    metrics = {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100}
    metrics["service"] = {"name": "metrics-server", "namespace": system}
    owner = applied_for("metrics-apiservice")
    yield make("apiregistration.k8s.io/v1", "APIService", "v1beta1.metrics.k8s.io", None, owner, spec=metrics)
    labels = {"labels": {"svccontroller.k3s.cattle.io/svcname": "web"}}
    yield workload("DaemonSet", "svclb-web-1234", system, labels)
    yield make("v1", "Secret", f"{SERVER}.node-password.k3s", system)
    chart = {**applied_for("traefik"), "finalizers": ["wrangler.cattle.io/on-helm-chart-remove"]}
    yield make("helm.cattle.io/v1", "HelmChart", "traefik", system, chart, spec={"chart": "traefik"})
    yield make(
        "v1", "ServiceAccount", "helm-traefik", system, applied_for("traefik", "helm.cattle.io/v1, Kind=HelmChart")
    )
    yield from volume(SERVER_VOLUME, "data-db-0", SERVER)
    yield from volume(AGENT_VOLUME, "readings", AGENT)
    yield from volume(LOST_VOLUME, "lost", SERVER)
    yield from volume("pvc-elsewhere", "media", SERVER, "/mnt/disk/pvc-elsewhere_default_media")


class Upstream:
    """Objects are written with kubectl, so that they have its annotations and field managers, as in a real cluster."""

    def __init__(self, programs):
        self.programs, self.processes, self.data, self.api = programs, [], sandbox.directory(), Api(token="admin")
        self.kubeconfig, self.log = self.data / "kubeconfig", open(self.data / "log", "ab")
        self.kubeconfig.write_text(json.dumps(KUBECONFIG))
        sandbox.logs.append(self.log.name)

    def kubectl(self, *args, **options):
        return run(tools.kubectl(), "--kubeconfig", self.kubeconfig, *args, **options)

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", input="\n".join(map(json.dumps, objects)))

    def spawn(self, program, *flags):
        self.processes.append(subprocess.Popen([self.programs / program, *flags], stdout=self.log, stderr=self.log))

    def start(self, *flags):
        data, key = self.data, self.data / "service.key"
        key.write_text(openssl("genrsa", "-traditional", "2048"))
        (data / "tokens.csv").write_text("admin,admin,1,system:masters\n")
        (data / "encryption.json").write_text(json.dumps(k3s_data.encryption_config()))
        self.spawn(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--advertise-address=192.0.2.1",
            "--authorization-mode=Node,RBAC",
            "--service-cluster-ip-range=10.77.0.0/16",
            f"--api-audiences={ISSUER},k3s",
            f"--service-account-issuer={ISSUER}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--encryption-provider-config={data}/encryption.json",
            f"--token-auth-file={data}/tokens.csv",
            f"--cert-dir={data}",
            *flags,
        )
        wait_for("kube-apiserver", lambda: self.api.attempt("GET", "/readyz").status == 200, 300, 1)
        self.spawn(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            f"--service-account-private-key-file={key}",
            "--controllers=*,-node-lifecycle-controller",
            "--secure-port=0",
        )

    def helm_install(self, name, namespace, *objects):
        chart = self.data / name
        k3s_data.write(chart / "Chart.yaml", f"apiVersion: v2\nname: {name}\nversion: 1.0.0\n")
        k3s_data.write(chart / "templates/all.yaml", "\n---\n".join(map(json.dumps, objects)))
        run(tools.helm(), "--kubeconfig", self.kubeconfig, "-n", namespace, "install", name, chart)

    def stop(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()


def populate(cluster, with_middleware):
    cluster.kubectl("apply", "-f", "-", input=OBJECTS)
    cluster.apply(
        open_crd("helmcharts", "HelmChart", "helm.cattle.io"), open_crd("middlewares", "Middleware", "traefik.io")
    )
    add_webhook_crd(cluster)
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    cluster.kubectl("delete", "configmap", "deleted")
    cluster.kubectl("patch", "configmap", "settings", "-p", '{"data":{"a":"new"}}')
    cluster.apply(make("example.com/v1", "Widget", "old", spec={"size": 1}))
    switch = [{"op": "replace", "path": f"/spec/versions/{i}/storage", "value": bool(i)} for i in (0, 1)]
    cluster.kubectl("patch", "crd", "widgets.example.com", "--type=json", "-p", json.dumps(switch))
    cluster.apply(make("example.com/v1", "Widget", "new", spec={"size": 2}))
    cluster.apply(make("example.com/v1", "Gadget", "g"))
    if with_middleware:
        cluster.apply(make("traefik.io/v1", "Middleware", "auth", spec={"basicAuth": {"secret": "password"}}))
    balancer = {"finalizers": ["service.kubernetes.io/load-balancer-cleanup"]}
    web = workload("Deployment", "web", "default", (), "local/busybox:1", ["httpd", "-f", "-h", "/www"])
    cluster.helm_install("web", "default", web, service("web", "default", balancer, type="LoadBalancer"))
    cluster.helm_install("traefik", "kube-system", workload("Deployment", "traefik", "kube-system"))
    cluster.kubectl("create", "--validate=false", "-f", "-", input="\n".join(map(json.dumps, k3s_objects())))
    cluster.kubectl("taint", "nodes", "--all", "node.kubernetes.io/not-ready-")
    cluster.kubectl("apply", "-f", "-", input=DATABASE)
    cluster.api.wait_list("pod", lambda pods: len(pods) >= 6, ALL)
    cluster.api.wait("secret", "robot-token", lambda secret: secret["data"]["token"])
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "pvc", "--all", "--timeout=120s")
    cluster.api.wait("clusterrole", "view", lambda role: role["rules"])


def populate_beta(cluster):
    """Kubernetes 1.37 still stores ClusterTrustBundles as 1.33 does, and the others stay until they are changed."""
    subject = ["-subj", "/CN=ca", "-keyout", "/dev/null"]
    bundle = {"trustBundle": openssl("req", "-x509", *NEW_KEY, *subject)}
    objects = [
        node(SERVER, 0, "server", "v1.37.0+k3s1"),
        service("web", "default"),
        make("networking.k8s.io/v1", "ServiceCIDR", "more", spec={"cidrs": ["10.79.0.0/24"]}),
        make("certificates.k8s.io/v1beta1", "ClusterTrustBundle", "own", spec=bundle),
        make("storage.k8s.io/v1beta1", "VolumeAttributesClass", "fast", driverName="disk", parameters={"iops": "9"}),
    ]
    cluster.kubectl("create", "-f", "-", input="\n".join(map(json.dumps, objects)))


def add_webhook_crd(cluster):
    """It has no objects, because nothing converts them."""
    crd = open_crd("things", "Thing", "example.com")
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://127.0.0.1:1/convert"}}
    crd["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    cluster.apply(crd)


def answers(cluster, with_tokens):
    """Every object, by the path of its list."""

    def get(path):
        return cluster.api.expect(200, "GET", path)

    groups = [group for group in get("/apis")["groups"] if group["name"] not in ("metrics.k8s.io", "events.k8s.io")]
    objects = {}
    for prefix in ["/api/v1"] + ["/apis/" + group["preferredVersion"]["groupVersion"] for group in groups]:
        for resource in get(prefix)["resources"]:
            if "watch" in resource["verbs"] and resource["name"] != "events":
                objects[f"{prefix}/{resource['name']}"] = get(f"{prefix}/{resource['name']}")["items"]
    key = openssl("rsa", "-in", cluster.data / "service.key", "-pubout")
    if not with_tokens:
        return {"objects": objects, "key": key}
    legacy = cluster.kubectl("get", "secret", "robot-token", "-o", "go-template={{.data.token|base64decode}}").stdout
    bound = cluster.kubectl("create", "token", "robot", "--duration=876000h").stdout
    return {"objects": objects, "tokens": [legacy, bound], "key": key}


def record(programs, name):
    cluster = Upstream(programs)
    out = cluster.data / "out"
    out.mkdir()
    with sandbox.script():
        if name == "kine":
            cluster.spawn("kine", f"--endpoint=sqlite://{out}/state.db?_journal=WAL", "--listen-address=127.0.0.1:2379")
        else:
            cluster.spawn("etcd", f"--data-dir={cluster.data}/etcd")
        if name == "beta":
            cluster.start(*BETA_FLAGS)
            populate_beta(cluster)
        else:
            cluster.start()
            populate(cluster, with_middleware=name == "etcd")
        controllers = cluster.processes.pop()
        controllers.kill()
        controllers.wait()
        (out / "answers.json").write_text(json.dumps(answers(cluster, with_tokens=name != "beta")))
        if name != "kine":
            run(programs / "etcdctl", "snapshot", "save", out / "snapshot")
        cluster.stop()  # like k3s-killall.sh, which leaves the write-ahead log
        k3s_data.RECORDINGS.mkdir(exist_ok=True)
        with tarfile.open(k3s_data.RECORDINGS / f"{name}.tar.xz", "w:xz") as tar:
            for file in sorted(out.iterdir()):
                tar.add(file, file.name)


if __name__ == "__main__":
    sandbox.enter()
    for datastore in sys.argv[2:] or ("kine", "etcd"):
        record(pathlib.Path(sys.argv[1]).resolve(), datastore)
