"""docs/reference/deletion.md: a server deletes its own old files, and keeps look-alikes that others
put beside them. A volume whose data is gone is never replaced by an empty one."""
import pytest

from clusters import wait_for_status
from common import run, text_of, wait_for
from manifests import busybox_pod, manifest
from nodes import Server
from pods import claim_and_pod, claimed, host_path, local, pod_with, volume_and_claim, wait_exec
from s3_server import S3

UNTIL_TOLD = "until test -e /tmp/end; do sleep 0.1; done"
NO_RETENTION = "--deleted-volume-retention", "0"
AUDIT_POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{level: RequestResponse, resources: [{resources: [configmaps]}]}]
"""


def plant(directory, *names):
    paths = [directory / name for name in names]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("foreign")
    return paths


def check_kept(planted):
    assert [path for path in planted if text_of(path) != "foreign"] == []


def own_files(directory, pattern, planted):
    return sorted(set(directory.glob(pattern)) - set(planted))


@pytest.fixture(scope="module")
def server():
    server = Server()
    planted = plant(server.data / "storage", "pvc-unknown/row", ".released/notes/row")
    # Without a disk of the sandbox's own, others may fill it, and the node would give up deleted volumes.
    server.flags += server.kubelet_config(
        imageGCHighThresholdPercent=100, containerLogMaxSize="100Ki", containerLogMaxFiles=2
    )
    yield server.start_node(*NO_RETENTION)
    check_kept(planted)


def shell(api, pod, script):
    api.wait_ready(pod)
    return api.sh(pod, script).strip()


def create_volume(server, api, name, script="sleep 1000"):
    """A claim and a pod that has written to it. Returns the volume's directory."""
    api.create(*claim_and_pod(name, script))
    shell(api, name, f"echo {name} > /v/row")
    return server.data / "storage" / api.get("pvc", name)["spec"]["volumeName"]


def delete_volume(api, name, directory):
    if api.find("pod", name):
        api.delete("pod", name)
    api.delete("pvc", name)
    api.wait_gone("pv", directory.name)


def touch(api, kind, name, value="now"):
    """Instead of waiting for a periodic check."""
    api.patch(kind, name, {"metadata": {"labels": {"checked": value}}})


def directories_of(server, api, pod):
    """Those of its volumes and of its logs."""
    kubelet, uid = server.data / "kubelet", api.wait_ready(pod)["metadata"]["uid"]
    return kubelet / "pods" / uid, (kubelet / f"pod-logs/{api.namespace}_{pod}_{uid}").readlink()


@pytest.mark.isolated
def test_only_own_crash_reports_are_deleted():
    server = Server()
    planted = plant(server.data / "crashes", "crash-0-notes.txt")
    for day in range(10, 20):
        (server.data / f"crashes/crash-2001-01-{day}T000000.000000Z.txt").write_text("old")
    (server.data / "crashes/latest.txt").write_text("new")
    server.start().stop()
    assert not (server.data / "crashes/crash-2001-01-10T000000.000000Z.txt").exists()
    check_kept(planted)


@pytest.mark.isolated
def test_only_own_audit_logs_are_deleted(tmp_path):
    def backups():
        return own_files(tmp_path, "kube-*", planted)

    dated = "kube-2001-01-01T00-00-00.000.log", "kube-2001-01-01T00-00-00.000000Z.log"
    planted, seen = plant(tmp_path, "kube-proxy.log", "kube-vip.log", *dated), set()
    server = Server("--audit-log-path", tmp_path / "kube.log", "--audit-log-maxsize", "1", "--audit-log-maxbackup", "1")
    server.start("--audit-policy-file", server.write("policy", AUDIT_POLICY))
    for number in range(7):  # each is logged with about 500 kB
        server.api.create(manifest("ConfigMap", f"big-{number}", data={"a": "x" * 250_000}))
        wait_for("the entry", lambda: any(f"big-{number}" in text_of(path) for path in tmp_path.iterdir()))
        seen.update(backups())
    assert len(seen) >= 2, "the log was not rotated twice"
    wait_for("only the newest backup", lambda: len(left := backups()) == 1 and left[0] >= max(seen))
    server.stop()
    check_kept(planted)


