"""A rootless cluster on a nearly full disk shares the host's names, logins and folders, and has nodes like machines."""
import base64
import functools
import json
import os
import pathlib
import re
import signal
import socket
import ssl
import threading

import pytest

import debian
import sandbox
from api import condition
from common import SANITIZER, run, sh, wait_for
from images import Registry, busybox_rootfs, digest, image_config, layer_of
from local_clusters import LocalUser, fetch
from manifests import busybox_pod, manifest, service
from pods import pod_with, start_pods

pytestmark = pytest.mark.long
UID = 12351
LAN = "192.0.2.1"
PASSWORD = "open sesame"
HELLO = "busybox says hello"
PRIVATE = "localhost:5000/private:"
WEB = busybox_pod("web", "httpd -f -p 8080 -h /www", metadata={"labels": {"app": "web"}}, nodeName="node-2")


def name_server(server):
    """Knows wiki.corp.test, and a public name that leads to the loopback interface."""
    known = {b"\x04wiki\x04corp\x04test\0": LAN, b"\x04shop\x04loop\x07example\0": "127.0.0.1"}
    while True:
        packet, client = server.recvfrom(1500)
        end = packet.index(b"\0", 12) + 1
        address = known.get(packet[12:end].lower())
        answer = b""
        if address and packet[end : end + 2] == b"\0\1":
            answer = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4" + socket.inet_aton(address)
        header = packet[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, bool(answer), 0, 0, 0, 0])
        server.sendto(header + packet[12 : end + 4] + answer, client)


