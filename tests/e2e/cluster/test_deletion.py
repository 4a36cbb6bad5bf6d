"""docs/reference/deletion.md: a server deletes its own old files, and keeps look-alikes that others
put beside them. A volume whose data is gone is never replaced by an empty one."""
import json
import pathlib
import shutil
import subprocess
import tempfile

import harness
from harness import Cluster, busybox_pod, check, wait_for
from s3_server import S3

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
shared = pathlib.Path(tempfile.mkdtemp(prefix="skiff-e2e-shared-"))
s3 = S3(shared, 9443)
STORAGE = cluster.data / "storage"
SNAPSHOT = shared / "before"
planted = []


def plant(directory, *names):
    for name in names:
        path = pathlib.Path(directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("foreign")
        planted.append(path)


def check_planted():
    lost = [str(path) for path in planted if harness.text_of(path) != "foreign"]
    assert not lost, f"foreign files were deleted: {lost}"


def own_files(directory, pattern):
    return sorted(path for path in directory.glob(pattern) if path not in planted)


def skiff(*args):
    return cluster.skiff_command(*args, "--data-dir", str(cluster.data)).stdout


def shell(pod, script):
    wait_for(f"pod {pod}", lambda: cluster.kubectl("exec", pod, "--", "true", ok=False).returncode == 0, 90, 0.3)
    return cluster.kubectl("exec", pod, "--", "sh", "-c", script).stdout.strip()


def pod_of(name, script="sleep 1000"):
    return busybox_pod(
        name,
        script,
        {"volumeMounts": [{"name": "v", "mountPath": "/v"}]},
        volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}],
    )


def create_volume(name, script="sleep 1000"):
    """A claim and a pod that has written to it. Returns the volume's directory."""
    cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": name},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        },
        pod_of(name, script),
    )
    shell(name, f"echo {name} > /v/row")
    return STORAGE / cluster.json("get", "pvc", name)["spec"]["volumeName"]


def delete_volume(name, directory):
    cluster.kubectl("delete", f"pod/{name}", f"pvc/{name}", "--ignore-not-found")
    wait_for("the PersistentVolume's end", lambda: directory.name not in cluster.kubectl("get", "pv").stdout)


def the_server_starts():
    (shared / "passphrase").write_text("correct horse battery staple\n")
    (shared / "policy").write_text(
        json.dumps(
            {
                "apiVersion": "audit.k8s.io/v1",
                "kind": "Policy",
                "rules": [{"level": "RequestResponse", "resources": [{"resources": ["configmaps"]}]}],
            }
        )
    )
    plant(
        shared / "logs",
        "kube-proxy.log",
        "kube-vip.log",
        "kube-2001-01-01T00-00-00.000.log",
        "kube-2001-01-01T00-00-00.000000Z.log",
    )
    plant(shared / "snapshots", "skiff-20010101T000000Z-r1.snapshot", ".aside-of-another-server")
    plant(cluster.data / "crashes", "crash-0-notes.txt")
    for day in range(10, 20):
        (cluster.data / f"crashes/crash-2001-01-{day}T000000.000000Z.txt").write_text("old")
    (cluster.data / "crashes/latest.txt").write_text("new")
    plant(STORAGE, "pvc-unknown/row", ".released/notes/row")
    cluster.flags = [
        "--audit-policy-file",
        f"{shared}/policy",
        "--audit-log-path",
        f"{shared}/logs/kube.log",
        "--audit-log-maxsize",
        "1",
        "--audit-log-maxbackup",
        "1",
        *cluster.flags_to_retain_volumes(containerLogMaxSize="100Ki", containerLogMaxFiles=2),
        "--snapshot-dir",
        f"{shared}/snapshots",
        "--snapshot-schedule",
        "6h",
        "--snapshot-retention",
        "1",
        "--snapshot-passphrase-file",
        f"{shared}/passphrase",
        "--snapshot-s3",
        "s3://backups",
        *s3.flags,
    ]
    cluster.start()
    cluster.import_busybox()
    wait_for("the ServiceAccount", lambda: cluster.kubectl("get", "sa", "default", ok=False).returncode == 0)


def crash_reports():
    assert not (cluster.data / "crashes/crash-2001-01-10T000000.000000Z.txt").exists(), "the oldest report is kept"
    check_planted()


def audit_logs():
    seen = set()
    for number in range(7):  # each is logged with about 500 kB
        cluster.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "ConfigMap",
                    "metadata": {"name": f"big-{number}"},
                    "data": {"a": "x" * 250_000},
                }
            ),
        )
        seen.update(own_files(shared / "logs", "kube-*"))
    check_planted()
    assert len(seen) >= 2, f"the log was not rotated twice: {seen}"
    wait_for(
        "only the newest backup",
        lambda: (left := own_files(shared / "logs", "kube-*")) and len(left) == 1 and left[0] >= max(seen),
    )


