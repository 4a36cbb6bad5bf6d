"""Random pods, and what their containers see from inside, in a form that does not depend on the machine or the run.

tests/upstream/container_diff.py records the views under a kubelet with containerd; e2e.container_parity compares skiff's."""
import collections
import ctypes
import functools
import json
import os
import pathlib
import random
import re
import resource
import shutil

from api import Api
from common import run, text_of, wait_for
from images import directory, docker_archive, entry, layer
from manifests import manifest
from pods import container_id, log_of, resize, wait_container

NODE = "node"
HOST_VOLUME = "@HOST@"  # stands for a directory of the run
PASSWD = b"root:x:0:0::/root:/bin/sh\nweb:x:101:102::/srv/web:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n"
GROUP = b"root:x:0:\nweb:x:102:\nlogs:x:500:web,app\nwheel:x:10:root\napp:x:1000:\n"
IMAGES = {
    "local.test/plain:1": {},
    "local.test/named:1": {"User": "web", "WorkingDir": "/srv/web"},
    "local.test/numeric:1": {"User": "4000:4001", "Env": ["HOME=/tmp", "A=image"]},
    "local.test/volume:1": {"User": "1000", "Volumes": {"/v/image": {}}},
}
CAPABILITIES = "NET_ADMIN SYS_ADMIN SYS_PTRACE SYS_NICE SYS_TIME IPC_LOCK NET_RAW CHOWN NET_BIND_SERVICE BPF".split()
VOLUMES = {
    "empty": {"emptyDir": {}},
    "memory": {"emptyDir": {"medium": "Memory", "sizeLimit": "8Mi"}},
    "config": {"configMap": {"name": "data"}},
    "secret": {"secret": {"secretName": "data", "defaultMode": 0o440}},
    "downward": {"downwardAPI": {"items": [{"path": "key", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    "projected": {"projected": {"sources": [{"serviceAccountToken": {"path": "key"}}]}},
    "host": {"hostPath": {"path": HOST_VOLUME}},
}
SYSCTLS = {
    "kernel.shm_rmid_forced": "1",
    "net.ipv4.ip_local_port_range": "2000 3000",
    "net.ipv4.ip_unprivileged_port_start": "80",
    "net.ipv4.tcp_keepalive_time": "60",
}
# A kernel may lack these, and a runtime then does not mask them.
OPTIONAL_PATHS = [
    *(f"/proc/{name}" for name in "acpi asound bus kcore keys latency_stats sched_debug scsi sysrq-trigger".split()),
    *("/proc/timer_list", "/proc/timer_stats", "/sys/firmware", "/sys/devices/virtual/powercap"),
]
STATUS_FIELDS = "Umask Uid Gid Groups SigBlk SigIgn CapInh CapPrm CapEff CapBnd CapAmb NoNewPrivs Seccomp".split()
STANDARD_DEVICES = "core fd full mqueue null ptmx pts random shm stderr stdin stdout termination-log tty urandom zero"
STANDARD_DEVICES = {*STANDARD_DEVICES.split(), "console"}
KUBELET = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "podPidsLimit": 500}
CGROUP_FILES = """cpu.shares cpu.cfs_quota_us memory.limit_in_bytes pids.max cpu.weight cpu.max memory.max memory.high
    memory.low memory.min memory.swap.max memory.oom.group hugetlb.2MB.max hugetlb.2MB.rsvd.max""".split()
GET_KEYRING_ID, JOIN_SESSION_KEYRING, SESSION_KEYRING = 0, 1, -3


def keyctl(*arguments):
    return ctypes.CDLL(None).syscall(250, *arguments)


class Generator(random.Random):
    def some(self, chance, **choices):
        """Each field is present with the given chance, and then has one of its listed values."""
        return {name: self.choice(values) for name, values in choices.items() if self.random() < chance}

    def subset(self, items, chance):
        return [item for item in items if self.random() < chance]

    def identity(self):
        profiles = [{"type": "RuntimeDefault"}, {"type": "RuntimeDefault"}, {"type": "Unconfined"}]
        return self.some(0.25, runAsUser=[0, 101, 1000, 5000], seccompProfile=profiles)

    def security_context(self, spec):
        context = {**self.identity(), **self.some(0.25, readOnlyRootFilesystem=[True], runAsGroup=[0, 500, 6000])}
        if self.random() < 0.15:
            return {**context, "privileged": True}
        if self.random() < 0.4:
            drop = self.choice([[], ["ALL"], self.subset(CAPABILITIES, 0.3)])
            add = ["ALL"] if self.random() < 0.1 else self.subset(CAPABILITIES, 0.2)
            context["capabilities"] = {"add": add, "drop": drop}
        if "hostUsers" in spec:
            context.update(self.some(0.3, procMount=["Unmasked"]))
        return {**context, **self.some(0.3, allowPrivilegeEscalation=[True, False])}

    def resources(self):
        limits = self.some(0.7, cpu=["100m", "150m"], memory=["32Mi", "100M"])
        requests = self.some(0.7, cpu=["1m", "50m"], memory=["16Mi", "30M"])
        large = {"cpu": self.choice(["333m", "1", "64"]), "memory": self.choice(["123456789", "1Ti"])}
        return self.choice(
            [
                {},
                {"limits": limits},
                {"requests": requests},
                {"limits": limits, "requests": requests},
                {"limits": large, "requests": {"cpu": f"{self.randrange(100)}m", "memory": "20Mi"}},
                {"limits": {**limits, self.choice(["cpu", "memory"]): "0"}},
            ]
        )

    def add_cgroup_fields(self, pod):
        """Adds what else decides the limits of the container and its pod."""
        spec, main = pod["spec"], pod["spec"]["containers"][0]
        spec.update(self.some(0.15, runtimeClassName=["overhead"], priorityClassName=["system-node-critical"]))
        limits, requests = (main["resources"].get(kind, {}) for kind in ("limits", "requests"))
        if self.random() < 0.25:
            kind = self.choice([{"args": ["exit"]}, {"restartPolicy": "Always"}])
            small = {"limits": {"cpu": "400m", "memory": "48Mi"}, "requests": {"cpu": "20m", "memory": "24Mi"}}
            other = {"name": "other", "image": main["image"], "command": ["/probe"], **kind}
            spec["initContainers"] = [{**other, **self.some(0.8, resources=[small])}]
        if self.random() < 0.15 and "memory" in limits and has_huge_pages():
            limits["hugepages-2Mi"] = "2Mi"
        if requests.get("memory") == "20Mi":
            resized = {"limits": {"cpu": "700m", "memory": "200Mi"}, "requests": {"cpu": "110m"}}
            pod["metadata"].update(self.some(0.6, annotations=[{"resize": json.dumps(resized)}]))
        elif self.random() < 0.25:
            spec["resources"] = {"requests": {"cpu": "170m"}, "limits": self.some(0.7, cpu=["2"], memory=["256Mi"])}
        if main["securityContext"].get("privileged") and "hostUsers" not in spec and self.random() < 0.5:
            main["securityContext"]["runAsUser"] = 0
            main["command"][1] = "nest"
            del main["lifecycle"]
            attempt = {"command": ["/probe", "try", pod["metadata"]["name"]]}
            main["startupProbe"] = {"exec": attempt, "periodSeconds": 2, "timeoutSeconds": 99, "failureThreshold": 99}
        return pod

    def volume_mount(self, name):
        mount = {"name": name, "mountPath": f"/v/{name}", **self.some(0.3, readOnly=[True])}
        if name == "host":
            mount.update(self.some(0.4, mountPropagation=["HostToContainer"]))
        else:
            mount.update(self.some(0.25, subPath=["key"]))
        if mount.get("readOnly") and "mountPropagation" not in mount:
            mount.update(self.some(0.3, recursiveReadOnly=["Enabled", "IfPossible"]))
        return mount

    def namespaces(self):
        if self.random() < 0.25:
            return {"hostUsers": False, **self.some(0.3, shareProcessNamespace=[True])}
        spec = self.some(0.15, hostNetwork=[True], hostIPC=[True], hostPID=[True])
        return spec if "hostPID" in spec else {**spec, **self.some(0.2, shareProcessNamespace=[True])}

    def pod(self, name):
        spec = self.namespaces()
        spec.update(
            self.some(
                0.2,
                hostname=["custom"],
                subdomain=["sub"],
                hostAliases=[[{"ip": "192.0.2.7", "hostnames": ["a.test", "b.test"]}]],
                dnsPolicy=["Default", "ClusterFirstWithHostNet"],
                dnsConfig=[{"searches": ["extra.test"], "options": [{"name": "ndots", "value": "2"}]}],
                automountServiceAccountToken=[False],
                enableServiceLinks=[False],
            )
        )
        if "hostNetwork" not in spec:
            spec.update(self.some(0.2, setHostnameAsFQDN=[True]))
        sysctls = [] if {"hostNetwork", "hostIPC"} & set(spec) else self.subset(SYSCTLS, 0.15)
        spec["securityContext"] = {
            **self.identity(),
            **self.some(0.25, fsGroup=[2000], supplementalGroups=[[7], [500, 9]], supplementalGroupsPolicy=["Strict"]),
            "sysctls": [{"name": key, "value": SYSCTLS[key]} for key in sysctls],
        }
        volumes = self.subset(VOLUMES, 0.3)
        spec["volumes"] = [{"name": volume, **VOLUMES[volume]} for volume in volumes]
        variables = self.subset(["A", "HOME", "PATH", "HOSTNAME", "TERM"], 0.15)
        container = {
            "name": "main",
            "image": self.choice(list(IMAGES)),
            "command": ["/probe", "main", name],
            "lifecycle": {"postStart": {"exec": {"command": ["/probe", "exec", name]}}},
            "env": [{"name": key, "value": self.choice(["", "/x", "$(A)-$$(A)"])} for key in variables],
            "securityContext": self.security_context(spec),
            "resources": self.resources(),
            "volumeMounts": [self.volume_mount(volume) for volume in volumes],
            **self.some(0.15, workingDir=["/tmp", "/new/directory"], tty=[True], stdin=[True]),
        }
        return self.add_cgroup_fields({"metadata": {"name": name}, "spec": {**spec, "containers": [container]}})


def has_huge_pages():
    return int(text_of("/proc/sys/vm/nr_hugepages") or 0) > 0


def random_pod(seed):
    return Generator(seed).pod(f"pod-{seed}")


def write_images(scratch):
    """Builds `scratch`/probe, and returns the archives of IMAGES."""
    program = scratch / "probe"
    source = pathlib.Path(__file__).with_name("container_probe.c")
    run("gcc", "-static", "-o", program, source)
    files = layer(
        entry("probe", program.read_bytes(), mode=0o755),
        *(directory(name) for name in ("etc", "srv", "v")),
        directory("tmp", 0o1777),
        directory("srv/web", uid=101),
        directory("v/image", 0o750, uid=1000),
        entry("v/image/key"),
        entry("etc/passwd", PASSWD),
        entry("etc/group", GROUP),
    )
    archives = [scratch / f"image{number}.tar" for number in range(len(IMAGES))]
    for archive, (name, settings) in zip(archives, IMAGES.items()):
        docker_archive(archive, name, ["/probe"], layers=[files], **settings)
    return archives


@functools.cache
def admin():
    """A client of the API server on this host, with the token that set_up_host() writes."""
    return Api(token="admin")


def describe_host():
    """What decides which parts of two machines' views can be compared."""
    capabilities = re.search(r"CapBnd:\s(\w+)", text_of("/proc/self/status"))[1]
    hierarchies = [line.split(":")[1] for line in open("/proc/self/cgroup")]
    return {
        "apparmor": [text_of("/sys/module/apparmor/parameters/enabled"), bool(shutil.which("apparmor_parser"))],
        "capabilities": int(capabilities, 16),
        "cgroups": sorted(hierarchies),
        "kmsg": [f"{s.st_mode:o} {s.st_gid}" for s in map(os.stat, pathlib.Path("/dev").glob("kmsg"))],
        "paths": [path for path in OPTIONAL_PATHS if os.path.exists(path)],
    }


def cgroup_mounts():
    """Returns the mount point, type and options of each hierarchy."""
    return [line.split()[1:4] for line in open("/proc/mounts") if line.split()[2] in ("cgroup", "cgroup2")]


def cgroup_limits(container_id, stage):
    """The limits of a container and its pod as the host sees them, in the probe's format."""
    memberships = "".join(text_of(f"/proc/{pid}/cgroup") for pid in os.listdir("/proc") if pid.isdigit())
    paths = set(re.findall(rf":(/.*/{container_id})", memberships))
    groups = [pathlib.Path(mount[0] + path) for mount in cgroup_mounts() for path in paths]
    return "".join(
        f"cgroup of the {stage} {level} {name}\t{(place / name).read_text()}"
        for group in filter(os.path.exists, groups)
        for level, place in (("container", group), ("pod", group.parent))
        for name in CGROUP_FILES
        if (place / name).exists()
    )


def observe_limits(pod):
    """Returns cgroup_limits() of a running pod, and again after the resize that its annotation asks for."""
    api, name = admin(), pod["metadata"]["name"]
    container = container_id(api.get("pod", name))
    limits = cgroup_limits(container, "new")
    if "annotations" not in pod["metadata"]:
        return limits
    wanted = json.loads(pod["metadata"]["annotations"]["resize"])
    resize(api, name, "main", **wanted)
    wait_container(api, name, lambda status: wanted["limits"].items() <= status["resources"]["limits"].items())
    return limits + cgroup_limits(container, "resized")


def observe(pods, scratch, log=lambda name: log_of(admin(), name)):
    """Runs the pods and yields the output of each, or why it did not start."""
    api, at_once = admin(), 4 if os.cpu_count() == 1 else 8  # so that their requests fit
    overhead = {"podFixed": {"cpu": "10m", "memory": "5Mi"}}
    api.apply(
        manifest("ConfigMap", "data", data={"key": "value"}),
        manifest("Secret", "data", stringData={"key": "value"}),
        manifest("RuntimeClass", "overhead", "node.k8s.io/v1", handler="skiff", overhead=overhead),
    )
    volume = scratch / "volume"
    volume.mkdir()
    run("mount", "-t", "tmpfs", "--make-shared", "-o", "mode=755", "host", volume)  # shared, as with systemd

    def output(name):
        status = api.get("pod", name)["status"]
        state = status.get("containerStatuses", [{"state": {}}])[0]["state"]
        reason = state.get("waiting", state.get("terminated", {})).get("reason", "ContainerCreating")
        if reason not in ("ContainerCreating", "PodInitializing") or status["phase"] == "Failed":
            return f"failure\t{state or status}\n"
        for event in api.list("event", fieldSelector=f"involvedObject.name={name},reason=FailedCreatePodSandBox"):
            return f"failure\t{event['message']}\n"
        text = log(name).replace("\r", "") if "running" in state else ""
        return text.endswith("\nend\n") and text.removesuffix("end\n")

    for first in range(0, len(pods), at_once):
        batch = {pod["metadata"]["name"]: pod for pod in pods[first : first + at_once]}
        for pod in batch.values():
            pod = json.loads(json.dumps(pod).replace(HOST_VOLUME, str(volume)))
            pod["spec"].update(nodeName=NODE, restartPolicy="Never", terminationGracePeriodSeconds=1)
            api.create({"apiVersion": "v1", "kind": "Pod", **pod})
        for name, pod in batch.items():
            text = wait_for(f"the output of {name}", lambda: output(name), pause=0.3)
            yield text if text.startswith("failure") else text + observe_limits(pod)
        api.delete("pod", *batch, gracePeriodSeconds=0)


def mount_views(mountinfo):
    view = {}
    for line in filter(None, mountinfo.split("|")):
        left, right = (half.split() for half in line.split(" - "))
        path, options, kind = left[4], left[5].split(","), right[0]
        propagation = [tag.split(":")[0] for tag in left[6:] if path.startswith("/v/")]
        if re.match(r"/(proc|sys|dev)\b(?!/termination-log)|/v/(memory|host)", path):
            # Some of these options repeat the kernel's configuration, or contain host IDs.
            options += [kind, *re.findall(r"\b(?:size|mode|ptmxmode)=\w+", right[-1] if kind != "devtmpfs" else "")]
        else:  # the others come from the file system of the data directory
            options = [option for option in options if option in ("ro", "rw")]
        view[f"mount {path}"] = " ".join(options + propagation)
    return view


def process_view(raw):
    """Replaces the numbers that identify kernel objects, or that are inherited, by their relation to this process."""
    view = {}
    status = dict(line.split(":", 1) for line in raw.pop("content /proc/self/status").split("|") if line)
    view.update({f"status {name}": " ".join(status[name].split()) for name in STATUS_FIELDS})
    for key in [key for key in raw if key.startswith("namespace ")]:
        view[key] = "the host's" if os.stat(f"/proc/self/ns/{key[10:]}").st_ino == int(raw.pop(key)) else "its own"
    for key in [key for key in raw if key.startswith("rlimit ")]:
        limit = raw.pop(key)
        own = ["-1" if one == resource.RLIM_INFINITY else str(one) for one in resource.getrlimit(int(key[7:]))]
        view[key] = "inherited" if limit.split() == own else limit
    for key in "content /proc/self/uid_map", "content /proc/self/gid_map":
        view[key] = re.sub(r"^0 [1-9]\d* ", "0 BASE ", " ".join(raw.pop(key).split()))
    groups = {
        line.split(":")[1]: line.split(":")[2] for line in raw.pop("content /proc/self/cgroup").split("|") if line
    }
    paths = [path for name, path in groups.items() if name] or groups.values()
    paths = {re.sub(r".*(/kubepods.*/pod)[-\w]{36}/\w{64}", r"\1UID/ID", path) for path in paths}
    view["cgroup paths"] = " ".join(sorted(paths))
    view["apparmor"] = "enforced" if "(enforce)" in raw.pop("content /proc/self/attr/apparmor/current") else "none"
    score = int(raw.pop("content /proc/self/oom_score_adj").strip("|"))
    # Lowering it needs CAP_SYS_RESOURCE. A burstable container's depends on the host's memory.
    view["oom_score_adj"] = (
        "protected"
        if score <= max(0, int(text_of("/proc/self/oom_score_adj")))
        else "burstable"
        if 900 < score < 1000
        else str(score)
    )
    nice = os.getpriority(os.PRIO_PROCESS, 0)
    view["process"] = re.sub(r"nice (-?\d+)", lambda found: f"nice {int(found[1]) - nice}", raw.pop("process"))
    keyring = int(raw.pop("keyring"))
    hosts = keyctl(GET_KEYRING_ID, SESSION_KEYRING, 0)
    view["keyring"] = "unavailable" if keyring < 0 else "the host's" if keyring == hosts else "its own"
    return view


def parse_view(output, pod):
    """Returns a map from the name of each property to its value."""
    output = re.sub(r"\b10\.42\.\d+\.\d+", "POD-IP", output)
    lines = [line.split("\t", 1) for line in output.splitlines()]
    raw = {key: value for key, value in lines if not key.startswith("exec ")}
    if "failure" in raw:
        return raw
    executed = {key[5:]: value for key, value in lines if key.startswith("exec ")}
    view = {**process_view(raw), **mount_views(raw.pop("content /proc/self/mountinfo"))}
    view.update(raw)
    for key in [key for key in view if key.endswith("/devices.list")]:
        view[key] = "|".join(sorted(view[key].split("|")))
    executed = {**process_view(executed), **executed}
    # An exec process is described by how it differs from the first one.
    process = [key for key in view if key.startswith(("env ", "call "))]
    view.update(
        {
            f"exec {key}": executed.get(key, "absent")
            for key in [*executed, *process]
            if view.get(key) != executed.get(key)
        }
    )
    for key in list(view):
        if belongs_to_host(key, pod):
            del view[key]
    if pod["spec"].get("hostNetwork"):
        hosts = text_of("/etc/hosts").replace("\n", "|").replace("\t", " ")
        view["content /etc/hosts"] = view["content /etc/hosts"].replace(hosts, "THE HOST'S|")
        view = {key: re.sub(rf"^{os.uname().nodename}(\|?)$", r"HOST\1", value) for key, value in view.items()}
    return view


def belongs_to_host(key, pod):
    spec = pod["spec"]
    privileged = spec["containers"][0]["securityContext"].get("privileged")
    device = re.match(r"(?:file|mount) /dev/([^/]+)", key)
    return (
        (privileged and device and device[1] not in STANDARD_DEVICES and device[1] != "kmsg")
        or (spec.get("hostNetwork") and "/proc/sys/net" in key)
        or (spec.get("hostIPC") and ("/dev/shm" in key or "shm_rmid" in key))
        or (spec.get("hostPID") and "/proc/1/" in key)
        or "thermal_throttle" in key
        or key == "content /proc/sys/kernel/domainname"
    )


def set_up_host(scratch):
    """Prepares what the node passes on to containers. Call in a mount namespace of the test, before the node starts."""
    (scratch / "tokens").write_text("admin,admin,admin,system:masters\n")
    (scratch / "resolv.conf").write_text("nameserver 192.0.2.2\nsearch host.test\noptions timeout:1\n")
    run("mount", "--bind", scratch / "resolv.conf", "/etc/resolv.conf")
    keyctl(JOIN_SESSION_KEYRING, None)
    files = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 20)  # LimitNOFILE of k3s' service
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))


def save_recording(file, versions, pods, views):
    """A line of JSON with the most common view, then one for each pod with what differs from it."""
    keys = sorted({key for view in views for key in view})
    common = {key: collections.Counter(view.get(key) for view in views).most_common(1)[0][0] for key in keys}
    lines = [
        {"versions": versions, "host": describe_host(), "view": {k: v for k, v in common.items() if v is not None}}
    ]
    for pod, view in zip(pods, views):
        lines.append({"pod": pod, "view": {key: view.get(key) for key in keys if view.get(key) != common[key]}})
    file.write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines))


def load_recording(file):
    """Returns the description of the host, the pods and their views. A property that is absent may be None."""
    head, *lines = map(json.loads, pathlib.Path(file).read_text().splitlines())
    return head["host"], [line["pod"] for line in lines], [{**head["view"], **line["view"]} for line in lines]