@pytest.fixture(scope="module")
def user():
    """Has subordinate IDs and FUSE, and keeps clusters on a disk that is 97% full."""
    if not sandbox.has_loop_device():
        pytest.skip("needs loop devices")
    debian.mount_over_host()  # also lets the test change /etc
    user = LocalUser(UID, 3_100_000, 4_100_000)
    user.env.update(PATH=f"{user.home}/bin:{user.env['PATH']}", XDG_RUNTIME_DIR=str(user.home / "run"))
    user.write("src/main.c", "int main;\n")
    script = f"""set -e
        rm -f /etc/hosts /etc/resolv.conf
        mknod -m 666 fuse c 10 229; mount --bind fuse /dev/fuse
        mkfs.ext4 -q -m0 -O ^has_journal disk {128 if SANITIZER else 16}G  # the rest must hold copies of the binary
        mkdir data; mount -o loop,noinit_itable disk data; chown {UID}:{UID} data
        ip address add {LAN} dev lo; ip route add 10.43.7.0/24 dev lo"""
    sh(script, cwd=user.home)
    disk = os.statvfs(user.data)
    run("fallocate", "-l", (disk.f_bavail - disk.f_blocks * 3 // 100) * disk.f_frsize, user.data / "photos")
    pathlib.Path("/etc/hosts").write_text(f"127.0.0.1 localhost shop.test\n{LAN} nas.test\n")
    pathlib.Path("/etc/resolv.conf").write_text("nameserver 127.0.0.1\nsearch corp.test\n")
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=name_server, args=[server], daemon=True).start()
    yield user
    user.skiff("down --all")


@pytest.fixture(scope="module")
def up(user):
    flags = "--nodes 3 --address 0.0.0.0 --labels node-2:zone=b --node-size cpu=1,node-2:cpu=3,node-2:memory=1Gi"
    return user.skiff(f"up {flags} --mounts src:/src:squash")


@pytest.fixture(scope="module")
def api(user, up):
    user.load()
    api = user.api()
    api.create(service("web", "web", [{"port": 80}]))
    start_pods(api, WEB)
    return api


@pytest.fixture
def services_port(up):
    return int(re.search(r"svc.localhost:(\d+)", up.stdout)[1])


@pytest.fixture
def registry(tmp_path):
    registry = Registry(tmp_path, closed=True)
    for tag in "docker", "podman", "helper":
        registry.push("private", tag, ["sleep", tag])


def shell(api, pod, script):
    return api.sh(pod, "exec 2>&1; " + script, ok=False).strip()


def on_node(user, node, script):
    done = user.skiff(f"node shell {node} -- sh -c", script, ok=False)
    return done.stdout + done.stderr


def pod_with_volume(name, node, volume, **spec):
    return pod_with(name, volume, nodeSelector={"kubernetes.io/hostname": node}, **spec)


def test_up_warns_of_an_overlapping_route(up):
    assert up.stderr.count("overlaps") == 1 and "10.43.7.0/24" in up.stderr


def test_the_nodes_have_no_disk_pressure(api):
    assert [condition(node, "DiskPressure")["status"] for node in api.list("node")] == ["False"] * 3


def test_replaced_images_are_collected(user, api):
    def load(version):
        user.load(layer_of(version=version), name="shop:dev")
        return digest(image_config([busybox_rootfs(), layer_of(version=version)], ["sh"]))

    def images():
        return {image["id"] for image in json.loads(user.skiff("image ls -o json").stdout)["items"]}

    wait_for("the images of other tests to go", lambda: user.skiff("image prune --all") and len(images()) == 2)
    used = load(b"used")
    start_pods(api, busybox_pod("shop", container={"image": "shop:dev"}, nodeName="node-3"))
    unused, current = load(b"unused"), load(b"current")
    wait_for("the unused image to go", lambda: unused not in images(), 30)
    assert user.skiff("image prune").stdout == "" and {used, current} <= images()
    assert api.sh("shop", "cat /version") == "used"
    api.delete("pod", "shop")
    wait_for("the old image to go", lambda: used not in images(), 60)
    assert user.skiff("image prune --all").stdout.split() == ["shop:dev"] and len(images()) == 2


class SingleRequestUploads(Registry):
    def push_blob(self, repository, data):
        self.call("POST", f"/v2/{repository}/blobs/uploads/?digest={digest(data)}", data)


def test_the_registry_is_pruned(user, api):
    layers = {version: layer_of(version=version.encode()) for version in ("running", "replaced", "tagged")}

    def push(version):
        SingleRequestUploads.at(5005).push("app", "dev", ["sh"], [busybox_rootfs(), layers[version]])

    def stored():
        blobs = {f"sha256:{name}" for name in os.listdir(user.clusters / "default/registry/blobs")}
        return [version for version, layer in layers.items() if digest(layer) in blobs]

    push("running")
    start_pods(api, busybox_pod("app", container={"image": "localhost:5005/app:dev"}, nodeName="node-3"))
    push("replaced")
    push("tagged")
    user.skiff("image prune")
    assert stored() == ["running", "tagged"]
    user.skiff("image pull localhost:5005/app:dev")
    api.delete("pod", "app")
    wait_for("an empty registry", lambda: user.skiff("image prune --all") and not stored())


def test_a_server_beside_the_cluster_matters_only_while_it_runs(user, api):
    before = os.listdir(user.data / "skiff")
    assert "in use" in user.refused("server")
    assert set(os.listdir(user.data / "skiff")) <= {*before, "run.error"}
    server = user.spawn("server --https-port 7443 --disable kubelet")
    wait_for("the server", (user.data / "skiff/kubeconfig").exists)
    assert "failed to choose a cluster" in user.refused("image ls")
    server.kill()
    server.wait()
    assert "local/busybox" in user.skiff("image ls").stdout
    assert "node-3" in user.skiff("kubectl get nodes").stdout


@pytest.mark.full
def test_why_advises_root_for_a_pod_that_needs_it(user, api):
    script, privileged = "echo 1 > /proc/sys/vm/stat_refresh", {"securityContext": {"privileged": True}}
    api.create(busybox_pod("tuner", script, privileged, restartPolicy="Never"))
    api.wait_phase("tuner", "Failed")
    assert "sudo skiff up" in user.skiff("why tuner").stdout
    api.delete("pod", "tuner")


@pytest.mark.full
def test_why_advises_root_for_user_namespaces_and_apparmor(user, api):
    api.create(busybox_pod("mapped", "false", hostUsers=False))
    api.create(busybox_pod("confined", "false", securityContext={"appArmorProfile": {"type": "RuntimeDefault"}}))
    for name in "mapped", "confined":
        wait_for("the advice", lambda: "sudo skiff up" in user.skiff("why", name).stdout)
        api.delete("pod", name)


def test_a_failed_up_leaves_no_cluster(user, up):
    user.write("kubelet.yaml", "{kind: KubeletConfiguration, maxPods: many}")
    assert "--images" in user.refused("up new --images ./missing.tar")
    error = user.refused("up new -- --kubelet-config kubelet.yaml")
    assert "maxPods" in error and "maxPods" in pathlib.Path(error.split("Log: ")[1].strip()).read_text()
    # The command keeps the server from becoming ready.
    previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    for number in signal.SIGINT, signal.SIGHUP:
        process = user.spawn("up interrupted -- --encryption-keys-command 'sleep 100'")
        wait_for("the new cluster", lambda: "interrupted" in user.listed())
        process.send_signal(number)
        assert "skiff up: interrupted" in process.communicate()[1]
    signal.signal(signal.SIGHUP, previous)
    assert list(user.listed()) == ["default"]


def test_loopback_names_lead_pods_to_the_ingress_and_nowhere_else(user, up, api, services_port):
    port = int(re.search(r"NAME.localhost:(\d+)", up.stdout)[1])
    hosts = ["shop.localhost", "shop.test", "shop.loop.example"]
    user.skiff("kubectl create ingress web", *(f"--rule={host}/*=web:80" for host in hosts))
    for address in "127.0.0.1", "::1":
        wait_for(f"the Ingress at {address}", lambda: fetch(port, address=address, Host=hosts[0]) == HELLO)
    for host in hosts:
        wait_for(host, lambda: shell(api, "web", f"wget -qO- http://{host}:{port}/") == HELLO)
    with socket.create_server(("127.0.0.1", 6379)):
        for other in 6379, services_port:
            assert "refused" in shell(api, "web", f"wget -qO- http://shop.localhost:{other}/")


def test_pods_know_the_hosts_names(user, api):
    def resolves(name, address):
        return f"({address}:1)" in shell(api, "web", f"busybox timeout 20 wget -O- http://{name}:1/")

    assert resolves("nas.test", LAN) and resolves("wiki", LAN)
    sh("echo 192.0.2.9 printer.test >> /etc/hosts")
    assert resolves("printer.test", "192.0.2.9")
    sh("echo search corp.test vpn.test >> /etc/resolv.conf")
    wait_for("the new search domain", lambda: "vpn.test" in on_node(user, "node-3", "cat /etc/resolv.conf"))


@pytest.mark.parametrize("address, name", [(LAN, LAN), ("::1", "::1"), ("127.0.0.1", "host.skiff.internal")])
def test_the_certificate_names_the_host(user, up, address, name):
    tls = ssl.create_default_context(cafile=user.clusters / "default/node-1/pki/ca.crt")
    tls.wrap_socket(socket.create_connection((address, 6443)), server_hostname=name).close()


def test_the_host_reaches_services(user, api, services_port):
    get = functools.partial(fetch, services_port, Host="web.default.svc.localhost")
    wait_for("the Service", lambda: get() == HELLO)
    assert get(Host="80.web.default.svc.localhost:1", Origin="http://localhost:3000") == HELLO
    assert get(Host="81.web.default.svc.localhost") == get(Host="no.default.svc.localhost") == 404
    assert get(Host="rebound.example") == 400
    assert get(Origin="https://evil.example") == get(Sec_Fetch_Site="cross-site") == 403
    for uid, wanted in (UID, HELLO), (UID + 1, "only the cluster's owner"):
        assert wanted in sh(f"curl -s http://web.default.svc.localhost:{services_port}/", user=uid)
    done = user.skiff("connect -- sh -c 'curl -s http://web http://web.default.svc.cluster.local; ls src'")
    assert done.stdout.splitlines() == [HELLO, HELLO, "main.c"]


def install_credential_helper(user):
    login = json.dumps({"Username": "ali", "Secret": PASSWORD})
    script = f"#!/bin/sh\n[ $1 = get ] && [ $(cat) = localhost:5000 ] && echo '{login}'\n"
    user.write("bin/docker-credential-vault", script, 0o755)
    user.write(".docker/config.json", json.dumps({"auths": {"localhost:5000": {}}, "credsStore": "vault"}))


def test_pulls_use_the_hosts_logins(user, api, registry):
    assert "access denied" in user.refused(f"image pull {PRIVATE}docker")
    encoded = base64.b64encode(f"ali:{PASSWORD}".encode()).decode()
    for tag, file in (("docker", ".docker/config.json"), ("podman", "run/containers/auth.json")):
        path = user.write(file, json.dumps({"auths": {"localhost:5000": {"auth": encoded}}}))
        user.skiff(f"image pull {PRIVATE}{tag}")
        path.unlink()
        assert "access denied" in user.refused(f"image pull {PRIVATE}helper")
    install_credential_helper(user)
    start_pods(api, busybox_pod("private", container={"image": PRIVATE + "helper"}, hostNetwork=True))
    api.delete("pod", "private")
    assert not run("grep", "-rlF", "-e", PASSWORD, "-e", encoded, user.clusters, ok=False).stdout


def test_any_user_writes_to_the_source_folder(user, api):
    source = {"hostPath": {"path": "/src"}}
    start_pods(
        api,
        pod_with_volume("user", "node-2", source, securityContext={"runAsUser": 1000, "runAsGroup": 1000}),
        pod_with_volume("admin", "node-3", source),
    )
    script = """set -e; cd /v; echo 'int x;' >> main.c; busybox mkdir -m 700 out; cd out
        busybox cp /bin/busybox program; busybox chmod 4755 program; busybox mv program busybox; ./busybox ln busybox hard
        busybox ln -s ../main.c link; busybox mkfifo pipe; busybox touch -d 2001-01-01 old; echo long > cut; echo s > cut
        for i in $(seq 300); do echo > file-with-a-rather-long-name-$i; done; ls | wc -l; busybox rm file-*
        busybox cmp hard /bin/busybox; cat link cut; busybox stat -c %u ."""
    assert shell(api, "user", script).splitlines() == ["306", "int main;", "int x;", "s", "1000"]
    assert shell(api, "admin", "busybox chown -R 999:999 /v && cat /v/out/cut") == "s"
    user.write("src/main.c", "edited\n")
    assert shell(api, "user", "cat /v/main.c") == "edited"
    files = {path.name: path.lstat() for path in (user.home / "src").rglob("*")}
    assert {(s.st_uid, s.st_gid) for s in files.values()} == {(UID, UID)}
    assert files["busybox"].st_mode & 0o7777 == 0o755 and files["old"].st_mtime < 1e9
    user.run("rm", "-r", "src/out")
    api.delete("pod", "user", "admin")


@pytest.mark.full
@pytest.mark.isolated
def test_a_cluster_is_saved_while_a_pod_writes_to_the_source_folder(user, api):
    start_pods(
        api, pod_with_volume("busy", "node-2", {"hostPath": {"path": "/src"}}, securityContext={"runAsUser": 1000})
    )
    api.sh("busy", "(while :; do busybox dd if=/dev/zero of=/v/busy bs=4k count=99; done) > /dev/null 2>&1 &")
    wait_for("the writer", (user.home / "src/busy").exists)
    for _ in range(3):  # a process that waits for the mount cannot be suspended
        user.skiff("save default")
    api.delete("pod", "busy")


def test_nodes_have_sizes(user, api):
    capacities = [node["status"]["capacity"] for node in api.list("node")]
    assert [capacity["cpu"] for capacity in capacities] == ["1", "3", "1"] and capacities[1]["memory"] == "1Gi"
    api.create(busybox_pod("large", container={"resources": {"requests": {"cpu": "2"}}}))
    assert api.wait_ready("large")["spec"]["nodeName"] == "node-2"
    api.delete("pod", "large")
    for size, cause in (("cpu=2", "is running"), ("gpu=1", "expected cpu"), ("node-9:cpu=1", "expected a node")):
        assert cause in user.refused("up --node-size", size)


@pytest.fixture(scope="module")
def shared_volume(api):
    spec = {"storageClassName": "standard", "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": 1}}}
    api.create(manifest("PersistentVolumeClaim", "shared", spec=spec))
    for name, node in ("writer", "node-3"), ("reader", "node-1"):
        start_pods(api, pod_with_volume(name, node, {"persistentVolumeClaim": {"claimName": "shared"}}))
    api.sh("writer", "echo row > /v/table")


