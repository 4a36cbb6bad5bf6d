"""The host pulls for a local cluster. A privileged pod gets no login, and cannot change what another cluster runs."""
import base64
import hashlib
import json
import os
import pathlib
import shutil
import socket

import pytest

import sandbox
from common import wait_for
from images import Registry, busybox_rootfs, digest, directory, entry, layer, layer_of
from local_clusters import LocalUser
from manifests import busybox_pod
from pods import container_id, host_path, pod_with, start_pods

pytestmark = pytest.mark.long
CLOSED, PASSWORD = "localhost:5002", "open sesame"
SECRETS = PASSWORD, base64.b64encode(f"ali:{PASSWORD}".encode()).decode(), "proxy-password", "file-password"
HELPER = """#!/bin/sh\nprintf '{"Username": "ali", "Secret": "%s"}' "$AWS_SECRET_ACCESS_KEY"\n"""
OWN = layer(entry("word", b"private"), directory("home", uid=1000))


@pytest.fixture(scope="module")
def registry():
    registry = Registry(sandbox.directory(), 5002, closed=True)
    registry.push("private", "1", ["sh"], [busybox_rootfs(), OWN])
    return registry


@pytest.fixture(scope="module", params=[12391, pytest.param(0, marks=pytest.mark.full)], ids=["rootless", "root"])
def user(request, registry):
    """Has a cluster, and a credential helper that needs a variable of the shell."""
    user = LocalUser(request.param, 3_400_000 if request.param else None)
    user.write("bin/docker-credential-cloud", HELPER, 0o755)
    user.write(".docker/config.json", '{"credsStore": "cloud"}')
    user.write("registries.yaml", "configs: {other.example: {auth: {username: me, password: file-password}}}")
    user.write("shared/file", "unchanged")
    user.env.update(AWS_SECRET_ACCESS_KEY=PASSWORD, PATH=f"{user.home}/bin:{user.env['PATH']}")
    user.env.update(HTTPS_PROXY="http://me:proxy-password@127.0.0.1:1")
    user.skiff("up --registries registries.yaml --mounts shared:/shared:ro")
    yield user
    user.skiff("down --all")


def private_pod(name, **container):
    return busybox_pod(name, container={"image": f"{CLOSED}/private:1", **container})


@pytest.fixture(scope="module")
def api(user):
    """Has the privileged pod "root", which sees the node's files at /v."""
    box = {"image": f"{CLOSED}/private:1", "securityContext": {"privileged": True}}
    api = user.api()
    start_pods(api, pod_with("root", host_path("/"), container=box, hostNetwork=True, hostPID=True))
    return api


def on_node(api, script):
    return api.sh("root", f"busybox nsenter -t 1 -m /bin/sh -c '{script}' 2>&1", ok=False)


def test_a_helper_gets_the_variables_of_the_shell(api):
    assert api.sh("root", "cat /word; busybox stat -c ' %u' /home") == "private 1000\n"


def test_a_failing_helper_is_named_without_its_output(user, api):
    user.write("bin/docker-credential-cloud", "#!/bin/sh\necho session 4711 has expired >&2; exit 1\n", 0o755)
    try:
        api.create(private_pod("expired", imagePullPolicy="Always"))
        pod = api.wait("pod", "expired", lambda pod: "credential helper" in str(pod["status"]))
    finally:
        user.write("bin/docker-credential-cloud", HELPER, 0o755)
    assert "session 4711" not in str(pod) and "session 4711" in user.log()
    api.delete("pod", "expired")


def test_no_file_or_process_of_a_node_has_a_login(user, api):
    # The audit log has the command, which must not match itself.
    words = " ".join(f'-e "[{secret[0]}]{secret[1:]}"' for secret in (*SECRETS, "skiff-machine"))
    own = f"{user.clusters}/default"
    on_node(api, f"umount -l {own}/proxy.env")
    places = f"{user.home} /host /etc /proc/[0-9]*/environ /proc/1/comm"
    found = on_node(api, f"grep -rsl -D skip --exclude=skiff --exclude-dir=root {words} {places}")
    assert found.split() == ["/proc/1/comm"]
    links = on_node(api, "readlink /proc/1/fd/*").split()
    assert {os.path.basename(link) for link in links if link.startswith("/")} == {"null", "log"}
    assert on_node(api, f"ls {user.clusters}/.image-cache").split() == ["checksums", "layers"]


def test_a_shell_on_a_node_has_no_login(user):
    assert PASSWORD not in user.skiff("node shell --cluster default node-1 -- env").stdout


def test_read_only_mounts_cannot_be_made_writable(user, api):
    for path in user.clusters / ".image-cache/layers", user.clusters / "default", "/shared":
        for view in path, "/mnt":
            script = f"mount --rbind {path} /mnt; mount -o remount,bind,rw {view}; touch {view}/new; umount -l /mnt"
            assert "Read-only" in on_node(api, f'unshare -m sh -c "{script}"')


