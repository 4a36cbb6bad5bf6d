"""A table of PodSpec and Container fields, with their expected effect inside the container.

Arguments select the rows whose names contain one of them."""
import json
import os
import re
import shutil
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--node-label=disk=fast", "--node-taint=old=yes:PreferNoSchedule"])
IMAGE = "busybox:e2e"
CGROUP = "cat /sys/fs/cgroup/memory.max 2>/dev/null || cat /sys/fs/cgroup/memory/memory.limit_in_bytes"
SHARES = "cat /sys/fs/cgroup/cpu.weight 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.shares"
QUOTA = "cat /sys/fs/cgroup/cpu.max 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us"


def sh(script, name="main", **more):
    return {"name": name, "image": IMAGE, "command": ["sh", "-c", script], **more}


def pod(*containers, **spec):
    return {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": list(containers), **spec}


def volume_pod(script, volume, mount, **spec):
    return pod(sh(script, volumeMounts=[{"name": "v", **mount}]), volumes=[{"name": "v", **volume}], **spec)


def status_of(word):
    return f"grep {word} /proc/self/status"


# Test name, pod spec, and patterns for the main container's log, per line or for the whole text.
SEEN_INSIDE = [
    (
        "command, args and expansion",
        pod(
            {
                "name": "main",
                "image": IMAGE,
                "command": ["echo", "$(A)"],
                "args": ["$(B)", "$$(A)", "$(NONE)"],
                "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "$(A)2"}],
            }
        ),
        r"1 12 \$\(A\) \$\(NONE\)",
    ),
    (
        "emptyDir in memory is as large as the pod may be",
        volume_pod(
            "grep ' /v ' /proc/mounts",
            {"emptyDir": {"medium": "Memory"}},
            {"mountPath": "/v"},
            resources={"limits": {"memory": "64Mi"}},
        ),
        r".*size=65536k.*",
    ),
    ("workingDir", pod(sh("pwd", workingDir="/tmp")), "/tmp"),
    (
        "envFrom with any key",
        pod(
            {
                "name": "main",
                "image": IMAGE,
                "command": ["env"],
                "envFrom": [{"configMapRef": {"name": "settings"}}, {"prefix": "#@!", "secretRef": {"name": "hidden"}}],
            }
        ),
        r"(?s)(?=.*data-1=one\n)(?=.*#@!key=secret\n).*",
    ),
    (
        "env from fields and resources",
        pod(
            sh(
                "echo $NAME $IP $CPU",
                env=[
                    {"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                    {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
                    {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}}},
                ],
                resources={"limits": {"cpu": "250m"}},
            )
        ),
        r"row-\d+ 10\.42\.\S+ 250",
    ),
    (
        "env from a file",
        pod(
            sh(
                "echo $TOLD",
                env=[{"name": "TOLD", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "a/env", "key": "KEY"}}}],
            ),
            volumes=[{"name": "v", "emptyDir": {}}],
            initContainers=[
                sh(
                    "mkdir /v/a; echo \"KEY='from a file'\" > /v/a/env",
                    "write",
                    volumeMounts=[{"name": "v", "mountPath": "/v"}],
                )
            ],
        ),
        "from a file",
    ),
    (
        "hostname, subdomain, hostAliases",
        pod(
            sh("hostname; cat /etc/hosts"),
            hostname="db",
            subdomain="set",
            hostAliases=[{"ip": "192.0.2.3", "hostnames": ["far", "away"]}],
        ),
        r"(?s)db\n# Kubernetes-managed hosts file\..*\tdb\.set\.default\.svc\.cluster\.local\tdb\n\n# Entries added by HostAliases\.\n192\.0\.2\.3\tfar\taway",
    ),
    (
        "setHostnameAsFQDN",
        pod(sh("hostname"), hostname="db", subdomain="set", setHostnameAsFQDN=True),
        r"db\.set\.default\.svc\.cluster\.local",
    ),
    ("hostnameOverride", pod(sh("hostname"), hostnameOverride="own.name"), r"own\.name"),
    (
        "dnsConfig",
        pod(
            sh("cat /etc/resolv.conf"),
            dnsPolicy="None",
            dnsConfig={
                "nameservers": ["192.0.2.7"],
                "searches": ["corp.test"],
                "options": [{"name": "ndots", "value": "2"}],
            },
        ),
        r"search corp\.test\nnameserver 192\.0\.2\.7\noptions ndots:2",
    ),
    (
        "devices and mount points are for everybody",
        volume_pod(
            "echo gone > /dev/null && ls /no/such/place && echo all",
            {"emptyDir": {}},
            {"mountPath": "/no/such/place"},
            securityContext={"runAsUser": 1000},
        ),
        "all",
    ),
    (
        "runAsUser, groups, fsGroup",
        pod(
            sh("id -u; id -g; id -G"),
            securityContext={
                "runAsUser": 1001,
                "runAsGroup": 2000,
                "supplementalGroups": [3000],
                "fsGroup": 4000,
                "fsGroupChangePolicy": "OnRootMismatch",
            },
        ),
        r"1001\n2000\n2000 3000 4000",
    ),
    (
        "supplementalGroupsPolicy Merge",
        pod(sh("id -G"), securityContext={"runAsUser": 1000, "runAsGroup": 2000}),
        "2000 5000",
    ),
    (
        "supplementalGroupsPolicy Strict",
        pod(sh("id -G"), securityContext={"runAsUser": 1000, "runAsGroup": 2000, "supplementalGroupsPolicy": "Strict"}),
        "2000",
    ),
    (
        "capabilities",
        pod(sh(status_of("CapEff"), securityContext={"capabilities": {"drop": ["ALL"], "add": ["KILL"]}})),
        r"CapEff:\s0000000000000020",
    ),
    (
        "allowPrivilegeEscalation",
        pod(sh(status_of("NoNewPrivs"), securityContext={"allowPrivilegeEscalation": False})),
        r"NoNewPrivs:\s1",
    ),
    (
        "seccompProfile",
        pod(sh(status_of("Seccomp:"), securityContext={"seccompProfile": {"type": "RuntimeDefault"}})),
        r"Seccomp:\s2",
    ),
    ("no seccompProfile", pod(sh(status_of("Seccomp:"))), r"Seccomp:\s0"),
    (
        "readOnlyRootFilesystem",
        pod(sh("touch /x 2>&1; true", securityContext={"readOnlyRootFilesystem": True})),
        r".*Read-only file system",
    ),
    (
        "sysctls, with a slash",
        pod(
            sh("cat /proc/sys/kernel/shm_rmid_forced"),
            securityContext={"sysctls": [{"name": "kernel/shm_rmid_forced", "value": "1"}]},
        ),
        "1",
    ),
    (
        "hostUsers",
        pod(
            sh(
                "cat /proc/self/uid_map; touch /x; busybox stat -c %u /x /v",
                volumeMounts=[{"name": "v", "mountPath": "/v"}],
            ),
            hostUsers=False,
            volumes=[{"name": "v", "emptyDir": {}}],
        ),
        r"0 +\d+ +65536\n0\n0",
    ),
    (
        "runtimeClassName",
        pod(sh("echo from $(cat /proc/1/comm); id -u"), runtimeClassName="skiff", securityContext={"runAsUser": 7}),
        r"from sh\n7",
    ),
    ("shareProcessNamespace", pod(sh("cat /proc/1/comm"), shareProcessNamespace=True), "pause"),
    (
        "hostNetwork",
        pod(sh("cat /etc/hosts"), hostNetwork=True, hostAliases=[{"ip": "192.0.2.3", "hostnames": ["far"]}]),
        r"(?s)# Kubernetes-managed hosts file \(host network\)\.\n.*192\.0\.2\.3\tfar",
    ),
    (
        "status.hostIPs",
        pod(sh("echo $IPS", env=[{"name": "IPS", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIPs"}}}])),
        r"[0-9a-f.:]+",
    ),
    ("memory limit", pod(sh(CGROUP, resources={"limits": {"memory": "64Mi"}})), "67108864"),
    ("cpu limit", pod(sh(QUOTA, resources={"limits": {"cpu": "500m"}})), r"50000( 100000)?"),
    (
        "emptyDir in memory",
        volume_pod(
            "grep ' /v ' /proc/mounts", {"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}, {"mountPath": "/v"}
        ),
        r"tmpfs /v tmpfs .*size=1024k.*",
    ),
    (
        "a new subPath is as open as its volume",
        volume_pod(
            "touch /v/x && echo written",
            {"emptyDir": {}},
            {"mountPath": "/v", "subPath": "a/b"},
            securityContext={"runAsUser": 7},
        ),
        "written",
    ),
    (
        "the pod's limit is its container's",
        pod(
            sh(
                "echo $M",
                env=[{"name": "M", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}}],
            ),
            resources={"limits": {"memory": "64Mi"}},
        ),
        "64",
    ),
    (
        "subPathExpr",
        pod(
            sh(
                "ls /all",
                env=[{"name": "DAY", "value": "monday"}],
                volumeMounts=[
                    {"name": "v", "mountPath": "/one", "subPathExpr": "$(DAY)"},
                    {"name": "v", "mountPath": "/all"},
                ],
            ),
            volumes=[{"name": "v", "emptyDir": {}}],
        ),
        "monday",
    ),
    (
        "configMap volume with items",
        volume_pod(
            "cat /v/dir/name; busybox stat -L -c %a /v/dir/name",
            {"configMap": {"name": "settings", "items": [{"key": "data-1", "path": "dir/name", "mode": 0o400}]}},
            {"mountPath": "/v"},
        ),
        "one400",
    ),
    (
        "downwardAPI volume",
        volume_pod(
            "cat /v/labels",
            {"downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
            {"mountPath": "/v"},
        ),
        'suite="fields"',
    ),
    (
        "image volume",
        volume_pod(
            "cat /v/www/index.html; touch /v/x 2>&1; true", {"image": {"reference": IMAGE}}, {"mountPath": "/v"}
        ),
        r"busybox says hello\n.*Read-only file system",
    ),
    (
        "recursiveReadOnly",
        volume_pod(
            "touch /v/x 2>&1; true",
            {"emptyDir": {}},
            {"mountPath": "/v", "readOnly": True, "recursiveReadOnly": "Enabled"},
        ),
        r".*Read-only file system",
    ),
    (
        "a token for somebody",
        volume_pod(
            "busybox cut -d. -f2 /v/t | busybox base64 -d 2> /dev/null | busybox grep -o '\"aud\":[^]]*'",
            {"projected": {"sources": [{"serviceAccountToken": {"path": "t", "audience": "vault"}}]}},
            {"mountPath": "/v"},
        ),
        r'"aud":\["vault"',
    ),
    *[
        (
            f"a token is its user's{where}",
            volume_pod(
                "busybox stat -Lc '%a %u %g' /v/t",
                {"projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}},
                {"mountPath": "/v"},
                securityContext={"runAsUser": 7, "fsGroup": 8},
                hostUsers=not where,
            ),
            "640 7 8",
        )
        for where in ("", " in a user namespace")
    ],
    (
        "the service account's token",
        pod(sh("cd /var/run/secrets/kubernetes.io/serviceaccount; ls; cat namespace")),
        r"ca\.crt\nnamespace\ntoken\ndefault",
    ),
    (
        "init containers, then a sidecar",
        pod(
            sh("cat /v/log"),
            volumes=[{"name": "v", "emptyDir": {}}],
            initContainers=[
                sh("echo first >> /v/log", "one", volumeMounts=[{"name": "v", "mountPath": "/v"}]),
                sh(
                    "echo second >> /v/log; sleep 1000",
                    "two",
                    restartPolicy="Always",
                    startupProbe={
                        "exec": {"command": ["busybox", "grep", "second", "/v/log"]},
                        "periodSeconds": 1,
                        "failureThreshold": 60,
                    },
                    volumeMounts=[{"name": "v", "mountPath": "/v"}],
                ),
            ],
        ),
        None,
    ),
    (
        "postStart",
        pod(
            sh(
                "while [ ! -s /tmp/x ]; do sleep 0.1; done; cat /tmp/x",
                lifecycle={"postStart": {"exec": {"command": ["sh", "-c", "echo hook > /tmp/x"]}}},
            )
        ),
        "hook",
    ),
]
# The sidecar row mounts its volume in the main container too.
SEEN_INSIDE[-2][1]["containers"][0]["volumeMounts"] = [{"name": "v", "mountPath": "/v"}]
SEEN_INSIDE[-2] = (*SEEN_INSIDE[-2][:2], r"first\nsecond")


def state(p, index=0):
    return p["status"].get("containerStatuses", [{}])[index].get("state", {})


def reason(p):
    return p["status"].get("reason")


ON_42 = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]
MESSAGE = {"terminationMessagePath": "/tmp/message"}
# Test name, pod spec and expected status.
SEEN_IN_STATUS = [
    (
        "probes by tcp and http",
        pod(
            sh(
                "httpd -f -p 8000 -h /www",
                startupProbe={"tcpSocket": {"port": 8000}, "periodSeconds": 1, "initialDelaySeconds": 1},
                readinessProbe={
                    "httpGet": {
                        "port": 8000,
                        "path": "/index.html",
                        "httpHeaders": [{"name": "X-From", "value": "probe"}],
                    },
                    "periodSeconds": 1,
                    "successThreshold": 2,
                },
            )
        ),
        lambda p: any(c["type"] == "Ready" and c["status"] == "True" for c in p["status"].get("conditions", [])),
    ),
    (
        "terminationMessagePath",
        pod(sh("echo bye > /tmp/message", **MESSAGE)),
        lambda p: state(p).get("terminated", {}).get("message") == "bye\n",
    ),
    (
        "FallbackToLogsOnError",
        pod(sh("echo why; exit 3", terminationMessagePolicy="FallbackToLogsOnError")),
        lambda p: state(p).get("terminated", {}).get("message", "").strip() == "why",
    ),
    (
        "activeDeadlineSeconds",
        pod(sh("sleep 1000"), activeDeadlineSeconds=1),
        lambda p: reason(p) == "DeadlineExceeded" and p["status"]["phase"] == "Failed",
    ),
    (
        "restartPolicyRules",
        pod(sh("exit 42", restartPolicy="Never", restartPolicyRules=ON_42)),
        lambda p: p["status"].get("containerStatuses", [{}])[0].get("restartCount", 0) > 0,
    ),
    (
        "a container's own restartPolicy",
        pod(sh("exit 1", restartPolicy="Never"), restartPolicy="Always"),
        lambda p: p["status"]["phase"] == "Failed",
    ),
    (
        "a subPathExpr that leads out",
        pod(
            sh(
                "true",
                env=[{"name": "P", "value": "/tmp"}],
                volumeMounts=[{"name": "v", "mountPath": "/v", "subPathExpr": "$(P)"}],
            ),
            volumes=[{"name": "v", "emptyDir": {}}],
        ),
        lambda p: state(p).get("waiting", {}).get("reason") == "CreateContainerConfigError",
    ),
    (
        "a subPath through a link that leads out",
        pod(
            sh("true", volumeMounts=[{"name": "v", "mountPath": "/v", "subPath": "out/etc"}]),
            volumes=[{"name": "v", "emptyDir": {}}],
            initContainers=[sh("ln -s / /v/out", "link", volumeMounts=[{"name": "v", "mountPath": "/v"}])],
        ),
        lambda p: "escapes the volume" in state(p).get("waiting", {}).get("message", ""),
    ),
    (
        "runAsNonRoot with a root image",
        pod(sh("true"), securityContext={"runAsNonRoot": True}),
        lambda p: state(p).get("waiting", {}).get("reason") == "CreateContainerConfigError",
    ),
    (
        "an unsafe sysctl",
        pod(sh("true"), securityContext={"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}),
        lambda p: reason(p) == "SysctlForbidden",
    ),
    ("another system's pod", pod(sh("true"), os={"name": "windows"}), lambda p: reason(p) == "PodOSNotSupported"),
    (
        "an image volume without its image",
        volume_pod("true", {"image": {"reference": "nobody.invalid/x:1", "pullPolicy": "Never"}}, {"mountPath": "/v"}),
        lambda p: state(p).get("waiting", {}).get("reason") == "ErrImageNeverPull",
    ),
]

# Used if the kernel has AppArmor.
PROFILE = """profile skiff-test flags=(attach_disconnected, mediate_deleted) { file, network, capability, signal, deny /www/** r, }"""
APPARMOR = shutil.which("apparmor_parser") and "Y" in harness.text_of("/sys/module/apparmor/parameters/enabled")
if APPARMOR:
    SHOW = "cat /proc/self/attr/current; cat /www/index.html 2>&1; true"
    SEEN_INSIDE += [
        ("appArmorProfile, when nobody says which", pod(sh(SHOW)), r"skiff-default \(enforce\)\nbusybox says hello"),
        (
            "appArmorProfile Unconfined",
            pod(sh(SHOW, securityContext={"appArmorProfile": {"type": "Unconfined"}})),
            r"unconfined\nbusybox says hello",
        ),
        (
            "appArmorProfile Localhost",
            pod(sh(SHOW), securityContext={"appArmorProfile": {"type": "Localhost", "localhostProfile": "skiff-test"}}),
            r"skiff-test \(enforce\)\n.*Permission denied",
        ),
    ]
else:
    harness.skip_case("needs AppArmor")


if not harness.USER_NAMESPACES:
    harness.skip_case("hostUsers needs Linux 6.3")
    SEEN_INSIDE = [row for row in SEEN_INSIDE if row[1].get("hostUsers", True)]

ONLY = sys.argv[1:]
if ONLY:
    SEEN_INSIDE = [row for row in SEEN_INSIDE if any(word in row[0] for word in ONLY)]
    SEEN_IN_STATUS = [row for row in SEEN_IN_STATUS if any(word in row[0] for word in ONLY)]


# A fake systemctl that reports a system shutdown on demand.
SYSTEMCTL = """#!/bin/sh
test -e "$0.down" && echo stopping || echo running
"""

# A fake mount.nfs, because there is no NFS server here.
MOUNT_NFS = """#!/bin/sh
test "$1" = files.test:/export || { echo "mount.nfs: access denied by server while mounting $1" >&2; exit 32; }
echo "$*" >> "$0.log"
exec mount --bind "$(dirname "$0")/export" "$2"
"""


def start_server():
    if APPARMOR:
        subprocess.run(["apparmor_parser", "-Kr"], input=PROFILE, text=True, check=True)
    helpers = cluster.data / "bin"
    (helpers / "export").mkdir(parents=True)
    (helpers / "export" / "word").write_text("kept\n")
    for name, text in (("mount.nfs", MOUNT_NFS), ("systemctl", SYSTEMCTL)):
        (helpers / name).write_text(text)
        (helpers / name).chmod(0o755)
    os.environ["PATH"] = f"{helpers}:{os.environ['PATH']}"
    (cluster.data / "kubelet.yaml").write_text("{kind: KubeletConfiguration, shutdownGracePeriod: 10s}")
    cluster.flags += ["--kubelet-config", str(cluster.data / "kubelet.yaml")]
    (cluster.data / "preload").mkdir()
    archive = str(cluster.data / "preload" / "busybox.tar")
    accounts = {"etc/passwd": b"ann:x:1000:1000::/:/bin/sh\n", "etc/group": b"extra:x:5000:ann\n"}
    harness.docker_archive(archive, IMAGE, ["sh"], layers=[harness.busybox_rootfs(), harness.layer_of(**accounts)])
    cluster.start(90)  # an emulated machine takes its time
    wait_for(
        "a ready node", lambda: " Ready " in cluster.kubectl("get", "nodes", "-l", "disk=fast", "--no-headers").stdout
    )
    cluster.kubectl("create", "configmap", "settings", "--from-literal=data-1=one")
    cluster.kubectl("create", "secret", "generic", "hidden", "--from-literal=key=secret")
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps(
            {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "skiff"}, "handler": "skiff"}
        ),
    )
    wait_for(
        "the service account", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0
    )


def apply(rows, prefix):
    items = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"{prefix}-{i}", "labels": {"suite": "fields"}},
            "spec": row[1],
        }
        for i, row in enumerate(rows)
    ]
    if items:
        cluster.kubectl("create", "-f", "-", stdin="\n---\n".join(json.dumps(i) for i in items))


def every_field_takes_effect():
    apply(SEEN_INSIDE, "row")
    apply(SEEN_IN_STATUS, "status")
    bad = []
    for i, (what, _, pattern) in enumerate(SEEN_INSIDE):

        def over(name=f"row-{i}"):
            p = cluster.get_pod(name)
            return "terminated" in state(p) and p

        try:
            wait_for(what, over, 30, 0.2)
            log = cluster.kubectl("logs", f"row-{i}", "-c", "main").stdout.strip()
            if not re.fullmatch(pattern, log):
                bad.append(f"{what}: saw {log!r}")
        except harness.Failure as problem:
            shown = cluster.get_pod(f"row-{i}")["status"]
            bad.append(f"{problem}: {json.dumps(shown)[:600]}")
    for i, (what, _, holds) in enumerate(SEEN_IN_STATUS):
        try:
            wait_for(what, lambda n=f"status-{i}", h=holds: h(cluster.get_pod(n)), 30, 0.2)
        except harness.Failure as problem:
            bad.append(f"{problem}: {json.dumps(cluster.json('get', 'pod', f'status-{i}')['status'])[:600]}")
    assert not bad, "\n     ".join([f"{len(bad)} rows differ"] + bad)
    print(f"     {len(SEEN_INSIDE) + len(SEEN_IN_STATUS)} fields")


def run_pod(name, spec):
    document = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    cluster.kubectl("create", "-f", "-", stdin=json.dumps(document))
    wait_for(name, lambda: "running" in state(cluster.get_pod(name)), 30, 0.2)


def patch(name, subresource, spec):
    cluster.kubectl(
        "patch", "pod", name, "--subresource", subresource, "--type=strategic", "-p", json.dumps({"spec": spec})
    )


def an_ephemeral_container_joins():
    """It sees the processes of the container that it looks into."""
    run_pod("target", pod(sh("exec sleep 1000")))
    patch(
        "target",
        "ephemeralcontainers",
        {"ephemeralContainers": [sh("cat /proc/1/cmdline; echo; sleep 1000", "look", targetContainerName="main")]},
    )
    wait_for(
        "the ephemeral container",
        lambda: "sleep" in cluster.kubectl("logs", "target", "-c", "look", ok=False).stdout,
        pause=0.2,
    )
    assert cluster.get_pod("target")["metadata"]["generation"] == 2, "generation"
    wait_for(
        "its status", lambda: "running" in cluster.get_pod("target")["status"]["ephemeralContainerStatuses"][0]["state"]
    )


def a_running_pod_is_resized():
    watch = f"while true; do {CGROUP}; sleep 0.2; done"
    run_pod("grows", pod(sh(watch, resources={"limits": {"memory": "32Mi"}})))
    more = {"limits": {"memory": "48Mi"}, "requests": {"memory": "48Mi"}}
    patch("grows", "resize", {"containers": [{"name": "main", "resources": more}]})
    wait_for("the new limit inside", lambda: "50331648" in cluster.kubectl("logs", "grows").stdout, pause=0.2)

    def shown():
        status = cluster.get_pod("grows")["status"]
        types = [c["type"] for c in status["conditions"]]
        one = status["containerStatuses"][0]
        return one["resources"] == more and one["restartCount"] == 0 and "PodResizeInProgress" not in types

    wait_for("the new limit in the status", shown, pause=0.2)
    refused = cluster.kubectl(
        "patch",
        "pod",
        "grows",
        "--subresource",
        "resize",
        "-p",
        json.dumps({"spec": {"containers": [{"name": "main", "resources": {"limits": None, "requests": None}}]}}),
        ok=False,
    )
    assert "cannot be removed" in refused.stderr
    limits = {
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": {"name": "small"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "64Mi"}}]},
    }
    cluster.kubectl("create", "-f", "-", stdin=json.dumps(limits))
    refused = cluster.kubectl(
        "patch",
        "pod",
        "grows",
        "--subresource",
        "resize",
        "-p",
        json.dumps({"spec": {"containers": [{"name": "main", "resources": {"limits": {"memory": "1Gi"}}}]}}),
        ok=False,
    )
    cluster.kubectl("delete", "limitrange", "small")
    assert "maximum memory usage per Container" in refused.stderr

    restart = [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]
    run_pod(
        "shrinks",
        pod(
            sh("sleep 1000", resources={"requests": {"cpu": "10m"}, "limits": {"cpu": "500m"}}, resizePolicy=restart),
            restartPolicy="Always",
        ),
    )
    patch("shrinks", "resize", {"containers": [{"name": "main", "resources": {"limits": {"cpu": "200m"}}}]})
    wait_for("less CPU time", lambda: "ResizeCompleted" in cluster.kubectl("events", "--for=pod/shrinks").stdout)

    run_pod("deferred", pod(sh("exec sleep 1000", resources=more)))
    whole_node = cluster.json("get", "nodes")["items"][0]["status"]["allocatable"]["cpu"]
    patch("deferred", "resize", {"resources": {"requests": {"cpu": whole_node}}})
    wait_for("a deferred resize", lambda: "Deferred" in str(cluster.get_pod("deferred")["status"]), 30, 0.2)
    status = cluster.get_pod("deferred")["status"]
    assert status.get("allocatedResources") == more["requests"] and "resources" not in status, str(status)
    cluster.kubectl("delete", "pod", "deferred", "--now")


def pod_level_resources_are_resized():
    """The containers' 40 MiB do not fit in 32 MiB, although each container's 20 MiB would."""

    def fill(name):
        return sh(
            f"dd if=/dev/zero of=/dev/shm/{name} bs=1M count=20; {SHARES}; echo full; exec sleep 1000",
            name,
            resources={"requests": {"memory": "1Mi"}, "limits": {"memory": "30Mi"}},
        )

    def resize(memory):
        patch("shared", "resize", {"resources": {"limits": {"memory": memory}}})

    def status():
        return cluster.get_pod("shared")["status"]

    def limit_is(memory, size):
        wait_for(f"{memory} in the status", lambda: status()["resources"]["limits"]["memory"] == memory, 30, 0.2)
        groups = subprocess.run("cat /proc/[0-9]*/cgroup", shell=True, capture_output=True, text=True).stdout
        path = re.search(f":(/.*/pod{uid})/", "\n".join(re.findall(".*:memory:.*", groups)) or groups)[1]
        found = harness.text_of(f"/run/skiff/cgroup/memory{path}/memory.limit_in_bytes") or harness.text_of(
            f"/run/skiff/cgroup/unified{path}/memory.max"
        )
        assert found == f"{size << 20}\n", f"the pod's cgroup has {found!r} instead of {memory}"

    run_pod(
        "shared",
        pod(
            fill("main"),
            fill("other"),
            resources={"requests": {"memory": "8Mi"}, "limits": {"cpu": "500m", "memory": "128Mi"}},
        ),
    )
    uid = cluster.get_pod("shared")["metadata"]["uid"]
    wait_for(
        "the files",
        lambda: cluster.kubectl("logs", "shared", "--all-containers", ok=False).stdout.count("full") == 2,
        30,
        0.2,
    )
    assert re.search(r"^(512|59)$", cluster.kubectl("logs", "shared", "-c", "main").stdout, re.M), "the CPU weight is not that of the pod's limit"
    resize("32Mi")
    wait_for(
        "the refusal", lambda: "pod memory limit (33554432) below current usage" in str(status()["conditions"]), 30, 0.2
    )
    limit_is("128Mi", 128)
    resize("96Mi")
    limit_is("96Mi", 96)
    cluster.stop()
    cluster.start()
    resize("128Mi")
    limit_is("128Mi", 128)
    assert all("running" in container["state"] for container in status()["containerStatuses"]), str(status())
    cluster.kubectl("delete", "pod", "shared", "--now")


def readiness_follows_redirects_to_the_end():
    """/ready leads to /ready/, which is no page any more when the pod drains."""
    serve = (
        "mkdir /www/ready; touch /www/ready/index.html; trap 'rm /www/ready/index.html' TERM; "
        "busybox httpd -p 8000 -h /www; while true; do sleep 0.1; done"
    )
    probe = {"httpGet": {"port": 8000, "path": "/ready"}, "periodSeconds": 1, "failureThreshold": 1}
    run_pod("drains", pod(sh(serve, readinessProbe=probe), terminationGracePeriodSeconds=600))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/drains")
    cluster.kubectl("delete", "pod", "drains", "--wait=false")
    cluster.kubectl("wait", "--for=condition=Ready=false", "pod/drains")
    cluster.kubectl("delete", "pod", "drains", "--now")


def prestop_runs_before_the_end():
    mounts = [{"name": "host", "mountPath": "/out"}]
    directory = cluster.data / "prestop"
    directory.mkdir()
    hook = {"preStop": {"exec": {"command": ["sh", "-c", "echo hook > /out/hook"]}}}
    run_pod(
        "ends",
        pod(
            sh("trap 'exit 0' TERM; sleep 1000 & wait", lifecycle=hook, volumeMounts=mounts),
            volumes=[{"name": "host", "hostPath": {"path": str(directory)}}],
            terminationGracePeriodSeconds=30,
        ),
    )
    cluster.kubectl("delete", "pod", "ends")
    assert (directory / "hook").read_text() == "hook\n", "the hook did not run"


def a_claim_is_for_one_pod_alone():
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps(
            {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": {"name": "alone"},
                "spec": {"accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "1Gi"}}},
            }
        ),
    )
    claim = volume_pod("sleep 1000", {"persistentVolumeClaim": {"claimName": "alone"}}, {"mountPath": "/v"})
    run_pod("has-it", claim)
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "wants-it"}, "spec": claim}),
    )
    wait_for("why it waits", lambda: "ReadWriteOncePod" in cluster.kubectl("describe", "pod", "wants-it").stdout)
    cluster.kubectl("delete", "pod", "has-it")
    wait_for("its turn", lambda: "running" in state(cluster.get_pod("wants-it")), 30, 0.2)


