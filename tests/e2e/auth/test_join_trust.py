"""Joining machines use nothing that an attacker on the network says, and the agent secret does not make its holder a server."""
import contextlib
import datetime
import hashlib
import json
import select
import shutil
import socket
import ssl
import sys
import threading

import harness
from harness import check, text_of, wait_for
from multinode import TestCluster, run

harness.fetch_kubectl()
harness.enter_namespace()

SECRET = "shared-by-all-agents"
RELAY = "https://10.77.0.254:6443"
testbed = TestCluster(flags=["--disable", "kubelet,network,proxy,ingress"], agents="b")
server, agent, other = testbed.servers.values()


class Relay:
    """Has no credentials. Answers connections that do not verify it, and relays the others unless `relaying` is off."""

    def __init__(self):
        pem = testbed.directory / "relay.pem"
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            "/CN=kubernetes",
            "-keyout",
            pem,
            "-out",
            pem,
        )
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(pem)
        self.relaying, self.status, self.response = True, 200, {}
        self.history = []  # "connection" and "answer"
        self.listener = socket.create_server(("10.77.0.254", 6443))
        threading.Thread(target=self.accept, daemon=True).start()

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
        with socket.create_connection((server.ip, 6443)) as upstream:
            while True:
                for side in select.select([client, upstream], [], [])[0]:
                    if not (data := side.recv(65536)):
                        return
                    (upstream if side is client else client).sendall(data)


relay = Relay()


def public():
    return json.loads(server.get("/skiff/v1/ca")[1])


def forge_settings_and_time():
    later = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=40)
    real = public()
    relay.status = 200
    relay.response = {
        **real,
        "time": later.strftime("%Y-%m-%dT%H:%M:%SZ"),
        "settings": {**real["settings"], "cluster-dns": "10.77.0.254"},
    }


def token(*flags):
    return next(
        word for word in testbed.command("token", "create", *flags).stdout.split() if word.startswith("skiff10::")
    )


def log():
    return text_of(testbed.directory / "b.log")


def start_agent(url, *flags):
    before = log().count("node joined the cluster")
    agent.begin("--server", url, *flags)

    def started():
        assert agent.process.poll() is None, "the agent ended: " + agent.tail()
        return log().count("node joined the cluster") > before

    wait_for("the agent", started)


def has_real_settings_and_time():
    assert json.loads(text_of(agent.data / "agent.json")) == public()["settings"], text_of(agent.data / "agent.json")
    assert "clock skew" not in log(), "the agent changed its clock"


def an_agent_joins_with_the_real_settings():
    server.start("--cluster-init", "--agent-token", SECRET)
    forge_settings_and_time()
    start_agent(RELAY, "--token", token("--agent"))
    assert "answer" in relay.history, "the relay was not asked"
    has_real_settings_and_time()


def lost_settings_are_replaced_by_the_real_ones():
    agent.stop()
    (agent.data / "agent.json").unlink()
    start_agent(RELAY)
    has_real_settings_and_time()


def the_health_check_does_not_adopt_a_forged_time():
    agent.stop()
    (agent.data / "servers").unlink(missing_ok=True)  # or it would switch to the real server first
    relay.relaying, relay.history = False, []
    start_agent(RELAY)
    wait_for("a connection after a forged answer", lambda: "answer connection" in " ".join(relay.history))
    agent.stop()
    has_real_settings_and_time()


def a_forged_refusal_does_not_stop_an_agent():
    (agent.data / "pki/kubelet.crt").write_text("")  # so that it asks for a server first
    relay.status, relay.response = 403, {
        "kind": "Status",
        "code": 403,
        "reason": "Forbidden",
        "message": "run the attacker's command",
    }
    start_agent(RELAY)
    agent.stop()
    line = other.refused("--server", RELAY, "--token", token())
    assert "403" in line and "attacker" not in line + log(), line
    other.wipe()


def a_joined_agent_does_not_accept_another_ca():
    other.begin("--agent-token", SECRET)
    wait_for("the second cluster", lambda: "skiff is ready" in other.tail(100))
    join = ["--server", f"https://{other.ip}:6443", "--token", SECRET]
    (agent.data / "servers").unlink(missing_ok=True)
    ca, kubeconfig = text_of(agent.data / "pki/ca.crt"), text_of(agent.data / "kubeconfig").replace(
        "client-key-data", "lost"
    )
    (agent.data / "pki/node.crt").write_text("")
    for ca_text, kubeconfig_text, reason in (
        (ca, "", "does not match"),
        ("", kubeconfig, "does not match"),
        ("", "", "alone does not identify"),
    ):
        (agent.data / "pki/ca.crt").write_text(ca_text)
        (agent.data / "kubeconfig").write_text(kubeconfig_text)
        line = agent.refused(*join)
        assert reason in line
    (agent.data / "pki/ca.crt").write_text(ca)
    start_agent(f"https://{server.ip}:6443", "--token", SECRET)
    agent.stop()


def a_secret_with_a_hash_accepts_only_that_ca():
    digest = hashlib.sha256(ssl.PEM_cert_to_DER_cert(text_of(server.data / "pki/ca.crt"))).hexdigest()
    shutil.rmtree(agent.data / "pki")
    flags = ["--node-name", "new", "--token", f"skiff10::{digest}::shared:{SECRET}"]
    line = agent.refused("--server", f"https://{other.ip}:6443", *flags)
    assert "does not match the token" in line
    line = agent.refused("--server", f"https://{server.ip}:6443", *flags[:-1], flags[-1] + "x")
    assert "did not prove" in line
    start_agent(f"https://{server.ip}:6443", *flags)
    agent.stop()


def a_joining_server_ignores_a_forged_time():
    other.stop()
    other.wipe()
    forge_settings_and_time()
    relay.relaying = True
    other.start("--server", RELAY, "--token", token())


sys.exit(
    harness.run_steps(
        "join trust",
        [
            an_agent_joins_with_the_real_settings,
            lost_settings_are_replaced_by_the_real_ones,
            the_health_check_does_not_adopt_a_forged_time,
            a_forged_refusal_does_not_stop_an_agent,
            a_joined_agent_does_not_accept_another_ca,
            a_secret_with_a_hash_accepts_only_that_ca,
            a_joining_server_ignores_a_forged_time,
        ],
        testbed,
    )
)
