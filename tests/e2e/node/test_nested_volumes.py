"""Mounts inside ConfigMap, Secret, projected and downward API volumes, before and after these are updated."""
import json
import sys

import harness
from harness import Cluster, check, wait_for
from image_lab import BUSYBOX, directory, layer, link

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
IMAGE = "busybox:e2e"


def start_server():
    (cluster.data / "preload").mkdir()
    harness.docker_archive(cluster.data / "preload" / "busybox.tar", IMAGE, ["sleep", "1000"])
    cluster.start()
    cluster.wait_for_node()


PATHS = ("key", "hidden", "dir/key")
ITEMS = [{"key": "k", "path": path} for path in PATHS]
OUTER = {
    "configMap": {"name": "outer", "items": ITEMS},
    "secret": {"secretName": "outer", "items": ITEMS},
    "projected": {"sources": [{"configMap": {"name": "outer", "items": ITEMS}}]},
    "downwardAPI": {"items": [{"path": path, "fieldRef": {"fieldPath": "metadata.labels['k']"}} for path in PATHS]},
}
PODS = [kind.lower() for kind in OUTER]


def container(name, *mounts, **fields):
    """Each mount is (volume, path) or (volume, path, subPath). The outer volume is listed last."""
    return {
        "name": name,
        "image": IMAGE,
        **fields,
        "volumeMounts": [dict(zip(("name", "mountPath", "subPath"), m)) for m in (*mounts, ("outer", "/c/"))],
    }


def read(pod, name, *paths):
    return cluster.kubectl("exec", pod, "-c", name, "--", "cat", *paths, ok=False).stdout


def check_files(value):
    for pod in PODS:
        wait_for(f"{value} in {pod}", lambda: read(pod, "plain", "/c/key", "/c/hidden", "/c/dir/key") == value * 3)
        seen = read(
            pod,
            "main",
            "/c/key",
            "/c/dir/key",
            "/c/d/k",
            "/c/a/b/c/k",
            "/c/a/b/c/e/k",
            "/c/dir/d/k",
            "/c/file",
            "/c/hidden",
        )
        assert seen == value * 2 + "i" * 6, f"{pod}: {seen}"


def containers_start():
    cluster.kubectl("create", "configmap", "inner", "--from-literal=k=i")
    cluster.kubectl("create", "configmap", "outer", "--from-literal=k=old")
    cluster.kubectl("create", "secret", "generic", "outer", "--from-literal=k=old")
    for kind, source in OUTER.items():
        cluster.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"name": kind.lower(), "labels": {"k": "old"}},
                    "spec": {
                        "securityContext": {"runAsUser": 1000},
                        "volumes": [
                            {"name": "outer", kind: source},
                            {"name": "inner", "configMap": {"name": "inner"}},
                            {"name": "empty", "emptyDir": {}},
                        ],
                        "initContainers": [
                            container("init", ("empty", "/c/init"), command=["sh", "-c", "echo -n i > /c/init/k"])
                        ],
                        "containers": [
                            container(
                                "main",
                                ("empty", "/c/d"),
                                ("inner", "/c/a/b/c"),
                                ("empty", "/c/a/b/c/e"),
                                ("empty", "/c/dir/d"),
                                ("inner", "/c/file", "k"),
                                ("empty", "/c/hidden", "k"),
                                terminationMessagePath="/c/message",
                            ),
                            container("plain", ("outer", "/sub", "dir"), ("inner", "/sub/file", "k")),
                        ],
                    },
                }
            ),
        )
    cluster.kubectl("wait", "--for=condition=Ready", "pod", *PODS, "--timeout=30s")
    check_files("old")
    for pod in PODS:
        assert read(pod, "plain", "/sub/key", "/sub/file") == "oldi", f"{pod}: wrong content in the subPath mount"


def mounts_survive_updates():
    cluster.kubectl("patch", "configmap", "outer", "-p", '{"data": {"k": "new"}}')
    cluster.kubectl("patch", "secret", "outer", "-p", '{"stringData": {"k": "new"}}')
    cluster.kubectl("label", "pod", *PODS, "k=new", "--overwrite")
    check_files("new")


def ephemeral_container_starts():
    cluster.kubectl(
        "patch",
        "pod",
        "secret",
        "--subresource=ephemeralcontainers",
        "-p",
        json.dumps({"spec": {"ephemeralContainers": [container("debug", ("empty", "/c/debug"))]}}),
    )
    wait_for("its nested mount", lambda: read("secret", "debug", "/c/debug/k") == "i")


def volume_at_etc():
    for name, host_network in (("etc", False), ("etc-host", True)):
        cluster.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"name": name},
                    "spec": {
                        "hostNetwork": host_network,
                        "volumes": [{"name": "outer", "configMap": {"name": "inner"}}],
                        "containers": [container("main", ("outer", "/etc"))],
                    },
                }
            ),
        )
        wait_for(f"the ConfigMap in {name}", lambda: read(name, "main", "/etc/k") == "i")
    assert read("etc", "main", "/etc/hostname").strip() == "etc", "/etc/hostname is not the pod's"


def nested_through_symlinks():
    archive = cluster.data / "links.tar"
    links = layer(directory("run"), link("var/run", "../run"), link("a/b/c/deep", "/c"), link("short", "/c/x/y"))
    harness.docker_archive(archive, "links:1", ["sleep", "1000"], layers=[BUSYBOX, links])
    cluster.image("import", str(archive))
    mounts = {"/run/secrets": "secret", "/a/b/c/deep": "secret", "/short": "inner"}
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": "links"},
                "spec": {
                    "volumes": [
                        {"name": "secret", "secret": {"secretName": "outer"}},
                        {"name": "inner", "configMap": {"name": "inner"}},
                    ],
                    "containers": [
                        {
                            "name": "main",
                            "image": "links:1",
                            "volumeMounts": [{"name": name, "mountPath": path} for path, name in mounts.items()],
                        }
                    ],
                },
            }
        ),
    )
    paths = ("/run/secrets/k", "/var/run/secrets/kubernetes.io/serviceaccount/namespace", "/c/k", "/short/k")
    wait_for("all mounts", lambda: read("links", "main", *paths) == "newdefaultnewi")


STEPS = [
    start_server,
    containers_start,
    mounts_survive_updates,
    ephemeral_container_starts,
    volume_at_etc,
    nested_through_symlinks,
]
sys.exit(harness.run_steps("nested_volumes", STEPS, cluster))
