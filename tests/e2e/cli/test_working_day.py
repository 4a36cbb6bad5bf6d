"""A developer's day on a rootless three-node cluster, with Podman, Helm and a browser; then the same commands with and without sudo."""
import http.server
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile
import threading

import debian
import harness
from harness import check, wait_for
from local_clusters import LocalCluster

harness.fetch_kubectl()
harness.enter_namespace()
debian.mount_over_host()  # the user may be unable to read the checkout

UID = 12346
if (
    subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=UID, group=UID, extra_groups=[]).returncode
    != 0
):
    harness.skip("this machine gives users no namespaces")
for program in ("podman", "newuidmap", "chromium", "docker-registry", "zsh"):
    if shutil.which(program) is None:
        harness.skip(f"needs {program}")

NODES = ["node-1", "node-2", "node-3"]
LAN = "192.0.2.1"
# Lets a pod run the host's Python, where BusyBox has no suitable tool.
PYTHON_VOLUMES = [{"name": name, "hostPath": {"path": f"/{name}"}} for name in ("usr", "lib", "lib64")]
PYTHON_MOUNTS = [{"name": v["name"], "mountPath": v["hostPath"]["path"]} for v in PYTHON_VOLUMES]
FILES = {
    "skiff.yaml": """
name: shop
nodes: 3
labels: [node-2:zone=b]
publish: ["7000:8443"]
allow-host-ports: [5432]
mounts: ["shared:/srv/shared:ro"]
registries: registries.yaml
images: [tools.tar]
manifests: [manifests]
server-flags: [--kubelet-config, kubelet.yaml]
""",
    "registries.yaml": "mirrors: {mirrored.example: {endpoint: ['http://localhost:5000']}}\n",
    "kubelet.yaml": "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, maxPods: 42}\n",
    "shared/note": "shared\n",
    "manifests/team.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: team}}\n",
    "app/Containerfile": 'FROM scratch\nADD busybox.tar /\nCOPY index.html /www/\nCMD ["/bin/httpd", "-f", "-p", "8080", "-h", "/www"]\n',
    "chart/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}\n",
    "chart/templates/shop.yaml": """
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      nodeSelector: {zone: b}
      terminationGracePeriodSeconds: 0
      containers: [{name: shop, image: "{{ .Values.image }}", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: shop}, spec: {selector: {app: shop}, ports: [{port: 8080}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules: [{host: shop.localhost, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 8080}}}}]}}]
""",
    "gateway.yaml": """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge}
spec: {gatewayClassName: skiff, listeners: [{name: web, protocol: HTTP, port: 8443}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop}
spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: shop, port: 8080}]}]}
""",
}


