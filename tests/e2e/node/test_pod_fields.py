"""Tables of PodSpec and Container fields with their effect, and the fields whose effect takes several steps."""
import json
import os
import pathlib
import re
import shutil

import pytest

from api import ApiError, condition, is_ready
from common import USER_NAMESPACES, metric_value, run, sh, text_of, wait_for
from images import busybox_rootfs, layer_of, preload
from manifests import BUSYBOX, busybox_pod, manifest
from node_state import children_of
from nodes import Server
from pods import EMPTY_DIR, KUBELET, UNTIL_ALONE, add_ephemeral, claim, claimed, container, container_status, events_of
from pods import fake_systemctl, host_path, local, log_of, mounted, pod_statistics, resize, runtime_class, start_pods
from pods import volume_and_claim, wait_log, wait_logged, write_script

pytestmark = pytest.mark.long
MEMORY = "cat /sys/fs/cgroup/memory.max 2>/dev/null || cat /sys/fs/cgroup/memory/memory.limit_in_bytes"
SHARES = "cat /sys/fs/cgroup/cpu.weight 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.shares"
QUOTA = "cat /sys/fs/cgroup/cpu.max 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us"
MOUNT = "grep ' /v ' /proc/mounts"
IDLE = "trap exit TERM; sleep 1000 & wait"
LIMIT = {"limits": {"memory": "64Mi"}}
PROFILE = "profile skiff-test flags=(attach_disconnected, mediate_deleted) { file, network, capability, signal, deny /www/** r, }"
# There is no NFS server here.
MOUNT_NFS = """
test "$1" = files.test:/export || { echo "mount.nfs: access denied by server while mounting $1" >&2; exit 32; }
echo "$*" >> "$0.log"
exec mount --bind "$(dirname "$0")/export" "$2"
"""


def pod(script=IDLE, container=None, volume=None, mount=None, name="pod", **spec):
    """It does not restart. `volume` is a source to mount at /v, with the further fields `mount`."""
    if volume:
        container = {"volumeMounts": [mounted(**(mount or {}))], **(container or {})}
        spec["volumes"] = [{"name": "v", **volume}]
    spec = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, **spec}
    return busybox_pod(name, script, container, {"labels": {"suite": "fields"}}, **spec)


def secured(script, **context):
    return pod(script, {"securityContext": context})


def env(**variables):
    return {"env": [{"name": k, "value" if isinstance(v, str) else "valueFrom": v} for k, v in variables.items()]}


def field(path):
    return {"fieldRef": {"fieldPath": path}}


def limit(resource, divisor):
    return {"resourceFieldRef": {"resource": f"limits.{resource}", "divisor": divisor}}


def token(**fields):
    return {"projected": {"sources": [{"serviceAccountToken": {"path": "t", **fields}}]}}


def writer(script, name="init", **fields):
    return container(name, script, volumeMounts=[mounted()], **fields)


