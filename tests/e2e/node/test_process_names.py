"""The processes that skiff starts through /proc/self have names that tell what they are in `ps`."""
import subprocess

import pytest

from common import SKIFF, text_of, wait_equal
from manifests import busybox_pod
from node_state import serving_processes
from pods import start_pods

pytestmark = pytest.mark.full


def name_of(pid):
    return text_of(f"/proc/{pid}/comm").strip()


def test_cluster_dns(server, api):
    start_pods(api, busybox_pod("client"))  # the first pod starts it
    wait_equal(lambda: [name_of(pid) for pid in serving_processes(server.state, "dns-server")], ["skiff-dns"])


@pytest.mark.parametrize(
    "arguments, name",
    [
        ("unpack-layer . 1000000 100", "skiff-unpack"),
        ("resume-pods .", "skiff-resume"),
        ("demo", "skiff"),  # like a server that restarts itself
    ],
)
def test_started_from_a_descriptor(tmp_path, arguments, name):
    (tmp_path / "layer").mkdir()
    with open(SKIFF, "rb") as program:
        options = {"executable": f"/proc/self/fd/{program.fileno()}", "pass_fds": [program.fileno()]}
        with subprocess.Popen(["skiff", *arguments.split()], cwd=tmp_path, stdin=subprocess.PIPE, **options) as child:
            try:
                wait_equal(lambda: name_of(child.pid), name)
            finally:
                child.kill()
