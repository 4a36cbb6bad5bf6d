"""Watches over WebSocket, frame by frame. java_client.py runs a real client."""
import base64
import http.client
import json
import socket
import struct
import subprocess
import sys

import harness
from harness import check
from rest import RestCluster

harness.fetch_kubectl()
harness.enter_namespace()

TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
MAPS = "/api/v1/namespaces/default/configmaps"
cluster = RestCluster(users=["nobody"])


class Watch:
    def __init__(self, query="", path=MAPS, status=101, token="admin", port=6443, **headers):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        if port == 6443:
            self.socket = cluster.tls.wrap_socket(self.socket)
        fields = {
            "Host": f"127.0.0.1:{port}",
            "Origin": f"http://127.0.0.1:{port}",
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(bytes(16)).decode(),
            "Authorization": token and "Bearer " + token,
            **{name.replace("_", "-"): value for name, value in headers.items()},
        }
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items() if value)
        self.socket.sendall(f"GET {path}?watch=true&{query} HTTP/1.1\r\n{lines}\r\n".encode())
        self.input = self.socket.makefile("rb")
        line = self.input.readline()
        assert int(line.split()[1]) == status, f"{query} {headers}: want {status}, got {line}"
        self.headers = http.client.parse_headers(self.input)

    def send(self, opcode, payload):
        self.socket.sendall(bytes([0x80 | opcode, 0x80 | len(payload)]) + bytes(4) + payload)

    def expect(self, opcode):
        """Returns the payload of the next frame, which must be a whole message."""
        first, size = self.input.read(2)
        if size >= 126:
            size = int.from_bytes(self.input.read(2 if size == 126 else 8), "big")
        payload = self.input.read(size)
        assert first == 0x80 | opcode, f"want opcode {opcode}, got {first:#x} {payload[:200]}"
        return payload

    def event(self, kind):
        event = json.loads(self.expect(TEXT))
        assert event["type"] == kind, f"want {kind}, got {str(event)[:300]}"
        return event["object"]

    def closes(self):
        assert self.expect(CLOSE) == struct.pack(">H", 1000), "not a normal closure"


def create(name, value="1"):
    return cluster.expect(201, "POST", MAPS, {"metadata": {"name": name}, "data": {"key": value}})


def one_text_message_for_each_event():
    cluster.start()
    names = [f"map-{number}" for number in range(5)]
    for name in names:
        create(name)
    watch = Watch()
    assert [watch.event("ADDED")["metadata"]["name"] for _ in names] == names, "the initial events"
    create("large", "\u20ac" * 200_000)
    assert watch.event("ADDED")["data"]["key"] == "\u20ac" * 200_000, "the large value"
    cluster.expect(200, "DELETE", MAPS + "/large")
    watch.event("DELETED")


def protobuf_messages_have_no_length_prefix():
    message = Watch(Accept="application/vnd.kubernetes.protobuf").expect(BINARY)
    assert message.startswith(b"\x0a\x05ADDED\x12") and b"k8s\0" in message and b"map-0" in message, message


def tables():
    table = Watch(Accept="application/json;as=Table;v=v1;g=meta.k8s.io").event("ADDED")
    assert table["kind"] == "Table" and table["rows"][0]["cells"][0] == "map-0", table


def bookmarks_and_timeout():
    watch = Watch(
        "labelSelector=none&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    )
    assert "k8s.io/initial-events-end" in watch.event("BOOKMARK")["metadata"]["annotations"], "the end of the initial events"
    Watch("labelSelector=none&timeoutSeconds=1").closes()


def ping_and_close():
    watch = Watch("labelSelector=none")
    watch.send(TEXT, b"ignored")
    watch.send(PING, b"hello")
    assert watch.expect(PONG) == b"hello", "the pong"
    watch.send(CLOSE, struct.pack(">H", 1000))
    watch.closes()
    assert watch.input.read() == b"", "data after the close frame"


def token_as_subprotocol():
    def offer(token, *others):
        return ", ".join(
            ["base64url.bearer.authorization.k8s.io." + base64.urlsafe_b64encode(token).decode().rstrip("="), *others]
        )

    watch = Watch(token=None, Sec_WebSocket_Protocol=offer(b"admin", "base64.binary.k8s.io"))
    assert watch.headers["Sec-WebSocket-Protocol"] == "base64.binary.k8s.io", watch.headers
    watch.event("ADDED")
    Watch(status=401, token=None, Sec_WebSocket_Protocol=offer(b"wrong", "base64.binary.k8s.io"))
    Watch(status=403, token=None, Sec_WebSocket_Protocol=offer(b"nobody", "base64.binary.k8s.io"))
    Watch(status=400, token=None, Sec_WebSocket_Protocol=offer(b"admin", "one", "two"))


def errors_before_the_upgrade():
    Watch("labelSelector=%21%21", status=400)
    Watch(status=400, Sec_WebSocket_Key="")
    Watch(path="/api/v1/nothings", status=404)


def no_origin_is_needed():
    Watch(Origin="").event("ADDED")


def through_kubectl_proxy():
    with subprocess.Popen(
        [cluster.skiff, "kubectl", "--kubeconfig", cluster.kubeconfig, "proxy", "--port", "8001"],
        stdout=subprocess.PIPE,
    ) as proxy:
        try:
            proxy.stdout.readline()
            Watch(port=8001, token=None).event("ADDED")
        finally:
            proxy.terminate()


def an_expired_revision_is_an_error_event():
    snapshot, data = str(cluster.data / "saved"), ["--data-dir", str(cluster.data)]
    cluster.skiff_command("snapshot", "save", snapshot, *data)
    cluster.stop()
    cluster.skiff_command("snapshot", "restore", snapshot, *data, stdin=subprocess.DEVNULL)  # a snapshot has no history
    cluster.start()
    watch = Watch("resourceVersion=1")
    assert watch.event("ERROR")["code"] == 410, "not 410"
    watch.closes()


def the_server_stops_with_an_open_watch():
    watch = Watch("labelSelector=none")
    cluster.stop()
    assert cluster.process.returncode == 0, cluster.tail()
    watch.socket.close()


sys.exit(
    harness.run_steps(
        "watch over WebSocket",
        [
            one_text_message_for_each_event,
            protobuf_messages_have_no_length_prefix,
            tables,
            bookmarks_and_timeout,
            ping_and_close,
            token_as_subprotocol,
            errors_before_the_upgrade,
            no_origin_is_needed,
            through_kubectl_proxy,
            an_expired_revision_is_an_error_event,
            the_server_stops_with_an_open_watch,
        ],
        cluster,
    )
)