def snapshots():
    (first,) = wait_for("the first upload", lambda: list(s3.objects), 60)
    # Such as those of a server that was restored from this one, and has the same name.
    copies = [f"skiff-{year}{first[len('skiff-2026'):]}" for year in (2001, 2002)]
    plant(shared / "snapshots", copies[0])
    s3.objects[copies[1]] = b"foreign"
    cluster.kubectl("create", "--raw", "/skiff/v1/snapshots", "-f", "/dev/null")
    check_planted()
    (second,) = own_files(shared / "snapshots", "*")
    wait_for("the retention in the bucket", lambda: first not in s3.objects, 60)
    assert s3.objects.keys() == {second.name, copies[1]}, f"the bucket has {list(s3.objects)}"


def container_logs():
    flood = "until test -e /tmp/go; do sleep 0.1; done; seq 20000; echo done; sleep 1000"
    cluster.apply(busybox_pod("loud", flood))
    shell("loud", "true")
    directory = next((cluster.data / "kubelet/pod-logs").glob("default_loud_*")).readlink()
    plant(directory / "box", "0.log.0-position", "0.log.20010101-000000")
    shell("loud", "echo > /tmp/go")
    wait_for("the output", lambda: "done" in harness.text_of(directory / "box/0.log"))
    check_planted()
    assert len(own_files(directory / "box", "0.log.*")) == 1, "rotated logs are kept"
    del planted[-2:]  # they go with the pod's directory
    neighbour = directory.with_name(directory.name[:-4] + "zzzz")
    plant(neighbour, "box/0.log")
    try:
        cluster.kubectl("delete", "pod", "loud")
        wait_for("the removal of the logs", lambda: not directory.exists())
        check_planted()
    finally:
        shutil.rmtree(neighbour)
        planted.pop()


def a_restored_snapshot_gets_its_data_back():
    restored = create_volume("restored")
    blocked = create_volume("blocked")
    cluster.kubectl("delete", "pod", "blocked")
    skiff("snapshot", "save", str(SNAPSHOT))
    delete_volume("restored", restored)
    delete_volume("blocked", blocked)
    blocked.symlink_to(shared / "unmounted")  # so its data cannot be moved back
    expired = STORAGE / ".released/default_pvc-expired"
    expired.mkdir()
    newer = create_volume("newer")
    cluster.stop()
    skiff("snapshot", "restore", str(SNAPSHOT))
    cluster.flags = ["--deleted-volume-retention", "0"]  # so the retained data has expired
    cluster.start()
    assert shell("restored", "ls /v") == "row", "the pod has an empty volume"
    wait_for("the end of the newer pod", lambda: len(list(cluster.data.glob("kubelet/pods/*"))) == 1)
    assert (newer / "row").exists(), "the data of a volume that the snapshot lacks was deleted"
    wait_for("the removal of expired data", lambda: not expired.exists())
    retained = STORAGE / f".released/default_{blocked.name}"
    assert (retained / "row").exists(), "the data of a volume that could not be restored has expired"
    wait_for("the report", lambda: f"failed to move the retained data {retained}" in cluster.tail(500))
    blocked.unlink()
    cluster.kubectl("label", "pv", blocked.name, "checked=now")  # instead of waiting for the periodic check
    wait_for("the data", (blocked / "row").exists)
    check_planted()


def a_lost_directory_is_not_replaced():
    directory = create_volume("lost", "until test -e /tmp/end; do sleep 0.1; done")
    directory.rename(shared / "lost")
    cluster.kubectl("exec", "lost", "--", "sh", "-c", "echo > /tmp/end", ok=False)
    wait_for(
        "a refused restart",
        lambda: "failed to open the volume" in cluster.kubectl("get", "pod", "lost", "-o", "json").stdout,
        60,
    )
    cluster.kubectl("delete", "pod", "lost")
    cluster.apply(pod_of("lost"))
    wait_for(
        "an Event", lambda: f"the data of volume {directory.name} is missing" in cluster.kubectl("get", "events").stdout
    )
    cluster.kubectl("label", "pv", directory.name, "checked=now")  # instead of waiting for the periodic check
    wait_for("a warning", lambda: "pvc default/lost has no data" in skiff("status"))
    assert not directory.exists(), "an empty directory was created"
    (shared / "lost").rename(directory)
    cluster.kubectl("label", "pv", directory.name, "checked-")
    assert shell("lost", "ls /v") == "row", "the data is not back"
    wait_for("the end of the warning", lambda: "has no data" not in skiff("status"))


def static_volume(name, source):
    common = {"storageClassName": "", "accessModes": ["ReadWriteOnce"]}
    anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}
    meta = {"apiVersion": "v1", "metadata": {"name": name}}
    volume = {**common, **source, "capacity": {"storage": "1Mi"}, "nodeAffinity": {"required": anywhere}}
    claim = {**common, "volumeName": name, "resources": {"requests": {"storage": "1Mi"}}}
    cluster.apply(
        {**meta, "kind": "PersistentVolume", "spec": volume}, {**meta, "kind": "PersistentVolumeClaim", "spec": claim}
    )
    return {"persistentVolumeClaim": {"claimName": name}}


