"""Machines that start from copies of one data directory. vm_systemd.py boots such disks."""
import json
import os
import re

import pytest

import debian
from common import SKIFF, run, wait_for
from images import docker_archive
from machines import INSTALLED, Machine
from manifests import busybox_pod, manifest
from nodes import API_ONLY, Agent, Server
from systemd_machines import SystemdMachine

BUILD_IMAGE = """mkdir root image work; mount -t overlay -o lowerdir=/,upperdir=image,workdir=work overlay root
mount -t proc proc root/proc; mount -t tmpfs tmpfs root/run; mount --rbind /dev root/dev
cp {skiff} app.json app.tar root/run
mkdir -p root{debian} root/lib/systemd; mount --bind {debian} root{debian}
ln -sf {debian}/usr/bin/systemctl root/usr/bin; ln -sf {debian}/lib/systemd/systemd root/lib/systemd
https_proxy=http://builder.invalid chroot root sh -ec '
  cd /run; ./{name} install --no-start -- --disable dns,ingress
  mkdir -p /var/lib/skiff/preload /var/lib/skiff/manifests
  cp app.tar /var/lib/skiff/preload; cp app.json /var/lib/skiff/manifests
  /usr/local/bin/skiff generalize'
find image -type c -delete  # the marks of deleted files
"""


def flash(node, golden):
    run("cp", "-a", f"{golden.data}/.", node.data)
    return node


def name_of(node):
    return json.loads((node.data / "node.json").read_text())["nodeName"]


def keys_of(node):
    files = (path for path in (node.data / "pki").iterdir() if path.is_file())
    return {path.read_bytes() for path in files if path.suffix in (".key", ".keys") or path.name == "cluster-id"}


def test_copies_of_a_server_that_has_run_share_only_what_was_preloaded():
    golden = Server().start_node()
    golden.api.create(manifest("Secret", "of-the-first", stringData={"a": "b"}))
    (golden.data / "manifests/app.json").write_text(json.dumps(busybox_pod("app", "exec sleep 9999")))
    golden.api.wait_ready("app")
    for name in "kubelet/config.json", "notes":
        (golden.data / name).write_text("{}")
    assert "another skiff uses" in golden.skiff("generalize", ok=False).stderr
    golden.stop()
    names, keys = [name_of(golden)], [keys_of(golden)]
    assert "with everything in it: notes." in golden.skiff("generalize").stdout
    assert not golden.shims()
    left = {str(path.relative_to(golden.data)) for path in (*golden.data.iterdir(), *golden.data.glob("kubelet/*"))}
    assert left == set("generalized images kubelet kubelet/config.json manifests notes owner.json static-pods".split())

    for flags in API_ONLY, ():
        box = flash(Server(*flags), golden).start()
        assert not box.api.find("secret", "of-the-first")
        names.append(name_of(box))
        keys.append(keys_of(box))
        if not flags:
            assert box.api.wait_ready("app")["spec"]["nodeName"] == names[-1]
        assert name_of(box.restart()) == names[-1] and keys_of(box) == keys[-1]
        box.stop()
    assert len(set(names)) == 3 and all(re.fullmatch(re.escape(names[0]) + r"-\w{8}", name) for name in names[1:])
    assert len(set().union(*keys)) == sum(map(len, keys)) > 0


@pytest.mark.full
def test_agents_keep_their_names_while_they_wait_and_join_one_cluster():
    server = Server("--disable", "kubelet", "--token", "chosen-for-the-agents")
    flags = "--server https://127.0.0.1:6443 --token chosen-for-the-agents --disable network,proxy,dns,ingress".split()
    golden = Agent()
    golden.skiff("generalize")
    agents = [flash(Agent(*flags, "--kubelet-port", 10260 + number), golden).begin() for number in range(2)]
    for agent in agents:
        wait_for("the name", (agent.data / "node.json").exists)
        agent.kill()
    names = set(map(name_of, agents))
    server.start()
    for agent in agents:
        agent.begin()
    server.api.wait_list("node", lambda nodes: len(nodes) == 2)
    assert set(server.api.names("node")) == names


@pytest.mark.full
def test_machines_from_an_image_that_was_built_in_a_chroot_run_its_application(tmp_path):
    boxes = [SystemdMachine(name) for name in ("one", "two")]
    docker_archive(tmp_path / "app.tar", "local/app:1", ["sh"])
    pod = busybox_pod("app", "exec sleep 9999", container={"image": "local/app:1"})
    (tmp_path / "app.json").write_text(json.dumps(pod))
    script = BUILD_IMAGE.format(skiff=SKIFF, name=os.path.basename(SKIFF), debian=debian.ROOT)
    run("unshare", "--mount", "sh", "-ec", script, cwd=tmp_path)
    assert not (tmp_path / "image/etc/skiff.env").exists(), "it has the proxy of the build machine"
    for box in boxes:
        box.shell(
            f"""hostname same
            for place in /etc /usr/local /var/lib/skiff; do cp -a {tmp_path}/image$place/. $place; done
            systemctl daemon-reload; systemctl start multi-user.target"""
        )
    names = set()
    for box in boxes:
        wait_for("the server", box.path("/var/lib/skiff/kubeconfig").exists)
        names.add(box.api().wait_ready("app")["spec"]["nodeName"])
    assert len(names) == 2 and all(name.startswith("same-") for name in names)
    assert len({box.path("/var/lib/skiff/pki/ca.key").read_text() for box in boxes}) == 2


def test_a_name_in_the_configuration_is_refused_and_shared_secrets_are_named():
    box = Machine("box")
    box.shell(f"skiff install -- --node-name same --token chosen-for-the-agents {' '.join(API_ONLY)}")
    assert "all machines would have the name same" in box.shell("skiff generalize 2>&1 || true")
    assert "--no-start" in box.shell("skiff install --no-start 2>&1 || true")
    box.shell("skiff kubectl get namespaces; sed -i /node-name/d /etc/skiff.yaml")
    assert "All machines share these settings: token." in box.shell("skiff generalize")
    box.shell(f"test -x {INSTALLED} -a ! -e /var/lib/skiff/pki -a ! -e $HOME/pid")
