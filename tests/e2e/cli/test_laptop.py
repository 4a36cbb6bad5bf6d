"""A rootless cluster on a nearly full disk shares the host's names, logins and folders, and has nodes like machines.

With arguments: only the named steps."""
import base64
import http.client
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import threading

import debian
import harness
from harness import busybox_pod, check, wait_for
from local_clusters import LocalCluster

UID = 12351
LAN = "192.0.2.1"
PASSWORD = "open sesame"
HELLO = "busybox says hello"

harness.fetch_kubectl()
harness.enter_namespace()
debian.mount_over_host()  # also lets the test change /etc


def sh(*args):
    subprocess.run([str(word) for word in args], check=True)


if subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=UID, group=UID, extra_groups=[]).returncode:
    harness.skip("this machine gives users no namespaces")


class Laptop(LocalCluster):
    """A user with subordinate IDs and FUSE, whose clusters are on a disk that is 97% full."""

    def __init__(self):
        super().__init__(UID)
        self.registry = None
        self.cluster = self.data / "skiff/clusters/default"
        self.env["PATH"] = f"{self.home}/bin:{self.env['PATH']}"
        self.env["XDG_RUNTIME_DIR"] = str(self.home / "run")
        for name, text in (
            ("passwd", harness.text_of("/etc/passwd") + f"dev:x:{UID}:{UID}::{self.home}:/bin/sh\n"),
            ("subuid", "dev:3100000:65536\n"),
            ("subgid", "dev:4100000:65536\n"),
            ("hosts", f"127.0.0.1 localhost shop.test\n{LAN} nas.test\n"),
            ("resolv.conf", "nameserver 127.0.0.1\nsearch corp.test\n"),
        ):
            sh("rm", "-f", f"/etc/{name}")
            with open(f"/etc/{name}", "w") as file:
                file.write(text)
        sh("mknod", "-m", "666", self.home / "fuse", "c", "10", "229")
        sh("mount", "--bind", self.home / "fuse", "/dev/fuse")
        sh("truncate", "-s", "16G", self.home / "disk")
        sh("mkfs.ext4", "-q", "-m0", "-O", "^has_journal", self.home / "disk")
        self.data.mkdir()
        sh("mount", "-o", "loop,noinit_itable", self.home / "disk", self.data)
        disk = os.statvfs(self.data)
        sh("fallocate", "-l", (disk.f_bavail - disk.f_blocks * 3 // 100) * disk.f_frsize, self.data / "photos")
        os.chown(self.data, UID, UID)

    def write(self, name, text, mode=0o644):
        self.run("mkdir", "-p", (self.home / name).parent)
        (self.home / name).write_text(text)
        (self.home / name).chmod(mode)
        os.chown(self.home / name, UID, UID)

    def create(self, *objects):
        self.write("objects.json", "".join(map(json.dumps, objects)))
        self.kubectl("apply", "-f", "objects.json")

    def start_pods(self, *pods):
        self.create(*pods)
        self.kubectl("wait", "--for=condition=Ready", "--timeout=80s", *(f"pod/{p['metadata']['name']}" for p in pods))

    def get(self, what, path):
        return self.kubectl("get", *what.split(), f"-o=jsonpath={{{path}}}", "--ignore-not-found")

    def shell(self, pod, script):
        done = self.run(self.kubectl_file, "exec", pod, "--", "sh", "-c", script, ok=False)
        return (done.stdout + done.stderr).strip()

    def on_node(self, node, script):
        done = self.run(self.skiff, "node", "shell", node, "--", "sh", "-c", script, ok=False)
        return (done.stdout + done.stderr).strip()

    def refused(self, cause, *args):
        done = self.run(self.skiff, *args, ok=False)
        assert done.returncode == 1 and cause in done.stderr, f"skiff {' '.join(args)}: {done.stdout}{done.stderr}"

    def import_image(self, name, version):
        """Returns its ID."""
        archive = self.home / "image.tar"
        layers = [harness.busybox_rootfs(), harness.layer_of(version=version.encode())]
        harness.docker_archive(archive, name, ["sh"], layers=layers)
        archive.chmod(0o644)
        self.up("image", "import", archive)
        return harness.digest(harness.image_config(layers, ["sh"]))

    def images(self):
        return {image["id"] for image in json.loads(self.up("image", "ls", "-o", "json"))["items"]}

    def remove(self):
        self.up("down", "--all", ok=False)
        if self.registry:
            self.registry.stop()
        subprocess.run(["umount", "-l", self.data])
        super().remove()


laptop = Laptop()
ports = {}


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


def fetch(address, port, **headers):
    connection = http.client.HTTPConnection(address, port, timeout=10)
    try:
        connection.request("GET", "/", headers={name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return response.read().decode().strip() if response.status == 200 else response.status
    except OSError:
        return 0
    finally:
        connection.close()


def pod_with_volume(name, node, volume, **spec):
    return busybox_pod(
        name,
        container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]},
        nodeSelector={"kubernetes.io/hostname": node},
        volumes=[{"name": "v", **volume}],
        **spec,
    )


def start():
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=name_server, args=[server], daemon=True).start()
    sh("ip", "address", "add", LAN, "dev", "lo")
    sh("ip", "route", "add", "10.43.7.0/24", "dev", "lo")
    laptop.write("src/main.c", "int main;\n")
    laptop.write(".ssh/key", "canary\n", 0o600)
    flags = "--nodes 3 --address 0.0.0.0 --labels node-2:zone=b --node-size cpu=1,node-2:cpu=3,node-2:memory=1Gi"
    done = laptop.run(laptop.skiff, "up", *flags.split(), "--mounts", "src:/src:squash")
    assert done.stderr.count("overlaps") == 1 and "10.43.7.0/24" in done.stderr, done.stderr
    ports["ingress"] = int(re.search(r"NAME.localhost:(\d+)", done.stdout)[1])
    ports["services"] = int(re.search(r"svc.localhost:(\d+)", done.stdout)[1])
    laptop.import_image("local/busybox:1", "1")
    laptop.start_pods(busybox_pod("web", "httpd -f -p 8080 -h /www", nodeName="node-2"))
    laptop.kubectl("label", "pod/web", "app=web")
    laptop.kubectl("expose", "pod/web", "--port=80", "--target-port=8080")
    pressure = laptop.get("nodes", '.items[*].status.conditions[?(@.type=="DiskPressure")].status')
    assert pressure == "False False False", f"DiskPressure: {pressure}"


def replaced_images_are_collected():
    used = laptop.import_image("shop:dev", "used")
    laptop.start_pods(busybox_pod("shop", container={"image": "shop:dev"}, nodeName="node-3"))
    unused = laptop.import_image("shop:dev", "unused")
    current = laptop.import_image("shop:dev", "current")
    wait_for("the unused image to go", lambda: unused not in laptop.images())
    assert laptop.up("image", "prune") == "" and {used, current} <= laptop.images(), "another image was removed"
    assert laptop.shell("shop", "cat /version") == "used", "a container on another node lost its image"
    laptop.kubectl("delete", "pod/shop")
    wait_for("the old image to go", lambda: used not in laptop.images(), 60)
    output = laptop.up("image", "prune", "--all")
    assert output.split() == ["shop:dev"] and len(laptop.images()) == 2, output


class ClusterRegistry(harness.Registry):
    def __init__(self):
        self.host, self.port, self.headers = "127.0.0.1", 5005, {}

    def push_blob(self, repository, data):
        self.call("POST", f"/v2/{repository}/blobs/uploads/?digest={harness.digest(data)}", data)


def the_registry_is_pruned():
    layers = {}

    def push(tag, version):
        layers[version] = harness.layer_of(version=version.encode())
        ClusterRegistry().push("app", tag, ["sh"], [harness.busybox_rootfs(), layers[version]])

    def stored():
        blobs = {f"sha256:{path.name}" for path in (laptop.cluster / "registry/blobs").iterdir()}
        return [version for version, layer in layers.items() if harness.digest(layer) in blobs]

    push("dev", "running")
    laptop.start_pods(busybox_pod("app", container={"image": "localhost:5005/app:dev"}, nodeName="node-3"))
    push("dev", "replaced")
    push("dev", "tagged")
    laptop.up("image", "prune")
    assert stored() == ["running", "tagged"]
    laptop.up("image", "pull", "localhost:5005/app:dev")
    laptop.kubectl("delete", "pod/app")
    wait_for("an empty registry", lambda: laptop.up("image", "prune", "--all") is not None and not stored())


def failed_commands_change_nothing():
    before = sorted(os.listdir(laptop.data / "skiff"))
    laptop.refused("in use", "server")
    left = set(os.listdir(laptop.data / "skiff")) - {*before, "run.error"}
    assert not left, f"the server left {left}"
    laptop.write("kubelet.yaml", "{kind: KubeletConfiguration, maxPods: many}")
    command = [laptop.skiff, "server", "--https-port", "7443", "--disable", "kubelet"]
    with subprocess.Popen(command, env=laptop.env, user=UID, group=UID, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for("the server", (laptop.data / "skiff/kubeconfig").exists)
            laptop.refused("failed to choose a cluster", "image", "ls")
        finally:
            server.kill()
    assert "local/busybox" in laptop.up("image", "ls"), "a stopped server was chosen"
    laptop.refused("--images", "up", "new", "--images", "./missing.tar")
    laptop.refused("maxPods", "up", "new", "--", "--kubelet-config", "kubelet.yaml")
    # The command keeps the server from becoming ready.
    command = [laptop.skiff, "up", "interrupted", "--", "--encryption-keys-command", "sleep 100"]
    with subprocess.Popen(command, env=laptop.env, user=UID, group=UID, stderr=subprocess.PIPE, text=True) as up:
        wait_for("the new cluster", lambda: "interrupted" in laptop.up("ls", "-o", "name"))
        up.send_signal(signal.SIGINT)
        output = up.stderr.read()
    assert "skiff up: interrupted" in output
    assert laptop.up("ls", "-o", "name").split() == ["default"], "a failed command left a cluster"


def pods_know_the_hosts_names():
    hosts = ["shop.localhost", "shop.test", "shop.loop.example"]
    laptop.kubectl("create", "ingress", "web", *(f"--rule={host}/*=web:80" for host in hosts))
    for address in ("127.0.0.1", "::1"):
        wait_for(f"the Ingress at {address}", lambda: fetch(address, ports["ingress"], Host=hosts[0]) == HELLO)
    for host in hosts:
        output = laptop.shell("web", f"wget -qO- http://{host}:{ports['ingress']}/")
        assert output == HELLO, f"{host}: {output}"
    with socket.create_server(("127.0.0.1", 6379)):
        for port in (6379, ports["services"]):
            output = laptop.shell("web", f"wget -qO- http://shop.localhost:{port}/")
            assert "refused" in output, f"a pod reached port {port} of the host: {output}"
    with open("/etc/hosts", "a") as file:
        file.write("192.0.2.9 printer.test\n")
    for name, address in (("nas.test", LAN), ("wiki", LAN), ("printer.test", "192.0.2.9")):
        output = laptop.shell("web", f"busybox timeout 20 wget -O- http://{name}:1/")
        assert f"({address}:1)" in output, f"{name}: {output}"
    with open("/etc/resolv.conf", "a") as file:
        file.write("search corp.test vpn.test\n")
    wait_for("the new search domain", lambda: "vpn.test" in laptop.on_node("node-3", "cat /etc/resolv.conf"))
    tls = ssl.create_default_context(cafile=laptop.cluster / "node-1/pki/ca.crt")
    for address, name in ((LAN, LAN), ("::1", "::1"), ("127.0.0.1", "host.skiff.internal")):
        tls.wrap_socket(socket.create_connection((address, 6443)), server_hostname=name).close()


def the_host_reaches_services():
    def service(host="web.default.svc.localhost", **headers):
        return fetch("127.0.0.1", ports["services"], Host=host, **headers)

    wait_for("the Service", lambda: service() == HELLO)
    assert service("80.web.default.svc.localhost:1", Origin="http://localhost:3000") == HELLO, "the port is not found"
    assert service("81.web.default.svc.localhost") == service("no.default.svc.localhost") == 404, "wrong status"
    assert service("rebound.example") == 400, "a foreign host name was accepted"
    assert service(Origin="https://evil.example") == service(Sec_Fetch_Site="cross-site") == 403, "a web page got in"
    url = f"http://web.default.svc.localhost:{ports['services']}/"
    for user, wanted in ((UID, HELLO), (UID + 1, "only the cluster's owner")):
        output = subprocess.run(["curl", "-s", url], capture_output=True, text=True, user=user).stdout
        assert wanted in output
    output = laptop.up("connect", "--", "sh", "-c", "curl -s http://web http://web.default.svc.cluster.local; ls src")
    assert output.splitlines() == [HELLO, HELLO, "main.c"], output


def pulls_use_the_hosts_logins():
    laptop.registry = harness.Registry(laptop.home, closed=True)
    for tag in ("docker", "podman", "helper"):
        laptop.registry.push("private", tag, ["sleep", tag])
    image = "localhost:5000/private:"
    laptop.refused("access denied", "image", "pull", image + "docker")
    encoded = base64.b64encode(f"ali:{PASSWORD}".encode()).decode()
    for tag, file in (("docker", ".docker/config.json"), ("podman", "run/containers/auth.json")):
        laptop.write(file, json.dumps({"auths": {"localhost:5000": {"auth": encoded}}}))
        laptop.up("image", "pull", image + tag)
        (laptop.home / file).unlink()
        laptop.refused("access denied", "image", "pull", image + "helper")
    login = json.dumps({"Username": "ali", "Secret": PASSWORD})
    script = f"#!/bin/sh\n[ $1 = get ] && [ $(cat) = localhost:5000 ] && echo '{login}'\n"
    laptop.write("bin/docker-credential-vault", script, 0o755)
    laptop.write(".docker/config.json", json.dumps({"auths": {"localhost:5000": {}}, "credsStore": "vault"}))
    laptop.start_pods(busybox_pod("private", container={"image": image + "helper"}, hostNetwork=True))
    output = laptop.shell("private", f"wget -qO- http://host.localhost:5005/logins?image={image}helper")
    assert "403" in output, f"a pod asked for the logins: {output}"
    laptop.kubectl("delete", "pod/private")
    found = subprocess.run(["grep", "-rlF", "-e", PASSWORD, "-e", encoded, laptop.cluster], capture_output=True)
    assert not found.stdout, f"the password was copied to {found.stdout}"


def any_user_writes_to_the_source_folder():
    source = {"hostPath": {"path": "/src"}}
    laptop.start_pods(
        pod_with_volume("user", "node-2", source, securityContext={"runAsUser": 1000, "runAsGroup": 1000}),
        pod_with_volume("admin", "node-3", source),
    )
    script = """set -e; cd /v; echo 'int x;' >> main.c; busybox mkdir -m 700 out; cd out
        busybox cp /bin/busybox program; busybox chmod 4755 program; busybox mv program busybox; ./busybox ln busybox hard
        busybox ln -s ../main.c link; busybox mkfifo pipe; busybox touch -d 2001-01-01 old; echo long > cut; echo s > cut
        for i in $(seq 300); do echo > file-with-a-rather-long-name-$i; done; ls | wc -l; busybox rm file-*
        busybox cmp hard /bin/busybox; cat link cut; busybox stat -c %u ."""
    output = laptop.shell("user", script)
    assert output.splitlines() == ["306", "int main;", "int x;", "s", "1000"], output
    assert laptop.shell("admin", "busybox chown -R 999:999 /v && cat /v/out/cut") == "s", "chown failed"
    laptop.write("src/main.c", "edited\n")
    assert laptop.shell("user", "cat /v/main.c") == "edited", "the pod sees an old version"
    files = {path.name: path.lstat() for path in (laptop.home / "src").rglob("*")}
    assert {(s.st_uid, s.st_gid) for s in files.values()} == {(UID, UID)}, "files have other owners"
    assert files["busybox"].st_mode & 0o7777 == 0o755 and files["old"].st_mtime < 1e9, "wrong attributes"
    laptop.run("rm", "-r", "src/out")
    laptop.shell("user", "(while :; do busybox dd if=/dev/zero of=/v/busy bs=4k count=99; done) > /dev/null 2>&1 &")
    wait_for("the writer", (laptop.home / "src/busy").exists)
    for _ in range(3):  # a process that waits for the mount cannot be suspended
        laptop.up("save", "default")
    laptop.kubectl("delete", "pod/user", "pod/admin")


def nodes_have_sizes():
    assert laptop.get("nodes", ".items[*].status.capacity.cpu") == "1 3 1", "wrong numbers of CPUs"
    assert laptop.get("node/node-2", ".status.capacity.memory") == "1Gi", "wrong memory"
    laptop.start_pods(busybox_pod("large", container={"resources": {"requests": {"cpu": "2"}}}))
    assert laptop.get("pod/large", ".spec.nodeName") == "node-2", "the pod is on a node that is too small"
    laptop.kubectl("delete", "pod/large")
    for size, cause in (("cpu=2", "is running"), ("gpu=1", "expected cpu"), ("node-9:cpu=1", "expected a node")):
        laptop.refused(cause, "up", "--node-size", size)


def volumes_are_shared_between_nodes():
    spec = {"storageClassName": "standard", "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": 1}}}
    laptop.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "shared"}, "spec": spec})
    claim = {"persistentVolumeClaim": {"claimName": "shared"}}
    laptop.start_pods(pod_with_volume("writer", "node-3", claim))
    laptop.start_pods(pod_with_volume("reader", "node-1", claim))
    assert laptop.shell("writer", "echo row > /v/table") == "", "failed to write"
    assert laptop.shell("reader", "cat /v/table") == "row", "the nodes have different directories"
    laptop.refused("holds the data of the claim", "up", "--nodes", "2", "--allow-host-ports", "6379")
    assert "6379" not in (laptop.cluster / "cluster.yaml").read_text(), "a refused command changed a setting"