def local_claim(name, local, mode="Filesystem", **volume):
    """Creates a `local` volume and its claim, and returns a source that uses the claim read-only."""
    common = {"storageClassName": name, "accessModes": ["ReadWriteOnce"], "volumeMode": mode}
    here = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]}}
    for kind, spec in (
        ("PersistentVolume", {"capacity": {"storage": "16Mi"}, "local": local, "nodeAffinity": here, **volume}),
        ("PersistentVolumeClaim", {"resources": {"requests": {"storage": "1Mi"}}}),
    ):
        cluster.apply({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": {**common, **spec}})
    return {"persistentVolumeClaim": {"claimName": name, "readOnly": True}}


def run_until(text, spec):
    """Runs a pod until its log or its Events have the text."""
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "reader"}, "spec": spec})
    wait_for(text, lambda: any(text in cluster.kubectl(v, "pod/reader", ok=False).stdout for v in ("logs", "describe")))
    cluster.kubectl("delete", "pod", "reader")


def a_read_only_claim_is_not_changed():
    directory = cluster.data / "read-only"
    directory.mkdir()
    before = directory.stat().st_ctime_ns
    claim = local_claim("plain", {"path": str(directory)})
    mount = {"mountPath": "/v", "subPath": "new"}
    run_until("read-only volume", volume_pod("true", claim, mount, securityContext={"fsGroup": 8}))
    assert directory.stat().st_ctime_ns == before, "the directory changed"
    claim = local_claim("options", {"path": str(directory)}, mountOptions=["noexec"])
    run_until("noexec", volume_pod("grep ' /v ' /proc/mounts", claim, {"mountPath": "/v"}))


