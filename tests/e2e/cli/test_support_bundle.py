"""The support bundle has the logs and explains failures, without the text that users and containers have written."""
import json
import os
import tarfile

import pytest

from local_clusters import LocalUser
from manifests import busybox_pod, manifest
from pods import write_script

JOURNAL = """
echo '2026-01-02T03:04:05+0000 node skiff[12]: 2026-01-02T03:04:05.000006Z INFO  server: skiff is ready'
echo '2026-01-02T03:04:06+0000 node skiff[12]: a helper has printed canary'
"""


def read_bundle(path):
    with tarfile.open(path) as archive:
        return {os.path.basename(member.name): archive.extractfile(member).read().decode() for member in archive}


def create_failures(api):
    api.create(manifest("Secret", "db", stringData={"password": "canary"}))
    crash = {"terminationMessagePolicy": "FallbackToLogsOnError", "envFrom": [{"secretRef": {"name": "db"}}]}
    probe = {"readinessProbe": {"exec": {"command": ["sh", "-c", "echo canary; false"]}, "periodSeconds": 1}}
    hook = {"lifecycle": {"postStart": {"exec": {"command": ["false", "canary"]}}}}
    volume = {"accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}, "mountOptions": ["password=canary"]}
    volume["csi"] = {"driver": "smb.example", "volumeHandle": "canary", "volumeAttributes": {"canary": "canary"}}
    api.create(
        busybox_pod("crash", "echo postgres://app:$password@db; exit 1", crash, restartPolicy="Never"),
        busybox_pod("probe", container=probe, metadata={"annotations": {"note": "canary"}}),
        busybox_pod("hook", container=hook, restartPolicy="Never", terminationGracePeriodSeconds=0),
        busybox_pod("program", container={"command": ["canary"]}, restartPolicy="Never"),
        busybox_pod("image", container={"image": "ali:canary@registry.test/app"}),
        busybox_pod("large", container={"resources": {"requests": {"cpu": "900"}}}),
        busybox_pod("mount", container={"envFrom": [{"secretRef": {"name": "absent"}}]}),
        manifest("PersistentVolume", "share", spec=volume),
    )
    assert "canary" in str(api.wait_phase("crash", "Failed")["status"])
    for name in "probe", "program", "image":
        api.wait_event(name, text="canary")
    api.wait_event("hook", "FailedPostStartHook")
    api.wait_event("large", "FailedScheduling")
    api.wait_event("mount", text="not found")


def test_bundle_explains_failures_without_quoting_users(server, api, tmp_path):
    create_failures(api)
    write_script(tmp_path / "journalctl", JOURNAL)
    server.skiff("support", "-o", tmp_path / "bundle", env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    files = read_bundle(tmp_path / "bundle")
    assert not [name for name, text in files.items() if "canary" in text or text.startswith("unavailable")]
    messages = "\n".join(event["message"] for event in json.loads(files["v1-events.json"])["items"])
    for kept in "0/1 nodes are available: 1 Insufficient cpu", "Readiness probe failed", '"absent" not found':
        assert kept in messages
    assert '"exitCode": 1' in files["v1-pods.json"] and "smb.example" in files["v1-persistentvolumes.json"]
    assert "INFO  server: skiff is ready" in files["journal.txt"]
    assert 'verb="POST"' in files["metrics.txt"] and "[+]store ok" in files["readyz.txt"]


@pytest.mark.full
@pytest.mark.isolated
def test_bundle_has_the_log_of_a_local_cluster():
    user = LocalUser(65534)
    for command in "up", "stop":
        user.skiff(command)
        with open(user.clusters / "default/log", "a") as log:
            log.write("a helper has printed canary\n")
        user.skiff("support -o bundle")
        log = read_bundle(user.home / "bundle")["cluster-log.txt"]
        assert "server: skiff is ready" in log and "canary" not in log