def one_node_stops_and_starts():
    assert laptop.on_node("node-3", "hostname; id -u; cat /proc/1/comm").split() == ["node-3", "0", "skiff-machine"], ""
    assert laptop.run(laptop.skiff, "node", "shell", "node-2", "--", "false", ok=False).returncode == 1, "exit code"
    laptop.refused("control plane", "node", "stop", "node-1")
    laptop.refused("has no node", "node", "start", "node-4")
    laptop.up("node", "stop", "node-2", "--force")
    laptop.up("node", "stop", "node-3")
    assert "local/busybox" in laptop.up("image", "ls"), "image commands need all nodes"
    laptop.up("node", "start", "node-2")
    laptop.refused("not running", "node", "shell", "node-3")
    wait_for(
        "the pod on node-2", lambda: fetch("127.0.0.1", ports["services"], Host="web.default.svc.localhost") == HELLO
    )
    laptop.up("up")
    wait_for("the pod on node-3", lambda: laptop.shell("writer", "cat /v/table") == "row", 60)
    laptop.kubectl("delete", "pod/writer", "pod/reader")


def deleted_nodes_come_back():
    laptop.kubectl("delete", "node", "node-1", "node-2")
    wait_for("node-2 and its label", lambda: laptop.get("node/node-2", ".metadata.labels.zone") == "b", 60)
    wait_for(
        "node-1 and its ports", lambda: "forwarded-ports" in laptop.get("node/node-1", ".metadata.annotations"), 60
    )
    laptop.start_pods(
        *(busybox_pod(f"on-{n}", nodeSelector={"kubernetes.io/hostname": n}) for n in ("node-1", "node-2"))
    )
    laptop.kubectl("delete", "pod/web", "--ignore-not-found")
    laptop.start_pods(busybox_pod("web", "httpd -f -p 8080 -h /www", nodeName="node-2"))
    laptop.kubectl("label", "pod/web", "app=web")
    wait_for(
        "the pod network", lambda: laptop.shell("on-node-1", "busybox timeout 2 wget -qO- http://web") == HELLO, 60
    )


