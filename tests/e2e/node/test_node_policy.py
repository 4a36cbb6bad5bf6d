"""A node with --node-pod-security refuses what the API server has admitted. unit.kubelet covers what only an API server
without validation could send."""
import json
import sys

import harness
from harness import busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()

cluster = harness.Cluster(flags=["--node-name", "one", "--disable", "ingress,helm,dns"])
outside = cluster.data / "outside"


def status(name):
    return cluster.get_pod(name)["status"]


def is_running(name):
    return status(name)["phase"] == "Running"


def claiming(name):
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": name}}]
    return busybox_pod(name, container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=volumes)


def claim(name, **spec):
    spec.update(accessModes=["ReadWriteOnce"], resources={"requests": {"storage": "1Mi"}})
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def wait_for_rejection(name, cause):
    wait_for(f"the rejection of {name}", lambda: status(name)["phase"] == "Failed", 60)
    assert status(name)["reason"] == "PodSecurity" and cause in status(name)["message"], status(name)


def a_running_pod_is_stopped_when_the_policy_is_set():
    cluster.start()
    cluster.import_busybox()
    wait_for("the account", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0)
    cluster.apply(busybox_pod("before", hostPID=True), busybox_pod("plain"))
    wait_for("the pods", lambda: is_running("before") and is_running("plain"), 60)
    cluster.kubectl("get", "--raw", "/api/v1/nodes/one/proxy/logs/")
    cluster.stop()
    cluster.flags += ["--node-pod-security", "baseline", "--seccomp-default"]
    cluster.start()
    wait_for_rejection("before", "hostPID")
    wait_for("its end", lambda: "terminated" in status("before")["containerStatuses"][0]["state"], 60)
    assert is_running("plain"), status("plain")


def access_to_the_host_is_refused():
    host_path = {"name": "v", "hostPath": {"path": str(outside), "type": "DirectoryOrCreate"}}
    pods = {
        "privileged": busybox_pod("a", container={"securityContext": {"privileged": True}}),
        "SYS_ADMIN": busybox_pod("b", container={"securityContext": {"capabilities": {"add": ["SYS_ADMIN"]}}}),
        "hostNetwork": busybox_pod("c", hostNetwork=True),
        "hostPath": busybox_pod(
            "d", container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=[host_path]
        ),
        "Unconfined": busybox_pod("e", securityContext={"seccompProfile": {"type": "Unconfined"}}),
        "NFS": busybox_pod("f", volumes=[{"name": "v", "nfs": {"server": "127.0.0.1", "path": "/"}}]),
    }
    cluster.apply(*pods.values())
    for cause, pod in pods.items():
        wait_for_rejection(pod["metadata"]["name"], cause)
    assert not outside.exists(), "the host directory was created"
    assert cluster.kubectl("get", "--raw", "/api/v1/nodes/one/proxy/logs/", ok=False).returncode, "/var/log is served"


def only_local_path_volumes_are_mounted():
    spec = {"capacity": {"storage": "1Mi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(outside)}}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "host"}, "spec": spec}
    claims = claim("host", volumeName="host", storageClassName=""), claim("own")
    cluster.apply(volume, *claims, claiming("host"), claiming("own"))
    wait_for("the pod with a local-path volume", lambda: is_running("own"), 60)
    wait_for("the refusal", lambda: "neither a CSI volume" in cluster.kubectl("get", "events").stdout, 60)
    assert not outside.exists() and not is_running("host"), "the host directory was used"
    seccomp = cluster.kubectl("exec", "own", "--", "cat", "/proc/1/status").stdout
    assert "Seccomp:\t2" in seccomp


def a_privileged_ephemeral_container_is_refused_alone():
    def container(name, privileged):
        context = {"privileged": privileged}
        return {"name": name, "image": "local/busybox:1", "command": ["sleep", "999"], "securityContext": context}

    def state(name):
        return next((s["state"] for s in status("own")["ephemeralContainerStatuses"] if s["name"] == name), {})

    patch = {"spec": {"ephemeralContainers": [container("root", True), container("plain", False)]}}
    cluster.kubectl("patch", "pod", "own", "--subresource=ephemeralcontainers", "-p", json.dumps(patch))
    wait_for("the refusal", lambda: "privileged" in state("root")["waiting"]["message"], 60)
    wait_for("the other container", lambda: "running" in state("plain"), 60)
    assert is_running("own"), status("own")


STEPS = [
    a_running_pod_is_stopped_when_the_policy_is_set,
    access_to_the_host_is_refused,
    only_local_path_volumes_are_mounted,
    a_privileged_ephemeral_container_is_refused_alone,
]
sys.exit(harness.run_steps("node_policy", STEPS, cluster))
