"""Network namespaces that a test connects as it likes, and sockets inside them."""
import contextlib
import http.server
import itertools
import json
import os
import socket
import socketserver
import threading

import sandbox
from common import run, sh, wait_for
from manifests import PORT
from slowdown import scaled

NODE, EXTERNAL = "198.51.100.1", "198.51.100.2"
CLUSTER_DNS = "10.43.0.10"
DUAL_STACK = ["--cluster-cidr", "10.42.0.0/16,fd00:42::/56", "--service-cidr", "10.43.0.0/16,fd00:43::/112"]
# Without an address of its own, a bridge takes its lowest port's. A new port can change that, and its neighbors then cannot reach
# the bridge until their ARP entries expire.
BRIDGE_MAC = "02:73:6b:00:00:fe"


class Network:
    """An existing network namespace, by default the calling thread's. The object keeps it alive until close()."""

    _numbers = itertools.count()

    def __init__(self, path="/proc/thread-self/ns/net"):
        self.fd = os.open(path, os.O_RDONLY)
        self.path = f"/proc/{os.getpid()}/fd/{self.fd}"

    @classmethod
    def create(cls):
        """A new one with only lo. It has a `name` for `ip netns`."""
        name = f"net{next(cls._numbers)}"
        sh(f"ip netns add {name} && ip -n {name} link set lo up")
        network = cls(f"/run/netns/{name}")
        network.name = name
        return network

    def close(self):
        os.close(self.fd)

    def entered(self):
        return sandbox.in_network(self.fd)

    def sh(self, command):
        with self.entered():
            return sh(command)

    def socket(self, *arguments):
        with self.entered():
            return socket.socket(*arguments)

    def udp(self):
        return self.socket(socket.AF_INET, socket.SOCK_DGRAM)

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
        with self.socket(family_of(address)) as client:
            client.settimeout(scaled(timeout))
            try:
                client.connect((address, port))
                return client.recv(100).decode()
            except OSError:
                return None

    def resolves(self):
        with self.udp() as client:
            return exchange(client, (CLUSTER_DNS, 53), dns_query()) is not None

    def add_address(self, link, address):
        self.sh(f"ip addr add {address} dev {link} {'nodad' if ':' in address else ''}; ip link set {link} up")

    def connect(self, link, address, other, other_link, other_address):
        self.sh(f"ip link add {link} type veth peer name {other_link} netns {other.path}")
        self.add_address(link, address)
        other.add_address(other_link, other_address)

    def nft(self, rules):
        with self.entered():
            run("nft", "-f", "-", input=rules)


def add_uplink():
    """Gives the sandbox the address NODE, and a default route to a new Network at EXTERNAL, which serves "external".
    That has no route to the pods: replies reach them only if their traffic is masqueraded."""
    external = Network.create()
    Network().connect("uplink", NODE + "/24", external, "eth0", EXTERNAL + "/24")
    sh(f"ip route add default via {EXTERNAL}")
    external.serve("external")
    return external


def add_local_addresses(*addresses):
    run("ip", "-batch", "-", input="".join(f"address add {address} dev lo\n" for address in addresses))


def override_file(path, text):
    """Replaces a file such as /etc/hosts in the sandbox only. Returns a path through which it can be changed."""
    file = sandbox.directory() / "file"
    file.write_text(text)
    sandbox.call("mount", file, path, None, sandbox.MS_BIND, None)
    return file


def dns_query(name="kubernetes.default.svc.cluster.local"):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return b"\0\1\1\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1"


def serve_http(address, port, handler, tls=None):
    server = socketserver.ThreadingTCPServer((address, port), handler)  # HTTPServer would wait for a reverse DNS lookup
    server.daemon_threads = True
    server.socket.listen(100)
    server.handle_error = lambda *_: None  # clients abort some requests
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def serve_json(address, port, respond, tls=None):
    """Answers with respond(path, request body), or with 404 if that is None."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            response = respond(self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}"))
            body = json.dumps(response).encode()
            self.send_response(404 if response is None else 200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    serve_http(address, port, Handler, tls)


@contextlib.contextmanager
def traffic(send, expected=200, threads=1, pause=0.01):
    """Repeats send() from before the block until after it, and fails on any unexpected result. Yields the list of results."""
    results, stopped = [], threading.Event()

    def repeat():
        while not stopped.wait(pause):
            try:
                results.append(send())
            except Exception as problem:
                results.append(problem)

    def wait_for_more():
        count = len(results)
        wait_for("further requests", lambda: len(results) > count + 10)

    senders = [threading.Thread(target=repeat, daemon=True) for _ in range(threads)]
    for sender in senders:
        sender.start()
    try:
        wait_for_more()
        yield results
        wait_for_more()
    finally:
        stopped.set()
        for sender in senders:
            sender.join()
    failed = [result for result in results if result != expected]
    assert not failed, f"{len(failed)} of {len(results)} requests failed: {failed[:3]}"


def exchange(client, address, data=b"?", timeout=0.3):
    """Returns the reply to a datagram, or None."""
    client.settimeout(scaled(timeout))
    try:
        client.sendto(data, address)
        while True:
            reply, source = client.recvfrom(1000)
            if source[1] == address[1]:  # not a late reply to a datagram for another port
                return reply
    except OSError:
        return None


def family_of(address):
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def connects(space, address, port):
    with space.socket(family_of(address)) as client:
        client.settimeout(scaled(0.5))
        return client.connect_ex((address, port)) == 0


def transfers(space, pod):
    """Whether full-size packets pass in both directions."""
    data = b"x" * 50_000
    with pod.socket(family_of(pod.ip)) as listener, space.socket(family_of(pod.ip)) as client:
        listener.bind((pod.ip, 0))
        listener.listen()
        timeout = scaled(1)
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