def the_home_directory_can_be_withheld():
    laptop.up("down", "default")
    laptop.write("deploy/team.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: team}}")
    key = laptop.home / ".ssh/key"
    laptop.up("up", "--share-home", "ro")
    output = laptop.on_node("node-1", f"cat {key}; touch {key}; touch /host{key}")
    assert "canary" in output and "Read-only" in output and "No such file" in output, output
    laptop.up("stop")
    laptop.up("up", "--share-home", "none", "--mounts", "src", "--manifests", "deploy", "--logins=false")
    paths = " ".join(f"{root}{key}" for root in ("", "/host", "/.host", "/proc/1/root", f"{laptop.home}/src/../../.."))
    output = laptop.on_node("node-1", f"cat {paths}; ls {laptop.home}/src")
    assert "canary" not in output and "main.c" in output, output
    wait_for("the manifest", lambda: "team" in laptop.kubectl("get", "namespaces"))
    laptop.import_image("local/busybox:1", "1")
    laptop.start_pods(busybox_pod("inside"))
    if laptop.registry:
        laptop.refused("access denied", "image", "pull", "localhost:5000/private:helper")


def a_cluster_of_root_limits_nodes_and_writes_as_the_user():
    def sudo(*args):
        env = {"PATH": os.environ["PATH"], "SUDO_UID": str(UID), "SKIFF_CLUSTERS": str(laptop.data / "root")}
        done = subprocess.run([laptop.skiff, *args], capture_output=True, text=True, env=env, cwd=laptop.home)
        assert done.returncode == 0, f"sudo skiff {' '.join(args)}: {done.stdout}{done.stderr}"
        return done.stdout

    laptop.up("down", "default")
    name = f"sized-{os.getpid()}"
    sudo("up", name, "--node-size", "cpu=2,memory=2Gi", "--mounts", "src:/src:squash")
    try:
        sudo("node", "shell", "node-1", "--cluster", name, "--", "touch", "/src/by-root")
        assert (laptop.home / "src/by-root").stat().st_uid == UID, "the file does not belong to the user"
        # The test's /sys has no cgroups, so the supervisor has mounted them in the cluster's directory.
        shell = ["node", "shell", "node-1", "--cluster", name, "--", "sh", "-c"]
        groups = set(re.findall(r":(/.*?/node-1)", sudo(*shell, "cat /proc/1/cgroup")))
        files = [
            f"{laptop.data}/root/{name}/cgroup{hierarchy}{group}/memory.{file}"
            for group in groups
            for hierarchy in ("", "/*")
            for file in ("max", "limit_in_bytes")
        ]
        limit = sudo(*shell, f"cat {' '.join(files)} || true")
        assert set(limit.split()) == {str(2 << 30)}, f"the node's memory limit is {limit!r}"
    finally:
        sudo("down", name)


STEPS = [
    replaced_images_are_collected,
    the_registry_is_pruned,
    failed_commands_change_nothing,
    pods_know_the_hosts_names,
    the_host_reaches_services,
    pulls_use_the_hosts_logins,
    any_user_writes_to_the_source_folder,
    nodes_have_sizes,
    volumes_are_shared_between_nodes,
    one_node_stops_and_starts,
    deleted_nodes_come_back,
    the_home_directory_can_be_withheld,
    a_cluster_of_root_limits_nodes_and_writes_as_the_user,
]
sys.exit(
    harness.run_steps("laptop", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], laptop)
)
