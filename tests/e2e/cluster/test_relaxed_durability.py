"""With --durability relaxed, servers start after a power cut, and Raft loses nothing."""
import base64
import os

import pytest

from clusters import Cluster
from common import wait_for
from loop_disks import mount_again, mount_new, shut_down
from manifests import manifest
from nodes import Server

FLAGS = "--disable", "kubelet,network,proxy,dns,ingress", "--durability", "relaxed"
pytestmark = pytest.mark.isolated


def random_text(size):
    return base64.b64encode(os.urandom(size)).decode()


def write(server, prefix, count):
    names = [f"{prefix}-{i:02}" for i in range(count)]
    for name in names:
        server.api.create(manifest("Secret", name, data={"v": random_text(375_000)}))
    return names


def on_disk(disk, *servers):
    mount_new(disk)
    for i, server in enumerate(servers):
        server.data = disk / str(i)


def cut_power(disk, *servers):
    with open(disk / "other", "w") as file:  # commits the journal: names and sizes, but not the data
        os.fsync(file.fileno())
    shut_down(disk)
    for server in servers:
        server.kill()
    mount_again(disk)
    for server in servers:
        server.begin()
    for server in servers:
        server.wait_until_ready()


@pytest.mark.full
def test_three_servers_lose_nothing(tmp_path):
    cluster = Cluster(*FLAGS)
    on_disk(tmp_path, *cluster)
    names = write(cluster.start()["a"], "burst", 18)  # several segments
    cut_power(tmp_path, *cluster)
    for server in cluster:
        assert server.api.names("secret") == names


def test_converted_server_loses_nothing(tmp_path):
    server = Server(*FLAGS)
    on_disk(tmp_path, server)
    names = write(server.start(), "a", 2)
    server.kill()
    assert "--durability" not in server.log()
    names += write(server.start("--cluster-init"), "b", 2)
    cut_power(tmp_path, server)
    assert server.api.names("secret") == names
    assert "--durability does not apply" in server.log()


def test_single_server_keeps_a_prefix_of_its_writes(tmp_path):
    server = Server(*FLAGS)
    on_disk(tmp_path, server)
    server.start()
    for count in 0, 1, 18:
        names = server.api.names("secret") + write(server, f"n{count:02}", count)
        cut_power(tmp_path, server)
        left = server.api.names("secret")
        assert left == names[: len(left)]


def test_single_server_starts_without_a_root_key_that_it_no_longer_needed(tmp_path):
    server, old, new = Server(*FLAGS), random_text(32), random_text(32)
    server.flags += ["--encryption-keys", server.write("keys", old)]
    on_disk(tmp_path, server)
    names = write(server.start(), "kept", 1)
    server.restart().write("keys", f"{new}\n{old}")
    server.api.expect(200, "POST", "/skiff/v1/encryption/reload")
    wait_for("the rotation", lambda: "no longer needed" in server.skiff("encryption", "status").stdout)
    server.write("keys", new)
    cut_power(tmp_path, server)
    assert server.api.names("secret") == names
