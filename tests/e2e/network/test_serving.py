"""Cluster DNS and the Ingress keep serving while skiff does not run, and end when they should."""
import contextlib
import http.client
import os
import pathlib
import re
import shutil
import signal
import socket
import socketserver
import ssl
import struct
import threading
import time

import pytest

import loop_disks
from api import tls_context
from clusters import Cluster
from common import run, text_of, wait_equal, wait_for
from ingress_fixtures import Backend, Certificate, external_name, gateway, ingress, route, serve, service, status
from ingress_fixtures import served_certificate
from manifests import manifest
from networks import add_local_addresses, dns_query, traffic
from node_state import end_pods, serving_processes, unmount_below
from nodes import Server
from slowdown import scaled

pytestmark = pytest.mark.isolated
BACKEND, DNS, GATEWAY = "192.0.2.80", ("10.43.0.10", 53), ("127.0.0.1", 8088)
OK, NO_SUCH_NAME = 0, 3


def lookup(name="echo", kind=socket.SOCK_DGRAM, domain="default.svc.cluster.local"):
    """Sends one query, without a retry. Returns the response code, or None."""
    query = dns_query(f"{name}.{domain}")
    with socket.socket(socket.AF_INET, kind) as client, contextlib.suppress(OSError, IndexError):
        client.settimeout(scaled(3))
        client.connect(DNS)
        prefix = b"" if kind == socket.SOCK_DGRAM else struct.pack(">H", len(query))
        client.send(prefix + query)
        return client.recv(512)[len(prefix) + 3] & 15


class SlowNameserver(socketserver.BaseRequestHandler):
    """Knows every name, and is slow enough for a query to be in progress at each handover."""

    def handle(self):
        query, server = self.request
        time.sleep(0.1)
        server.sendto(query[:2] + b"\x81\x80" + query[4:], self.client_address)


class KeptConnection(http.client.HTTPConnection):
    """Reconnects only when a response has told it to."""

    def status(self):
        self.request("GET", "/", headers={"Host": "web"})
        with self.getresponse() as response:
            response.read()
            return response.status


def set_up(server):
    add_local_addresses(BACKEND)
    serve(BACKEND, 8080)
    nameserver = socketserver.UDPServer(("127.0.0.1", 53), SlowNameserver)  # the default of an empty resolv.conf
    threading.Thread(target=nameserver.serve_forever, daemon=True).start()
    certificate = Certificate("web")
    server.start().api.create(
        *service("echo", [BACKEND], 8080),
        external_name("outside", BACKEND),
        certificate.tls_secret("server"),
        ingress("web", {"ssl-redirect": "false"}, tls=True),
        ingress("outside", backend="outside", port=8080),
        gateway("entry", {"port": GATEWAY[1]}),
        route("entry", "entry", "echo"),
    )
    verifying = ssl.create_default_context(cafile=certificate.crt)
    server.probes = [
        lambda: lookup() == lookup(kind=socket.SOCK_STREAM) == OK,
        lambda: lookup(time.monotonic_ns(), domain="example") == OK,
        lambda: status("web", tls=verifying) == 200,
        lambda: status("outside") == status("any", to=GATEWAY) == 200,
    ]
    wait_for("DNS and the Ingress", lambda: all(probe() for probe in server.probes))
    return server


@pytest.fixture
def node():
    return set_up(Server())


@contextlib.contextmanager
def no_failures(node):
    """Yields a function that waits for further requests of each kind."""
    with contextlib.ExitStack() as stack:
        kept = stack.enter_context(contextlib.closing(KeptConnection("127.0.0.1", timeout=scaled(10))))
        results = [stack.enter_context(traffic(probe, True)) for probe in [*node.probes, lambda: kept.status() == 200]]

        def go_on():
            counts = [len(one) for one in results]
            wait_for("requests", lambda: all(len(one) > count + 2 for one, count in zip(results, counts)))

        yield go_on
        print("requests:", [len(one) for one in results])


def wait_until_configured(node, name):
    node.api.create(manifest("Service", name, spec={"ports": [{"port": 80}]}), ingress(name))
    wait_for("the new objects", lambda: lookup(name) == OK and status(name) == 200)


