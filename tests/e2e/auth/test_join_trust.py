"""Joining machines use nothing that an attacker on the network says, and the agent secret does not make its holder a server."""
import contextlib
import datetime
import hashlib
import json
import select
import shutil
import socket
import ssl
import threading

import pytest

from clusters import BRIDGE_IP, Cluster, join_at, new_token
from common import text_of, wait_for
from nodes import Agent, Server
from x509 import new_certificate

SECRET = "shared-by-all-agents"
AT_RELAY = ["--server", f"https://{BRIDGE_IP}:6443"]


class Relay:
    """Has no credentials. Answers connections that do not verify it, and relays the others unless `relaying` is off."""

    def __init__(self, server):
        self.server = server
        stem = new_certificate(server.files / "relay", "/CN=kubernetes")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(f"{stem}.crt", f"{stem}.key")
        self.forge_settings_and_time()
        self.listener = socket.create_server((BRIDGE_IP, 6443))
        threading.Thread(target=self.accept, daemon=True).start()

    def forge_settings_and_time(self):
        real = self.server.api.expect(200, "GET", "/skiff/v1/ca")
        later = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=40)
        settings = {**real["settings"], "cluster-dns": BRIDGE_IP}
        self.status, self.response = 200, {**real, "time": later.strftime("%Y-%m-%dT%H:%M:%SZ"), "settings": settings}
        self.relaying, self.history = True, []  # "connection" and "answer"

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        self.history.append("connection")
        with client, contextlib.suppress(OSError):
            if self.relaying and b"kubernetes" in client.recv(4096, socket.MSG_PEEK):  # the name to verify
                return self.relay(client)
            body = json.dumps(self.response).encode()
            with self.tls.wrap_socket(client, server_side=True) as tls:
                tls.recv(4096)
                self.history.append("answer")
                tls.sendall(
                    b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % (self.status, len(body))
                    + body
                )

    def relay(self, client):
        with socket.create_connection((self.server.ip, 6443)) as upstream:
            while True:
                for side in select.select([client, upstream], [], [])[0]:
                    if not (data := side.recv(65536)):
                        return
                    (upstream if side is client else client).sendall(data)


@pytest.fixture(scope="module")
def cluster():
    return Cluster("--disable", "kubelet,network,proxy,ingress", servers="ab")


@pytest.fixture(scope="module")
def server(cluster):
    return cluster["a"].start("--cluster-init", "--agent-token", SECRET)


@pytest.fixture(scope="module")
def stranger(cluster):
    """The server of another cluster with the same secret."""
    return cluster.add(Server, "stranger", *cluster.flags).start("--agent-token", SECRET)


@pytest.fixture(scope="module")
def relay(server):
    return Relay(server)


@pytest.fixture
def agent(cluster, server, relay):
    """It has joined through the relay, and is stopped."""
    relay.forge_settings_and_time()
    agent = cluster.add(Agent, f"agent{len(cluster.nodes)}")
    start(agent, *AT_RELAY, "--token", new_token(server, "--agent")).stop()
    return agent


def start(agent, *flags):
    def started():
        assert agent.running
        return agent.log().count("node joined the cluster") > before

    before = text_of(agent.log_file).count("node joined the cluster")
    agent.begin(*flags)
    wait_for("the agent", started)
    return agent


def check_settings_and_time(agent, server):
    settings = json.loads(text_of(agent.data / "agent.json"))
    assert settings.pop("formatVersion") == 1
    assert settings.pop("checksum") and settings == server.api.expect(200, "GET", "/skiff/v1/ca")["settings"]
    assert "clock skew" not in agent.log(), "the agent changed its clock"


def forget_servers(agent):
    """It would otherwise switch to the real server first."""
    (agent.data / "servers").unlink(missing_ok=True)


def forget_copies(agent):
    """It would otherwise restore a damaged file without asking a server."""
    for name in "copies", "pki/.copies":
        shutil.rmtree(agent.data / name, ignore_errors=True)


def test_an_agent_joins_with_the_real_settings(agent, server, relay):
    assert "answer" in relay.history
    check_settings_and_time(agent, server)


def test_lost_settings_are_replaced_by_the_real_ones(agent, server):
    forget_copies(agent)
    (agent.data / "agent.json").unlink()
    start(agent, *AT_RELAY).stop()
    check_settings_and_time(agent, server)


def test_the_health_check_does_not_adopt_a_forged_time(agent, server, relay):
    forget_servers(agent)
    relay.relaying, relay.history = False, []
    start(agent, *AT_RELAY)
    wait_for("a connection after a forged answer", lambda: "answer connection" in " ".join(relay.history))
    agent.stop()
    check_settings_and_time(agent, server)


def test_a_forged_refusal_does_not_stop_an_agent(cluster, agent, server, relay):
    forget_servers(agent)
    forget_copies(agent)
    (agent.data / "pki/kubelet.crt").write_text("")  # so that it asks for a server first
    relay.relaying, relay.status = False, 403
    relay.response = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": "run the attacker's command"}
    start(agent, *AT_RELAY).stop()
    line = cluster["b"].refused(*AT_RELAY, "--token", new_token(server))
    assert "403" in line and "attacker" not in line + agent.log()


def test_a_joined_agent_does_not_accept_another_ca(agent, server, stranger):
    forget_servers(agent)
    forget_copies(agent)
    ca = text_of(agent.data / "pki/ca.crt")
    kubeconfig = text_of(agent.data / "kubeconfig").replace("client-key-data", "lost")
    (agent.data / "pki/kubelet.crt").write_text("")
    (agent.data / "pki/node.crt").write_text("")
    for ca_text, kubeconfig_text, reason in (
        (ca, "", "does not match"),
        ("", kubeconfig, "does not match"),
        ("", "", "alone does not identify"),
    ):
        (agent.data / "pki/ca.crt").write_text(ca_text)
        (agent.data / "kubeconfig").write_text(kubeconfig_text)
        assert reason in agent.refused(*join_at(stranger, SECRET))
    (agent.data / "pki/ca.crt").write_text(ca)
    start(agent, *join_at(server, SECRET)).stop()


def test_a_secret_with_a_hash_accepts_only_that_ca(agent, server, stranger):
    digest = hashlib.sha256(ssl.PEM_cert_to_DER_cert(text_of(server.data / "pki/ca.crt"))).hexdigest()
    token = f"skiff10::{digest}::shared:{SECRET}"
    shutil.rmtree(agent.data / "pki")
    agent.name = "new"
    assert "does not match the token" in agent.refused(*join_at(stranger, token))
    assert "did not prove" in agent.refused(*join_at(server, token + "x"))
    start(agent, *join_at(server, token)).stop()


@pytest.mark.isolated
def test_a_joining_server_ignores_a_forged_time(cluster, server, relay):
    cluster["b"].start(*AT_RELAY, "--token", new_token(server))