@pytest.mark.isolated
def test_only_own_snapshots_are_deleted(tmp_path):
    planted = plant(tmp_path, "skiff-20010101T000000Z-r1.snapshot", ".aside-of-another-server")
    server = Server("--snapshot-dir", tmp_path, "--snapshot-schedule", "6h", "--snapshot-retention", "1")
    s3, passphrase = S3(server.files, 9443), server.write("passphrase", "correct horse battery staple\n")
    server.start("--snapshot-passphrase-file", passphrase, "--snapshot-s3", "s3://backups", *s3.flags)
    (first,) = wait_for("the first upload", lambda: list(s3.objects))
    # Such as those of a server that was restored from this one, and has the same name.
    copies = [f"skiff-{year}{first[len('skiff-2026'):]}" for year in (2001, 2002)]
    planted += plant(tmp_path, copies[0])
    s3.objects[copies[1]] = b"foreign"
    server.api.create(manifest("ConfigMap", "newer"))
    server.api.expect(200, "POST", "/skiff/v1/snapshots")
    (second,) = own_files(tmp_path, "*", planted)
    wait_for("the retention in the bucket", lambda: first not in s3.objects)
    server.stop()
    assert s3.objects.keys() == {second.name, copies[1]}
    check_kept(planted)


def test_only_own_container_logs_are_deleted(server, api):
    api.create(busybox_pod("loud", UNTIL_TOLD + "; seq 20000; echo done; sleep 1000"))
    _, logs = directories_of(server, api, "loud")
    planted = plant(logs / "box", "0.log.0-position", "0.log.20010101-000000")
    api.sh("loud", "echo > /tmp/end")
    wait_for("the output", lambda: "done" in text_of(logs / "box/0.log"))
    check_kept(planted)
    assert len(own_files(logs / "box", "0.log.*", planted)) == 1
    planted = plant(logs.with_name(logs.name[:-4] + "zzzz"), "box/0.log")
    api.delete("pod", "loud")
    wait_for("the removal of the logs", lambda: not logs.exists())
    check_kept(planted)


@pytest.mark.isolated
def test_restored_snapshot_gets_its_data_back(server, tmp_path):
    api, released = server.restart().api, server.data / "storage/.released"  # with the default retention
    restored, blocked = create_volume(server, api, "restored"), create_volume(server, api, "blocked")
    api.delete("pod", "blocked")
    server.skiff("snapshot", "save", tmp_path / "before")
    delete_volume(api, "restored", restored)
    delete_volume(api, "blocked", blocked)
    blocked.symlink_to(tmp_path / "unmounted")  # so its data cannot be moved back
    expired = released / "default_pvc-expired"
    expired.mkdir()
    newer = create_volume(server, api, "newer")
    server.stop()
    server.skiff("snapshot", "restore", tmp_path / "before")
    server.start(*NO_RETENTION)  # so the retained data has expired
    wait_exec(api, "restored")
    assert api.sh("restored", "ls /v") == "row\n"
    wait_for("the end of the newer pod", lambda: len(list(server.data.glob("kubelet/pods/*"))) == 1)
    wait_for("the removal of expired data", lambda: not expired.exists())
    assert (newer / "row").exists(), "the data of a volume that the snapshot lacks was deleted"
    retained = released / f"default_{blocked.name}"
    wait_for("the report", lambda: f"failed to move the retained data {retained}" in server.log())
    assert (retained / "row").exists(), "the data of a volume that could not be restored has expired"
    blocked.unlink()
    touch(api, "pv", blocked.name)
    wait_for("the data", (blocked / "row").exists)


def test_lost_directory_is_not_replaced(server, api, tmp_path):
    directory = create_volume(server, api, "lost", UNTIL_TOLD)
    directory.rename(tmp_path / "lost")
    api.sh("lost", "echo > /tmp/end", ok=False)
    api.wait("pod", "lost", lambda pod: "failed to open the volume" in str(pod["status"]))
    api.delete("pod", "lost")
    api.create(pod_with("lost", claimed("lost")))
    api.wait_event("lost", text=f"the data of volume {directory.name} is missing")
    touch(api, "pv", directory.name)
    wait_for_status(server, f"pvc {api.namespace}/lost has no data")
    assert not directory.exists()
    (tmp_path / "lost").rename(directory)
    touch(api, "pv", directory.name, None)
    assert shell(api, "lost", "ls /v") == "row"
    wait_for("the end of the warning", lambda: "has no data" not in server.skiff("status").stdout)


