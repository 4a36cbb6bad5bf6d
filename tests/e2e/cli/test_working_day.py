"""A developer's day on a rootless three-node cluster, with Podman, Helm and a browser; then the same commands with and without sudo."""
import http.server
import json
import os
import shutil
import socket
import threading

import pytest

import debian
import sandbox
import tools
from common import TIMEOUT, run, wait_for
from images import Registry, busybox_rootfs, digest, docker_archive
from local_clusters import LocalUser, fetch
from manifests import busybox_pod, deployment, service
from pods import start_pods
from slowdown import scaled

pytestmark = pytest.mark.long
UID = 12346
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
share-home: rw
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


@pytest.fixture(scope="module")
def dev():
    """Has a project, an account and sudo."""
    debian.mount_over_host()  # the user may be unable to read the checkout
    for program in "podman", "newuidmap", "chromium", "docker-registry", "zsh":
        if shutil.which(program) is None:
            pytest.skip(f"needs {program}")
    dev = LocalUser(UID, 3_000_000, 4_000_000)
    dev.env.update(XDG_RUNTIME_DIR=str(dev.home / "run"), STORAGE_DRIVER="vfs", BUILDAH_ISOLATION="chroot")
    del dev.env["XDG_DATA_HOME"]
    dev.clusters = dev.home / ".local/share/skiff/clusters"
    dev.run("mkdir", "-m700", "run")
    for name, text in FILES.items():
        dev.write(f"project/{name}", text)
    dev.write("project/app/busybox.tar", "").write_bytes(busybox_rootfs())
    docker_archive(dev.write("project/tools.tar", ""), "tools:1", ["sleep", "1000"])
    run("mount", "--bind", sandbox.directory(), "/var/lib")  # for root's clusters
    os.chmod("/var/lib", 0o755)
    yield dev
    sudo(dev, "down --all", ok=False)


def sudo(dev, line, ok=True, **preserved):
    env = {"HOME": "/var/lib", "PATH": os.environ["PATH"], "SUDO_UID": str(UID), **preserved}
    return dev.skiff(line, ok=ok, env=env, user=0, group=0).stdout


def pod(name, node, script="sleep 1000", spec=None, **container):
    container = {"image": "tools:1", "imagePullPolicy": "Never", **container}
    return busybox_pod(name, script, container, {"labels": {"app": name}}, nodeName=node, **(spec or {}))


def pulling_pod(name, node, image):
    return busybox_pod(name, container={"image": image}, nodeName=node)


def python_pod(name, node, program, ports=(), **spec):
    command, spec = ["/usr/bin/python3", "-c", program], {"volumes": PYTHON_VOLUMES, **spec}
    return pod(name, node, spec=spec, command=command, ports=ports, volumeMounts=PYTHON_MOUNTS)


@pytest.fixture(scope="module")
def proxy():
    return socket.create_server(("127.0.0.1", 3128))


