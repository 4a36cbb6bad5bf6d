"""Clusters of several nodes: each machine is a network namespace on a bridge in the sandbox."""
import re
import shutil
import subprocess
import time

import sandbox
from common import TIMEOUT, http_get, run, sh, wait_for
from networks import BRIDGE_MAC, Network
from nodes import Agent, Server

BRIDGE, BRIDGE_IP = "ha-bridge", "10.77.0.254"
NAT = """
table ip nat {{
  chain out {{ type nat hook postrouting priority srcnat; oifname eth0 snat to {outside}; }}
  chain through {{ type filter hook forward priority filter; policy drop;
    iifname inside accept; ct state established,related accept; }}
}}"""


class Cluster:
    """Machines with the addresses 10.77.0.1, 10.77.0.2 and so on; none is started. Iterating yields the nodes."""

    def __init__(self, *flags, servers="abc", agents="", behind_nat=""):
        """`flags` are for all servers. Each letter names a node. Those `behind_nat` are agents."""
        sh(
            f"ip link add {BRIDGE} address {BRIDGE_MAC} type bridge && ip link set {BRIDGE} up"
            f" && ip address add {BRIDGE_IP}/24 dev {BRIDGE}"
        )
        self.nodes = {}
        for name in servers:
            self.add(Server, name, *flags)
        for name in agents + behind_nat:
            self.add(Agent, name, behind_nat=name in behind_nat)

    def __getitem__(self, name):
        return self.nodes[name]

    def __iter__(self):
        return iter(self.nodes.values())

    @property
    def servers(self):
        return [node for node in self if isinstance(node, Server)]

    def others(self, one):
        return [server for server in self.servers if server is not one]

    def add(self, kind, name, *flags, behind_nat=False):
        """Returns a new node. Its `link` is its port of the bridge. A NAT `router` lets connections out and none in."""
        number = len(self.nodes) + 1
        network, ip, link, router = Network.create(), f"10.77.0.{number}", f"ha{number}", None
        sh(f"ip link add {link} master {BRIDGE} up type veth peer name eth0 netns {network.name}")
        network.add_address("eth0", ip + "/24")
        if behind_nat:
            network.nft(NAT.format(outside=ip))
            router, network, ip = network, Network.create(), "192.168.77.2"
            router.connect("inside", "192.168.77.1/24", network, "eth0", ip + "/24")
            router.sh("echo 1 > /proc/sys/net/ipv4/ip_forward")
            network.sh("ip route add default via 192.168.77.1")
        node = self.nodes[name] = kind(*flags, name=name, network=network, ip=ip)
        node.link, node.router = link, router
        return node

    def join_flags(self, *token_flags):
        """Creates a token on the first server, and returns the flags to join with it."""
        first = self.servers[0]
        token = first.skiff("token", "create", *token_flags).stdout.strip()
        return ["--server", f"https://{first.ip}:6443", "--token", token]

    def cut(self, node, on=True):
        run("ip", "link", "set", node.link, "down" if on else "up")

    def leader(self):
        def leads(server):
            return server.running and local_status(server).get("state") == "leader"

        return wait_for("a leader", lambda: next(filter(leads, self.servers), None))

    def wait_for_voters(self, count=3, seconds=TIMEOUT):
        """Waits until all servers are healthy voters without replication lag."""

        def probe():
            servers = local_status(self.leader())["servers"]
            return len(servers) == count and all(
                s["healthy"] and s["lag"] == 0 and s["role"] in ("voter", "leader") for s in servers
            )

        wait_for(f"{count} healthy voters", probe, seconds)


def local_status(server):
    """Returns the server's own view of the cluster, or {} if it does not answer."""
    response = server.api.attempt("GET", "/skiff/v1/status?local=true", timeout=1)
    return response.body if response.status == 200 else {}


class Etcd:
    """One member of Debian's etcd on a Cluster's bridge. It has an address of its own, so that it can be blocked alone."""

    IP = "10.77.0.253"
    URL = f"http://{IP}:2379"

    def __init__(self):
        run("ip", "address", "add", self.IP + "/24", "dev", BRIDGE)
        urls = ["--listen-client-urls", self.URL, "--advertise-client-urls", self.URL]
        self.process = subprocess.Popen(["etcd", "--data-dir", sandbox.directory(), *urls], stderr=subprocess.DEVNULL)
        wait_for("etcd", self.is_healthy)

    def is_healthy(self):
        try:
            return http_get(self.IP, 2379, "/health")[0] == 200
        except OSError:
            return False


def move_out_as_advised(node, message):
    """Moves the files that an error message names out of the data directory."""
    advice = re.search(r"move (?:only )?([^;]+) out of \w+ data directory", message)
    assert advice, message
    target = sandbox.directory()
    for pattern in re.split(", | and ", advice[1]):
        for path in list(node.data.glob(pattern)):
            shutil.move(path, target)


def moment(minutes):
    """Returns a past time in openssl's format."""
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() - 60 * minutes))


def expire(server, agent):
    """Replaces the agent's client certificate with an expired one."""
    pki = agent.data / "pki"
    (pki / "node.crt").write_text(node_certificate(server, agent, pki / "node.key", moment(50), moment(10)))


def node_certificate(server, agent, key, start, end):
    """Returns a client certificate of the server's CA for the file `key`."""
    ca = server.data / "pki"
    work = sandbox.directory()
    (work / "index").write_text("")
    (work / "serial").write_text("1000\n")
    (work / "conf").write_text(
        f"""
[ca]
default_ca = one
[one]
dir = {work}
new_certs_dir = {work}
database = {work}/index
serial = {work}/serial
default_md = sha256
policy = any
x509_extensions = client
[any]
commonName = supplied
organizationName = supplied
[client]
extendedKeyUsage = clientAuth
"""
    )
    subject = f"/O=system:nodes/CN=system:node:{agent.name}"
    for args in (
        ["req", "-new", "-key", str(key), "-subj", subject, "-out", str(work / "csr")],
        [
            "ca",
            "-batch",
            "-config",
            str(work / "conf"),
            "-cert",
            str(ca / "ca.crt"),
            "-keyfile",
            str(ca / "ca.key"),
            "-in",
            str(work / "csr"),
            "-out",
            str(work / "crt"),
            "-notext",
            "-startdate",
            start,
            "-enddate",
            end,
        ],
    ):
        done = subprocess.run(["openssl"] + args, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
    return (work / "crt").read_text()