def a_disk_is_formatted_once():
    file = cluster.data / "disk"
    file.write_bytes(bytes(16 << 20))
    done = subprocess.run(["losetup", "--find", "--show", str(file)], capture_output=True, text=True)
    if done.returncode != 0:
        harness.skip_case("needs loop devices")
        return
    device = done.stdout.strip()
    try:
        claim = local_claim("disk", {"path": device, "fsType": ""})
        run_until("unformatted", volume_pod("true", claim, {"mountPath": "/v"}))
        for lines in ("x\n", "x\nx\n"):
            run_pod(
                "on-disk",
                volume_pod(
                    "echo x >> /v/f; cat /v/f; sleep 1000",
                    {"persistentVolumeClaim": {"claimName": "disk"}},
                    {"mountPath": "/v"},
                    securityContext={"runAsUser": 7, "fsGroup": 8},
                ),
            )
            wait_for("its file", lambda: cluster.kubectl("logs", "on-disk").stdout == lines)
            cluster.kubectl("delete", "pod", "on-disk")
        before = file.read_bytes()
        run_until("x\nx\n", volume_pod("cat /v/f", claim, {"mountPath": "/v"}))
        raw = {"name": "v", **local_claim("raw", {"path": device}, "Block")}
        devices = [{"name": "v", "devicePath": "/dev/v"}]
        run_until("create /dev/v", pod(sh("true </dev/v && echo x >/dev/v", volumeDevices=devices), volumes=[raw]))
        assert file.read_bytes() == before, "a read-only claim was written"
        assert device + " " not in harness.text_of("/proc/mounts"), "it is still mounted"
    finally:
        subprocess.run(["losetup", "--detach", device])


