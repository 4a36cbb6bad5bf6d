"""Mounts inside ConfigMap, Secret, projected and downward API volumes, before and after these are updated."""
import pytest

from images import directory, layer, link
from manifests import busybox_pod, manifest
from pods import add_ephemeral, container, mounted, start_pods, wait_output

PATHS = ("key", "hidden", "dir/key")
ITEMS = [{"key": "k", "path": path} for path in PATHS]
OUTER = {
    "configMap": {"name": "outer", "items": ITEMS},
    "secret": {"secretName": "outer", "items": ITEMS},
    "projected": {"sources": [{"configMap": {"name": "outer", "items": ITEMS}}]},
    "downwardAPI": {"items": [{"path": path, "fieldRef": {"fieldPath": "metadata.labels['k']"}} for path in PATHS]},
}
INNER = {"name": "inner", "configMap": {"name": "inner"}}


def write_outer(api, value):
    api.apply(manifest("ConfigMap", "outer", data={"k": value}), manifest("Secret", "outer", stringData={"k": value}))


@pytest.fixture(autouse=True)
def sources(api):
    api.create(manifest("ConfigMap", "inner", data={"k": "i"}))
    write_outer(api, "old")


def nesting(name, *mounts, **fields):
    """The outer volume is listed last."""
    return container(name, volumeMounts=[*mounts, mounted("/c/", "outer")], **fields)


def check_files(api, value):
    wait_output(api, "pod", "cat /c/key /c/hidden /c/dir/key", value * 3, seconds=30, container="plain")
    script = "cd /c; cat key dir/key d/k a/b/c/k a/b/c/e/k dir/d/k file hidden"
    assert api.sh("pod", script, container="main") == value * 2 + "i" * 6


@pytest.mark.parametrize("kind", OUTER)
def test_nested_mounts_survive_an_update_and_can_be_added_after_it(api, kind):
    main = nesting(
        "main",
        mounted("/c/d", "empty"),
        mounted("/c/a/b/c", "inner"),
        mounted("/c/a/b/c/e", "empty"),
        mounted("/c/dir/d", "empty"),
        mounted("/c/file", "inner", subPath="k"),
        mounted("/c/hidden", "empty", subPath="k"),
        terminationMessagePath="/c/message",
    )
    plain = nesting("plain", mounted("/sub", "outer", subPath="dir"), mounted("/sub/file", "inner", subPath="k"))
    pod = busybox_pod(
        "pod",
        metadata={"labels": {"k": "old"}},
        securityContext={"runAsUser": 1000},
        volumes=[{"name": "outer", kind: OUTER[kind]}, INNER, {"name": "empty", "emptyDir": {}}],
        initContainers=[nesting("init", mounted("/c/init", "empty"), script="echo -n i > /c/init/k")],
        containers=[main, plain],
    )
    start_pods(api, pod)
    check_files(api, "old")
    assert api.sh("pod", "cat /sub/key /sub/file", container="plain") == "oldi"
    write_outer(api, "new")
    api.patch("pod", "pod", {"metadata": {"labels": {"k": "new"}}})
    check_files(api, "new")
    add_ephemeral(api, "pod", nesting("debug", mounted("/c/debug", "empty")))
    wait_output(api, "pod", "cat /c/debug/k", "i", container="debug")


def test_volume_can_replace_etc(api):
    mounts = {"volumeMounts": [mounted("/etc", "inner"), mounted("/c/", "inner")]}
    for name in "own", "host":
        start_pods(api, busybox_pod(name, container=mounts, volumes=[INNER], hostNetwork=name == "host"))
        assert api.sh(name, "cat /etc/k") == "i"
    assert api.sh("own", "cat /etc/hostname").strip() == "own"


def test_mounts_are_nested_through_symlinks(server, api):
    links = layer(directory("run"), link("var/run", "../run"), link("a/b/c/deep", "/c"), link("short", "/c/x/y"))
    mounts = [mounted("/run/secrets"), mounted("/a/b/c/deep"), mounted("/short", "inner")]
    fields = {"image": server.load(links), "volumeMounts": mounts}
    volumes = [{"name": "v", "secret": {"secretName": "outer"}}, INNER]
    start_pods(api, busybox_pod("links", container=fields, volumes=volumes))
    script = "cat /run/secrets/k /var/run/secrets/kubernetes.io/serviceaccount/namespace /c/k /short/k"
    assert api.sh("links", script) == f"old{api.namespace}oldi"
