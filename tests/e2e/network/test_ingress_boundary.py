"""The Ingress proxy passes on no forged headers, is subject to NetworkPolicies, and is reported when it keeps failing.

With arguments: only the named steps."""
import concurrent.futures
import contextlib
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import threading

import harness
from harness import Cluster, busybox_pod, check, wait_for
from ingress_fixtures import ingress, request, resource, service

BACKEND = "192.0.2.10"
FORGED = [
    f"X{s}Forwarded{s}{name}"
    for s in "-_."
    for name in ("For", "Host", "Proto", "Port", "Prefix", "Scheme", "Ssl", "Server", "Uri")
]
FORGED += [
    "X-Forwarded_For",
    "X-Real-IP",
    "X_Real_IP",
    "X_Original_URL",
    "X_Forwarded_User",
    "Ssl_Client_Verify",
    "ssl-client-verify",
    "SSL-Client-Subject-DN",
    "ssl-client-issuer-dn",
    "ssl-client-cert",
    "ssl-client-serial",
    "Forwarded",
    "Proxy",
    "Proxy_Authorization",
    "Transfer_Encoding",
    "Content_Length",
]

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
received = []  # the requests to the backend, as bytes


def record_requests(server):
    while True:
        with server.accept()[0] as connection, contextlib.suppress(OSError):
            text = b""
            while part := connection.recv(65536):
                text += part
                head, end, body = text.partition(b"\r\n\r\n")
                if end and (b"chunked" not in head or body.endswith(b"\r\n\r\n")):
                    break
            received.append(text)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


def create(*objects, namespace="default"):
    cluster.kubectl("apply", "-n", namespace, "-f", "-", stdin="".join(map(json.dumps, objects)))


def start():
    subprocess.run(["ip", "address", "add", BACKEND, "dev", "lo"], check=True)
    threading.Thread(target=record_requests, args=[socket.create_server((BACKEND, 8080))], daemon=True).start()
    cluster.start()
    create(*service("echo", [BACKEND], 8080), ingress("plain", ingress_class="skiff"))
    wait_for("the Ingress", lambda: request("plain").status == 200)


def http1(host, fields):
    lines = "".join(f"{name}: {value}\r\n" for name, value in fields)
    return f"POST / HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n{lines}\r\n1\r\nx\r\n0\r\n{lines}X-Trailer: forged\r\n\r\n".encode()


def http2(host, fields):
    def frame(kind, flags, payload, stream=1):
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload

    def block(fields):
        return b"".join(
            b"\0" + b"".join(bytes([len(text)]) + text.encode() for text in (name.lower(), value))
            for name, value in fields
        )

    pseudo = [(":method", "POST"), (":scheme", "http"), (":authority", host), (":path", "/")]
    return (
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + frame(4, 0, b"", 0)
        + frame(1, 4, block(pseudo + fields))
        + frame(0, 0, b"x")
        + frame(1, 5, block(fields + [("X-Trailer", "forged")]))
    )


def forged_headers():
    """Each request carries the fields as headers and as trailers."""
    changes = {"set": [{"name": "X-Tenant", "value": "a"}], "remove": ["X-User"]}
    create(
        ingress(
            "auth",
            {"auth-url": "http://echo.default.svc/auth", "auth-response-headers": "X-User"},
            ingress_class="skiff",
        ),
        ingress("nginx"),
        resource(
            "gateway.networking.k8s.io/v1",
            "Gateway",
            "web",
            spec={
                "gatewayClassName": "skiff",
                "listeners": [{"name": "web", "port": 80, "protocol": "HTTP", "hostname": "gateway"}],
            },
        ),
        resource(
            "gateway.networking.k8s.io/v1",
            "HTTPRoute",
            "web",
            spec={
                "parentRefs": [{"name": "web"}],
                "rules": [
                    {
                        "filters": [{"type": "RequestHeaderModifier", "requestHeaderModifier": changes}],
                        "backendRefs": [{"name": "echo", "port": 80}],
                    }
                ],
            },
        ),
    )
    for host, more, requests in (
        ("plain", [], 1),
        ("auth", ["X_User"], 2),
        ("nginx", ["Any_Name"], 1),
        ("gateway", ["X_User", "X_Tenant"], 1),
    ):
        wait_for(host, lambda: request(host).status == 200)
        for protocol in http1, http2:
            received.clear()
            with socket.create_connection(("127.0.0.1", 80), 30) as connection:
                connection.sendall(protocol(host, [(name, "forged") for name in FORGED + more] + [("api_key", "kept")]))
                wait_for(f"{protocol.__name__} to {host}", lambda: len(received) == requests)
            forged = [line for text in received for line in text.split(b"\r\n") if b"forged" in line]
            assert not forged, f"{protocol.__name__} to {host}: {forged}"
            assert (b"api_key: kept" in received[-1]) == (host != "nginx"), f"{protocol.__name__} to {host}: {received[-1]}"