def huge_pages_are_a_volume():
    if cluster.json("get", "nodes")["items"][0]["status"]["allocatable"].get("hugepages-2Mi", "0") == "0":
        harness.skip_case("needs huge pages (sysctl vm.nr_hugepages=8)")
        return
    spec = volume_pod(
        "grep ' /v ' /proc/mounts; sleep 1000", {"emptyDir": {"medium": "HugePages"}}, {"mountPath": "/v"}
    )
    spec["containers"][0]["resources"] = {"limits": {"hugepages-2Mi": "2Mi", "memory": "64Mi"}}
    spec["containers"].insert(0, {**spec["containers"][0], "name": "less"})
    run_pod("huge", spec)
    wait_for(
        "its mount", lambda: re.search("hugetlbfs.*pagesize=2M,size=4194304", cluster.kubectl("logs", "huge").stdout)
    )

    def takes(size):
        return (
            cluster.kubectl(
                "exec", "huge", "-c", "less", "--", "busybox", "fallocate", "-l", size, "/v/f", ok=False
            ).returncode
            == 0
        )

    assert takes("2097152") and not takes("4194304"), "a container's limit of one page does not hold"


def static_pods_run():
    node = cluster.json("get", "nodes")["items"][0]
    assert node["spec"]["taints"] == [{"key": "old", "value": "yes", "effect": "PreferNoSchedule"}], f"{node['spec']}"
    file = cluster.data / "static-pods" / "own.yaml"
    file.write_text(
        json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "own"}, "spec": pod(sh("sleep 1000"))})
    )
    name = "own-" + node["metadata"]["name"]
    wait_for(
        name,
        lambda: cluster.kubectl("get", "pod", name, "-o", "jsonpath={.status.phase}", ok=False).stdout == "Running",
    )
    file.unlink()
    wait_for("its end", lambda: cluster.kubectl("get", "pod", name, ok=False).returncode != 0)


