"""Runs the ARM binaries under QEMU: each starts a cluster of simulated nodes and serves kubectl.
Skipped unless `./dev build arm64` or `armv7` (half an hour) was run before. Containers, firewalls and seccomp
depend on the host's kernel and are tested by `./dev vm`."""
import collections
import os
import pathlib
import shutil

import pytest

from common import ROOT, SKIFF, run
from manifests import deployment
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.release_build]
Build = collections.namedtuple("Build", "program emulator platform")


@pytest.fixture(params=[("arm64", "aarch64", "arm64"), ("armv7", "arm", "arm")], ids=lambda names: names[0])
def arm(request):
    preset, cpu, architecture = request.param
    program = pathlib.Path(os.environ.get(f"SKIFF_{preset.upper()}", ROOT / f"build-{preset}/skiff"))
    if not program.exists():
        pytest.skip(f"the ARM binary was not built (./dev build {preset})")
    if not shutil.which(f"qemu-{cpu}-static"):
        pytest.skip("needs qemu-user-static")
    return Build(program, f"qemu-{cpu}-static", f"linux/{architecture}")


def test_the_segments_are_aligned_for_64_kb_pages(arm):
    """Debian has no kernel with such pages to run it on."""
    headers = run("readelf", "-lW", arm.program).stdout
    assert {line.split()[-1] for line in headers.splitlines() if " LOAD " in line} == {"0x10000"}


def test_commands_run(arm):
    assert run(arm.emulator, arm.program, "version").stdout.startswith("skiff v1.")
    checked = run(arm.emulator, arm.program, "check", ok=False)
    assert checked.returncode in (0, 1) and "namespaces" in checked.stdout


def test_a_cluster_schedules_pods_and_keeps_its_data(arm):
    server = Server("--disable", "kubelet,network,proxy,dns,ingress", "--sim-nodes", "3")
    server.prefix, server.binary = [arm.emulator], arm.program
    api = server.begin().wait_until_ready(180).api
    assert f'"{arm.platform}"' in api.text("/version")
    server.kubectl("create", "configmap", "note", "--from-literal=greeting=Grüße")
    assert api.get("configmap", "note")["data"] == {"greeting": "Grüße"}
    api.wait_list("node", lambda nodes: len(nodes) == 3)
    api.create(deployment("web", replicas=6))
    api.wait_rollout("deployment", "web", seconds=120)
    for server.prefix, server.binary in ([], SKIFF), ([arm.emulator], arm.program):  # each reads the other's files
        server.stop()
        server.begin().wait_until_ready(180)
        assert api.get("configmap", "note")["data"] == {"greeting": "Grüße"}
