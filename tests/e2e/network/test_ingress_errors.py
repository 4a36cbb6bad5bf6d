"""What the Ingress proxy tells a client whose request it cannot serve, and what it makes of unusual requests."""
import http.client
import json
import socket

import pytest

from common import TIMEOUT, run, text_of, wait_equal, wait_for
from ingress_fixtures import Backend, external_name, gateway, ingress, request, route, serve, service, status
from networks import add_local_addresses, serve_http
from nodes import Server

BACKEND, CANARY = "192.0.2.10", "192.0.2.11"
LONGEST_HOST = "a." * 123 + "example"


class Broken(Backend):
    def do_GET(self):
        self.close_connection = True
        if self.path == "/short":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx")

    do_POST = do_GET


@pytest.fixture(scope="module")
def name_server():
    """It never answers."""
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.bind(("127.0.0.53", 53))
        listener.settimeout(TIMEOUT)
        yield listener


@pytest.fixture(scope="module", autouse=True)
def server(name_server):
    server = Server(name="node")
    resolver = "nameserver 127.0.0.53\noptions timeout:30 attempts:5\n"
    for name, text in ("resolv.conf", resolver), ("hosts", f"{BACKEND} known.test\n"):
        run("mount", "--bind", server.write(name, text), "/etc/" + name)
    server.start_node()
    for address in BACKEND, CANARY:
        add_local_addresses(address)
        serve(address, 8080)
    serve_http(BACKEND, 8081, Broken)
    server.api.create(
        *service("echo", [BACKEND], 8080),
        *service("broken", [BACKEND], 8081),
        *service("closed", [BACKEND], 8082),
        *service("empty", [], 8080),
        *(ingress(name, backend=name) for name in ("echo", "broken", "closed", "empty")),
        ingress("refused", {"whitelist-source-range": "nonsense"}),
        ingress("private", {"whitelist-source-range": "10.9.9.9/32"}),
        ingress("small", {"proxy-body-size": "1"}),
        ingress("slow", {"proxy-read-timeout": "1"}),
        ingress("rewrite", {"rewrite-target": "/$1"}, path="/a(.*)", path_type="ImplementationSpecific"),
        ingress("auth", {"auth-url": "http://echo.default.svc/auth"}),
        ingress("no-auth", {"auth-url": "http://closed.default.svc/auth"}),
        gateway("web", {"port": 80, "hostname": "*.example"}),
        route("all", "web", "echo"),
        route("invalid", "web", "absent", hostnames=["invalid.example"]),
        route("none", "web", "", hostnames=["none.example"], rules=[{}]),
    )
    wait_equal(lambda: status("echo"), 200)
    return server


def send(host, line, field="Accept: */*"):
    """Returns the status and the body."""
    with socket.create_connection(("127.0.0.1", 80), TIMEOUT) as connection:
        connection.sendall(f"{line} HTTP/1.1\r\nHost: {host}\r\n{field}\r\n\r\n".encode())
        response = http.client.HTTPResponse(connection)
        response.begin()
        return response.status, response.read().decode()


ERRORS = [
    (("unknown", "GET /"), 404, "No Ingress or Gateway serves this host and path."),
    (("refused", "GET /"), 403, "The route has invalid or unimplemented settings; see its Events."),
    (("private", "GET /"), 403, "The client's address is not allowed."),
    (("empty", "GET /"), 503, "The service has no ready endpoints."),
    (("closed", "GET /"), 503, "No endpoint of the service accepts connections."),
    (("broken", "GET /short"), 502, "The service sent an incomplete response."),
    (("echo", "GET /switch"), 502, "The service switched to a protocol that was not requested."),
    (("broken", "POST /"), 502, "The service closed the connection before responding."),
    (("slow", "GET /hold"), 504, "The service did not respond in time."),
    (("echo", "GET /", "CDN-Loop: skiff, skiff, skiff, skiff"), 508, "The route leads back to this proxy."),
    (("small", "POST /", "Content-Length: 99999"), 413, "The request body exceeds the proxy-body-size of the Ingress."),
    (("rewrite", "GET /a../b"), 400, "The rewritten path is not allowed."),
    (("auth", "GET /"), 401, "The authentication service denied the request."),
    (("auth", "GET /", "X-Verdict: 404"), 500, "The authentication service sent an unexpected status."),
    (("no-auth", "GET /"), 500, "The authentication service is unavailable."),
    (("invalid.example", "GET /"), 500, "The route's backend is invalid; see the route's status."),
    (("none.example", "GET /"), 500, "The route has no backend."),
    (("echo", "CONNECT echo:80"), 405, "This is not a forward proxy."),
    (("echo", "OPTIONS *"), 400, "The request target is not a path."),
    (("." * 64_000, "GET /;"), 400, "The host name is too long."),
    (("a" + LONGEST_HOST, "GET /"), 400, "The host name is too long."),
    (("echo", f"GET http://a{LONGEST_HOST}/"), 400, "The host name is too long."),
]


@pytest.mark.parametrize("sent, code, text", ERRORS)
def test_an_error_names_its_cause(sent, code, text):
    def answer():
        status, body = send(*sent)
        return status, body.split()[0], body.split("\n")[1:]

    wait_equal(answer, (code, str(code), [text, ""]), seconds=10)


def test_the_longest_host_is_served():
    wait_equal(lambda: send(LONGEST_HOST + ".:80", "GET /")[0], 200)


def test_the_host_of_an_absolute_url_decides():
    seen = json.loads(send("private", "GET http://echo/a%2Fb?c")[1])
    assert (seen["target"], seen["headers"]["host"], seen["headers"]["x-forwarded-host"]) == (
        "/a%2Fb?c",
        "echo",
        "echo",
    )
    wait_equal(lambda: send("echo", "GET http://private")[0], 403)
    assert [send("echo", "GET " + url)[0] for url in ("http:///", "http://a@echo/", "ftp://echo/")] == [400] * 3


def test_long_headers_match_no_expensive_pattern(server):
    canary = {"canary": "true", "canary-by-header": "Group", "canary-by-header-pattern": "a[ab]{100}$"}
    server.api.create(
        *service("canary", [CANARY], 8080),
        ingress("main", {"enable-cors": "true", "cors-allow-origin": "http://*.example.com"}),
        ingress("canary", canary, "main", backend="canary"),
    )

    def outcome(size):
        response = request("main", headers={"Group": "a" * size, "Origin": f"http://{'a' * size}.example.com"})
        return response.body["address"], "Access-Control-Allow-Origin" in response.headers

    wait_equal(lambda: outcome(101), (CANARY, True))
    assert outcome(20_000) == (BACKEND, False)


def test_the_access_log_cuts_long_fields(server):
    send("unknown", "GET /logged" + "a" * 20_000, "User-Agent: " + '"' * 20_000)
    log = server.data / "logs/ingress.log"
    (line,) = wait_for("the entry", lambda: [line for line in text_of(log).splitlines() if "/logged" in line])
    assert len(line) < 5000


def test_the_access_log_names_the_protocol(server):
    run("curl", "-ks", "--http2", "https://127.0.0.1/second")
    wait_for("the entry", lambda: '"GET /second HTTP/2.0"' in text_of(server.data / "logs/ingress.log"))


def test_a_lookup_that_hangs_does_not_stop_the_others(server, name_server):
    server.api.create(external_name("hung", "hung.test"), ingress("hung", backend="hung"))
    while b"hung" not in name_server.recv(512):
        pass
    server.api.create(external_name("known", "known.test"), ingress("known", backend="known", port=8080))
    wait_equal(lambda: status("known"), 200, seconds=20)