def test_other_lost_directories_are_not_replaced(api, tmp_path):
    def outcome(pod):
        status, path = pod["status"]["containerStatuses"][0], tmp_path / pod["metadata"]["name"]
        if status["restartCount"] > 0 and "running" in status["state"]:
            return "restarted"
        return str(path) in status["state"]["waiting"]["message"] and "refused"

    names = "local", "disk", "claimed", "direct", "untyped"
    for name in names:
        (tmp_path / name).mkdir()
    run("mount", "-t", "tmpfs", "tmpfs", tmp_path / "disk")
    api.create(
        *volume_and_claim("local", local(tmp_path / "local")),
        *volume_and_claim("disk", local(tmp_path / "disk")),
        *volume_and_claim("claimed", host_path(tmp_path / "claimed", type="Directory")),
        *(pod_with(name, claimed(name), UNTIL_TOLD) for name in ("local", "disk", "claimed")),
        pod_with("direct", host_path(tmp_path / "direct", type="Directory"), UNTIL_TOLD),
        pod_with("untyped", host_path(tmp_path / "untyped"), UNTIL_TOLD),
    )
    for name in names:
        shell(api, name, "true")
    run("umount", "-l", tmp_path / "disk")
    touch(api, "pod", "disk")
    for name in names:
        if name != "disk":
            (tmp_path / name).rename(tmp_path / f"{name}.moved")
        api.sh(name, "echo > /tmp/end", ok=False)
    outcomes = {name: outcome(api.wait("pod", name, outcome)) for name in names}
    assert outcomes == {**dict.fromkeys(names, "refused"), "untyped": "restarted"}
    assert {name for name in names if (tmp_path / name).exists()} == {"disk", "untyped"}
    api.delete("pod", *names)


def test_volume_is_deleted_only_when_it_is_given_up(server, api):
    bound, retained = create_volume(server, api, "bound"), create_volume(server, api, "retained")
    api.patch("pv", retained.name, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    api.delete("pv", bound.name, retained.name, wait=False)
    delete_volume(api, "retained", retained)
    assert (bound / "row").exists()
    delete_volume(api, "bound", bound)
    assert not bound.exists()
    assert (retained / "row").exists()


def test_update_does_not_enter_a_mount(server, api, tmp_path):
    api.create(manifest("ConfigMap", "map", data={"key": "old"}), pod_with("nested", {"configMap": {"name": "map"}}))
    volume = directories_of(server, api, "nested")[0] / "volumes/kubernetes.io~configmap/v"
    planted = plant(tmp_path, "row")
    for point in volume / "disk", (volume / "..data").resolve() / "disk":  # as Bidirectional propagation does
        run("mount", "--mkdir", "--bind", tmp_path, point)
    api.patch("configmap", "map", {"data": {"added": "new"}})
    wait_for("the update", (volume / "added").exists)
    check_kept(planted)


def test_deletion_does_not_enter_a_mount(server, api, tmp_path):
    directory = create_volume(server, api, "mounted")
    pod, logs = directories_of(server, api, "mounted")
    planted = plant(tmp_path, "row")
    for parent in directory, logs, pod:
        run("mount", "--mkdir", "--bind", "--make-private", tmp_path, parent / "disk")
    api.delete("pod", "mounted", gracePeriodSeconds=0)
    api.delete("pvc", "mounted")
    wait_for("an attempt to delete the volume", lambda: not (directory / "row").exists())
    wait_for("an attempt to delete the pod's directory", lambda: f"still mounted on {pod}" in server.log())
    run("umount", pod / "disk")
    wait_for("an attempt to delete the logs", lambda: not (logs / "box").exists())
    check_kept(planted)
