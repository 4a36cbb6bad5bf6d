"""skiff as a cluster for scenarios: a control plane whose kubelets the scenarios play, or a node with real containers."""
from manifests import BUSYBOX, manifest
from nodes import Server
from scenario_views import PodView, View
from scenarios import Cluster, nest

RECORDED_VERSION = "--emulated-version=1.34"


class ControlPlane(Cluster):
    kinds = """Pod Node Namespace Service Endpoints EndpointSlice ConfigMap ResourceQuota PersistentVolume
        PersistentVolumeClaim VolumeAttachment ReplicationController Deployment ReplicaSet StatefulSet DaemonSet
        ControllerRevision Job CronJob PodDisruptionBudget HorizontalPodAutoscaler""".split()
    ADMISSION = "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition"
    PERIODS = "--horizontal-pod-autoscaler-sync-period=3s", "--node-monitor-grace-period=24h"
    SCHEDULER = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        # Its formula has changed since the recorded version.
        "profiles": [nest("plugins.multiPoint.disabled", [{"name": "NodeResourcesBalancedAllocation"}])],
    }

    def __init__(self):
        self.api = self.start()
        for rank in range(4):
            self.api.create(manifest("PriorityClass", f"p{rank}", "scheduling.k8s.io/v1", value=rank * 10))

    def start(self):
        disabled = "--disable=kubelet,network,proxy,dns,ingress,servicelb,local-storage,metrics-server"
        self.server = Server(RECORDED_VERSION, self.ADMISSION, *self.PERIODS, disabled, "--durability=relaxed")
        self.server.flags += ["--scheduler-config", self.server.write("scheduler.json", self.SCHEDULER)]
        return self.server.start().api

    def restart(self):
        self.server.restart()

    def view(self, namespace):
        return View(self, namespace)


class PodNode(Cluster):
    kinds = ["Pod"]
    IMAGES = BUSYBOX, "local/busybox:2"
    MAX_PODS = 250

    def __init__(self):
        self.server = Server(RECORDED_VERSION, "--feature-gates=ContainerRestartRules=true", name="node")
        self.server.flags += ["--durability=relaxed", *self.server.kubelet_config(maxPods=self.MAX_PODS)]
        self.api = self.server.start_node().api
        self.server.load(name=self.IMAGES[1])

    def restart(self):
        self.server.restart()

    def view(self, namespace):
        return PodView(self, namespace)
