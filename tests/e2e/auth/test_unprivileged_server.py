"""A server without a kubelet runs as an ordinary user without capabilities, and controls an agent."""
import os
import re
import shutil

import pytest

from clusters import Cluster
from common import ROOT, SKIFF, run, text_of, wait_for

UID = 12345


@pytest.fixture(scope="module")
def cluster():
    """With the Deployment web and an Ingress for it."""
    server, _ = cluster = Cluster("--disable", "kubelet", servers="a", agents="b")
    server.files.chmod(0o755)
    server.binary = shutil.copy(SKIFF, server.files / "skiff")  # the user may not be able to read the build directory
    os.chown(server.data, UID, UID)
    server.prefix += f"setpriv --reuid={UID} --regid={UID} --clear-groups --no-new-privs --bounding-set=-all".split()
    cluster.start("--cluster-init")
    server.api.create(ROOT / "configs/examples/web.yaml")
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}
    server.api.post(
        server.api.path("ingress"), "web", spec={"rules": [{"host": "web.example", "http": {"paths": [path]}}]}
    )
    server.api.wait("deployment", "web", lambda web: web["status"]["readyReplicas"] == 3)
    yield cluster
    assert not re.findall(".*(?:not permitted|Permission denied|as root).*", server.log())


def test_the_server_has_no_privileges(cluster):
    status = text_of(f"/proc/{cluster['a'].process.pid}/status")
    assert f"Uid:\t{UID}\t{UID}" in status and "CapEff:\t0000000000000000" in status


def test_an_agent_serves_logs_and_the_ingress(cluster):
    api = cluster["a"].api
    log = api.path("pod", api.names("pods")[0], subresource="log")
    wait_for("the log", lambda: "listening" in api.request("GET", log).text)
    curl = ["curl", "-sf", "-m", "3", "-H", "Host: web.example", f"http://{cluster['b'].ip}/"]
    wait_for("the Ingress on the agent", lambda: run(*curl, ok=False).returncode == 0)


def test_snapshots_and_restarts_work(cluster):
    cluster["a"].api.expect(200, "POST", "/skiff/v1/snapshots")
    assert cluster["a"].restart().api.find("deployment", "web")