def call_layer_service(user, content=None, **call):
    """Acts as a node. Returns the last reply."""
    folder = os.open(user.clusters / "default/pulls", os.O_PATH)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(f"/proc/self/fd/{folder}/cache.sock")
        os.close(folder)
        connection.sendall(json.dumps(call).encode() + b"\n" + (content or b""))
        connection.shutdown(socket.SHUT_WR)
        return json.loads(
            connection.makefile().readline() if content is None else connection.makefile().readlines()[-1]
        )


def test_the_cache_stores_a_layer_only_under_its_own_digest(user, api):
    unpack, generate = 1, 2
    wanted, forged = digest(OWN).removeprefix("sha256:"), layer_of(word=b"forged")
    assert "corrupt" in call_layer_service(user, forged, operation=unpack, ids=[wanted])["failure"]["message"]
    assert (user.clusters / ".image-cache/layers" / wanted / "word").read_text() == "private"
    assert "digest" in call_layer_service(user, operation=unpack, ids=["../../default"])["failure"]["message"]
    assert "removed" in call_layer_service(user, operation=generate, ids=["0" * 64, wanted])["failure"]["message"]
    assert call_layer_service(user, forged, operation=unpack, ids=[hashlib.sha256(forged).hexdigest()])["size"] == 6


def test_a_changed_kubeconfig_of_the_node_is_refused(user, api):
    path = user.clusters / "default/node-1/kubeconfig"
    text, merged = path.read_text(), user.config.read_text()
    for line in "up", "image ls --cluster default":
        path.write_text(text.replace("  user:\n", "  user:\n    tokenFile: /etc/passwd\n"))
        done = user.skiff(line, ok=False)
        is_repaired = "tokenFile" not in path.read_text()  # the node does that from time to time
        assert 'has the field "tokenFile"' in done.stdout + done.stderr or is_repaired
    path.write_text(text)
    assert user.config.read_text() == merged


@pytest.mark.full
def test_a_cluster_without_the_cache_pulls_on_the_host_too(user, api):
    user.skiff("up apart --image-cache=false --nodes 2")
    apart = user.api("apart")
    start_pods(apart, private_pod("first"), private_pod("always", imagePullPolicy="Always"))
    assert apart.sh("always", "cat /word; busybox stat -c ' %u' /home") == "private 1000\n"
    assert list(user.clusters.glob("apart/node-*/images/layers/*/word"))
    user.skiff("stop apart")
    assert not (user.clusters / "apart/pulls").exists()
    shutil.rmtree(user.clusters / "apart/node-1/root")
    (user.clusters / "apart/node-1/root").symlink_to(user.home)
    assert "symbolic link" in user.refused("start apart")
    user.skiff("down apart")


@pytest.mark.full
def test_the_names_of_the_host_and_of_the_originals_registry_work(user):
    os.makedirs("/run/cdi", exist_ok=True)
    pathlib.Path("/run/cdi/note").write_text("of the host")
    user.skiff("up original")
    port = int(user.listed()["original"]["registry"].rpartition(":")[2])
    Registry.at(port).push("built", "1", ["sh"], [busybox_rootfs(), layer_of(word=b"built")])
    user.skiff("clone original copy")
    user.skiff("down original")
    for host in "localhost", "host.skiff.internal", "host.docker.internal":
        user.skiff(f"image pull --cluster copy {host}:{port}/built:1")
    assert user.skiff("node shell --cluster copy node-1 -- cat /run/cdi/note").stdout == "of the host"
    user.skiff("down copy")


@pytest.mark.full
@pytest.mark.isolated
def test_a_deleted_cache_is_filled_again(user, registry):
    user.skiff("up lost --nodes 2")
    lost = user.api("lost")
    pod = private_pod("old")
    pod["spec"]["nodeName"] = "node-2"
    start_pods(lost, pod)
    user.load(layer_of(word=b"imported"), name="imported:1")
    before = container_id(lost.get("pod", "old"))
    user.run("rm", "-rf", user.clusters / ".image-cache", ok=False)
    wait_for("the restart", lambda: "the image cache was deleted" in (user.clusters / "lost/log").read_text())
    status = "kubectl get pod old -o jsonpath={.status.containerStatuses[0].containerID}"
    wait_for("a new container", lambda: (now := user.skiff(status, ok=False).stdout) and before not in now)
    wait_for("its files", lambda: user.skiff("kubectl exec old -- cat /word", ok=False).stdout == "private")
    assert "imported:1" not in user.skiff("image ls").stdout
    wait_for("the warning", lambda: "imported:1" in user.skiff("status lost", ok=False).stdout)
    assert "private:1" not in user.skiff("status lost", ok=False).stdout, "a pulled image needs no attention"
    user.skiff("down lost")
