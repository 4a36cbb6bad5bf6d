"""What a developer sees of a rootless cluster: ports in redirects, the names of the host, and the registry."""
import json
import socket
import struct
import threading
import time

import pytest

import ingress_fixtures as web
import sandbox
from common import wait_for
from images import Registry, digest
from local_clusters import LocalUser, fetch, request
from manifests import busybox_pod
from networks import dns_query, override_file
from pods import start_pods

HTTP, HTTPS, REGISTRY, BACKEND = 9080, 9444, 5005, 5432
HOST_ADDRESS, MIRROR = "10.41.1.1", "10.43.0.99"
NO_SUCH_NAME, REFUSED, SERVFAIL, NOT_IMPLEMENTED = 3, 5, 2, 4


class Nameserver:
    """Answers NAME.example. with its own `address`, after `delay` seconds. `fault` is an error code, or "silent"."""

    def __init__(self, listen, address):
        self.address, self.delay, self.fault = address, 0, None
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((listen, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            threading.Thread(target=self.respond, args=self.socket.recvfrom(1500), daemon=True).start()

    def respond(self, query, client):
        if self.fault == "silent":
            return
        question = query[12 : query.index(0, 12) + 5]
        code = self.fault or (0 if b"\7example\0" in question else NO_SUCH_NAME)
        record = b"" if code else struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(self.address)
        time.sleep(self.delay)
        self.socket.sendto(
            query[:2] + struct.pack(">5H", 0x8180 | code, 1, bool(record), 0, 0) + question + record, client
        )


@pytest.fixture(scope="module")
def nameservers():
    override_file("/etc/resolv.conf", "nameserver 127.0.0.54\nnameserver 127.0.0.55\n")
    return Nameserver("127.0.0.54", "192.0.2.1"), Nameserver("127.0.0.55", "192.0.2.2")


@pytest.fixture(scope="module")
def user(nameservers):
    web.serve("127.0.0.1", BACKEND)
    user = LocalUser(12393)
    user.write("registries.yaml", f"mirrors: {{mirrored.example: {{endpoint: ['http://{MIRROR}']}}}}")
    user.skiff(f"up --allow-host-ports {BACKEND},5000 --publish {HTTP}:80,{HTTPS}:443 --registries registries.yaml")
    user.load()
    return user


@pytest.fixture(scope="module")
def api(user):
    api = user.api()
    start_pods(api, busybox_pod("client"))
    api.create(*web.service("echo", [HOST_ADDRESS], BACKEND))
    return api


@pytest.fixture
def first(api, nameservers):
    """The first nameserver, which is healthy and in use before the test."""
    server = nameservers[0]
    server.delay, server.fault = 0, None
    wait_for("the first nameserver", lambda: server.address in look_up(api))
    yield server
    server.delay, server.fault = 0, None


def look_up(api):
    return api.sh("client", f"nslookup -type=a -timeout=10 n{time.monotonic_ns()}.example. 2>&1", ok=False)


def location(host):
    try:
        return request(HTTP, "/cart?id=1", Host=host).getheader("Location")
    except OSError:
        return None


@pytest.mark.parametrize("fault", [REFUSED, SERVFAIL, NOT_IMPLEMENTED, pytest.param("silent", marks=pytest.mark.full)])
def test_the_second_nameserver_answers_while_the_first_does_not(api, first, fault):
    first.fault = fault
    assert "192.0.2.2" in look_up(api)
    first.fault = None
    wait_for("the first nameserver again", lambda: "192.0.2.1" in look_up(api))


@pytest.mark.full
def test_a_slow_first_nameserver_keeps_its_precedence(api, first):
    first.delay = 2
    assert "192.0.2.1" in look_up(api)


def test_queries_over_tcp_follow_the_same_rules(api, first):
    first.fault = REFUSED
    nameserver = "$(awk '/^nameserver/ {print $2}' /etc/resolv.conf)"
    start_pods(api, busybox_pod("on-node", hostNetwork=True))
    for name, address in ("tcp.example", "192.0.2.2"), ("host.docker.internal", HOST_ADDRESS):
        query = dns_query(name)
        octal = "".join(f"\\{byte:03o}" for byte in struct.pack(">H", len(query)) + query)
        response = api.sh("on-node", f"printf '{octal}' | nc {nameserver} 53 | od -An -v -tx1")
        assert socket.inet_aton(address) in bytes.fromhex(response)


def test_host_docker_internal_is_the_host(api):
    seen = json.loads(api.sh("client", f"wget -qO- http://host.docker.internal:{BACKEND}/"))
    assert seen["address"] == "127.0.0.1"
    assert "refused" in api.sh("client", f"wget -qO- http://host.docker.internal:{BACKEND + 1}/ 2>&1", ok=False)


def test_redirects_lead_to_the_ports_of_the_host(api):
    api.create(
        web.ingress("secure.localhost", {"force-ssl-redirect": "true"}),
        web.ingress("secure.test", {"force-ssl-redirect": "true"}),
        web.ingress("www.shop.localhost", {"from-to-www-redirect": "true"}),
        web.ingress("moved.localhost", {"permanent-redirect": "https://$host/new"}),
        web.ingress("away.localhost", {"permanent-redirect": "https://example.org/new"}),
    )
    for host, expected in {
        f"secure.localhost:{HTTP}": f"https://secure.localhost:{HTTPS}/cart?id=1",
        f"secure.test:{HTTP}": f"https://secure.test:{HTTPS}/cart?id=1",
        "secure.test": "https://secure.test/cart?id=1",  # as from a pod
        f"shop.localhost:{HTTP}": f"http://www.shop.localhost:{HTTP}/cart?id=1",
        f"moved.localhost:{HTTP}": f"https://moved.localhost:{HTTPS}/new",
        f"away.localhost:{HTTP}": "https://example.org/new",
    }.items():
        wait_for(f"{host} to lead to {expected}", lambda: location(host) == expected)


def test_a_gateway_redirects_to_the_ports_of_the_host(api):
    redirect = {"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}
    route = web.route("secure", "gateway", "echo", hostnames=["route.localhost"], rules=[{"filters": [redirect]}])
    api.create(web.gateway("gateway", {"port": 80}), route)
    expected = f"https://route.localhost:{HTTPS}/cart?id=1"
    wait_for("the redirect", lambda: location(f"route.localhost:{HTTP}") == expected)


def test_the_backend_learns_the_port_of_the_browser(api):
    api.create(web.ingress("echo.localhost"))
    host = f"echo.localhost:{HTTP}"
    wait_for("the Ingress", lambda: isinstance(fetch(HTTP, Host=host), str))
    headers = json.loads(fetch(HTTP, Host=host))["headers"]
    assert (headers["x-forwarded-host"], headers["x-forwarded-port"]) == (host, str(HTTP))


def test_the_registry_lists_its_tags_in_pages(api):
    for name in "team/shop:2", "team/shop:1", "team/shop:latest", "other:1":
        Registry.at(REGISTRY).push(*name.split(":"), ["sh"], layers=[b"\0" * 1024])
    first_page = request(REGISTRY, "/v2/team/shop/tags/list?n=2")
    assert json.load(first_page) == {"name": "team/shop", "tags": ["1", "2"]}
    last_page = request(REGISTRY, first_page.getheader("Link").split(">")[0][1:])
    assert json.load(last_page)["tags"] == ["latest"] and not last_page.getheader("Link")
    assert json.loads(fetch(REGISTRY, "/v2/_catalog"))["repositories"] == ["other", "team/shop"]
    assert (fetch(REGISTRY, "/v2/team/tags/list"), fetch(REGISTRY, "/v2/other/tags/list?n=x")) == (404, 400)
    from_pod = api.sh("client", f"wget -qO- http://host.skiff.internal:{REGISTRY}/v2/other/tags/list")
    assert json.loads(from_pod)["tags"] == ["1"]


def test_a_pod_pushes_to_the_registry(api):
    hosting = api.get("cm", "local-registry-hosting", "kube-public")["data"]["localRegistryHosting.v1"]
    assert f"hostFromClusterNetwork: host.skiff.internal:{REGISTRY}" in hosting
    url = f"http://host.skiff.internal:{REGISTRY}/v2/built/blobs/uploads/?digest={digest(b'layer')}"
    api.sh("client", f"wget -qO- --post-data=layer {url}")
    assert fetch(REGISTRY, f"/v2/built/blobs/{digest(b'layer')}") == "layer"


def test_the_host_pulls_from_a_service_of_the_cluster(api):
    Registry(sandbox.directory()).push("inside", "1", ["sh"])
    service, endpoints = web.service("mirror", [HOST_ADDRESS], 5000)
    service["spec"]["clusterIP"] = MIRROR
    api.create(service, endpoints)
    start_pods(api, busybox_pod("inside", container={"image": "mirrored.example/inside:1"}))


def test_a_time_without_a_zone_is_not_guessed(user):
    for zone, message in ("CET-1", "names no zone"), ("UTC0", "in the future"):
        done = user.skiff("undo --to", "2100-01-01 10:00:00", env={**user.env, "TZ": zone}, ok=False)
        assert done.returncode != 0 and message in done.stderr
