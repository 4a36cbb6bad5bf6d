"""./dev vm rootless: `skiff up` as an ordinary user with a systemd session and cgroups v2."""
import json

import sandbox
import vm_systemd
from common import SKIFF
from manifests import busybox_pod

AS_USER = "setpriv --reuid 60000 --regid 60000 --clear-groups env -i PATH=/usr/bin HOME=/var/lib/skiff/dev SKIFF_CLUSTERS=/var/lib/skiff/dev/clusters /usr/local/bin/skiff"
machine = None


def create(pod):
    machine.run(f"{AS_USER} kubectl create -f - <<'END'\n{json.dumps(pod)}\nEND")


def limited_pod(name, script):
    return busybox_pod(
        name,
        script,
        restartPolicy="Never",
        container={"image": "local/box:1", "resources": {"limits": {"cpu": "200m", "memory": "32Mi"}}},
    )


def a_cluster_starts_in_a_delegated_scope():
    machine.boot()
    machine.run(
        f"""echo dev:x:60000:60000::/var/lib/skiff/dev:/bin/sh >> /etc/passwd; echo dev:x:60000: >> /etc/group
        echo 'dev:*:1::::::' >> /etc/shadow; echo dev:200000:65536 | tee /etc/subuid > /etc/subgid; rm -f /run/nologin
        install -d -o dev /var/lib/skiff/dev; install {SKIFF} /usr/local/bin/skiff; install -m 644 {machine.home}/box.tar /var/lib/skiff/dev
        systemctl unmask systemd-logind; systemctl start systemd-logind; loginctl enable-linger dev"""
    )
    machine.until("test -S /run/user/60000/bus")
    output = machine.run(f"cd /; {AS_USER} up")
    assert "Rootless mode" not in output, output
    machine.run(f"{AS_USER} check | grep 'ok *cgroups'; {AS_USER} image import /var/lib/skiff/dev/box.tar")


def limits_are_enforced_and_usage_is_reported():
    create(limited_pod("idle", "sleep 9999"))
    create(limited_pod("large", "tail /dev/zero"))
    machine.until(f"{AS_USER} kubectl get pod large | grep OOMKilled")
    machine.until(f"{AS_USER} kubectl exec idle -- cat /sys/fs/cgroup/cpu.max | grep '^20000 100000'")
    machine.until(f"{AS_USER} kubectl top pod idle | grep Mi")


def pods_stop_gracefully_at_logout():
    trace = "/var/lib/skiff/dev/trace"
    machine.run(f"{AS_USER} kubectl create -f - <<'END'\n{vm_systemd.POD.replace('skiff/test', 'skiff/dev')}\nEND")
    machine.until(f"grep start {trace}")
    assert machine.run(f"systemctl stop user@60000; cat {trace}").split() == ["start", "preStop", "term"]
    machine.run(f"systemctl start user@60000; {AS_USER} start")


def no_cgroup_is_left():
    machine.run(f"{AS_USER} down")
    machine.until("test -z \"$(find /sys/fs/cgroup/user.slice -name 'run-*.scope')\"")


def main():
    global machine
    machine = vm_systemd.Machine()
    sandbox.run_steps(
        a_cluster_starts_in_a_delegated_scope,
        limits_are_enforced_and_usage_is_reported,
        pods_stop_gracefully_at_logout,
        no_cgroup_is_left,
    )
