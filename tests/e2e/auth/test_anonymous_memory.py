"""Clients without valid credentials cannot exhaust memory through the API port, the kubelet port or the ingress proxy,
and authenticated clients and established WebSockets are served meanwhile.
Each flood is bounded and stops as soon as the limit is exceeded."""
import contextlib
import http.client
import json
import re
import resource
import select
import socket
import ssl
import struct
import subprocess
import sys

from harness import Cluster, check, enter_namespace, fetch_kubectl, named, run_steps, text_of, wait_for

API, KUBELET, INGRESS = 6443, 10250, 80
BACKEND = "192.0.2.10"
MAX_GROWTH_MB = 128
DATA, HEADERS, RST_STREAM, SETTINGS, CONTINUATION = 0, 1, 3, 4, 9
END_STREAM, END_HEADERS = 1, 4
HEAD = b"POST /api HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer bogus\r\n"
POST = b"\x83\x87\x84\x01\x01h\x0f\x08\x0cBearer bogus"  # HPACK: POST https://h/ with a token
LENGTH = b"\x0f\x0d\x0560000"  # content-length, small enough for the ingress proxy to buffer the body
LARGE_FIELD = b"\x40\x01x\x7f\xa1\x1e" + b"v" * 4000  # added to the dynamic table; b"\xbe" repeats it


