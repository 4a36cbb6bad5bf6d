"""In a rootless cluster without subordinate IDs, an Ingress works, and gives no access to the host's loopback interface or registry."""
import http.client
import json
import re
import resource
import socket
import threading

import pytest

from common import TIMEOUT, wait_for
from ingress_fixtures import ingress, serve, service
from local_clusters import LocalUser, fetch, request
from manifests import busybox_pod, manifest
from networks import override_file

UPLOADS = "/v2/shop/blobs/uploads/"


def name_server(server):
    """Knows no name."""
    while True:
        packet, client = server.recvfrom(1500)
        server.sendto(packet[:2] + b"\x81\x83" + packet[4:], client)


@pytest.fixture(scope="module")
def user():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=name_server, args=[server], daemon=True).start()
    override_file("/etc/resolv.conf", "nameserver 127.0.0.1\n")
    for port in 5432, 6379:
        serve("127.0.0.1", port)
    return LocalUser(12347)


@pytest.fixture(scope="module")
def ports(user):
    output = user.skiff("up --allow-host-ports 5432,5433,5005").stdout
    hosts = {"ingress": "NAME.localhost", "services": "svc.localhost", "registry": "Registry: localhost"}
    return {name: int(re.search(host + r":(\d+)", output)[1]) for name, host in hosts.items()}


@pytest.fixture(scope="module")
def api(user, ports):
    user.load()
    api = user.api()
    api.create(busybox_pod("node", hostNetwork=True))
    api.wait_ready("node")
    return api


def on_node(api, script):
    return api.sh("node", script + " 2>&1", ok=False)


def external(name, host, port, annotations=None):
    spec = {"type": "ExternalName", "externalName": host}
    return manifest("Service", name, spec=spec), ingress(name, annotations, backend=name, port=port)


def wait_for_backend(port, host):
    wait_for(host, lambda: '"address"' in str(fetch(port, Host=host)))


def test_an_ingress_reaches_an_allowed_port(api, ports):
    api.create(*external("allowed", "host.skiff.internal", 5432))
    wait_for_backend(ports["ingress"], "allowed")


def test_an_ingress_stays_off_the_loopback_interface(user, api, ports):
    for name, host in ("address", "169.254.41.2"), ("name", "localhost"):
        api.create(*external(name, host, 6379))
        api.create(*external("auth-" + name, "host.skiff.internal", 5432, {"auth-url": f"http://{host}:6379/"}))
        wait_for(
            host, lambda: any(f"name={host} " in line and "not allowed" in line for line in user.log().splitlines())
        )
        wait_for("errors", lambda: [fetch(ports["ingress"], Host=n) for n in (name, "auth-" + name)] == [503, 500])


def test_a_pod_with_the_nodes_network_reaches_only_allowed_ports(api):
    assert '"address"' in on_node(api, "wget -qO- http://host.skiff.internal:5432/")
    assert "refused" in on_node(api, "wget -qO- http://host.skiff.internal:6379/")


def test_the_registry_accepts_root(ports):
    assert request(ports["registry"], UPLOADS, "POST").status == 202
    assert request(ports["registry"], "/v2/", Sec_Fetch_Site="none").status == 200


@pytest.mark.parametrize(
    "name, value",
    [("Origin", "https://evil.example"), ("Origin", "null"), ("Sec-Fetch-Site", "cross-site"), ("Via", "1.1 proxy")],
)
def test_the_registry_refuses_browsers_and_relays(ports, name, value):
    assert request(ports["registry"], UPLOADS, "POST", **{name: value}).status == 403
    assert request(ports["registry"], "/v2/", **{name: value}).status == 403


def test_pods_cannot_prune_or_expose_the_registry(api, ports):
    url = f"http://host.skiff.internal:{ports['registry']}"
    assert on_node(api, f"wget -qO- {url}/v2/") == "{}"
    assert "403" in on_node(api, f"wget -qO- --post-data= {url}/prune?all=true")
    api.create(*external("registry", "host.skiff.internal", ports["registry"], {"upstream-vhost": "localhost"}))
    wait_for("the refusal", lambda: fetch(ports["ingress"], UPLOADS, "POST", Host="registry") == 403)


@pytest.mark.parametrize("name, status", [("registry", 200), ("services", 400)])
def test_localhost_includes_ipv6(ports, name, status):
    assert request(ports[name], "/v2/", address="::1", Host="localhost").status == status


def test_the_service_proxy_checks_every_request(api, ports):
    api.create(*service("echo", ["10.41.1.1"], 5432))
    host = {"Host": "echo.default.svc.localhost"}
    wait_for_backend(ports["services"], host["Host"])
    for refused, expected in ({"Origin": "https://evil.example"}, 403), ({"Host": "rebound.example"}, 400):
        connection = http.client.HTTPConnection("127.0.0.1", ports["services"], timeout=10)
        for body, more in (b"x" * 100_000, {}), (iter([b"\r\n" * 25_000] * 2), {"Upgrade": "declined"}):
            connection.request("POST", "/", body, {**host, **more})
            assert json.load(connection.getresponse())["bytes"] == 100_000, "the body is incomplete"
        connection.request("POST", "/", headers={**host, **refused})
        assert connection.getresponse().status == expected, f"{refused} was accepted on a used connection"
    with socket.create_connection(("127.0.0.1", ports["services"]), 10) as upgraded:
        upgraded.sendall(f"GET /switch HTTP/1.1\r\nHost: {host['Host']}\r\nUpgrade: h2c\r\n\r\n".encode())
        assert b" 101 " in upgraded.recv(1000), "the upgrade has failed"
        upgraded.sendall(b"GET / HTTP/1.1\n\n")
        assert b" 200 " in upgraded.recv(1000), "an upgraded connection is not relayed"


def test_open_connections_do_not_stop_dns(api, ports):
    silent = socket.create_server(("127.0.0.1", 5433))
    silent.settimeout(TIMEOUT)
    api.create(*external("silent", "host.skiff.internal", 5433), *external("later", "host.skiff.internal", 5432))
    wait_for_backend(ports["ingress"], "later")
    connections = []
    for _ in range(520):
        connections.append(socket.create_connection(("127.0.0.1", ports["ingress"])))
        connections[-1].sendall(b"GET / HTTP/1.1\r\nHost: silent\r\n\r\n")
        connections.append(silent.accept()[0])
    assert "NXDOMAIN" in on_node(api, "busybox nslookup -type=a a.example")
