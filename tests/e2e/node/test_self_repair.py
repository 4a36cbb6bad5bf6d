"""A server repairs what it can derive, starts on a full disk, stops its pods when the host shuts down,
and refuses to start without its database or CA."""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess

import harness
from harness import Cluster, check, text_of, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster(flags=["--snapshot-schedule", "24h"])
HOME = cluster.data  # the log and the test's files stay outside the small disk
cluster.data = HOME / "disk"
cluster.kubeconfig, cluster.state = cluster.data / "kubeconfig", harness.state_dir(cluster.data)
PKI = cluster.data / "pki"


def run_pod(name, script, **container):
    container = {
        "name": "main",
        "image": "local/box:1",
        "command": ["sh", "-c", script],
        **container,
        "volumeMounts": [{"name": "host", "mountPath": "/host"}, {"name": "scratch", "mountPath": "/scratch"}],
    }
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
                    "containers": [container],
                    "volumes": [{"name": "host", "hostPath": {"path": str(HOME)}}, {"name": "scratch", "emptyDir": {}}],
                },
            }
        ),
    )
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")


def refusal():
    done = subprocess.run(
        [cluster.skiff, "server", "--data-dir", str(cluster.data)], capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 1, done.stderr
    return done.stderr


def start():
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # in the test's mount namespace
    cluster.data.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", cluster.data], check=True)
    (HOME / "systemctl").write_text('#!/bin/sh\ntest -e "$0.down" && echo stopping || echo running\n')
    (HOME / "systemctl").chmod(0o755)
    os.environ["PATH"] = f"{HOME}:{os.environ['PATH']}"
    cluster.flags += ["--node-name", "first-name"]
    cluster.start()
    del cluster.flags[-2:]
    harness.docker_archive(HOME / "box.tar", "local/box:1", ["sh"])
    cluster.image("import", str(HOME / "box.tar"))
    cluster.kubectl("create", "configmap", "kept")
    wait_for("the default ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)


def derived_files_are_reissued_and_the_name_is_kept():
    cluster.stop()
    ca = text_of(PKI / "ca.crt")
    for name in ("server.crt", "admin.key", "front-proxy-ca.crt"):
        (PKI / name).write_text("")
    for path in (PKI / "kubelet.crt", PKI / "peer.key", cluster.kubeconfig):
        path.write_bytes(os.urandom(300))
    cluster.start()
    assert text_of(PKI / "ca.crt") == ca, "the CA changed"
    wait_for(
        "the kubelet",
        lambda: cluster.kubectl("get", "--raw", "/api/v1/nodes/first-name/proxy/healthz", ok=False).stdout == "ok",
    )
    assert cluster.kubectl("get", "nodes", "-o", "name").stdout == "node/first-name\n", "a second Node"
    # A clock in 1970 accepts the chain.
    verified = subprocess.run(
        ["openssl", "verify", "-attime", "60", "-CAfile", PKI / "ca.crt", PKI / "server.crt", PKI / "admin.crt"],
        capture_output=True,
        text=True,
    )
    assert verified.returncode == 0, verified.stdout + verified.stderr


def a_shutdown_stops_pods_and_they_resume(marker=HOME / "systemctl.down"):
    (HOME / "trace").unlink(missing_ok=True)
    run_pod(
        "bare",
        "trap 'echo term >> /host/trace; exit 0' TERM; echo start >> /host/trace; while true; do sleep 0.1; done",
        lifecycle={"preStop": {"exec": {"command": ["sh", "-c", "echo preStop >> /host/trace"]}}},
    )
    wait_for("the signal handler", lambda: text_of(HOME / "trace"))
    marker.write_text("shutdown")
    cluster.stop(60)
    marker.unlink()
    assert text_of(HOME / "trace") == "start\npreStop\nterm\n"
    for shim in cluster.shims():
        os.kill(shim, signal.SIGTERM)
    wait_for("the shims to exit", lambda: not cluster.shims())
    harness.remove_files(cluster.state, cluster.state)
    cluster.start()
    wait_for("the pod to resume", lambda: text_of(HOME / "trace").count("start") == 2)
    cluster.kubectl("delete", "pod", "bare", "--timeout=60s")


def an_openrc_shutdown_does_the_same():
    os.mkdir("/run/openrc")
    a_shutdown_stops_pods_and_they_resume(pathlib.Path("/run/openrc/softlevel"))


def rotated_logs_are_removed_from_a_full_disk():
    logs = cluster.data / "var-log-pods/default_old_1/main"
    logs.mkdir(parents=True)
    (logs / "0.log").write_text("current")
    cluster.stop()
    (cluster.data / "kubelet/pod-logs/default_old_1").symlink_to(logs.parent)
    fill(logs / "0.log.20200101-000000")
    cluster.start(60)
    assert "removed rotated container logs" in text_of(cluster.log_file), "the logs were not found"


def fill(path):
    with contextlib.suppress(OSError), open(path, "wb", buffering=0) as file:
        while True:
            file.write(bytes(4096))


def a_full_disk_is_freed(reserve=True):
    run_pod("hog", "exec sleep 1000")
    cluster.stop()
    volume = next(cluster.data.glob("kubelet/pods/*/volumes/kubernetes.io~empty-dir/scratch"))
    if not reserve:
        shutil.rmtree(cluster.data / "reserve")
    fill(volume / "zeros")
    cluster.start(60)
    wait_for("the eviction", lambda: cluster.json("get", "pod", "hog")["status"].get("reason") == "Evicted", 90)
    wait_for("free space", lambda: shutil.disk_usage(cluster.data).free > 64 << 20)
    cluster.kubectl("delete", "pod", "hog", "--timeout=60s")


def a_full_disk_without_a_reserve_is_freed():
    cluster.stop()  # clears the DiskPressure condition
    cluster.start()
    a_full_disk_is_freed(reserve=False)


def lost_state_stops_the_server():
    snapshot = str(cluster.data / "snapshots" / "skiff-20990101T000000Z-r1.snapshot")
    cluster.skiff_command("snapshot", "save", snapshot, "--data-dir", str(cluster.data))
    cluster.stop()
    for name in ("pki/ca.crt", "pki/ca.key", "pki/service-account.key", "state.db"):
        path = cluster.data / name
        good = path.read_bytes()
        for damage in (lambda: path.write_bytes(b""), lambda: path.write_bytes(b"x" * 5000), path.unlink):
            damage()
            message = refusal()
            assert name in message and snapshot in message, message
        path.write_bytes(good)
    (cluster.data / "state.db").write_bytes(b"")
    cluster.skiff_command("snapshot", "restore", snapshot, "--data-dir", str(cluster.data))
    cluster.start()
    cluster.kubectl("get", "configmap", "kept")


try:
    code = harness.run_steps(
        "self-repair",
        [
            start,
            derived_files_are_reissued_and_the_name_is_kept,
            a_shutdown_stops_pods_and_they_resume,
            an_openrc_shutdown_does_the_same,
            rotated_logs_are_removed_from_a_full_disk,
            a_full_disk_is_freed,
            a_full_disk_without_a_reserve_is_freed,
            lost_state_stops_the_server,
        ],
        cluster,
    )
finally:
    shutil.rmtree(HOME, ignore_errors=True)
raise SystemExit(code)