def upgrade(node):
    node.stop()
    node.binary = shutil.copy(node.binary, node.files / f"skiff-{node.process.pid}")
    node.start()


def test_they_are_adopted_after_a_stop_and_a_crash(node):
    with no_failures(node) as go_on:
        processes = serving_processes(node.state)
        for name, end in ("stopped", node.stop), ("killed", node.kill):
            end()
            go_on()
            wait_until_configured(node.start(), name)
    assert len(processes) == 2 and serving_processes(node.state) == processes


def test_an_upgrade_loses_nothing_and_the_old_processes_drain(node):
    old = set(serving_processes(node.state))
    download = http.client.HTTPConnection("127.0.0.1")
    download.request("GET", "/hold", headers={"Host": "web"})
    assert Backend.holding.wait(scaled(10))
    with no_failures(node):
        upgrade(node)
        wait_until_configured(node, "upgraded")
        wait_for("the end of the old DNS process", lambda: len(old & set(serving_processes(node.state))) == 1)
        Backend.release.set()
        assert download.getresponse().status == 200
        download.close()
        wait_for("the end of the old proxy", lambda: not old & set(serving_processes(node.state)))
    assert len(serving_processes(node.state)) == 2


@pytest.mark.full
def test_they_do_not_wait_for_the_disk(tmp_path):
    (disk := tmp_path / "disk").mkdir()
    loop_disks.mount_new(disk)
    node = Server()
    node.data, node.log_file = disk / "data", disk / "log"
    set_up(node)
    with no_failures(node) as go_on:
        run("fsfreeze", "--freeze", disk)
        try:
            path = node.api.path("configmap")
            write = threading.Thread(target=node.api.attempt, args=["POST", path, manifest("ConfigMap", "waits")])
            write.start()
            time.sleep(30)
            with node.paused():  # as if each of its threads waited
                go_on()
        finally:
            run("fsfreeze", "--unfreeze", disk)
        write.join()
    node.process.kill()  # unless its watchdog has ended it
    node.process.wait()


@pytest.mark.full
def test_skiff_does_not_wait_for_the_disk_of_its_log(tmp_path):
    (disk := tmp_path / "disk").mkdir()
    loop_disks.mount_new(disk)
    node = Server("--log-level", "debug")  # which logs each request
    node.log_file = disk / "log"
    node.start()
    run("fsfreeze", "--freeze", disk)
    try:
        node.api.create(manifest("ConfigMap", "written"))
        node.api.get("configmap", "written")
        assert "configmaps/written" not in node.log()
    finally:
        run("fsfreeze", "--unfreeze", disk)
    node.stop()
    assert "configmaps/written" in node.log() and "dropped lines" not in node.log()


@pytest.mark.full
def test_an_agent_keeps_its_configuration_without_a_server_and_then_catches_up():
    a, b = Cluster(servers="a", agents="b").start()
    add_local_addresses(BACKEND)
    certificate = Certificate("web")
    a.api.create(*service("echo", [BACKEND], 8080), certificate.tls_secret("server"), ingress("web", tls=True))
    a.api.create(manifest("Service", "doomed", spec={"ports": [{"port": 80}]}))

    def has_certificate():
        with contextlib.suppress(OSError):
            return served_certificate("web", b.ip) == certificate.pem

    def lookup_on_agent(name):
        with b.network.entered():
            return lookup(name)

    wait_for("the agent", lambda: has_certificate() and lookup_on_agent("doomed") == OK)
    processes = serving_processes(b.state)
    with traffic(lambda: has_certificate() and lookup_on_agent("echo") == OK, True):
        b.kill()
        a.api.delete("service", "doomed")
        a.stop()
        b.begin("--server", f"https://{a.ip}:6443")
        wait_for("the agent's start", lambda: "using the offline cache" in b.log())
        a.start()
        wait_equal(lambda: lookup_on_agent("doomed"), NO_SUCH_NAME)
        wait_for("the adoption", lambda: "ingress-proxy: adopted" in b.log())
    assert serving_processes(b.state) == processes


@pytest.mark.full
def test_a_node_that_boots_does_not_deny_a_service():
    a, b = Cluster(servers="a", agents="b").start()
    with b.network.entered():
        wait_equal(lambda: lookup("kubernetes"), OK)
    b.stop()
    end_pods(b.state)
    with a.paused():
        b.begin("--server", f"https://{a.ip}:6443")
        with b.network.entered():
            (first_answer,) = wait_for("an answer", lambda: {lookup("kubernetes")} - {None})
    assert first_answer == OK