def the_node_reports_resource_usage():
    path = f"/api/v1/nodes/{cluster.json('get', 'nodes')['items'][0]['metadata']['name']}/proxy"
    pods = json.loads(cluster.kubectl("get", "--raw", path + "/stats/summary").stdout)["pods"]
    grows = next(p for p in pods if p["podRef"]["name"] == "grows")
    assert grows["memory"]["workingSetBytes"] > 0 and grows["containers"][0]["name"] == "main", f"{grows}"
    for page, name in (
        ("resource", "container_cpu_usage_seconds_total"),
        ("cadvisor", "container_memory_working_set_bytes"),
    ):
        lines = cluster.kubectl("get", "--raw", f"{path}/metrics/{page}").stdout.splitlines()
        assert [line for line in lines if line.startswith(name + "{") and 'pod="grows"' in line], f"{name} of {page}"


def the_machine_is_shut_down():
    """Pods are terminated gracefully, and their statuses give the reason."""
    run_pod(
        "graceful",
        pod(
            sh("trap 'echo bye; exit 0' TERM; echo > /tmp/ready; while true; do sleep 0.1; done"),
            terminationGracePeriodSeconds=5,
        ),
    )
    cluster.kubectl("exec", "graceful", "--", "sh", "-c", "until test -e /tmp/ready; do sleep 0.1; done")
    (cluster.data / "bin" / "systemctl.down").touch()
    cluster.stop()
    assert not cluster.shims() or not harness.children_of(cluster.shims()[0]), "a pod still runs"
    (cluster.data / "bin" / "systemctl.down").unlink()
    cluster.start()
    status = cluster.get_pod("graceful")["status"]
    assert status.get("reason") == "Terminated" and "node shutdown" in status["message"], f"{status}"
    # The API is ready a moment before the node is.
    wait_for("its last log line", lambda: cluster.kubectl("logs", "graceful", ok=False).stdout == "bye\n")


