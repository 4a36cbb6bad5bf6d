"""Runs the arm64 binary under QEMU: it starts a cluster of simulated nodes and serves kubectl.
Skipped unless `./dev build arm64` (half an hour) was run before. Containers, firewalls and seccomp
depend on the host's kernel and are tested by `./dev vm arm64`."""
import os
import pathlib
import shutil

import pytest

from common import ROOT, run
from manifests import deployment
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.release_build]
PROGRAM = pathlib.Path(os.environ.get("SKIFF_ARM64", ROOT / "build-arm64" / "skiff"))
EMULATOR = "qemu-aarch64-static"


@pytest.fixture(autouse=True)
def programs():
    if not PROGRAM.exists():
        pytest.skip("the arm64 binary was not built (./dev build arm64)")
    if not shutil.which(EMULATOR):
        pytest.skip("needs qemu-aarch64-static (qemu-user-static)")


def test_the_segments_are_aligned_for_64_kb_pages():
    """Debian has no kernel with such pages to run it on."""
    headers = run("readelf", "-lW", PROGRAM).stdout
    assert {line.split()[-1] for line in headers.splitlines() if " LOAD " in line} == {"0x10000"}


def test_commands_run():
    assert run(EMULATOR, PROGRAM, "version").stdout.startswith("skiff v1.")
    checked = run(EMULATOR, PROGRAM, "check", ok=False)
    assert checked.returncode in (0, 1) and "namespaces" in checked.stdout


def test_a_cluster_schedules_pods_and_keeps_its_data():
    server = Server("--disable", "kubelet,network,proxy,dns,ingress", "--sim-nodes", "3")
    server.prefix, server.binary = [EMULATOR], PROGRAM
    api = server.begin().wait_until_ready(180).api
    assert '"linux/arm64"' in api.text("/version")
    server.kubectl("create", "configmap", "note", "--from-literal=greeting=Grüße")
    assert api.get("configmap", "note")["data"] == {"greeting": "Grüße"}
    api.wait_list("node", lambda nodes: len(nodes) == 3)
    api.create(deployment("web", replicas=6))
    api.wait_rollout("deployment", "web", seconds=120)
    server.stop()
    server.begin().wait_until_ready(180)
    assert api.get("configmap", "note")["data"] == {"greeting": "Grüße"}