def test_volumes_are_shared_between_nodes(user, api, shared_volume):
    assert shell(api, "reader", "cat /v/table") == "row"
    assert "holds the data of the claim" in user.refused("up --nodes 2 --allow-host-ports 6379")
    assert "6379" not in (user.clusters / "default/cluster.yaml").read_text()


def test_the_webhook_port_of_operators_stays_free(user, up):
    (cluster,) = user.listed()
    assert user.port(cluster, "ingress:https") == 9444


def test_a_node_has_what_csi_drivers_need(user, up):
    assert "shared" in on_node(user, "node-2", "findmnt -no PROPAGATION --target /var/lib/kubelet/.")


def test_a_node_has_a_shell(user, up):
    assert on_node(user, "node-3", "hostname; id -u; cat /proc/1/comm").split() == ["node-3", "0", "skiff-machine"]
    assert user.skiff("node shell node-2 -- false", ok=False).returncode == 1


def test_a_node_has_the_usual_directories(user, up):
    assert on_node(user, "node-3", "mkdir /home/data /media/data /mnt/data /opt/data /root/data /srv/data") == ""


def test_one_node_stops_and_starts(user, api, shared_volume, services_port):
    assert "control plane" in user.refused("node stop node-1")
    assert "has no node" in user.refused("node start node-4")
    user.skiff("node stop node-2 --force")
    user.skiff("node stop node-3")
    assert "local/busybox" in user.skiff("image ls").stdout
    assert "node-3" in user.skiff("kubectl get nodes").stdout
    user.skiff("node start node-2")
    assert "not running" in user.refused("node shell node-3")
    wait_for("the pod on node-2", lambda: fetch(services_port, Host="web.default.svc.localhost") == HELLO)
    user.skiff("up")
    wait_for("the pod on node-3", lambda: shell(api, "writer", "cat /v/table") == "row")