def network_volumes():
    def share(path, **more):
        return {"nfs": {"server": "files.test", "path": path, **more}}

    reads = "cat /v/word && echo more > /v/word; cat /v/word; sleep 1000"
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin="\n---\n".join(
            json.dumps(d)
            for d in [
                {
                    "apiVersion": "v1",
                    "kind": "PersistentVolume",
                    "metadata": {"name": "files"},
                    "spec": {
                        "capacity": {"storage": "1Gi"},
                        "accessModes": ["ReadWriteMany"],
                        "storageClassName": "",
                        "mountOptions": ["hard", "nfsvers=4.1"],
                        **share("/export"),
                    },
                },
                {
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "metadata": {"name": "files"},
                    "spec": {
                        "accessModes": ["ReadWriteMany"],
                        "storageClassName": "",
                        "resources": {"requests": {"storage": "1Gi"}},
                    },
                },
            ]
        ),
    )
    run_pod("shares", volume_pod(reads, share("/export", readOnly=True), {"mountPath": "/v"}))
    run_pod("claims", volume_pod(reads, {"persistentVolumeClaim": {"claimName": "files"}}, {"mountPath": "/v"}))
    wait_for("what one wrote and the other reads", lambda: cluster.kubectl("logs", "claims").stdout.endswith("more\n"))
    calls = (cluster.data / "bin" / "mount.nfs.log").read_text().splitlines()
    assert [line.rpartition(" -o ")[2] for line in calls] == ["ro", "hard,nfsvers=4.1"], f"{calls}"
    cluster.kubectl("delete", "pod", "shares", "claims")
    assert not [line for line in open("/proc/mounts") if "/volumes/kubernetes.io~nfs/" in line], "a share is still mounted"
    assert (cluster.data / "bin" / "export" / "word").exists(), "the share's files were removed"

    refused = {
        "denied": (share("/other"), "access denied by server while mounting files.test:/other"),
        "blocks": (
            {"iscsi": {"targetPortal": "192.0.2.1", "iqn": "iqn.2001-04.com.example:x", "lun": 0}},
            "volumes of the type iscsi have no built-in support; install a CSI driver",
        ),
    }
    for name, (volume, why) in refused.items():
        document = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name},
            "spec": volume_pod("true", volume, {"mountPath": "/v"}),
        }
        cluster.kubectl("create", "-f", "-", stdin=json.dumps(document))
        wait_for(
            why,
            lambda: why in cluster.kubectl("get", "events", "--field-selector", f"involvedObject.name={name}").stdout,
        )


STEPS = [
    start_server,
    every_field_takes_effect,
    network_volumes,
    an_ephemeral_container_joins,
    a_running_pod_is_resized,
    pod_level_resources_are_resized,
    readiness_follows_redirects_to_the_end,
    prestop_runs_before_the_end,
    a_claim_is_for_one_pod_alone,
    static_pods_run,
    the_node_reports_resource_usage,
    a_read_only_claim_is_not_changed,
    a_disk_is_formatted_once,
    huge_pages_are_a_volume,
    the_machine_is_shut_down,
]
sys.exit(harness.run_steps("pod_fields", STEPS, cluster))