@pytest.fixture(scope="module")
def api(dev, proxy):
    """Of the project's cluster, in which each node has a pod with the node's name."""
    proxies = {"HTTP_PROXY": "127.0.0.1:3128", "HTTPS_PROXY": "127.0.0.1:3128"}
    output = dev.skiff("up -f project/skiff.yaml", env=dev.env | proxies).stdout
    assert "http://NAME.localhost:9080 " in output and "Registry: localhost:5005" in output
    dev.skiff("up -f project/skiff.yaml")  # nothing to change
    dev.skiff("kubectl config set-context --current --namespace=store")
    api = dev.api("shop").create_namespace("store")
    paths = {"private": "/mnt/private", "log": "/var/log", "home": str(dev.home), "shared": "/srv/shared"}
    volumes = [{"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}} for name, path in paths.items()]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in paths]
    start_pods(api, *(pod(node, node, spec={"volumes": volumes}, volumeMounts=mounts) for node in NODES))
    return api


def test_the_cluster_is_as_its_file_says(api):
    assert [node["status"]["capacity"]["pods"] for node in api.list("node")] == ["42"] * 3
    assert api.names("node", labelSelector="zone=b") == ["node-2"]
    api.wait("namespace", "team")
    assert "localhost:5005" in api.get("cm", "local-registry-hosting", "kube-public")["data"]["localRegistryHosting.v1"]


def test_nodes_have_their_own_files(api):
    api.sh("node-1", "echo > /private/canary && echo > /log/canary && echo written > /home/canary")
    output = api.sh(
        "node-2", "exec 2>&1; ls /private /log; cat /home/canary /shared/note; echo > /shared/note", ok=False
    )
    assert "canary" not in output and "written\nshared" in output and "Read-only" in output
    assert not os.path.exists("/mnt/private") and not os.path.exists("/var/log/canary")


def test_the_registry_checks_its_clients(api):
    def status(path, *args, user=UID):
        url = f"http://localhost:5005/v2/team/tools/{path}"
        return int(run("curl", "-so", "/dev/null", "-w", "%{http_code}", url, *args, user=user).stdout)

    Registry.at(5005).push("team/tools", "1", ["sh"])
    assert status("manifests/1") == 200 and status("manifests/2") == 404
    assert status("manifests/1", user=UID + 1) == 403
    assert status("manifests/1", "-H", "Host: rebound.example") == 403
    assert status(f"blobs/uploads/?digest={digest(b'a')}", "-d", "b") == 400
    assert status("manifests/2", "-XPUT", "-d", json.dumps({"config": {"digest": digest(b"a")}})) == 400
    assert status("blobs/sha256:..%2f..%2fcluster.yaml") == 404


def load_balancer(name, app, port, protocol="TCP", **spec):
    return service(name, app, [{"port": port, "protocol": protocol}], type="LoadBalancer", **spec)


def addresses(of):
    return [one["ip"] for one in of["status"]["loadBalancer"].get("ingress", [])]


def wait_for_closed_ports(dev):
    wait_for("the ports to close", lambda: ":700" not in dev.skiff("ls").stdout.replace(":7000", ""))


def test_tcp_ports_open_on_the_host(dev, api):
    api.create(
        pod("web", "node-3", "httpd -f -p 8080 -h /www", ports=[{"containerPort": 8080, "hostPort": 7001}]),
        load_balancer("web", "web", 7003),
        load_balancer("local", "web", 7005, externalTrafficPolicy="Local"),
        load_balancer("direct", "web", 81, allocateLoadBalancerNodePorts=False),
    )
    web, local, direct = (addresses(api.wait("service", name, addresses))[0] for name in ("web", "local", "direct"))
    assert f"{direct}:9081" in dev.kubectl("get service/direct").stdout.split()
    forwarded = [("127.0.0.1", port) for port in (7001, 7003, 7005, dev.port("shop", "store/direct:81"))]
    for address, port in (web, 7003), (local, 7005), (direct, 9081), *forwarded:
        wait_for(f"port {port}", lambda: fetch(port, address=address) == "busybox says hello")
    api.delete("pod", "web")
    api.delete("service", "web", "local", "direct")
    wait_for_closed_ports(dev)


def test_udp_ports_open_on_the_host(dev, api):
    def echoes(port):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
            s.settimeout(1)
            s.sendto(b"x" * 3000, ("127.0.0.1", port))
            try:
                return s.recv(65535) == b"x" * 3000
            except TimeoutError:
                return False

    echo = "import socket; s = socket.socket(2, 2); s.bind(('', 8080))\nwhile True: s.sendto(*s.recvfrom(65535))"
    start_pods(api, python_pod("echo", "node-3", echo, [{"containerPort": 8080, "hostPort": 7002, "protocol": "UDP"}]))
    created = api.create(load_balancer("echo", "echo", 7004, "UDP"))
    for port in 7002, 7004, created["spec"]["ports"][0]["nodePort"]:
        wait_for(f"UDP port {port}", lambda: echoes(port))
    api.delete("pod", "echo")
    api.delete("service", "echo")
    wait_for_closed_ports(dev)


def test_pods_reach_the_host(dev, api):
    class Database(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\na row")

    run("ip", "address", "add", LAN, "dev", "lo")
    for address in (("127.0.0.1", 5432), ("127.0.0.1", 6379), (LAN, 8000)):
        threading.Thread(target=http.server.ThreadingHTTPServer(address, Database).serve_forever, daemon=True).start()

    def request(address):
        return api.sh("node-2", f"busybox timeout 3 wget -qO- http://{address}/ 2>&1", ok=False)

    for address in ("host.skiff.internal:5432", f"{LAN}:8000"):
        wait_for(address, lambda: request(address) == "a row")
    for address in ("host.skiff.internal:6379", f"{LAN}:8001"):
        wait_for(f"{address} to refuse", lambda: "Connection refused" in request(address))
    same_port = f"""import socket
for address in ("host.skiff.internal", 5432), ("{LAN}", 8000):
    s = socket.socket(); s.setsockopt(1, 2, 1); s.bind(("", 20000)); s.connect(address); s.send(b"GET / HTTP/1.0\\n\\n"); print(s.makefile().read()[-5:])"""
    api.create(python_pod("client", "node-2", same_port, hostNetwork=True, restartPolicy="Never"))
    api.wait_phase("client", "Succeeded", "Failed")
    assert api.logs("client") == "a row\na row\n"
    dev.skiff("up shop --allow-host-ports 5432,6379")
    wait_for("the newly allowed port", lambda: request("host.skiff.internal:6379") == "a row")


def test_nodes_pull_from_a_registry_on_the_host(api, tmp_path):
    Registry(tmp_path).push("base", "1", ["sleep", "1000"])
    hosts = "localhost:5000", "127.0.0.1:5000", "mirrored.example"
    start_pods(api, *(pulling_pod(f"pull-{node}", node, f"{host}/base:1") for node, host in zip(NODES, hosts)))


def test_nodes_pull_through_the_hosts_proxy(api, proxy):
    with proxy:
        proxy.settimeout(scaled(TIMEOUT))
        api.create(pulling_pod("far", "node-3", "far.example/base:1"))
        assert proxy.accept()[0].recv(100).startswith(b"CONNECT far.example:443")
    api.delete("pod", "far")


def test_status_says_how_to_load_a_missing_image(dev, api):
    api.create(pulling_pod("broken", "node-1", "localhost:5005/missing:1"))
    advice = "skiff image load --context skiff-shop localhost:5005/missing:1"
    output = wait_for("the advice", lambda: advice in (text := dev.skiff("status shop").stdout) and text)
    assert "broken" in output and "https://127.0.0.1:6443 " in output
    api.delete("pod", "broken")


def test_commands_find_the_current_cluster(dev, api):
    assert "node-1" in dev.run("env", "-u", "HOME", "-C", "/", dev.binary, "kubectl", "get", "nodes").stdout
    tags = [tag for image in json.loads(dev.skiff("image ls -o json").stdout)["items"] for tag in image["tags"]]
    assert "docker.io/library/tools:1" in tags or "tools:1" in tags
    output = dev.skiff("check").stdout
    assert "meets all requirements" in output
    assert "capabilities: granted within the cluster's user namespace" in output
    assert "CIS" in dev.skiff("check security", ok=False).stdout


@pytest.mark.parametrize("selection", ["--context skiff-shop", "--cluster shop"])
def test_commands_take_another_cluster_than_the_current_one(dev, api, selection):
    api.create(deployment("idle", replicas=0))
    api.patch("deployment", "idle", {"spec": {"minReadySeconds": 1}})  # a change to undo
    dev.skiff("kubectl config use-context work")
    for command in (
        "status",
        "image ls",
        "user ls",
        "encryption status",
        "snapshot ls",
        "check network",
        "why node-2 -n store",
        "history -n store",
        "undo deployment/idle -n store --dry-run",
    ):
        done = dev.skiff(f"{command} {selection}", ok=command != "check network")
        assert done.stdout and not done.stderr
    dev.refused("image import project/tools.tar")
    dev.skiff("kubectl config use-context skiff-shop")
    api.delete("deployment", "idle")


@pytest.mark.parametrize(
    "shell, args, wanted",
    [
        ("bash", "sn", "snapshot"),
        ("bash", "help sn", "snapshot"),
        ("bash", "up --allow", "--allow-host-ports"),
        ("bash", "down s", "shop"),
        ("bash", "image lo", "load"),
        ("bash", "status --context sk", "skiff-shop"),
        ("zsh", "down s", "shop"),
    ],
)
def test_the_shell_completes(dev, api, shell, args, wanted):
    setup = f"source <(./skiff completion {shell}); COMP_WORDS=(./skiff {args}); COMP_CWORD={len(args.split())}"
    scripts = {
        "bash": setup + '; _skiff; echo "${COMPREPLY[@]}"',
        "zsh": f"autoload -U compinit; compinit -u; {setup}; compgen -F _skiff",
    }
    assert wanted in dev.run(shell, "-c", scripts[shell]).stdout.split()


def build(dev, version):
    dev.write("project/app/index.html", version)
    dev.run("podman", "build", "--layers=false", "-q", "-t", "shop:dev", "project/app")


def deploy(dev, image):
    dev.run(dev.copy(tools.helm(), "helm"), "upgrade", "--install", "shop", "project/chart", "--set", f"image={image}")


def wait_for_version(version, port=9080):
    wait_for(f"{version} at port {port}", lambda: fetch(port, Host=f"shop.localhost:{port}") == version)


def push_and_open_in_a_browser(dev, api):
    build(dev, "version-1")
    dev.run("podman", "push", "-q", "--tls-verify=false", "shop:dev", "localhost:5005/team/shop:1")
    deploy(dev, "localhost:5005/team/shop:1")
    wait_for_version("version-1")
    browser = "chromium --headless --no-sandbox --disable-gpu --dump-dom http://shop.localhost:9080/"
    assert "version-1" in dev.run(*browser.split()).stdout
    api.wait("ingress", "shop", lambda ingress: addresses(ingress) == ["127.41.2.1"])
    wait_for("the Ingress to show its port", lambda: "9080" in dev.kubectl("get ingress/shop").stdout.split())
    api.create(FILES["gateway.yaml"])
    wait_for("the Gateway on its published port", lambda: fetch(7000, address="localhost") == "version-1")


def rebuild_and_load(dev, api):
    for version in "version-2", "version-3":  # the second time under the same tag
        build(dev, version)
        assert dev.skiff("image load shop:dev").stdout.split() == ["shop:dev"]
        deploy(dev, "shop:dev")
        dev.kubectl("rollout restart deployment/shop")
        wait_for_version(version)
    dev.run("podman", "tag", "shop:dev", "piped:1")
    output = dev.run("bash", "-c", "./skiff image import <(podman save piped:1)").stdout
    assert output.split() == ["localhost/piped:1", "piped:1"]
    assert "archive is empty" in dev.run("bash", "-c", "true | ./skiff image import -", ok=False).stderr
    assert not list(dev.clusters.glob("shop/node-*/images/layers/*")), "images are stored outside the cache"
    api.delete("pod", "node-1")
    assert "used by a container" in dev.refused("image rm tools:1")
    assert "podman: " in dev.refused("image load missing:1")


def remove_and_add_a_node(dev, api):
    assert "holds the data of the claim store/data" in dev.refused("up shop --nodes 1")
    dev.skiff("up shop --nodes 2 --labels node-2:zone=b,node-1:disk=ssd")
    assert api.names("node") == ["node-1", "node-2"] and not (dev.clusters / "shop/node-3").exists()
    assert not api.names("pod", fieldSelector="spec.nodeName=node-3")
    dev.skiff("up shop --nodes 3 --labels node-2:zone=b")
    assert not api.names("node", labelSelector="disk")
    start_pods(api, pod("later", "node-3"))


def check_orders_are_kept(dev):
    wait_for_version("version-3")
    wait_for(
        "the volume's data", lambda: dev.kubectl("exec deploy/shop -- cat /data/orders", ok=False).stdout == "order\n"
    )


def delete_the_namespace_and_undo(dev, api):
    api.wait_rollout("deployment", "shop")
    dev.kubectl("exec deploy/shop -- sh -c 'echo order > /data/orders'")
    api.delete("namespace", "store")
    dev.skiff("undo namespace store")
    check_orders_are_kept(dev)


def pause_and_stop(dev, api):
    script = "trap 'touch /host/terminated; exit' TERM; touch /ready; sleep 1000 & wait"
    spec = {"terminationGracePeriodSeconds": 30, "volumes": [{"name": "host", "hostPath": {"path": "/var/tmp"}}]}
    start_pods(api, pod("graceful", "node-2", script, spec, volumeMounts=[{"name": "host", "mountPath": "/host"}]))
    wait_for("the pod's signal handler", lambda: api.sh("graceful", "ls /ready", ok=False))
    dev.skiff("pause")
    assert "skiff resume shop" in dev.refused("status")
    dev.skiff("up shop")
    dev.skiff("stop")
    assert (dev.clusters / "shop/node-2/root/var/tmp/terminated").exists()
    assert "skiff start shop" in dev.refused("image ls")


def restore_a_snapshot_with_sudo(dev, api):
    dev.write("passphrase", "a long enough passphrase\n")
    dev.skiff("snapshot save shop.age --passphrase-file passphrase")
    api.delete("ingress", "shop")
    restore = "snapshot restore shop.age --passphrase-file passphrase"
    assert "skiff stop shop" in dev.refused(restore)
    pause_and_stop(dev, api)
    sudo(dev, restore)
    sudo(dev, "start")
    run("pgrep", "-u", UID, "-f", f"keep {dev.clusters}/shop")  # it does not run as root
    check_orders_are_kept(dev)


@pytest.mark.full
@pytest.mark.isolated
def test_an_application_and_its_data_last_the_day(dev, api):
    push_and_open_in_a_browser(dev, api)
    rebuild_and_load(dev, api)
    remove_and_add_a_node(dev, api)
    delete_the_namespace_and_undo(dev, api)
    restore_a_snapshot_with_sudo(dev, api)
    test_sudo_uses_a_rootless_cluster_but_does_not_delete_it(dev, api)
    dev.skiff("down shop")
    assert not (dev.clusters / "shop").exists()


def test_sudo_uses_a_rootless_cluster_but_does_not_delete_it(dev, api):
    assert "tools:1" in sudo(dev, "image import project/tools.tar")
    assert "node-3" in sudo(dev, "kubectl get nodes")
    sudo(dev, "down --all")
    sudo(dev, "down shop", ok=False)
    sudo(dev, "down shop", ok=False, SKIFF_CLUSTERS=str(dev.clusters))
    assert (dev.clusters / "shop").exists()


@pytest.mark.full
@pytest.mark.isolated
def test_the_user_works_with_a_cluster_of_root(dev):
    output = sudo(dev, "up --nodes 2")
    assert "http://NAME.localhost " in output and "sudo skiff down default" in output
    build(dev, "version-1")
    dev.skiff("image load shop:dev")
    sudo(dev, "image import project/tools.tar")
    start_pods(dev.api(), pod("tools", "node-2"), pod("shop", "node-2", "httpd -f -p 8080 -h /www", image="shop:dev"))
    dev.kubectl("expose pod/shop --port=8080")
    dev.kubectl("create ingress shop --rule=shop.localhost/*=shop:8080")
    wait_for_version("version-1", 80)
    assert "node-1" in sudo(dev, "status") and "node-1" in dev.skiff("status default").stdout
    assert "default " in dev.skiff("ls").stdout
    for command in "up", "stop", "down", "down default", "check":
        assert "sudo" in dev.refused(command)
    sudo(dev, "stop")
    for command in "status", "why shop":
        assert "run sudo skiff start default" in dev.refused(command)
    sudo(dev, "down")
    assert "no cluster" in dev.refused("image import project/tools.tar --kubeconfig /dev/null")
