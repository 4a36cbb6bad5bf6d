"""A server repairs what it can derive, starts on a full disk, stops its pods when the host shuts down,
and refuses to start without its database or CA."""
import contextlib
import os
import pathlib
import shutil
import signal

import pytest

from clusters import wait_for_status
from common import text_of, wait_equal, wait_for
from manifests import manifest
from node_state import mount_tmpfs, reset_as_by_reboot
from nodes import Server
from pods import EMPTY_DIR, fake_systemctl, host_path, pod_with, start_pods, wait_evicted, wait_restarted
from x509 import openssl


@pytest.fixture(scope="module")
def server():
    server = Server("--snapshot-schedule", "24h")
    mount_tmpfs(server.data, "size=128m")
    fake_systemctl(server.files)
    server.start_node("--node-name", "first-name").api.create(manifest("ConfigMap", "kept"))
    return server


def fill(path):
    with contextlib.suppress(OSError), open(path, "wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))


def test_derived_files_are_reissued_and_the_name_is_kept(server):
    server.stop()
    pki = server.data / "pki"
    ca = text_of(pki / "ca.crt")
    for name in "server.crt", "admin.key", "front-proxy-ca.crt":
        (pki / name).write_text("")
    for path in pki / "kubelet.crt", pki / "peer.key", server.kubeconfig:
        path.write_bytes(os.urandom(300))
    server.begin()
    wait_for("a new kubeconfig", lambda: b"current-context" in server.kubeconfig.read_bytes())
    server.wait_until_ready()
    assert text_of(pki / "ca.crt") == ca
    wait_equal(lambda: server.api.request("GET", "/api/v1/nodes/first-name/proxy/healthz").text, "ok")
    assert server.api.names("node") == ["first-name"]
    # A clock in 1970 accepts the chain.
    openssl("verify", "-attime", "60", "-CAfile", pki / "ca.crt", pki / "server.crt", pki / "admin.crt")


@pytest.mark.parametrize(
    "init",
    ["systemd", pytest.param("slow", marks=pytest.mark.full), pytest.param("openrc", marks=pytest.mark.isolated)],
)
def test_shutdown_stops_pods_and_they_resume(server, api, tmp_path, init):
    script = "trap 'echo term >> /v/trace; exit 0' TERM; echo start >> /v/trace; sleep 1000 & wait"
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "echo preStop >> /v/trace"]}}}}
    start_pods(api, pod_with("bare", host_path(tmp_path), script, hook, terminationGracePeriodSeconds=30))
    wait_for("the signal handler", lambda: text_of(tmp_path / "trace"))
    marker = server.files / "systemctl.down" if init != "openrc" else pathlib.Path("/run/openrc/softlevel")
    marker.parent.mkdir(exist_ok=True)
    marker.write_text("slow" if init == "slow" else "shutdown")
    server.stop()
    marker.unlink()
    assert text_of(tmp_path / "trace") == "start\npreStop\nterm\n"
    for shim in server.shims():
        os.kill(shim, signal.SIGTERM)
    wait_equal(server.shims, [])
    reset_as_by_reboot(server.state)
    server.start()
    wait_equal(lambda: text_of(tmp_path / "trace").count("start"), 2)
    api.delete("pod", "bare")


def test_rotated_logs_are_removed_from_a_full_disk(server):
    logs = server.data / "var-log-pods/default_old_1/main"
    logs.mkdir(parents=True)
    (logs / "0.log").write_text("current")
    server.stop()
    (server.data / "kubelet/pod-logs").mkdir(exist_ok=True)
    (server.data / "kubelet/pod-logs/default_old_1").symlink_to(logs.parent)
    fill(logs / "0.log.20200101-000000")
    assert "removed rotated container logs" in server.start().log()


@pytest.mark.isolated
@pytest.mark.parametrize("reserve", ["kept", pytest.param("lost", marks=pytest.mark.full)])
def test_full_disk_is_freed(server, api, reserve):
    start_pods(api, pod_with("hog", EMPTY_DIR, terminationGracePeriodSeconds=30))
    server.stop()
    if reserve == "lost":
        shutil.rmtree(server.data / "reserve")
    fill(next(server.data.glob("kubelet/pods/*/volumes/kubernetes.io~empty-dir/v")) / "zeros")
    server.start()
    wait_evicted(api, "hog")
    wait_for("free space", lambda: shutil.disk_usage(server.data).free > 64 << 20)
    api.delete("pod", "hog")
    server.restart()  # clears the DiskPressure condition
    start_pods(api, pod_with("next", EMPTY_DIR))
    assert (server.data / "reserve").exists() and server.api.get("configmap", "kept")


@pytest.mark.full
@pytest.mark.isolated
def test_file_of_another_program_evicts_no_pod_from_the_only_node(server, api):
    start_pods(api, pod_with("small", EMPTY_DIR, "echo data > /v/file; exec sleep 1000"))
    # Even with the reserve, which a start releases, less than 5% is free.
    (server.data / "other").write_bytes(bytes(shutil.disk_usage(server.data).free - (2 << 20)))
    wait_for_status(server, "no pod is evicted")
    server.kill()
    reset_as_by_reboot(server.state)
    server.start()
    wait_restarted(api, "small")
    wait_for_status(server, "no pod is evicted")
    assert api.get("pod", "small")["status"]["phase"] == "Running"


def test_lost_state_stops_the_server_until_a_snapshot_is_restored(server):
    snapshot = server.data / "snapshots/skiff-20990101T000000Z-r1.snapshot"
    snapshot.parent.mkdir(exist_ok=True)
    server.skiff("snapshot", "save", snapshot)
    server.stop()
    shutil.rmtree(server.data / "pki/.copies")
    for name in "pki/ca.crt", "pki/ca.key", "pki/service-account.key", "state.db":
        path = server.data / name
        good = path.read_bytes()
        for damage in lambda: path.write_bytes(b""), lambda: path.write_bytes(b"x" * 5000), path.unlink:
            damage()
            done = server.skiff("server", ok=False)
            advice = str(snapshot) if name == "state.db" else "repair-a-key-by-hand"
            assert done.returncode == 1 and name in done.stderr and advice in done.stderr
            assert ("salvage" in done.stderr) == (name == "state.db")
        path.write_bytes(good)
    (server.data / "state.db").write_bytes(b"")
    server.skiff("snapshot", "restore", snapshot)
    server.start().api.get("configmap", "kept")