@pytest.mark.full
@pytest.mark.isolated
def test_deleted_nodes_come_back(api):
    api.delete("node", "node-1", "node-2")
    api.wait("node", "node-2", lambda node: node["metadata"]["labels"]["zone"] == "b")
    api.wait("node", "node-1", lambda node: "forwarded-ports" in str(node["metadata"]["annotations"]))
    start_pods(api, *(busybox_pod(f"on-{n}", nodeSelector={"kubernetes.io/hostname": n}) for n in ("node-1", "node-2")))
    api.expect((200, 404), "DELETE", api.path("pod", "web"))
    api.wait_gone("pod", "web")
    start_pods(api, WEB)
    wait_for("the pod network", lambda: shell(api, "on-node-1", "busybox timeout 2 wget -qO- http://web") == HELLO)


class TestOtherClusters:
    def test_the_home_directory_can_be_withheld(self, user, registry):
        install_credential_helper(user)
        user.write("deploy/team.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: team}}")
        key = user.write(".ssh/key", "canary\n", 0o600)
        user.skiff("up --share-home ro")
        output = on_node(user, "node-1", f"cat {key}; touch {key}; touch /host{key}")
        assert "canary" in output and "Read-only" in output and "No such file" in output
        user.skiff("stop")
        user.skiff("up --share-home none --mounts src --manifests deploy --logins=false")
        roots = "", "/host", "/.host", "/proc/1/root", f"{user.home}/src" + "/.." * len(user.home.parts)
        output = on_node(user, "node-1", f"cat {' '.join(f'{root}{key}' for root in roots)}; ls {user.home}/src")
        assert "canary" not in output and "main.c" in output
        user.api().wait("namespace", "team")
        user.load()
        start_pods(user.api(), busybox_pod("inside"))
        assert "access denied" in user.refused(f"image pull {PRIVATE}helper")
        user.skiff("down default")

    def test_a_cluster_of_root_limits_nodes_and_writes_as_the_user(self, user, request):
        def sudo(line, *args):
            env = {"PATH": os.environ["PATH"], "SUDO_UID": str(UID), "SKIFF_CLUSTERS": str(user.data / "root")}
            return user.skiff(line, *args, env=env, user=0, group=0).stdout

        sudo("up sized --node-size cpu=2,memory=2Gi --mounts src:/src:squash")
        request.addfinalizer(lambda: sudo("down sized"))
        node_shell = functools.partial(sudo, "node shell node-1 --cluster sized -- sh -c")
        node_shell("touch /src/by-root")
        assert (user.home / "src/by-root").stat().st_uid == UID
        # The test's /sys has no cgroups, so the supervisor has mounted them in the cluster's directory.
        files = [
            f"{user.data}/root/sized/cgroup{hierarchy}{group}/memory.{file}"
            for group in set(re.findall(r":(/.*?/node-1)", node_shell("cat /proc/1/cgroup")))
            for hierarchy in ("", "/*")
            for file in ("max", "limit_in_bytes")
        ]
        assert set(node_shell(f"cat {' '.join(files)} || true").split()) == {str(2 << 30)}