SOURCES = [{"configMapRef": {"name": "settings"}}, {"prefix": "#@!", "secretRef": {"name": "hidden"}}]
ALIASES = [{"ip": "192.0.2.3", "hostnames": ["far", "away"]}]
DNS = {"nameservers": ["192.0.2.7"], "searches": ["corp.test"], "options": [{"name": "ndots", "value": "2"}]}
ANN = {"runAsUser": 1000, "runAsGroup": 2000}  # the image's /etc/group adds the group 5000
GROUPS = {"runAsGroup": 2000, "supplementalGroups": [3000], "fsGroup": 4000, "fsGroupChangePolicy": "OnRootMismatch"}
OWNER = {"runAsUser": 7, "fsGroup": 8}
HAS_LOGGED = {"exec": {"command": ["busybox", "grep", "second", "/v/log"]}, "periodSeconds": 1, "failureThreshold": 60}
SIDECAR = writer(f"echo second >> /v/log; {IDLE}", "sidecar", restartPolicy="Always", startupProbe=HAS_LOGGED)
OPTIONAL_KEY = env(A={"fileKeyRef": {"volumeName": "v", "path": "a", "key": "A", "optional": True}})
# A pod, and a pattern for its whole log.
SEEN_INSIDE = {
    "command, args and expansion": (
        pod(container={"command": ["echo", "$(A)"], "args": ["$(B)", "$$(A)", "$(NONE)"], **env(A="1", B="$(A)2")}),
        r"1 12 \$\(A\) \$\(NONE\)",
    ),
    "workingDir": (pod("pwd", {"workingDir": "/tmp"}), "/tmp"),
    "envFrom with any key": (
        pod(container={"command": ["env"], "envFrom": SOURCES}),
        r"(?s)(?=.*data-1=one\n)(?=.*#@!key=secret\n).*",
    ),
    "env from fields": (
        pod("echo $N $IP $IPS", env(N=field("metadata.name"), IP=field("status.podIP"), IPS=field("status.hostIPs"))),
        r"pod 10\.42\.\S+ [0-9a-f.:]+",
    ),
    "env from a limit": (
        pod("echo $C", {**env(C=limit("cpu", "1m")), "resources": {"limits": {"cpu": "250m"}}}),
        "250",
    ),
    "env from the pod's limit": (pod("echo $M", env(M=limit("memory", "1Mi")), resources=LIMIT), "64"),
    "env from a file": (
        pod(
            "echo $TOLD",
            env(TOLD={"fileKeyRef": {"volumeName": "v", "path": "a/env", "key": "KEY"}}),
            volumes=[{"name": "v", **EMPTY_DIR}],
            initContainers=[writer("mkdir /v/a; echo \"KEY='from a file'\" > /v/a/env")],
        ),
        "from a file",
    ),
    "env from an optional key that is missing in its file": (
        pod("echo ${A-unset}", OPTIONAL_KEY, EMPTY_DIR, initContainers=[writer("touch /v/a")]),
        "unset",
    ),
    "hostname, subdomain, hostAliases": (
        pod("hostname; cat /etc/hosts", hostname="db", subdomain="set", hostAliases=ALIASES),
        r"(?s)db\n# Kubernetes-managed hosts file\..*\tdb\.set\.default\.svc\.cluster\.local\tdb\n\n"
        r"# Entries added by HostAliases\.\n192\.0\.2\.3\tfar\taway",
    ),
    "setHostnameAsFQDN": (
        pod("hostname", hostname="db", subdomain="set", setHostnameAsFQDN=True),
        r"db\.set\.default\.svc\.cluster\.local",
    ),
    "hostnameOverride": (pod("hostname", hostnameOverride="own.name"), r"own\.name"),
    "hostNetwork": (
        pod("cat /etc/hosts", hostNetwork=True, hostAliases=ALIASES),
        r"(?s)# Kubernetes-managed hosts file \(host network\)\.\n.*192\.0\.2\.3\tfar\taway",
    ),
    "dnsConfig": (
        pod("cat /etc/resolv.conf", dnsPolicy="None", dnsConfig=DNS),
        r"search corp\.test\nnameserver 192\.0\.2\.7\noptions ndots:2",
    ),
    "devices and mount points are for everybody": (
        pod(
            "echo > /dev/null && ls /a/b/c && echo all", volume=EMPTY_DIR, mount={"path": "/a/b/c"}, securityContext=ANN
        ),
        "all",
    ),
    "runAsUser, groups, fsGroup": (
        pod("id -u; id -g; id -G", securityContext={"runAsUser": 1001, **GROUPS}),
        r"1001\n2000\n2000 3000 4000",
    ),
    "merged groups": (pod("id -G", securityContext=ANN), "2000 5000"),
    "strict groups": (pod("id -G", securityContext={**ANN, "supplementalGroupsPolicy": "Strict"}), "2000"),
    "capabilities": (
        secured("grep CapEff /proc/self/status", capabilities={"drop": ["ALL"], "add": ["KILL"]}),
        r"CapEff:\s0000000000000020",
    ),
    "no escalation": (secured("grep NoNewPrivs /proc/self/status", allowPrivilegeEscalation=False), r"NoNewPrivs:\s1"),
    "seccomp": (secured("grep Seccomp: /proc/self/status", seccompProfile={"type": "RuntimeDefault"}), r"Seccomp:\s2"),
    "no seccomp": (pod("grep Seccomp: /proc/self/status"), r"Seccomp:\s0"),
    "readOnlyRootFilesystem": (secured("touch /x", readOnlyRootFilesystem=True), r".*Read-only file system"),
    "sysctls, with a slash": (
        pod(
            "cat /proc/sys/kernel/shm_rmid_forced",
            securityContext={"sysctls": [{"name": "kernel/shm_rmid_forced", "value": "1"}]},
        ),
        "1",
    ),
    "hostUsers": (
        pod("cat /proc/self/uid_map; touch /x; busybox stat -c %u /x /v", volume=EMPTY_DIR, hostUsers=False),
        r"0 +\d+ +65536\n0\n0",
    ),
    "runtimeClassName": (
        pod("echo from $(cat /proc/1/comm); id -u", runtimeClassName="skiff", securityContext={"runAsUser": 7}),
        r"from sh\n7",
    ),
    "shareProcessNamespace": (pod("cat /proc/1/comm", shareProcessNamespace=True), "pause"),
    "memory limit": (pod(MEMORY, {"resources": LIMIT}), "67108864"),
    "cpu limit": (pod(QUOTA, {"resources": {"limits": {"cpu": "500m"}}}), r"50000( 100000)?"),
    "emptyDir in memory": (
        pod(MOUNT, volume={"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}),
        r"tmpfs /v tmpfs .*size=1024k.*",
    ),
    "emptyDir in memory is as large as the pod may be": (
        pod(MOUNT, volume={"emptyDir": {"medium": "Memory"}}, resources=LIMIT),
        r".*size=65536k.*",
    ),
    "a new subPath is as open as its volume": (
        pod("touch /v/x && echo written", volume=EMPTY_DIR, mount={"subPath": "a/b"}, securityContext={"runAsUser": 7}),
        "written",
    ),
    "subPathExpr": (
        pod("ls /v", {**env(D="monday"), "volumeMounts": [mounted("/one", subPathExpr="$(D)"), mounted()]}, EMPTY_DIR),
        "monday",
    ),
    "configMap volume with items": (
        pod(
            "cat /v/dir/name; busybox stat -L -c %a /v/dir/name",
            volume={"configMap": {"name": "settings", "items": [{"key": "data-1", "path": "dir/name", "mode": 0o400}]}},
        ),
        "one400",
    ),
    "downwardAPI volume": (
        pod("cat /v/labels", volume={"downwardAPI": {"items": [{"path": "labels", **field("metadata.labels")}]}}),
        'suite="fields"',
    ),
    "image volume": (
        pod("/v/bin/busybox cat /v/www/index.html; touch /v/x 2>&1", volume={"image": {"reference": BUSYBOX}}),
        r"busybox says hello\n.*Read-only file system",
    ),
    "recursiveReadOnly": (
        pod("touch /v/x", volume=EMPTY_DIR, mount={"readOnly": True, "recursiveReadOnly": "Enabled"}),
        r".*Read-only file system",
    ),
    "audience of a token": (
        pod("cut -d. -f2 /v/t | base64 -d 2> /dev/null | grep -o '\"aud\":[^]]*'", volume=token(audience="vault")),
        r'"aud":\["vault"',
    ),
    "owner of a token": (
        pod("stat -Lc '%a %u %g' /v/t", volume=token(), securityContext=OWNER, hostUsers=True),
        "640 7 8",
    ),
    "owner of a token in a user namespace": (
        pod("stat -Lc '%a %u %g' /v/t", volume=token(), securityContext=OWNER, hostUsers=False),
        "640 7 8",
    ),
    "the service account's token": (
        pod("cd /var/run/secrets/kubernetes.io/serviceaccount; ls; cat namespace"),
        r"ca\.crt\nnamespace\ntoken\ndefault",
    ),
    "init containers, then a sidecar": (
        pod("cat /v/log", volume=EMPTY_DIR, initContainers=[writer("echo first >> /v/log"), SIDECAR]),
        r"first\nsecond",
    ),
    "postStart": (
        pod(
            f"while [ ! -s /tmp/x ]; do sleep 0.1; done; cat /tmp/x; {UNTIL_ALONE}",
            {"lifecycle": {"postStart": {"exec": {"command": ["sh", "-c", "echo hook > /tmp/x"]}}}},
        ),
        "hook",
    ),
}


def state(pod):
    return container_status(pod)["state"]


def waits_with(reason):
    return lambda pod: state(pod)["waiting"]["reason"] == reason


def fails_with(reason):
    return lambda pod: (pod["status"]["phase"], pod["status"]["reason"]) == ("Failed", reason)


PAGE = {"port": 8000, "path": "/index.html", "httpHeaders": [{"name": "X-From", "value": "probe"}]}
PROBES = {
    "startupProbe": {"tcpSocket": {"port": 8000}, "periodSeconds": 1, "initialDelaySeconds": 1, "failureThreshold": 90},
    "readinessProbe": {"httpGet": PAGE, "periodSeconds": 1, "successThreshold": 2},
}
ON_42 = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]
# A pod, and a condition that it reaches.
SEEN_IN_STATUS = {
    "env from an optional key whose file is missing": (
        pod("true", OPTIONAL_KEY, EMPTY_DIR),
        lambda pod: "CreateContainerConfigError" in str(pod["status"]),
    ),
    "probes by tcp and http": (pod("httpd -f -p 8000 -h /www", PROBES), is_ready),
    "terminationMessagePath": (
        pod("echo bye > /tmp/message", {"terminationMessagePath": "/tmp/message"}),
        lambda pod: state(pod)["terminated"]["message"] == "bye\n",
    ),
    "FallbackToLogsOnError": (
        pod("echo why; exit 3", {"terminationMessagePolicy": "FallbackToLogsOnError"}),
        lambda pod: state(pod)["terminated"]["message"].strip() == "why",
    ),
    "activeDeadlineSeconds": (pod("sleep 1000", activeDeadlineSeconds=1), fails_with("DeadlineExceeded")),
    "restartPolicyRules": (
        pod("exit 42", {"restartPolicy": "Never", "restartPolicyRules": ON_42}),
        lambda pod: container_status(pod)["restartCount"] > 0,
    ),
    "a container's own restartPolicy": (
        pod("exit 1", {"restartPolicy": "Never"}, restartPolicy="Always"),
        lambda pod: pod["status"]["phase"] == "Failed",
    ),
    "a subPathExpr that leads out": (
        pod(container=env(P="/tmp"), volume=EMPTY_DIR, mount={"subPathExpr": "$(P)"}),
        waits_with("CreateContainerConfigError"),
    ),
    "a subPath through a link that leads out": (
        pod(volume=EMPTY_DIR, mount={"subPath": "out/etc"}, initContainers=[writer("ln -s / /v/out")]),
        lambda pod: "escapes the volume" in state(pod)["waiting"]["message"],
    ),
    "runAsNonRoot": (pod(securityContext={"runAsNonRoot": True}), waits_with("CreateContainerConfigError")),
    "an unsafe sysctl": (
        pod(securityContext={"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}),
        fails_with("SysctlForbidden"),
    ),
    "another system's pod": (pod(os={"name": "windows"}), fails_with("PodOSNotSupported")),
    "an image volume without its image": (
        pod(volume={"image": {"reference": "nobody.invalid/x:1", "pullPolicy": "Never"}}),
        waits_with("ErrImageNeverPull"),
    ),
}


@pytest.fixture(scope="module")
def server():
    server = Server("--node-label=disk=fast", "--node-taint=old=yes:PreferNoSchedule", name="node")
    server.flags += server.kubelet_config(shutdownGracePeriod="60s")
    fake_systemctl(server.files)
    write_script(server.files / "mount.nfs", MOUNT_NFS)
    accounts = {"etc/passwd": b"ann:x:1000:1000::/:/bin/sh\n", "etc/group": b"extra:x:5000:ann\n"}
    preload(server, BUSYBOX, layers=[busybox_rootfs(), layer_of(**accounts)])
    api = server.start().api
    api.wait_condition("node", "node")
    api.wait("serviceaccount", "default")
    api.create(manifest("ConfigMap", "settings", data={"data-1": "one"}), runtime_class("skiff"))
    api.create(manifest("Secret", "hidden", stringData={"key": "secret"}))
    return server


@pytest.fixture
def api(server):
    """All tests use the default namespace, which is much cheaper than a new one for each row."""
    yield server.api
    server.api.delete("pod", *server.api.names("pod"))


def output_of(api, pod):
    api.create(pod)
    api.wait("pod", "pod", lambda pod: state(pod)["terminated"])
    return api.logs("pod", container="box").strip()


@pytest.mark.parametrize("pod, pattern", SEEN_INSIDE.values(), ids=list(SEEN_INSIDE))
def test_container_sees(api, pod, pattern):
    if pod["spec"].get("hostUsers") is False and not USER_NAMESPACES:
        pytest.skip("hostUsers needs Linux 6.3")
    assert re.fullmatch(pattern, output_of(api, pod))


@pytest.mark.parametrize("pod, holds", SEEN_IN_STATUS.values(), ids=list(SEEN_IN_STATUS))
def test_status_shows(api, pod, holds):
    api.create(pod)
    api.wait("pod", "pod", holds)


def test_apparmor_profile_applies(server):
    if not shutil.which("apparmor_parser") or "Y" not in text_of("/sys/module/apparmor/parameters/enabled"):
        pytest.skip("needs AppArmor")
    run("apparmor_parser", "-Kr", input=PROFILE)
    show = "cat /proc/self/attr/current; cat /www/index.html 2>&1"
    unconfined = {"appArmorProfile": {"type": "Unconfined"}}
    own = {"securityContext": {"appArmorProfile": {"type": "Localhost", "localhostProfile": "skiff-test"}}}
    assert server.run_script(BUSYBOX, show) == "skiff-default (enforce) busybox says hello"
    assert server.run_script(BUSYBOX, show, securityContext=unconfined) == "unconfined busybox says hello"
    assert re.fullmatch(r"skiff-test \(enforce\) .*Permission denied", server.run_script(BUSYBOX, show, spec=own))


def test_ephemeral_container_sees_the_processes_of_its_target(api):
    start_pods(api, pod(container={"command": ["sleep", "1000"]}))
    add_ephemeral(api, "pod", container("look", f"cat /proc/1/comm; {IDLE}", targetContainerName="box"))
    wait_log(api, "pod", "sleep\n", container="look")
    joined = api.wait("pod", "pod", lambda pod: pod["status"]["ephemeralContainerStatuses"][0]["state"]["running"])
    assert joined["metadata"]["generation"] == 2


def test_running_container_is_resized_within_the_rules(api):
    more = {"limits": {"memory": "48Mi"}, "requests": {"memory": "48Mi"}}

    def is_resized(pod):
        return container_status(pod)["resources"] == more and not condition(pod, "PodResizeInProgress")

    start_pods(api, pod(container={"resources": {"limits": {"memory": "32Mi"}}}))
    resize(api, "pod", **more)
    assert container_status(api.wait("pod", "pod", is_resized))["restartCount"] == 0
    assert int(api.sh("pod", MEMORY)) == 48 << 20
    with pytest.raises(ApiError, match="cannot be removed"):
        resize(api, "pod", limits=None, requests=None)
    api.create(manifest("LimitRange", "small", spec={"limits": [{"type": "Container", "max": {"memory": "64Mi"}}]}))
    with pytest.raises(ApiError, match="maximum memory usage per Container"):
        resize(api, "pod", limits={"memory": "1Gi"})
    api.delete("limitrange", "small")


def test_resize_with_a_restart_completes(api):
    fields = {
        "resources": {"requests": {"cpu": "10m"}, "limits": {"cpu": "500m"}},
        "resizePolicy": [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}],
    }
    start_pods(api, pod(name="shrinks", container=fields, restartPolicy="Always"))
    resize(api, "shrinks", limits={"cpu": "200m"})
    api.wait_event("shrinks", "ResizeCompleted")


def test_resize_that_does_not_fit_is_deferred(api):
    other = pod(name="other", container={"resources": {"requests": {"cpu": "10m"}}})
    start_pods(api, other, pod(container={"resources": LIMIT}))
    resize(api, "pod", None, requests={"cpu": api.get("node", "node")["status"]["allocatable"]["cpu"]})
    status = api.wait("pod", "pod", lambda pod: "Deferred" in str(pod["status"]))["status"]
    assert status["allocatedResources"] == status["resources"]["requests"] == LIMIT["limits"]


def test_pod_level_resources_are_resized(server, api):
    """The containers' 40 MiB do not fit in 32 MiB, although each container's 20 MiB would."""

    def filling(name):
        script = f"dd if=/dev/zero of=/dev/shm/{name} bs=1M count=20; {SHARES}; echo full; {IDLE}"
        return container(name, script, resources={"requests": {"memory": "1Mi"}, "limits": {"memory": "30Mi"}})

    def wait_for_limit(size):
        found = api.wait("pod", "pod", lambda pod: pod["status"]["resources"]["limits"]["memory"] == f"{size}Mi")
        groups = "".join(map(text_of, pathlib.Path("/proc").glob("[0-9]*/cgroup")))
        groups = "\n".join(re.findall(".*:memory:.*", groups)) or groups
        path = re.search(f":(/.*/pod{found['metadata']['uid']})/", groups)[1]
        v1, v2 = f"/run/skiff/cgroup/memory{path}/memory.limit_in_bytes", f"/run/skiff/cgroup/unified{path}/memory.max"
        assert int(text_of(v1) or text_of(v2)) == size << 20
        assert all("running" in status["state"] for status in found["status"]["containerStatuses"])

    resources = {"requests": {"memory": "8Mi"}, "limits": {"cpu": "500m", "memory": "128Mi"}}
    start_pods(api, pod(containers=[filling("a"), filling("b")], resources=resources))
    for name in "ab":
        wait_logged(api, "pod", "full", container=name)
    assert re.search(
        r"^(512|59)$", api.logs("pod", container="a"), re.M
    ), "the CPU weight is not that of the pod's limit"
    resize(api, "pod", None, limits={"memory": "32Mi"})
    api.wait(
        "pod", "pod", lambda pod: "pod memory limit (33554432) below current usage" in str(pod["status"]["conditions"])
    )
    wait_for_limit(128)
    resize(api, "pod", None, limits={"memory": "96Mi"})
    wait_for_limit(96)
    server.restart()
    resize(api, "pod", None, limits={"memory": "128Mi"})
    wait_for_limit(128)


def test_readiness_follows_redirects_while_the_pod_terminates(api):
    """/ready leads to /ready/, which is no page any more when the pod drains."""
    serve = """
        mkdir /www/ready; touch /www/ready/index.html; trap 'rm /www/ready/index.html' TERM
        httpd -p 8000 -h /www; while true; do sleep 0.1; done"""
    probe = {
        "httpGet": {"port": 8000, "path": "/ready"},
        "periodSeconds": 1,
        "timeoutSeconds": 30,
        "failureThreshold": 1,
    }
    assert is_ready(start_pods(api, pod(serve, {"readinessProbe": probe}, terminationGracePeriodSeconds=600)))
    api.delete("pod", "pod", wait=False)
    api.wait_condition("pod", "pod", "Ready", "False")
    api.delete("pod", "pod", gracePeriodSeconds=1)


def test_prestop_runs_before_the_end(api, tmp_path):
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "echo hook > /v/hook"]}}}}
    start_pods(api, pod(container=hook, volume=host_path(tmp_path), terminationGracePeriodSeconds=30))
    api.delete("pod", "pod")
    assert (tmp_path / "hook").read_text() == "hook\n"


