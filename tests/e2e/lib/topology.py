"""Servers and agents in network namespaces that a test connects as it likes, and sockets inside their pods."""
import contextlib
import json
import os
import socket
import subprocess
import threading

import harness
from harness import Cluster, check, wait_for
from node_network import CLONE_NEWNET, Namespace, libc

TOKEN = "a-token-for-the-topology-tests"


class Host(Namespace):
    """A new network namespace."""

    def __init__(self):
        own = Namespace()
        with own.entered():
            check(libc.unshare(CLONE_NEWNET) == 0, "unshare")
            super().__init__()
        os.close(own.fd)
        self.sh("ip link set lo up")

    def add_address(self, link, address):
        self.sh(f"ip addr add {address} dev {link} {'nodad' if ':' in address else ''}; ip link set {link} up")

    def connect(self, link, address, other, other_link, other_address):
        self.sh(f"ip link add {link} type veth peer name {other_link} netns /proc/{os.getpid()}/fd/{other.fd}")
        self.add_address(link, address)
        other.add_address(other_link, other_address)

    def nft(self, rules):
        with self.entered():
            subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)


class Machine(Cluster):
    """A server, or with `joins` an agent, on a Host of its own."""

    def __init__(self, name):
        super().__init__()
        self.name, self.host = name, Host()

    def run(self, *flags, joins=None):
        self.stop()
        self.flags = ["--node-name", self.name, "--token", TOKEN, *flags]
        with self.host.entered():
            if not joins:
                return self.start()
            command = [self.skiff, "agent", "--data-dir", str(self.data), "--server", f"https://{joins}:6443"]
            self.process = subprocess.Popen(
                command + self.flags, stdout=self.log, stderr=self.log, start_new_session=True
            )

    def kubectl(self, *args, **kwargs):
        with self.host.entered():
            return super().kubectl(*args, **kwargs)

    def addresses_of(self, node):
        listed = self.json("get", "node", node.name)["status"]["addresses"]
        return {a["type"]: a["address"] for a in listed if a["type"] != "Hostname"}

    def run_pod(self, node, name=None):
        """Starts a pod, by default with the node's name, and returns its network namespace."""
        name, before = name or node.name, set(node.shims())
        wait_for("the default ServiceAccount", lambda: self.kubectl("get", "sa", "default", ok=False).returncode == 0)
        spec = {"nodeSelector": {"kubernetes.io/hostname": node.name}, "terminationGracePeriodSeconds": 0}
        self.kubectl("run", name, "--image=skiff/demo", "--overrides", json.dumps({"spec": spec}))
        self.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=100s")
        (shim,) = set(node.shims()) - before
        pod = Namespace(f"/proc/{harness.children_of(shim)[0]}/ns/net")
        pod.ip = self.json("get", "pod", name)["status"]["podIP"]
        return pod


def family_of(address):
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def connects(space, address, port):
    with space.socket(family_of(address)) as client:
        client.settimeout(harness.slowdown.scaled(0.5))
        return client.connect_ex((address, port)) == 0


def transfers(space, pod):
    """Whether full-size packets pass in both directions."""
    data = b"x" * 50_000
    with pod.socket(family_of(pod.ip)) as listener, space.socket(family_of(pod.ip)) as client:
        listener.bind((pod.ip, 0))
        listener.listen()
        timeout = harness.slowdown.scaled(1)
        listener.settimeout(timeout)

        def echo():
            with contextlib.suppress(OSError), listener.accept()[0] as peer:
                peer.settimeout(timeout)
                peer.sendall(peer.makefile("rb").read(len(data)))

        thread = threading.Thread(target=echo)
        thread.start()
        try:
            client.settimeout(timeout)
            client.connect(listener.getsockname())
            client.sendall(data)
            return client.makefile("rb").read(len(data)) == data
        except OSError:
            return False
        finally:
            thread.join()


def mtu_of(pod):
    return json.loads(pod.sh("ip -j link show eth0"))[0]["mtu"]
