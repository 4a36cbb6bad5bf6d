"""Runs the pods of a recording (container_view.py) on skiff, and compares what their containers see."""
import collections
import os
import pathlib
import re

import container_view
import sandbox
from nodes import Server

SAMPLE = pathlib.Path(__file__).with_name("container_views.jsonl")
MEMSW = "/run/skiff/cgroup/memory/memory.memsw.limit_in_bytes"  # where skiff mounts it in a network namespace


def intended_value(key, theirs, pod):
    """Returns a regular expression for skiff's value if docs/reference/differences.md lists a difference."""
    spec, container = pod["spec"], pod["spec"]["containers"][0]
    contexts = {**spec["securityContext"], **container["securityContext"]}
    if container["image"] == "local.test/numeric:1" and not {"runAsUser", "runAsGroup"} & set(contexts):
        if key in ("status Gid", "status Groups"):
            return r"(\d+ )*4001"
        if key.startswith("file /v/image/"):  # in a directory of group 0
            return "None"
    if key == "mount /sys/fs/cgroup" and not contexts.get("privileged"):
        return theirs.replace("rw ", "ro ")
    if key == "mount /dev/shm":
        return r"rw nosuid nodev relatime (idmapped )?tmpfs size=65536k"
    if key.endswith(" pod memory.swap.max"):
        return "0"
    if " resized pod hugetlb" in key and "hugepages-2Mi" in container["resources"]["limits"]:
        return str(2 << 20)
    if spec.get("hostUsers") is False:
        if contexts.get("privileged") and theirs is None and re.fullmatch(r"content /sys/fs/cgroup/[^/]+", key):
            return ".*"  # the host's root cgroup lacks the file
        if theirs and "devtmpfs" in theirs:  # a device, or a file that /dev/null masks
            return "None" if key.startswith("mount /dev/") else "rw nosuid tmpfs size=65536k mode=755"
        return {
            "file /dev/shm": "41777 0:0 writable",
            "file /dev/mqueue": "41777 65534:65534 writable",
            "file /dev/pts": "40755 65534:65534 EACCES",
            "namespace cgroup": "its own",
            "owner cgroup": "its user namespace",
            "cgroup paths": "/",
        }.get(key)
    return None


def is_comparable(key, here, recorded):
    """Whether this machine and that of the recording give a container the same to begin with."""
    if key == "apparmor":
        return here[key] == recorded[key]
    if "cgroup" in key:
        return here["cgroups"] == recorded["cgroups"] and ("memsw" not in key or os.path.exists(MEMSW))
    path = {"/dev/core": "/proc/kcore"}.get(key.split()[-1], key.split()[-1])
    same_paths = (path in here["paths"]) == (path in recorded["paths"])
    return same_paths and (path != "/dev/kmsg" or here["kmsg"] == recorded["kmsg"])


def agree(key, theirs, ours, pod, here, recorded):
    if key.startswith("status Cap"):
        return (int(theirs, 16) ^ int(ours, 16)) & here["capabilities"] & recorded["capabilities"] == 0
    if key == "content /etc/resolv.conf":  # the kubelet writes the options in a random order
        theirs, ours = (re.sub(r"(?<=options )[^|]*", lambda m: str(sorted(m[0].split())), v) for v in (theirs, ours))
    if theirs == ours or not is_comparable(key, here, recorded):
        return True
    intended = intended_value(key, theirs, pod)
    return intended is not None and re.fullmatch(intended, str(ours))


def start_server():
    """Returns a server with the probe's images."""
    server = Server(name=container_view.NODE).with_users()
    container_view.set_up_host(server.files)
    server.start_node(*server.kubelet_config(**container_view.KUBELET))
    for archive in container_view.write_images(server.files):
        server.skiff("image", "import", archive)
    return server


def check_views(select, recording=None, ignored=()):
    """`select` picks from the list of (pod, view) pairs. `ignored` names properties. Prints every difference."""
    recorded, pods, views = container_view.load_recording(recording or SAMPLE)
    here = container_view.describe_host()
    cases = select(list(zip(pods, views)))
    assert cases, "no pod was selected"
    differences = collections.defaultdict(list)
    for output, (pod, theirs) in zip(container_view.observe([pod for pod, _ in cases], sandbox.directory()), cases):
        ours = container_view.parse_view(output, pod)
        keys = {"failure"} if "failure" in ours or theirs.get("failure") else {*theirs, *ours} - set(ignored)
        for key in keys:
            if not agree(key, theirs.get(key), ours.get(key), pod, here, recorded):
                differences[key, theirs.get(key), ours.get(key)].append(pod["metadata"]["name"])
    for (key, theirs, ours), names in sorted(differences.items(), key=str):
        print(f"{key}: containerd {theirs!r}, skiff {ours!r} ({len(names)} pods, such as {names[0]})")
    assert not differences, f"{len(differences)} differences in {len(cases)} pods"
