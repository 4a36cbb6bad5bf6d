"""Pods with volumes, their status and their output, for the tests of a node."""
import base64
import json
import os

from common import TIMEOUT, wait_equal, wait_for
from manifests import BUSYBOX, busybox_pod, manifest

KUBELET = "/api/v1/nodes/node/proxy"
EMPTY_DIR = {"emptyDir": {}}
PRIVILEGED = {"privileged": True}
# For a container's first process. Its exit would kill a hook that has done its work but has not ended yet.
UNTIL_ALONE = "while kill -0 -1 2>/dev/null; do sleep 0.1; done"
ANY_NODE = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}


def container(name, script="exec sleep 1000", **fields):
    return {"name": name, "image": BUSYBOX, "command": ["sh", "-c", script], **fields}


def mounted(path="/v", name="v", **fields):
    return {"name": name, "mountPath": path, **fields}


def host_path(path, **fields):
    return {"hostPath": {"path": str(path), **fields}}


def claimed(name, **fields):
    return {"persistentVolumeClaim": {"claimName": name, **fields}}


def pod_with(name, source, script="exec sleep 1000", container=None, mount=None, **spec):
    """A busybox_pod() with the volume "v" at /v. `mount` has further fields of the mount."""
    container = {"volumeMounts": [mounted(**(mount or {}))], **(container or {})}
    return busybox_pod(name, script, container, volumes=[{"name": "v", **source}], **spec)


def claim(name, **spec):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, **spec}
    return manifest("PersistentVolumeClaim", name, spec=spec)


def claim_and_pod(name, script="exec sleep 1000"):
    return claim(name), pod_with(name, claimed(name), script)


def volume_and_claim(name, source, **both):
    """`source` has fields of the PersistentVolume's spec, and `both` those that the claim has too."""
    both = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", **both}
    volume = manifest("PersistentVolume", name, spec={"capacity": {"storage": "1Gi"}, **both, **source})
    return volume, claim(name, volumeName=name, **both)


def local(path, **fields):
    return {"local": {"path": str(path), **fields}, "nodeAffinity": {"required": ANY_NODE}}


def runtime_class(name):
    return manifest("RuntimeClass", name, "node.k8s.io/v1", handler=name)


def pull_secret(name, registry, password="open sesame"):
    login = json.dumps({"auths": {registry: {"auth": base64.b64encode(f"ali:{password}".encode()).decode()}}})
    return manifest("Secret", name, type="kubernetes.io/dockerconfigjson", stringData={".dockerconfigjson": login})


def container_status(pod, name=None):
    """By default, that of the first container."""
    name = name or pod["spec"]["containers"][0]["name"]
    return [status for status in pod["status"]["containerStatuses"] if status["name"] == name][0]


def container_id(pod):
    return container_status(pod)["containerID"].split("//")[1]


def wait_container(api, pod, holds, name=None, **options):
    """Returns the status of a container once holds(status) is true."""
    return container_status(api.wait("pod", pod, lambda one: holds(container_status(one, name)), **options), name)


def wait_restarted(api, pod, count=1, name=None):
    """Waits until the container runs with exactly this restart count."""
    return wait_container(api, pod, lambda status: status["restartCount"] == count and status["state"]["running"], name)


def wait_evicted(api, pod, **options):
    return api.wait("pod", pod, lambda one: one["status"]["reason"] == "Evicted", **options)


def start_pods(api, *pods):
    """Creates the pods, whose containers must become ready without an error. Returns the last."""

    def ready(pod):
        statuses = pod["status"]["containerStatuses"]
        assert not [status for status in statuses if "Error" in str(status["state"])], statuses
        return all(status["ready"] for status in statuses)

    api.create(*pods)
    return [api.wait("pod", pod["metadata"]["name"], ready) for pod in pods][-1]


def add_ephemeral(api, pod, *containers):
    patch = {"spec": {"ephemeralContainers": containers}}
    api.patch("pod", pod, patch, type="strategic", subresource="ephemeralcontainers")


def resize(api, pod, container="box", **resources):
    """Without a container, it changes the resources of the pod."""
    spec = {"containers": [{"name": container, "resources": resources}]} if container else {"resources": resources}
    api.patch("pod", pod, {"spec": spec}, type="strategic", subresource="resize")


def log_of(api, pod, **query):
    """Returns an empty string while there is no log."""
    response = api.request("GET", api.path("pod", pod, subresource="log", **query))
    return response.text if response.status == 200 else ""


def wait_log(api, pod, whole, **query):
    wait_equal(lambda: log_of(api, pod, **query), whole)


def wait_logged(api, pod, part, **query):
    wait_for(f"{part!r} in the log of {pod}", lambda: part in log_of(api, pod, **query))


def wait_output(api, pod, script, output, seconds=TIMEOUT, **options):
    wait_equal(lambda: api.sh(pod, script, ok=False, **options), output, seconds=seconds)


def wait_exec(api, pod, container=None):
    """After a restart, the API server is ready before the kubelet."""
    wait_for(f"an exec in {pod}", lambda: api.exec(pod, "true", container=container, ok=False).returncode == 0)


def events_of(api, name):
    events = api.list("event", fieldSelector=f"involvedObject.name={name}")
    return "\n".join(f"{event['reason']}: {event['message']}" for event in events)


def pod_statistics(api):
    """By name, for the pods in the client's namespace."""
    pods = api.expect(200, "GET", f"{KUBELET}/stats/summary")["pods"]
    return {pod["podRef"]["name"]: pod for pod in pods if pod["podRef"]["namespace"] == api.namespace}


def write_script(path, text):
    path.write_text("#!/bin/sh\n" + text)
    path.chmod(0o755)


def fake_systemctl(directory):
    """Puts `directory` first in PATH. systemctl reports a shutdown while systemctl.down exists there, and
    takes its time if that file says "slow"."""
    write_script(
        directory / "systemctl",
        'grep -qs slow "$0.down" && sleep 7; test -e "$0.down" && echo stopping || echo running',
    )
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"


def python_pod(name, script="sleep 1000", **spec):
    """Has BusyBox in /bin, and the host's Python."""
    paths = [name for name in ("usr", "lib", "lib64") if os.path.exists(f"/{name}")]
    mounts = [{"name": path, "mountPath": f"/{path}"} for path in paths]
    volumes = [{"name": path, "hostPath": {"path": f"/{path}"}} for path in paths]
    return busybox_pod(name, script, {"volumeMounts": mounts}, {"labels": {"app": name}}, volumes=volumes, **spec)