def test_claim_is_for_one_pod_alone(api):
    api.create(claim("alone", accessModes=["ReadWriteOncePod"]))
    start_pods(api, pod(name="has-it", volume=claimed("alone")))
    api.create(pod(name="wants-it", volume=claimed("alone")))
    api.wait_event("wants-it", text="ReadWriteOncePod")
    api.delete("pod", "has-it")
    api.wait_ready("wants-it", seconds=30)


def test_local_volume_is_expanded_while_in_use(api, tmp_path):
    classes = "/apis/storage.k8s.io/v1/storageclasses"
    api.post(classes, "grows", provisioner="kubernetes.io/no-provisioner", allowVolumeExpansion=True)
    api.create(*volume_and_claim("grows", local(tmp_path), storageClassName="grows"))
    start_pods(api, pod(volume=claimed("grows")))
    size = {"storage": "9Gi"}
    api.patch("pv", "grows", {"spec": {"capacity": size}})
    api.patch("pvc", "grows", {"spec": {"resources": {"requests": size}}})
    api.wait("pvc", "grows", lambda one: one["status"]["capacity"] == size)


def read_only_claim(api, name, source, **both):
    api.create(*volume_and_claim(name, source, **both))
    return claimed(name, readOnly=True)


def run_until(api, text, pod):
    """Runs a pod until its log or its Events have the text."""
    api.create(pod)
    wait_for(text, lambda: text in log_of(api, "pod") + events_of(api, "pod"))
    api.delete("pod", "pod")