def test_dns_starts_on_demand_is_confined_and_is_restarted():
    node = Server().start_node()
    assert not serving_processes(node.state)
    node.run_pods(first="first")
    (pid,) = wait_for("the DNS process", lambda: serving_processes(node.state))
    assert lookup("kubernetes") == OK
    fields = dict(line.split(":\t", 1) for line in text_of(f"/proc/{pid}/status").splitlines() if ":\t" in line)
    assert fields["Uid"].split()[0] != "0" and int(fields["CapPrm"], 16) == 0 and fields["Seccomp"] == "2"
    assert text_of(f"/proc/{pid}/cgroup") == text_of(f"/proc/{node.shims()[0]}/cgroup")
    os.kill(pid, signal.SIGKILL)
    wait_equal(lambda: lookup("kubernetes"), OK)
    wait_for(
        "the count", lambda: re.search(r"coredns_dns_requests_total [1-9]", node.api.request("GET", "/metrics").text)
    )


@pytest.mark.full
def test_processes_that_hang_are_replaced_and_idle_ones_are_not(node):
    def replaced(pid):
        return pid not in serving_processes(node.state) and all(probe() for probe in node.probes)

    (dns,), (proxy,) = (serving_processes(node.state, name) for name in ("dns-server", "ingress-proxy"))
    node.stop()
    os.kill(dns, signal.SIGSTOP)
    node.start()
    wait_for("a new DNS process", lambda: replaced(dns))
    (dns,) = serving_processes(node.state, "dns-server")
    os.kill(proxy, signal.SIGSTOP)
    wait_for("a new proxy", lambda: replaced(proxy))
    assert serving_processes(node.state, "dns-server") == [dns]


@pytest.mark.full
def test_processes_that_are_paused_with_their_node_are_not_replaced(node):
    processes = serving_processes(node.state)
    with node.paused():
        for pid in processes:
            os.kill(pid, signal.SIGSTOP)
        time.sleep(10)  # longer than a hang may last
    for pid in processes:  # after the node
        os.kill(pid, signal.SIGCONT)
    wait_until_configured(node, "resumed")
    assert serving_processes(node.state) == processes


@pytest.mark.full
def test_they_follow_changed_flags(node):
    node.restart("--ingress-ports", "81,444")
    wait_for("the new ports", lambda: status("web", to=("127.0.0.1", 81)) == 200 and status("web") == 0)
    node.restart("--ingress-ports", "81,445", "--kubelet-port", "444")
    wait_equal(lambda: status("web", tls=tls_context(), to=("127.0.0.1", 445)), 200)
    node.restart("--ingress-ports", "81,445", "--bind-address", "127.0.0.1")
    wait_equal(lambda: [status("web", to=(ip, 81)) for ip in ("127.0.0.1", BACKEND)], [200, 0])
    node.restart("--disable", "ingress,dns")
    wait_equal(lambda: serving_processes(node.state), [])


@pytest.mark.full
def test_they_stay_when_the_attributes_of_the_data_directory_change(node):
    before = serving_processes(node.state)
    for _ in "running", "stopped":
        node.data.chmod(0o700)
        os.chown(node.data, 0, 0)
        node.data.touch()
        node.stop()
    assert lookup() == OK and status("outside") == 200
    node.start()
    assert lookup() == OK and serving_processes(node.state) == before


@pytest.mark.full
def test_they_leave_when_no_node_can_adopt_them(node):
    (socket_file,) = pathlib.Path(node.state).glob("serving/dns-server.*")
    socket_file.unlink()
    node.stop()
    wait_equal(lambda: serving_processes(node.state, "dns-server"), [])
    assert status("outside") == 200
    unmount_below(node.data)
    shutil.rmtree(node.data)  # the proxy has its log open
    wait_equal(lambda: serving_processes(node.state), [])


def test_uninstall_ends_them(node):
    node.stop()
    assert serving_processes(node.state)
    node.skiff("uninstall", "--keep-data")
    assert not serving_processes(node.state) and not os.path.exists(node.state)