class Developer(LocalCluster):
    """Has an account, subordinate IDs and sudo. These exist only in the test's mount namespace, as does root's data."""

    def __init__(self):
        super().__init__(UID)
        self.cleanups = []
        self.env.update(XDG_RUNTIME_DIR=str(self.home / "run"), STORAGE_DRIVER="vfs", BUILDAH_ISOLATION="chroot")
        del self.env["XDG_DATA_HOME"]
        self.cluster = self.home / ".local/share/skiff/clusters/shop"
        for name, line in (
            ("passwd", f"dev:x:{UID}:{UID}::{self.home}:/bin/sh"),
            ("subuid", "dev:3000000:65536"),
            ("subgid", "dev:4000000:65536"),
        ):
            self.write(f"etc/{name}", harness.text_of(f"/etc/{name}") + line + "\n")
            subprocess.run(["mount", "--bind", self.home / "etc" / name, f"/etc/{name}"], check=True)
        (self.home / "run").mkdir(0o700)
        for name, text in FILES.items():
            self.write(f"project/{name}", text)
        (self.home / "project/app/busybox.tar").write_bytes(harness.busybox_rootfs())
        harness.docker_archive(self.home / "project/tools.tar", "tools:1", ["sleep", "1000"])
        shutil.copy(harness.tools_dir() / "helm", self.home)
        subprocess.run(["chown", "-R", f"{UID}:{UID}", self.home], check=True)
        self.root_data = pathlib.Path(tempfile.mkdtemp(prefix="skiff-root-"))
        subprocess.run(["mount", "--bind", self.root_data, "/var/lib"], check=True)
        self.root_data.chmod(0o755)

    def write(self, name, text):
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).write_text(text)

    def sudo(self, *args, ok=True, **preserved):
        env = {"HOME": str(self.root_data), "PATH": os.environ["PATH"], "SUDO_UID": str(UID), **preserved}
        done = subprocess.run([self.skiff, *args], capture_output=True, text=True, env=env, cwd=self.home, timeout=90)
        assert not ok or done.returncode == 0, f"sudo skiff {' '.join(args)}: {done.stdout}{done.stderr}"
        return done.stdout

    def refused(self, cause, *args):
        done = self.run(self.skiff, *args, ok=False)
        assert done.returncode == 1 and cause in done.stderr, f"skiff {' '.join(args)}: {done.stdout}{done.stderr}"

    def get(self, what, path):
        return self.kubectl("get", *what.split(), f"-o=jsonpath={{{path}}}")

    def address_of(self, name):
        return wait_for(
            name,
            lambda: [p["address"] for p in json.loads(self.up("ls", "-o", "json"))[0]["ports"] if p["name"] == name],
        )[0]

    def remove(self):
        self.sudo("down", "--all", ok=False)
        self.up("down", "--all", ok=False)
        for cleanup in self.cleanups:
            cleanup()
        for pause in self.home.glob("run/libpod/tmp/pause.pid"):  # Podman's user namespace
            os.kill(int(pause.read_text()), signal.SIGKILL)
        super().remove()
        shutil.rmtree(self.root_data, ignore_errors=True)


dev = Developer()
facts = {}


def fetch(url):
    return subprocess.run(["curl", "-sf", "-m", "5", url], capture_output=True, text=True).stdout.strip()


def start_pod(name, node, image="tools:1", command=("sleep", "1000"), spec=None, **container):
    spec = {
        "nodeName": node,
        "terminationGracePeriodSeconds": 0,
        **(spec or {}),
        "containers": [{"name": "c", "image": image, "command": command, **container}],
    }
    dev.kubectl("run", name, f"--image={image}", "--overrides", json.dumps({"spec": spec}))


def await_pods(*names):
    dev.kubectl("wait", "--for=condition=Ready", "--timeout=60s", *(f"pod/{name}" for name in names))


def shell(pod, script):
    done = dev.run(dev.kubectl_file, "exec", pod, "--", "sh", "-c", script, ok=False)
    return (done.stdout + done.stderr).strip()


def build(version):
    dev.write("project/app/index.html", version)
    dev.run("podman", "build", "--layers=false", "-q", "-t", "shop:dev", "project/app")


def deploy(image):
    dev.run(dev.home / "helm", "upgrade", "--install", "shop", "project/chart", "--set", f"image={image}")


def wait_for_version(version):
    wait_for(f"{version} through the Ingress", lambda: fetch(facts["url"]) == version, 60)


def cluster_from_a_file():
    facts["proxy"] = socket.create_server(("127.0.0.1", 3128))
    output = dev.run(
        "env", "HTTP_PROXY=127.0.0.1:3128", "HTTPS_PROXY=127.0.0.1:3128", dev.skiff, "up", "-f", "project/skiff.yaml"
    ).stdout
    assert "http://NAME.localhost:9080 " in output and "Registry: localhost:5005" in output, output
    facts["url"] = "http://shop.localhost:9080/"
    assert dev.get("nodes", ".items[*].status.capacity.pods") == "42 42 42", "a server flag did not reach all nodes"
    assert dev.get("nodes -l zone=b", ".items[*].metadata.name") == "node-2", "wrong labels"
    wait_for("the manifest", lambda: "team" in dev.kubectl("get", "namespaces"))
    dev.up("up", "-f", "project/skiff.yaml")  # nothing to change
    dev.kubectl("create", "namespace", "store")
    dev.kubectl("config", "set-context", "--current", "--namespace=store")


