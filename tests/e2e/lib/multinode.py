"""Multi-node test clusters: each machine is a network namespace on a shared bridge."""
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time

import harness
from harness import check, wait_for

SKIFF = str(os.environ.get("SKIFF", harness.ROOT / "build" / "skiff"))
TAG = f"skha-{os.getpid()}"


def run(*args, **kwargs):
    return subprocess.run(args, check=True, capture_output=True, text=True, **kwargs)


class Server:
    """A namespace with one address, and the server in it."""

    def __init__(self, testbed, name, number):
        self.testbed, self.name = testbed, name
        self.ip = f"10.77.0.{number}"
        self.space = f"{TAG}-{name}"
        self.link = f"ha{number}"
        self.data = testbed.directory / name
        self.state = harness.state_dir(self.data)
        self.log = open(testbed.directory / f"{name}.log", "ab")
        self.process = None
        self.binary = SKIFF
        self.attach_network(self.space)

    def attach_network(self, space):
        run("ip", "netns", "add", space)
        run("ip", "link", "add", self.link, "type", "veth", "peer", "name", "eth0", "netns", space)
        run("ip", "link", "set", self.link, "master", "ha-bridge", "up")
        for args in (
            ["addr", "add", self.ip + "/24", "dev", "eth0"],
            ["link", "set", "eth0", "up"],
            ["link", "set", "lo", "up"],
        ):
            run("ip", "-n", space, *args)

    def command(self, *flags):
        return (
            [
                "ip",
                "netns",
                "exec",
                self.space,
                self.binary,
                "server",
                "--data-dir",
                str(self.data),
                "--node-name",
                self.name,
                "--node-ip",
                self.ip,
            ]
            + self.testbed.flags
            + list(flags)
        )

    def begin(self, *flags):
        self.process = subprocess.Popen(self.command(*flags), stdout=self.log, stderr=self.log, start_new_session=True)

    def start(self, *flags, seconds=60):
        self.begin(*flags)

        def ready():
            check(self.process.poll() is None, f"{self.name} ended: {self.tail()}")
            return self.data.joinpath("kubeconfig").exists() and self.get("/readyz")[0] == 200

        wait_for(f"{self.name} ready", ready, seconds, 0.05)

    def refused(self, *flags):
        """Expects the start to fail, and returns the error line."""
        done = subprocess.run(self.command(*flags), capture_output=True, text=True, timeout=60)
        lines = [line for line in done.stderr.splitlines() if line.startswith("skiff:")]
        check(done.returncode == 1 and len(lines) == 1, f"{flags}: {done.returncode}: {done.stderr}")
        return lines[0]

    def tail(self, lines=12):
        text = (self.testbed.directory / f"{self.name}.log").read_text(errors="replace")
        return f"{self.name}: " + "\n".join(text.splitlines()[-lines:])

    def pause(self, on):
        self.process.send_signal(signal.SIGSTOP if on else signal.SIGCONT)

    def cut(self, on):
        run("ip", "link", "set", self.link, "down" if on else "up")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.terminate()
            check(self.process.wait(20) == 0, f"{self.name} did not exit cleanly: {self.tail()}")

    def connect(self, timeout):
        return http.client.HTTPSConnection(self.ip, 6443, timeout=timeout, context=self.testbed.tls())

    def request(self, method, path, body=None, timeout=10.0, connection=None):
        """Returns (status, headers, body). The status is 0 if there is no response."""
        try:
            connection = connection or self.connect(timeout)
            connection.request(
                method, path, json.dumps(body) if body is not None else None, {"Content-Type": "application/json"}
            )
            response = connection.getresponse()
            return response.status, response.headers, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as problem:
            return 0, {}, str(problem)

    def get(self, path, timeout=5.0):
        status, headers, body = self.request("GET", path, timeout=timeout)
        return status, body, headers

    def kubectl(self, *args, ok=True, stdin=None):
        done = subprocess.run(
            [
                str(harness.tools_dir() / "kubectl"),
                "--kubeconfig",
                str(self.testbed.servers["a"].data / "kubeconfig"),
                "--server",
                f"https://{self.ip}:6443",
                "--request-timeout=15s",
            ]
            + list(args),
            capture_output=True,
            text=True,
            input=stdin,
            timeout=60,
        )
        if ok:
            harness.check_exit(done, f"kubectl at {self.name}")
        return done

    def move_out_as_advised(self, message):
        """Moves the files that an error message names out of the data directory."""
        advice = re.search(r"move (?:only )?([^;]+) out of \w+ data directory", message)
        check(advice, message)
        target = tempfile.mkdtemp(dir=self.testbed.directory)
        for pattern in re.split(", | and ", advice[1]):
            for path in list(self.data.glob(pattern)):
                shutil.move(path, target)

    def wipe(self):
        shutil.rmtree(self.data, ignore_errors=True)

    def remove(self):
        try:
            self.stop()
        except (OSError, subprocess.TimeoutExpired):
            self.kill()
        self.log.close()
        harness.end_pods(self.state)
        harness.remove_files(self.state, self.data)
        # The kernel destroys a namespace, and with it the link, only some time after its deletion.
        subprocess.run(["ip", "link", "del", self.link], capture_output=True)
        subprocess.run(["ip", "netns", "del", self.space])


