"""A node with real pods and an external machine, and sockets inside their network namespaces."""
import contextlib
import ctypes
import json
import os
import signal
import socket
import subprocess
import threading

from harness import Cluster, check, children_of, docker_archive, wait_for

IMAGE = "example.test/idle:1"
NODE, EXTERNAL = "198.51.100.1", "198.51.100.2"
DUAL_STACK = ["--cluster-cidr", "10.42.0.0/16,fd00:42::/56", "--service-cidr", "10.43.0.0/16,fd00:43::/112"]
PORT = 8080
CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)


def sh(command):
    done = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, f"{command}: exit code {done.returncode}: {done.stdout[-500:]}{done.stderr[-500:]}")
    return done.stdout


class Namespace:
    def __init__(self, path="/proc/thread-self/ns/net"):
        self.fd = os.open(path, os.O_RDONLY)

    @contextlib.contextmanager
    def entered(self):
        with open("/proc/thread-self/ns/net") as own:
            check(libc.setns(self.fd, CLONE_NEWNET) == 0, "setns")
            try:
                yield
            finally:
                libc.setns(own.fileno(), CLONE_NEWNET)

    def sh(self, command):
        with self.entered():
            return sh(command)

    def socket(self, *arguments):
        with self.entered():
            return socket.socket(*arguments)

    def serve(self, name):
        """Answers TCP and UDP on PORT with `name`."""
        stream, datagrams = (self.socket(socket.AF_INET6, kind) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM))
        for server in stream, datagrams:
            server.bind(("::", PORT))
        stream.listen()

        def accept():
            while True:
                with stream.accept()[0] as client, contextlib.suppress(OSError):
                    client.sendall(name.encode())

        def receive():
            while True:
                with contextlib.suppress(OSError):
                    datagrams.sendto(name.encode(), datagrams.recvfrom(100)[1])

        for loop in accept, receive:
            threading.Thread(target=loop, daemon=True).start()

    def get(self, address, port=PORT, timeout=0.5):
        """Returns the name of the TCP server that answers, or None."""
        with self.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as client:
            client.settimeout(timeout)
            try:
                client.connect((address, port))
                return client.recv(100).decode()
            except OSError:
                return None

    def resolves(self):
        question = b"\0\1\1\0\0\1\0\0\0\0\0\0\x0akubernetes\7default\3svc\7cluster\5local\0\0\1\0\1"
        with self.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            return exchange(client, ("10.43.0.10", 53), question) is not None


def exchange(client, address, data=b"?"):
    """Returns the reply to a datagram, or None."""
    client.settimeout(0.3)
    try:
        client.sendto(data, address)
        return client.recv(1000)
    except OSError:
        return None


class Node(Cluster):
    def __init__(self, flags=()):
        super().__init__(flags=["--node-name", "node", *flags])
        self.host = Namespace()
        self.pods = {}
        with self.host.entered():
            check(libc.unshare(CLONE_NEWNET) == 0, "unshare")
            self.external = Namespace()
        sh(
            f"ip link add uplink type veth peer name eth0 netns /proc/{os.getpid()}/fd/{self.external.fd}"
            f" && ip addr add {NODE}/24 dev uplink && ip link set uplink up && ip route add default via {EXTERNAL}"
        )
        # No route to the pods: replies reach them only if their traffic is masqueraded.
        self.external.sh(f"ip addr add {EXTERNAL}/24 dev eth0 && ip link set eth0 up && ip link set lo up")
        self.external.serve("external")

    def start(self, seconds=60):
        super().start(seconds)
        docker_archive(self.data / "idle.tar", IMAGE, ["sleep", "3600"])
        self.image("import", str(self.data / "idle.tar"))
        wait_for("the default ServiceAccount", lambda: self.kubectl("get", "sa", "default", ok=False).returncode == 0)

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def run_pods(self, **pods):
        """Takes each pod's label "app" by its name, or (label, container ports). The pods serve their names."""
        pods = {name: value if isinstance(value, tuple) else (value, []) for name, value in pods.items()}
        self.apply(
            *(
                {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "metadata": {"name": name, "labels": {"app": app}},
                    "spec": {
                        "terminationGracePeriodSeconds": 0,
                        "containers": [{"name": "main", "image": IMAGE, "ports": ports}],
                    },
                }
                for name, (app, ports) in pods.items()
            )
        )
        self.kubectl("wait", "pods", *pods, "--for=condition=Ready", "--timeout=90s")
        addresses = {
            pod["metadata"]["name"]: [a["ip"] for a in pod["status"].get("podIPs", [])]
            for pod in self.json("get", "pods")["items"]
        }
        for pid in (pid for shim in self.shims() for pid in children_of(shim)):
            try:
                pod = Namespace(f"/proc/{pid}/ns/net")
            except OSError:  # another pod has just ended
                continue
            link = next(
                (link for link in json.loads(pod.sh("ip -j addr")) if link["ifname"] == "eth0"), {"addr_info": []}
            )
            for name in pods.keys() - self.pods.keys():
                if addresses[name][0] in (a["local"] for a in link["addr_info"]):
                    pod.ip, pod.ip6, pod.mac = addresses[name][0], addresses[name][-1], link["address"]
                    pod.serve(name)
                    self.pods[name] = pod
                    break
            else:
                os.close(pod.fd)

    @contextlib.contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def log_text(self):
        return self.log_file.read_text(errors="replace")


def service(name, app, ports, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": app}, "ports": [{"targetPort": PORT, **port} for port in ports], **spec},
    }


def policy(name, app, **spec):
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name},
        "spec": {"podSelector": {"matchLabels": {"app": app}}, **spec},
    }