def test_read_only_claim_is_not_changed(api, tmp_path):
    before, volume = tmp_path.stat().st_ctime_ns, read_only_claim(api, "plain", local(tmp_path))
    api.create(pod(volume=volume, mount={"subPath": "new"}, securityContext={"fsGroup": 8}))
    refused = api.wait("pod", "pod", lambda one: "read-only volume" in str(one["status"]))
    assert refused["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CreateContainerConfigError"
    api.delete("pod", "pod")
    assert tmp_path.stat().st_ctime_ns == before


def test_mount_options_apply(api, tmp_path):
    volume = read_only_claim(api, "options", {**local(tmp_path), "mountOptions": ["noexec"]})
    assert "noexec" in output_of(api, pod(MOUNT, volume=volume))


@pytest.fixture
def device(tmp_path):
    """A loop device for `tmp_path`/disk."""
    (tmp_path / "disk").write_bytes(bytes(16 << 20))
    device = sh(f"losetup --find --show {tmp_path}/disk", ok=False).strip() or pytest.skip("needs loop devices")
    yield device
    run("losetup", "--detach", device)


def test_disk_is_formatted_once_and_never_through_a_read_only_claim(api, tmp_path, device):
    def content():
        wait_for("the unmount", lambda: f"{device} " not in text_of("/proc/mounts"))
        return (tmp_path / "disk").read_bytes()

    read_only = read_only_claim(api, "disk", local(device, fsType=""))
    run_until(api, "unformatted", pod(volume=read_only))
    for lines in "x\n", "x\nx\n":
        start_pods(api, pod(f"echo x >> /v/f; cat /v/f; {IDLE}", volume=claimed("disk"), securityContext=OWNER))
        wait_log(api, "pod", lines)
        api.delete("pod", "pod")
    before = content()
    run_until(api, "x\nx\n", pod("cat /v/f", volume=read_only))
    raw = {"name": "v", **read_only_claim(api, "raw", local(device), volumeMode="Block")}
    devices = {"volumeDevices": [{"name": "v", "devicePath": "/dev/v"}]}
    run_until(api, "create /dev/v", pod("true </dev/v && echo x >/dev/v", devices, volumes=[raw]))
    is_unchanged = content() == before  # too large for a diff
    assert is_unchanged


def test_huge_pages_are_a_volume(api):
    if api.get("node", "node")["status"]["allocatable"].get("hugepages-2Mi", "0") == "0":
        pytest.skip("needs huge pages (sysctl vm.nr_hugepages=8)")
    one_page = {"limits": {"hugepages-2Mi": "2Mi", "memory": "64Mi"}}
    containers = [writer(IDLE, name, resources=one_page) for name in "ab"]
    start_pods(api, pod(volume={"emptyDir": {"medium": "HugePages"}}, containers=containers))
    assert re.search("hugetlbfs.*pagesize=2M,size=4194304", api.sh("pod", MOUNT, container="a"))
    api.sh("pod", "busybox fallocate -l 2097152 /v/f && ! busybox fallocate -l 4194304 /v/f", container="a")


def test_node_has_the_labels_and_taints_of_its_flags(api):
    node = api.wait("node", "node", lambda node: len(node["spec"]["taints"]) == 1)
    assert node["spec"]["taints"] == [{"key": "old", "value": "yes", "effect": "PreferNoSchedule"}]
    assert node["metadata"]["labels"]["disk"] == "fast"


def test_static_pod_runs_while_its_file_exists(server, api):
    file = server.data / "static-pods/own.yaml"
    file.write_text(json.dumps(pod(name="own")))
    api.wait_phase("own-node", "Running")
    file.unlink()
    api.wait_gone("pod", "own-node")


def test_node_reports_resource_usage(api):
    start_pods(api, pod(name="used"))
    usage = pod_statistics(api)["used"]
    assert usage["memory"]["workingSetBytes"] > 0 and usage["containers"][0]["name"] == "box"
    for page, name in ("resource", "container_cpu_usage_seconds_total"), (
        "cadvisor",
        "container_memory_working_set_bytes",
    ):
        assert metric_value(api.text(f"{KUBELET}/metrics/{page}"), name, 'pod="used"') is not None


def test_shutdown_terminates_pods_gracefully_and_their_status_gives_the_reason(server, api):
    script = "trap 'echo bye; exit 0' TERM; echo ready; sleep 1000 & wait"
    start_pods(
        api, pod(script, terminationGracePeriodSeconds=30), pod("sleep 1000", name="slow", restartPolicy="Always")
    )
    wait_log(api, "pod", "ready\n")
    marker = server.write("systemctl.down", "")
    server.stop()
    assert not any(map(children_of, server.shims()))
    marker.unlink()
    server.start()
    status = api.get("pod", "pod")["status"]
    assert status["reason"] == "Terminated" and "node shutdown" in status["message"]
    wait_log(api, "pod", "ready\nbye\n")
    api.wait_condition("node", "node")


def share(path, **more):
    return {"nfs": {"server": "files.test", "path": path, **more}}


def test_nfs_shares_are_mounted_with_their_options(server, api):
    os.mkdir(server.files / "export")
    word, script = server.write("export/word", "kept\n"), f"cat /v/word && echo more > /v/word; cat /v/word; {IDLE}"
    source = {**share("/export"), "mountOptions": ["hard", "nfsvers=4.1"]}
    api.create(*volume_and_claim("files", source, accessModes=["ReadWriteMany"]))
    start_pods(api, pod(script, name="shares", volume=share("/export", readOnly=True)))
    start_pods(api, pod(script, name="claims", volume=claimed("files")))
    wait_for("what it wrote", lambda: api.logs("claims").endswith("more\n"))
    assert re.findall(" -o (.*)", text_of(server.files / "mount.nfs.log")) == ["ro", "hard,nfsvers=4.1"]
    api.delete("pod", "shares", "claims")
    wait_for("the unmount", lambda: "/volumes/kubernetes.io~nfs/" not in text_of("/proc/mounts"))
    assert word.exists()


def test_failures_of_network_volumes_are_reported(api):
    iscsi = {"iscsi": {"targetPortal": "192.0.2.1", "iqn": "iqn.2001-04.com.example:x", "lun": 0}}
    api.create(pod(name="denied", volume=share("/other")), pod(name="blocks", volume=iscsi))
    api.wait_event("denied", text="access denied by server while mounting files.test:/other")
    api.wait_event("blocks", text="volumes of the type iscsi have no built-in support; install a CSI driver")