class Agent(Server):
    """An agent node."""

    def command(self, *flags):
        return [
            "ip",
            "netns",
            "exec",
            self.space,
            self.binary,
            "agent",
            "--data-dir",
            str(self.data),
            "--node-name",
            self.name,
            "--node-ip",
            self.ip,
        ] + list(flags)


class AgentBehindNat(Agent):
    """An agent in a network of its own, whose router lets connections out and none in."""

    def attach_network(self, space):
        self.router = space + "-router"
        super().attach_network(self.router)
        outside, self.ip = self.ip, "192.168.77.2"
        run("ip", "netns", "add", space)
        run("ip", "-n", self.router, "link", "add", "inside", "type", "veth", "peer", "name", "eth0", "netns", space)
        for where, args in (
            (self.router, "addr add 192.168.77.1/24 dev inside"),
            (self.router, "link set inside up"),
            (space, "link set lo up"),
            (space, f"addr add {self.ip}/24 dev eth0"),
            (space, "link set eth0 up"),
            (space, "route add default via 192.168.77.1"),
        ):
            run("ip", "-n", where, *args.split())
        within = ["ip", "netns", "exec", self.router]
        run(*within, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        run(
            *within,
            "nft",
            "-f",
            "-",
            input=f"""
table ip nat {{
  chain out {{ type nat hook postrouting priority srcnat; oifname eth0 snat to {outside}; }}
  chain through {{ type filter hook forward priority filter; policy drop;
    iifname inside accept; ct state established,related accept; }}
}}""",
        )

    def remove(self):
        super().remove()
        subprocess.run(["ip", "netns", "del", self.router])


def moment(minutes):
    """Returns a past time in openssl's format."""
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() - 60 * minutes))


def expire(agent):
    """Replaces the agent's client certificate with an expired one."""
    pki = agent.data / "pki"
    (pki / "node.crt").write_text(node_certificate(agent, pki / "node.key", moment(50), moment(10)))


def node_certificate(agent, key, start, end):
    """Returns a client certificate of server a's CA for the file `key`."""
    ca = agent.testbed.servers["a"].data / "pki"
    work = pathlib.Path(tempfile.mkdtemp(dir=agent.testbed.directory))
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
        check(done.returncode == 0, done.stderr)
    return (work / "crt").read_text()


class Etcd:
    """One member of Debian's etcd on the bridge of `testbed`. It has an address of its own, so that it can be blocked alone."""

    IP = "10.77.0.253"
    URL = f"http://{IP}:2379"

    def __init__(self, testbed):
        run("ip", "addr", "add", self.IP + "/24", "dev", "ha-bridge")
        urls = ["--listen-client-urls", self.URL, "--advertise-client-urls", self.URL]
        self.process = subprocess.Popen(
            ["etcd", "--data-dir", testbed.directory / "etcd", *urls],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def is_healthy(self):
        try:
            return harness.http_get(self.IP, 2379, "/health")[0] == 200
        except OSError:
            return False

    def stop(self):
        self.process.kill()
        self.process.wait()


class TestCluster:
    def __init__(self, flags=(), agents="", behind_nat=""):
        self.flags = list(flags)
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="skiff-ha-"))
        run("ip", "link", "add", "ha-bridge", "address", harness.BRIDGE_MAC, "type", "bridge")
        run("ip", "addr", "add", "10.77.0.254/24", "dev", "ha-bridge")
        run("ip", "link", "set", "ha-bridge", "up")
        self.servers = {}
        for number, name in enumerate("abc", 1):
            kind = AgentBehindNat if name in behind_nat else Agent if name in agents else Server
            self.servers[name] = kind(self, name, number)

    def tls(self):
        pki = self.servers["a"].data / "pki"
        context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
        context.load_cert_chain(str(pki / "admin.crt"), str(pki / "admin.key"))
        return context

    def command(self, *args, at="a", ok=True):
        done = subprocess.run(
            ["ip", "netns", "exec", self.servers[at].space, SKIFF]
            + list(args)
            + ["--data-dir", str(self.servers[at].data)],
            capture_output=True,
            text=True,
            timeout=60,
        )
        check(not ok or done.returncode == 0, f"skiff {' '.join(args)}: {done.stderr}")
        return done

    def status(self, at="a"):
        return json.loads(self.command("status", "-o", "json", at=at).stdout)

    def leader(self):
        def probe():
            for s in self.servers.values():
                if s.process is None or s.process.poll() is not None:
                    continue
                status, body, _ = s.get("/skiff/v1/status?local=true", timeout=1)
                if status == 200 and json.loads(body)["state"] == "leader":
                    return s
            return None

        return wait_for("a leader", probe)

    def others(self, one):
        return [s for s in self.servers.values() if s is not one]

    def wait_for_voters(self, count=3, seconds=30):
        """Waits until all servers are healthy voters without replication lag."""

        def probe():
            status, body, _ = self.leader().get("/skiff/v1/status?local=true")
            if status != 200:
                return False
            servers = json.loads(body)["servers"]
            return len(servers) == count and all(
                s["healthy"] and s["lag"] == 0 and s["role"] in ("voter", "leader") for s in servers
            )

        wait_for(f"{count} healthy voters", probe, seconds)

    def tail(self, lines=12):
        return "\n".join(s.tail(lines) for s in self.servers.values())

    def remove(self):
        for s in self.servers.values():
            s.remove()
        subprocess.run(["ip", "link", "del", "ha-bridge"])
        shutil.rmtree(self.directory, ignore_errors=True)