def other_lost_directories_are_not_replaced():
    home = shared / "static"
    sources = {
        "local": static_volume("local", {"local": {"path": f"{home}/local"}}),
        "disk": static_volume("disk", {"local": {"path": f"{home}/disk"}}),
        "claimed": static_volume("claimed", {"hostPath": {"path": f"{home}/claimed", "type": "Directory"}}),
        "direct": {"hostPath": {"path": f"{home}/direct", "type": "Directory"}},
        "untyped": {"hostPath": {"path": f"{home}/untyped"}},
    }
    for name in sources:
        (home / name).mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", home / "disk"], check=True)
    script, mount = "until test -e /tmp/end; do sleep 0.1; done", {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    try:
        cluster.apply(*(busybox_pod(name, script, mount, volumes=[{"name": "v", **s}]) for name, s in sources.items()))
        for name in sources:
            shell(name, "true")
    finally:
        subprocess.run(["umount", "-l", home / "disk"], check=True)
    cluster.kubectl("label", "pod", "disk", "refreshed=now")
    for name in sources:
        if name != "disk":
            (home / name).rename(home / f"{name}.moved")
        cluster.kubectl("exec", name, "--", "sh", "-c", "echo > /tmp/end", ok=False)

    def outcome(name):
        status = cluster.json("get", "pod", name)["status"]["containerStatuses"][0]
        if status["restartCount"] > 0 and "running" in status["state"]:
            return "restarted"
        return f"{home}/{name}" in status["state"].get("waiting", {}).get("message", "") and "refused"

    outcomes = {name: wait_for(f"the restart of {name}", lambda: outcome(name), 60) for name in sources}
    assert outcomes == {**dict.fromkeys(sources, "refused"), "untyped": "restarted"}
    assert {name for name in sources if (home / name).exists()} == {"disk", "untyped"}, "a directory was created"
    cluster.kubectl("delete", "pod", *sources)


def a_volume_is_deleted_only_when_it_is_given_up():
    bound, retained = create_volume("bound"), create_volume("retained")
    cluster.kubectl(
        "patch", "pv", retained.name, "-p", json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    )
    cluster.kubectl("delete", "pv", bound.name, retained.name, "--wait=false")
    delete_volume("retained", retained)
    assert (retained / "row").exists(), "the data of a volume with the policy Retain was deleted"
    assert (bound / "row").exists(), "the data of a bound volume was deleted"
    delete_volume("bound", bound)
    assert not bound.exists(), "the data of a deleted volume is left"


def an_update_does_not_enter_a_mount():
    cluster.kubectl("create", "configmap", "settings", "--from-literal=key=old")
    mount = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    cluster.apply(busybox_pod("nested", container=mount, volumes=[{"name": "v", "configMap": {"name": "settings"}}]))
    shell("nested", "true")
    volume = next(cluster.data.glob("kubelet/pods/*/volumes/kubernetes.io~configmap/v"))
    plant(shared / "nested", "row")
    points = [volume / "disk", (volume / "..data").resolve() / "disk"]
    try:
        for point in points:  # as Bidirectional propagation does
            point.mkdir()
            subprocess.run(["mount", "--bind", shared / "nested", point], check=True)
        cluster.kubectl("patch", "configmap", "settings", "-p", '{"data": {"added": "new"}}')
        wait_for("the update", (volume / "added").exists)
        check_planted()
    finally:
        subprocess.run(["umount", *points], capture_output=True)


def mounts_are_not_entered():
    directory = create_volume("mounted")
    pod = cluster.data / "kubelet/pods" / cluster.json("get", "pod", "mounted")["metadata"]["uid"]
    plant(shared / "disk", "row")
    points = [
        directory / "disk",
        (cluster.data / "kubelet/pod-logs" / f"default_mounted_{pod.name}").readlink() / "disk",
        pod / "disk",
    ]
    try:
        for point in points:
            point.mkdir()
            subprocess.run(["mount", "--bind", shared / "disk", point], check=True)
            subprocess.run(["mount", "--make-private", point], check=True)
        cluster.kubectl("delete", "pod", "mounted", "--force")
        cluster.kubectl("delete", "pvc", "mounted")
        wait_for("an attempt to delete the volume", lambda: not (directory / "row").exists())
        wait_for("an attempt to delete the pod's directory", lambda: f"still mounted on {pod}" in cluster.tail(200))
        subprocess.run(["umount", points[2]], check=True)
        wait_for("an attempt to delete the logs", lambda: not (points[1].parent / "box").exists())
        check_planted()
    finally:
        subprocess.run(["umount", *points], capture_output=True)


try:
    raise SystemExit(
        harness.run_steps(
            "deletion",
            [
                the_server_starts,
                crash_reports,
                audit_logs,
                snapshots,
                container_logs,
                a_restored_snapshot_gets_its_data_back,
                a_lost_directory_is_not_replaced,
                other_lost_directories_are_not_replaced,
                a_volume_is_deleted_only_when_it_is_given_up,
                an_update_does_not_enter_a_mount,
                mounts_are_not_entered,
            ],
            cluster,
        )
    )
finally:
    s3.stop()
    shutil.rmtree(shared)