def frame(kind, flags, stream, payload):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def http2(frames_of, streams=250):
    """With a window of zero, so that no response body can be sent."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 0))
    return preface + b"".join(frames_of(2 * i + 1) for i in range(streams))


def amplified(stream):
    return frame(HEADERS, END_HEADERS, stream, POST + LENGTH + (LARGE_FIELD if stream == 1 else b"") + b"\xbe" * 14)


# name: (ports, connections, what each of them sends)
FLOODS = {
    "hpack": ((API, KUBELET, INGRESS), 20, http2(amplified)),
    "tiny_fields": ((API, INGRESS), 12, http2(lambda s: frame(HEADERS, END_HEADERS, s, POST + LENGTH + b"\x90" * 900))),
    "continuation": (
        (API,),
        600,
        http2(lambda s: frame(HEADERS, 0, s, POST + LARGE_FIELD) + frame(CONTINUATION, 0, s, b"\xbe" * 60), 1),
    ),
    "http2_bodies": (
        (KUBELET,),
        200,
        http2(lambda s: frame(HEADERS, END_HEADERS, s, POST) + frame(DATA, 0, s, bytes(16000)) * 3, 18),
    ),
    "zero_window": ((API, KUBELET), 30, http2(lambda s: frame(HEADERS, END_HEADERS | END_STREAM, s, POST))),
    "rapid_reset": ((API,), 20, http2(lambda s: amplified(s) + frame(RST_STREAM, 0, s, struct.pack(">I", 8)), 900)),
    "unfinished_heads": ((API,), 600, HEAD + b"X: " + b"v" * 250_000),
    "query_parameters": (
        (API, INGRESS),
        250,
        b"POST /?" + b"a&" * 30_000 + b" HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\n",
    ),
    "bodies": ((API,), 60, HEAD + b"Content-Length: 3000000\r\n\r\n" + bytes(2_900_000)),
    "chunked_bodies": ((KUBELET,), 60, HEAD + b"Transfer-Encoding: chunked\r\n\r\n2d0000\r\n" + bytes(2_900_000)),
    "tls_hellos": ((API,), 1500, b"\x16\x03\x01\x00\x04\x01\x02\x00\x00"),  # announces 128 KiB
}


def tls_context(protocol):
    context = ssl._create_unverified_context()
    context.set_alpn_protocols([protocol])
    return context


def peak_mb(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", text_of(f"/proc/{pid}/status"))[1]) // 1024


def main():
    fetch_kubectl()
    enter_namespace()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    cluster = Cluster()
    http1, h2 = tls_context("http/1.1"), tls_context("h2")
    baseline, headers, established = {}, {"Content-Type": "application/json"}, {}
    large = json.dumps({"metadata": {"name": "large"}, "data": {"a": "x" * 900_000}})

    def connect(port):
        if port == INGRESS:
            return http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=30, context=http1)

    def served(connection):
        method, path, body, status = {
            API: ("POST", "/api/v1/namespaces/default/configmaps?dryRun=All", large, 201),
            KUBELET: ("GET", "/healthz", None, 200),
            INGRESS: ("GET", "/", None, 404),
        }[connection.port]
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            response.read()
        except OSError:
            return False
        return response.status == status

    def start():
        cluster.start()
        cluster.kubectl("create", "serviceaccount", "client")
        cluster.kubectl(
            "create", "clusterrolebinding", "client", "--clusterrole=cluster-admin", "--serviceaccount=default:client"
        )
        cluster.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
        headers["Authorization"] = "Bearer " + cluster.kubectl("create", "token", "client").stdout.strip()
        for port in (API, KUBELET, INGRESS):
            wait_for(f"port {port}", lambda: served(connect(port)))
        established.update({port: connect(port) for port in (API, KUBELET)})
        assert all(map(served, established.values())), "a client with a token is served"
        proxy = int(subprocess.check_output(["pgrep", "-P", str(cluster.process.pid), "-f", "ingress-proxy"]))
        baseline.update({pid: peak_mb(pid) for pid in (cluster.process.pid, proxy)})

    def check_memory():
        assert cluster.process.poll() is None, "the server exited"
        for pid, before in baseline.items():
            assert peak_mb(pid) - before < MAX_GROWTH_MB, f"memory grew from {before} to {peak_mb(pid)} MB"

    def flood(port, count, payload):
        with contextlib.ExitStack() as sockets:
            for _ in range(count):
                client = sockets.enter_context(socket.create_connection(("127.0.0.1", port), 30))
                with contextlib.suppress(ConnectionError, ssl.SSLError):  # the server may close it at any time
                    if port != INGRESS and not payload.startswith(b"\x16"):
                        client = sockets.enter_context(
                            (h2 if payload.startswith(b"PRI") else http1).wrap_socket(client)
                        )
                    client.sendall(payload)
                check_memory()
            cluster.kubectl("get", "--raw=/api")
            assert all(map(served, established.values())), "an authenticated connection was dropped"
            wait_for("a new client is served", lambda: served(connect(port)), 10)
            check_memory()

    def websockets_survive_a_flood():
        subprocess.run(["ip", "address", "add", BACKEND, "dev", "lo"], check=True)
        cluster.kubectl("create", "service", "clusterip", "web", "--tcp=80")
        cluster.kubectl(
            "create",
            "-f",
            "-",
            stdin=json.dumps(
                {
                    "apiVersion": "discovery.k8s.io/v1",
                    "kind": "EndpointSlice",
                    "addressType": "IPv4",
                    "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
                    "ports": [{"name": "80", "port": 8080}],
                    "endpoints": [{"addresses": [BACKEND]}],
                }
            ),
        )
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        with contextlib.ExitStack() as sockets:
            listener = sockets.enter_context(socket.create_server((BACKEND, 8080)))

            def open_tunnel():
                client = sockets.enter_context(socket.create_connection(("127.0.0.1", INGRESS), 30))
                client.sendall(b"GET / HTTP/1.1\r\nHost: web.example\r\nCookie: " + b"c" * 12_000 + b"\r\n" + upgrade)
                if listener not in select.select([listener, client], [], [], 30)[0]:
                    return None  # the proxy does not know the endpoint yet
                backend = sockets.enter_context(listener.accept()[0])
                backend.recv(65536)
                backend.sendall(b"HTTP/1.1 101 Switching Protocols\r\n" + upgrade)
                assert client.recv(4096).startswith(b"HTTP/1.1 101"), "the upgrade failed"
                return client, backend

            client, backend = wait_for("a WebSocket", open_tunnel)
            # With its cookie, the tunnel is both the largest and the longest idle connection.
            flood(INGRESS, 3000, HEAD + b"X: " + b"v" * 20_000)
            backend.sendall(b"x")
            assert client.recv(1) == b"x", "the WebSocket was closed"

    def many_clients_authenticate_late():
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(contextlib.closing(connect(API))) for _ in range(5000)]
            for client in clients:
                client.connect()
            for client in clients:
                client.request("GET", "/version", None, headers)
                assert client.getresponse().status == 200, "a waiting client was not served"

    def many_event_streams():
        with contextlib.ExitStack() as sockets:
            listener = sockets.enter_context(socket.create_server((BACKEND, 8080)))
            listener.settimeout(30)
            streams = []
            for _ in range(4000):
                client = sockets.enter_context(socket.create_connection(("127.0.0.1", INGRESS), 30))
                client.sendall(b"GET / HTTP/1.1\r\nHost: web.example\r\nCookie: " + b"c" * 1000 + b"\r\n\r\n")
                backend = sockets.enter_context(listener.accept()[0])
                backend.recv(65536)
                backend.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                assert client.recv(4096).startswith(b"HTTP/1.1 200"), "a stream was refused"
                streams.append((client, backend))
            for client, backend in streams:
                backend.sendall(b"1\r\nx\r\n")
                assert b"x" in client.recv(4096), "an idle stream was closed"

    steps = [
        named(f"{name}_{port}", lambda args=(port, count, payload): flood(*args))
        for name, (ports, count, payload) in FLOODS.items()
        for port in ports
    ]
    return run_steps(
        "anonymous_memory",
        [start, *steps, websockets_survive_a_flood, many_event_streams, many_clients_authenticate_late],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