def network_policies():
    cluster.import_busybox()
    cluster.kubectl("create", "namespace", "other")
    wait_for(
        "a ServiceAccount",
        lambda: cluster.kubectl("get", "serviceaccount/default", "-n", "other", ok=False).returncode == 0,
    )
    pod = busybox_pod("db", "httpd -f -p 80 -h /www", {"ports": [{"containerPort": 80, "hostPort": 8081}]}, "other")
    pod["metadata"]["labels"] = {"app": "db"}
    create(
        pod,
        resource(
            "v1",
            "Service",
            "db",
            spec={"type": "NodePort", "selector": {"app": "db"}, "ports": [{"port": 80, "nodePort": 30080}]},
        ),
        namespace="other",
    )
    cluster.kubectl("wait", "-n", "other", "pod/db", "--for=condition=Ready", "--timeout=120s")
    status = cluster.json("get", "-n", "other", "pod/db")["status"]
    targets = {
        "name": ("db.other.svc.cluster.local", 80),
        "pod": (status["podIP"], 80),
        "node-port": (status["hostIP"], 30080),
        "host-port": (status["hostIP"], 8081),
        "cluster-ip": (cluster.json("get", "-n", "other", "service/db")["spec"]["clusterIP"], 80),
    }
    for name, (host, port) in targets.items():
        create(
            resource("v1", "Service", name, spec={"type": "ExternalName", "externalName": host}),
            ingress(name, backend=name, port=port),
            ingress("auth-" + name, {"auth-url": f"http://{host}:{port}/"}),
        )
    create(*service("endpoints", [status["podIP"]], 80), ingress("endpoints", backend="endpoints"))
    hosts = [*targets, *("auth-" + name for name in targets), "endpoints"]

    def served():
        with concurrent.futures.ThreadPoolExecutor(len(hosts)) as pool:
            return [host for host, response in zip(hosts, pool.map(request, hosts)) if response.status == 200]

    def allow(*rules):
        create(
            resource("networking.k8s.io/v1", "NetworkPolicy", "db", spec={"podSelector": {}, "ingress": rules}),
            namespace="other",
        )

    wait_for("every way to the pod", lambda: served() == hosts)
    allow()
    wait_for("the policy to close all of them", lambda: not served())
    assert harness.http_get(status["podIP"], 80)[0] == 200, "the node itself must reach its pods"
    allow({"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "skiff-ingress"}}}]})
    wait_for("a policy that allows the proxy", lambda: request("name").status == request("auth-name").status == 200)


def failing_proxy():
    def kill_proxy():
        for pid in harness.children_of(cluster.process.pid):
            with contextlib.suppress(OSError):
                if "ingress-proxy" in harness.text_of(f"/proc/{pid}/cmdline"):
                    os.kill(pid, signal.SIGKILL)

    def shows(text, command):
        kill_proxy()
        done = command()
        return text in done.stdout + done.stderr

    wait_for(
        "/readyz",
        lambda: shows("[-]components failed", lambda: cluster.kubectl("get", "--raw=/readyz?verbose", ok=False)),
    )
    wait_for(
        "skiff status",
        lambda: shows(
            "the ingress proxy keeps exiting (signal 9)",
            lambda: cluster.skiff_command("status", "--kubeconfig", str(cluster.kubeconfig), ok=False),
        ),
    )
    wait_for("the recovery", lambda: request("plain").status == 200, 90)
    wait_for("readiness", lambda: cluster.kubectl("get", "--raw=/readyz", ok=False).stdout == "ok")


STEPS = [forged_headers, network_policies, failing_proxy]
sys.exit(
    harness.run_steps(
        "ingress_boundary", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster
    )
)