def nodes_have_their_own_files():
    paths = {"private": "/mnt/private", "log": "/var/log", "home": str(dev.home), "shared": "/srv/shared"}
    volumes = [{"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}} for name, path in paths.items()]
    for node in NODES:
        start_pod(
            node,
            node,
            spec={"volumes": volumes},
            imagePullPolicy="Never",
            volumeMounts=[{"name": name, "mountPath": f"/{name}"} for name in paths],
        )
    await_pods(*NODES)
    assert shell("node-1", "echo > /private/canary; echo > /log/canary; echo written > /home/canary") == "", "failed to write"
    output = shell("node-2", "ls /private /log; cat /home/canary /shared/note; echo > /shared/note")
    assert "canary" not in output and "written\nshared" in output and "Read-only" in output, output
    assert not os.path.exists("/mnt/private") and not os.path.exists("/var/log/canary"), "a node wrote to the host"


def push_and_open_in_a_browser():
    registry = json.loads(dev.kubectl("-n", "kube-public", "get", "configmap/local-registry-hosting", "-o=json"))[
        "data"
    ]
    assert "localhost:5005" in registry["localRegistryHosting.v1"], registry
    build("version-1")
    dev.run("podman", "push", "-q", "--tls-verify=false", "shop:dev", "localhost:5005/team/shop:1")
    deploy("localhost:5005/team/shop:1")
    wait_for_version("version-1")
    page = dev.run("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--dump-dom", facts["url"]).stdout
    assert "version-1" in page
    wait_for(
        "the address of the Ingress",
        lambda: dev.get("ingress/shop", ".status.loadBalancer.ingress[*].ip") == "127.0.0.1",
    )
    wait_for("the Ingress to show its port", lambda: "9080" in dev.kubectl("get", "ingress/shop").split())
    dev.kubectl("apply", "-f", "project/gateway.yaml")
    wait_for("the Gateway on its published port", lambda: fetch("http://localhost:7000/") == "version-1")


def the_registry_checks_its_clients():
    def status(*args, user=UID):
        return subprocess.run(
            ["curl", "-so", "/dev/null", "-w", "%{http_code}", *args], capture_output=True, text=True, user=user
        ).stdout

    url = "http://localhost:5005/v2/team/shop"
    assert status(f"{url}/manifests/1") == "200" and status(f"{url}/manifests/2") == "404", "wrong status"
    assert status(f"{url}/manifests/1", user=UID + 1) == "403", "another user was let in"
    assert status(f"{url}/manifests/1", "-H", "Host: rebound.example") == "403", "a foreign host name was accepted"
    assert status(f"{url}/blobs/uploads/?digest={harness.digest(b'a')}", "-d", "b") == "400", "a wrong digest was accepted"
    assert status(f"{url}/manifests/2", "-XPUT", "-d", json.dumps({"config": {"digest": harness.digest(b"a")}})) == "400", "a blob may be missing"
    assert status(f"{url}/blobs/sha256:..%2f..%2fcluster.yaml") == "404", "a path left the registry"


def rebuild_and_load():
    for version in ("version-2", "version-3"):  # the second time under the same tag
        build(version)
        assert dev.up("image", "load", "shop:dev").split() == ["shop:dev"], "the image has another name"
        deploy("shop:dev")
        dev.kubectl("rollout", "restart", "deployment/shop")
        wait_for_version(version)
    dev.run("podman", "tag", "shop:dev", "piped:1")
    output = dev.run("bash", "-c", "./skiff image import <(podman save piped:1)").stdout
    assert output.split() == ["localhost/piped:1", "piped:1"], output
    assert not list(dev.cluster.glob("node-3/images/layers/*")), "imported images are stored more than once"
    dev.kubectl("delete", "pod", "node-1")
    dev.refused("used by a container", "image", "rm", "tools:1")
    dev.refused("podman: ", "image", "load", "missing:1")


def ports_open_on_the_host():
    start_pod(
        "web",
        "node-3",
        command=["httpd", "-f", "-p", "80", "-h", "/www"],
        ports=[{"containerPort": 80, "hostPort": 7001}],
    )
    echo = "import socket; s = socket.socket(2, 2); s.bind(('', 7))\nwhile True: s.sendto(*s.recvfrom(65535))"
    start_pod(
        "echo",
        "node-3",
        command=["/usr/bin/python3", "-c", echo],
        ports=[{"containerPort": 7, "hostPort": 7002, "protocol": "UDP"}],
        volumeMounts=PYTHON_MOUNTS,
        spec={"volumes": PYTHON_VOLUMES},
    )
    dev.kubectl("expose", "pod/web", "--type=LoadBalancer", "--port=7003", "--target-port=80")
    dev.kubectl("expose", "pod/echo", "--type=LoadBalancer", "--port=7004", "--target-port=7", "--protocol=UDP")
    for name, port, spec in (
        ("local", 7005, {"externalTrafficPolicy": "Local"}),
        ("direct", 81, {"allocateLoadBalancerNodePorts": False}),
    ):
        dev.kubectl(
            "expose",
            "pod/web",
            f"--name={name}",
            "--type=LoadBalancer",
            f"--port={port}",
            "--target-port=80",
            "--overrides",
            json.dumps({"spec": spec}),
        )
    ip = wait_for("an address", lambda: dev.get("service/web", ".status.loadBalancer.ingress[*].ip"))
    moved = dev.address_of("store/direct:81")
    wait_for("the Service to show its port", lambda: moved in dev.kubectl("get", "service/direct").split())
    for address in ("127.0.0.1:7001", f"{ip}:7003", f"{ip}:7005", moved):
        wait_for(address, lambda: fetch(f"http://{address}/") == "busybox says hello", 60)

    def echoes(port):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
            s.settimeout(1)
            s.sendto(b"x" * 3000, ("127.0.0.1", port))
            try:
                return s.recv(65535) == b"x" * 3000
            except TimeoutError:
                return False

    for port in (7002, 7004, int(dev.get("service/echo", ".spec.ports[0].nodePort"))):
        wait_for(f"UDP port {port}", lambda: echoes(port))
    dev.kubectl("delete", "pod/web", "pod/echo", "service/web", "service/echo", "service/local", "service/direct")
    wait_for("the ports to close", lambda: ":700" not in dev.up("ls").replace(":7000", ""))


def a_load_balancer_does_not_take_the_port_of_the_ingress():
    dev.kubectl("create", "service", "loadbalancer", "late", "--tcp=80")
    wait_for("an Event", lambda: "reserved by skiff (ingress)" in dev.kubectl("describe", "service/late"))
    assert not dev.get("service/late", ".status.loadBalancer.ingress[*].ip"), "the Service has an address"
    dev.kubectl("delete", "service/late")


def pods_reach_the_host():
    class Database(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\na row")

    subprocess.run(["ip", "address", "add", LAN, "dev", "lo"], check=True)
    for address in (("127.0.0.1", 5432), ("127.0.0.1", 6379), (LAN, 8000)):
        threading.Thread(target=http.server.ThreadingHTTPServer(address, Database).serve_forever, daemon=True).start()

    def request(address):
        return shell("node-2", f"busybox timeout 3 wget -qO- http://{address}/")

    for address in ("host.skiff.internal:5432", f"{LAN}:8000"):
        wait_for(address, lambda: request(address) == "a row")
    for address in ("host.skiff.internal:6379", f"{LAN}:8001"):
        wait_for(f"{address} to refuse", lambda: "Connection refused" in request(address))
    same_port = f"""import socket
for address in ("host.skiff.internal", 5432), ("{LAN}", 8000):
    s = socket.socket(); s.setsockopt(1, 2, 1); s.bind(("", 40000)); s.connect(address); s.send(b"GET / HTTP/1.0\\n\\n"); print(s.makefile().read()[-5:])"""
    start_pod(
        "client",
        "node-2",
        command=["/usr/bin/python3", "-c", same_port],
        volumeMounts=PYTHON_MOUNTS,
        spec={"volumes": PYTHON_VOLUMES, "hostNetwork": True, "restartPolicy": "Never"},
    )
    wait_for("the client", lambda: dev.get("pod/client", ".status.phase") in ("Succeeded", "Failed"))
    assert dev.kubectl("logs", "client") == "a row\na row\n", "two connections from one source port: " + dev.kubectl("logs", "client")
    assert "a row" not in request("169.254.41.2:6379"), "a pod used the address that is reserved for image pulls"
    dev.up("up", "shop", "--allow-host-ports", "5432,6379")
    wait_for("the newly allowed port", lambda: request("host.skiff.internal:6379") == "a row")

    registry = harness.Registry(dev.root_data)
    dev.cleanups.append(registry.stop)
    registry.push("base", "1", ["sleep", "1000"])
    images = ["localhost:5000/base:1", "127.0.0.1:5000/base:1", "mirrored.example/base:1"]
    for node, image in zip(NODES, images):
        start_pod(f"pull-{node}", node, image)
    await_pods(*(f"pull-{node}" for node in NODES))

    start_pod("far", "node-3", "far.example/base:1")
    facts["proxy"].settimeout(60)
    with facts["proxy"], facts["proxy"].accept()[0] as connection:
        assert connection.recv(100).startswith(b"CONNECT far.example:443"), "the proxy got another request"
    dev.kubectl("delete", "pod", "far")


def break_and_diagnose():
    start_pod("broken", "node-1", "localhost:5005/missing:1")
    wait_for("a diagnosis", lambda: "broken" in dev.up("status", "shop"))
    output = dev.up("status", "shop")
    assert ("skiff image load --context skiff-shop localhost:5005/missing:1" in output
        and "https://127.0.0.1:6443 " in output), output
    dev.kubectl("delete", "pod", "broken")
    assert "node-1" in dev.run("env", "-u", "HOME", "-C", "/", dev.skiff, "kubectl", "get", "nodes").stdout, "kubectl needs $HOME"
    assert (any(
            "docker.io/library/tools:1" in i["tags"] or "tools:1" in i["tags"]
            for i in json.loads(dev.up("image", "ls", "-o", "json"))["items"]
        )), "no image"
    if (
        harness.SANITIZER == "thread"
    ):  # it starts a thread in a forked child, which then cannot unshare a user namespace
        output = dev.run(dev.skiff, "check", ok=False).stdout
        assert output.count("MISS") == 1 and "MISS  user namespaces" in output, output
    else:
        assert "meets all requirements" in dev.up("check"), "check finds fault with a working cluster"
    assert "CIS" in dev.run(dev.skiff, "check", "security", ok=False).stdout, "check security found no cluster"
    dev.kubectl("config", "use-context", "work")
    for args in (["--context", "skiff-shop"], ["--cluster", "shop"]):
        for command in (
            "status",
            "image ls",
            "user ls",
            "encryption status",
            "snapshot ls",
            "check network",
            "why node-2 -n store",
            "history -n store",
            "undo deployment/shop -n store --dry-run",
        ):
            done = dev.run(dev.skiff, *command.split(), *args, ok=command != "check network")
            assert done.stdout and not done.stderr, f"{command}: {done.stderr}"
    dev.refused("", "image", "import", "project/tools.tar")
    dev.kubectl("config", "use-context", "skiff-shop")
    for shell_name, args, wanted in (
        ("bash", "st", "start"),
        ("bash", "up --allow", "--allow-host-ports"),
        ("bash", "down s", "shop"),
        ("bash", "image lo", "load"),
        ("bash", "status --context sk", "skiff-shop"),
        ("zsh", "down s", "shop"),
    ):
        script = (
            f"source <(./skiff completion {shell_name}); COMP_WORDS=(./skiff {args}); COMP_CWORD={len(args.split())}; "
        )
        script += "compgen -F _skiff" if shell_name == "zsh" else '_skiff; echo "${COMPREPLY[@]}"'
        if shell_name == "zsh":
            script = "autoload -U compinit; compinit -u; " + script
        assert wanted in dev.run(shell_name, "-c", script).stdout.split(), f"{shell_name} does not complete {args}"


def nodes_come_and_go():
    dev.refused("holds the data of the claim store/data", "up", "shop", "--nodes", "1")
    dev.up("up", "shop", "--nodes", "2", "--labels", "node-2:zone=b,node-1:disk=ssd")
    assert dev.get("nodes", ".items[*].metadata.name") == "node-1 node-2" and not (dev.cluster / "node-3").exists(), "node-3 is left"
    assert "node-3" not in dev.get("pods", ".items[*].spec.nodeName"), "pods of node-3 are left"
    dev.up("up", "shop", "--nodes", "3", "--labels", "node-2:zone=b")
    assert dev.get("nodes -l disk", ".items") == "[]", "a label was not removed"
    start_pod("later", "node-3", imagePullPolicy="Never")
    await_pods("later")


def orders_are_kept():
    wait_for_version("version-3")
    wait_for("the volume's data", lambda: shell("deployment/shop", "cat /data/orders") == "order")


def delete_the_namespace_and_undo():
    assert shell("deployment/shop", "echo order > /data/orders") == "", "failed to write to the volume"
    dev.kubectl("delete", "namespace", "store")
    dev.up("undo", "namespace", "store")
    orders_are_kept()


def stop_restore_and_start():
    dev.write("passphrase", "a long enough passphrase\n")
    dev.up("snapshot", "save", "shop.age", "--passphrase-file", "passphrase")
    dev.kubectl("delete", "ingress", "shop")
    restore = ["snapshot", "restore", "shop.age", "--passphrase-file", "passphrase"]
    dev.refused("skiff stop shop", *restore)
    start_pod(
        "graceful",
        "node-2",
        command=["sh", "-c", "trap 'touch /host/terminated; exit' TERM; touch /ready; sleep 1000 & wait"],
        spec={"terminationGracePeriodSeconds": 30, "volumes": [{"name": "host", "hostPath": {"path": "/var/tmp"}}]},
        volumeMounts=[{"name": "host", "mountPath": "/host"}],
    )
    wait_for("the pod's signal handler", lambda: shell("graceful", "ls /ready") == "/ready")
    dev.up("pause")
    dev.refused("skiff resume shop", "status")
    dev.up("up", "shop")
    dev.up("stop")
    assert (dev.cluster / "node-2/root/var/tmp/terminated").exists(), "skiff stop did not send SIGTERM to a pod"
    dev.refused("skiff start shop", "image", "ls")
    dev.sudo(*restore)
    dev.sudo("start")
    supervisors = subprocess.run(["pgrep", "-u", str(UID), "-f", f"keep {dev.cluster}"], capture_output=True).stdout
    assert supervisors, "sudo started a rootless cluster as root"
    orders_are_kept()
    assert ("tools:1" in dev.sudo("image", "import", "project/tools.tar")
        and "node-3" in dev.sudo("kubectl", "get", "nodes")), "sudo"
    dev.sudo("down", "--all")
    dev.sudo("down", "shop", ok=False)
    dev.sudo("down", "shop", ok=False, SKIFF_CLUSTERS=str(dev.cluster.parent))
    assert dev.cluster.exists(), "sudo deleted a rootless cluster"
    dev.up("down", "shop")
    assert not dev.cluster.exists(), "files are left"


def a_cluster_of_root():
    output = dev.sudo("up", "--nodes", "2")
    assert "http://NAME.localhost " in output and "sudo skiff down default" in output, output
    dev.up("image", "load", "shop:dev")
    dev.sudo("image", "import", "project/tools.tar")
    start_pod("tools", "node-2", imagePullPolicy="Never")
    start_pod("shop", "node-2", "shop:dev", ["httpd", "-f", "-p", "8080", "-h", "/www"], imagePullPolicy="Never")
    dev.kubectl("expose", "pod/shop", "--port=8080")
    dev.kubectl("create", "ingress", "shop", "--rule=shop.localhost/*=shop:8080")
    await_pods("tools")
    facts["url"] = "http://shop.localhost/"
    wait_for_version("version-3")
    assert "node-1" in dev.sudo("status") and "node-1" in dev.up("status", "default") and "default " in dev.up("ls"), "no status"
    for command in ("up", "stop", "down", "down default", "check"):
        dev.refused("sudo", *command.split())
    dev.sudo("down")
    dev.refused("no cluster", "image", "import", "project/tools.tar", "--kubeconfig", "/dev/null")


STEPS = [
    cluster_from_a_file,
    nodes_have_their_own_files,
    push_and_open_in_a_browser,
    the_registry_checks_its_clients,
    rebuild_and_load,
    ports_open_on_the_host,
    a_load_balancer_does_not_take_the_port_of_the_ingress,
    pods_reach_the_host,
    break_and_diagnose,
    nodes_come_and_go,
    delete_the_namespace_and_undo,
    stop_restore_and_start,
    a_cluster_of_root,
]
raise SystemExit(harness.run_steps("working_day", STEPS, dev))
