"""The ingress-nginx annotations, TLS to backends and ExternalName backends, from the object to the backend."""
import base64
import concurrent.futures
import hashlib
import uuid

import pytest

from api import tls_context
from common import TIMEOUT, run, wait_equal, wait_for
from ingress_fixtures import NGINX, Backend, Certificate, create_with_warnings, external_name, ingress, location
from ingress_fixtures import request, secret, serve, service, status, wait_for_warning_events
from networks import add_local_addresses, override_file
from nodes import Server

MAIN, SECOND, CANARY, METADATA = "192.0.2.10", "192.0.2.11", "192.0.2.12", "169.254.169.254"
AUTH_URL = "http://echo.default.svc.cluster.local/auth"
REGEX = "ImplementationSpecific"
BCRYPT_OF_A = "$2y$04$abcdefghijklmnopqrstuuMFdJu9yVgmagVAIC24fOZkaFqd3s9JC"
STICKY = {"affinity": "cookie", "session-cookie-name": "route", "session-cookie-max-age": "60"}
HOSTS = f"127.0.0.1 localhost\n{SECOND} outside.test\n{METADATA} metadata.test\n::ffff:127.0.0.1 mapped.test\n"


@pytest.fixture(scope="module")
def root():
    return Certificate("root", authority=True)


@pytest.fixture(scope="module")
def other_root():
    return Certificate("other-root", authority=True)


@pytest.fixture(scope="module")
def server(root, other_root):
    add_local_addresses(MAIN, SECOND, CANARY, METADATA)
    override_file("/etc/hosts", HOSTS)
    for address in MAIN, SECOND, CANARY, METADATA, "127.0.0.1":
        serve(address, 8080)
    certificate = Certificate("server", root)
    serve(MAIN, 8443, certificate.server_context())
    server = Server().start()
    server.api.create(
        secret("server", certificate.data),
        secret("root", {"ca.crt": root.pem}),
        secret("other-root", {"ca.crt": other_root.pem}),
        *service("pair", [MAIN, SECOND], 8080),
        *service("next", [CANARY], 8080),
        *service("tls", [MAIN], 8443),
        *service("declared", [MAIN], 8443, appProtocol="https"),
        *service("echo", [MAIN], 8080),  # last, because create() waits for it
    )
    return server


@pytest.fixture(scope="module")
def create(server):
    def create(*items):
        """Returns the warnings, once the proxy has the Ingresses among `items`."""
        marker = f"marker-{uuid.uuid4()}"
        warnings = create_with_warnings(server.api, *items, ingress(marker))
        wait_equal(lambda: status(marker), 200)
        return warnings

    return create


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def test_source_ranges(create):
    warnings = create(
        ingress(
            "ranges", {"whitelist-source-range": "127.0.0.2, 127.0.1.0/24,::1", "denylist-source-range": "127.0.1.9"}
        ),
        ingress("site"),
        ingress("admin", {"allowlist-source-range": "203.0.113.0/24"}, "site", "/admin"),
    )
    assert not warnings
    for source, wanted in ("127.0.0.1", 403), ("127.0.0.2", 200), ("127.0.1.8", 200), ("127.0.1.9", 403):
        assert status("ranges", source=source, headers={"X-Forwarded-For": "127.0.0.2"}) == wanted
    for path, wanted in ("/", 200), ("/admin", 403), ("//admin/x", 403), ("/x/../%61dmin", 403), ("/admin;x", 404):
        assert status("site", path) == wanted


def test_basic_authentication(create):
    password = "a password of more than 16 bytes: é"
    hashes = {kind: run("openssl", "passwd", f"-{kind}", password).stdout.strip() for kind in ("apr1", "1", "5", "6")}
    hashes["sha"] = "{SHA}" + base64.b64encode(hashlib.sha1(password.encode()).digest()).decode()
    auth = {"auth-type": "basic", "auth-secret": "users", "auth-realm": "Staff"}
    create(
        secret("users", {"auth": "".join(f"{user}:{text}\n" for user, text in hashes.items())}),
        ingress("basic", auth),
        ingress("any", {**auth, "satisfy": "any", "allowlist-source-range": "127.0.0.2"}),
        ingress("all", {**auth, "allowlist-source-range": "127.0.0.2"}),
    )
    wait_equal(lambda: request("basic").headers["WWW-Authenticate"], 'Basic realm="Staff"')
    for user in hashes:
        for text, wanted in (password, 200), ("wrong", 401), (password, 200), ("", 401):
            assert status("basic", headers=basic(user, text)) == wanted
    assert status("basic", headers=basic("nobody", password)) == 401
    good = basic("apr1", password)
    assert "authorization" not in request("basic", headers=good).body["headers"]
    clients = [
        {"source": source, "headers": headers} for source in ("127.0.0.1", "127.0.0.2") for headers in ({}, good)
    ]
    assert [status("any", **client) for client in clients] == [401, 200, 200, 200]
    assert [status("all", **client) for client in clients] == [403, 403, 401, 200]


def test_auth_map_with_concurrent_requests_and_a_changed_password(server, create):
    def log_in(password):
        return status("map", headers=basic("carol", password))

    auth = {"auth-type": "basic", "auth-secret": "default/map", "auth-secret-type": "auth-map"}
    create(secret("map", {"carol": BCRYPT_OF_A}), ingress("map", auth))
    wait_equal(lambda: status("map"), 401)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert list(pool.map(log_in, ["a", "b", "a\0b", "a"] * 4)) == [200, 401, 401, 200] * 4
    server.api.apply(secret("map", {"carol": "{PLAIN}new"}))
    wait_equal(lambda: (log_in("a"), log_in("new")), (401, 200))


def test_external_authentication(create):
    create(
        ingress("forward", {"auth-url": AUTH_URL, "auth-response-headers": "X-User, X-Saw, X-Groups"}),
        ingress("signin", {"auth-url": "http://outside.test:8080/auth", "auth-signin": "https://$host/start"}),
        ingress("down", {"auth-url": "http://echo.default.svc:81/auth"}),
    )
    verdicts = {"200": 200, "202": 200, "401": 401, "403": 403, "302": 500}
    wait_equal(lambda: {code: status("forward", headers={"X-Verdict": code}) for code in verdicts}, verdicts)
    assert request("forward").headers["WWW-Authenticate"] == "Bearer"
    forged = {
        "X-Verdict": "200",
        "X-User": "root",
        "X_User": "root",
        "X-Groups": "admins",
        "X-Original-URL": "/public",
        "Connection": "X-User",
    }
    seen = request("forward", "/a?b", forged, "POST", b"x" * 100_000).body
    assert [seen["headers"].get(name) for name in ("x-user", "x_user", "x-groups")] == ["alice", None, None]
    assert (seen["headers"]["x-saw"], seen["bytes"]) == ("POST http://forward/a?b 0", 100_000)
    wait_equal(lambda: location("signin", "/a?b=c"), (302, "https://signin/start?rd=http%3A%2F%2Fsignin%2Fa%3Fb%3Dc"))
    assert status("down", headers={"X-Verdict": "200"}) == 500


def test_client_certificates(create, root, other_root):
    ca = {"auth-tls-secret": "default/root"}
    create(
        ingress("mtls", {**ca, "auth-tls-pass-certificate-to-upstream": "true"}, tls=True),
        ingress("sibling", None, "mtls", "/sibling"),
        ingress("optional", {**ca, "auth-tls-verify-client": "optional"}, tls=True),
        ingress("open", tls=True),
        ingress("subject", {**ca, "auth-tls-match-cn": "CN=alice"}, tls=True),
        ingress("depth", {**ca, "auth-tls-verify-depth": "0"}, tls=True),
        ingress("cleartext", {**ca, "ssl-redirect": "false"}, tls=True),
        ingress("other", {"auth-tls-secret": "other-root"}, tls=True),
    )
    nobody, alice = tls_context(), Certificate("alice", root).client_context()
    bob = Certificate("bob", Certificate("ca", root, authority=True)).client_context()
    mallory = Certificate("mallory", other_root).client_context()
    wait_equal(lambda: status("other", tls=mallory), 200)
    for host, path, wanted in (
        ("mtls", "/", [400, 200, 200, 400]),
        ("mtls", "/sibling", [400, 200, 200, 400]),
        ("optional", "/", [200, 200, 200, 400]),
        ("subject", "/", [400, 200, 403, 400]),
        ("depth", "/", [400, 200, 400, 400]),
        ("open", "/", [200] * 4),
    ):
        wait_equal(lambda: [status(host, path, tls=client) for client in (nobody, alice, bob, mallory)], wanted)
    for sni in "open", "other":
        assert status("mtls", tls=mallory, sni=sni) == 421
    assert status("cleartext") == 400
    seen = request("mtls", tls=alice).body["headers"]
    wanted = {"verify": "SUCCESS", "subject-dn": "CN=alice", "issuer-dn": "CN=root", "cert": "-----BEGIN%20"}
    assert {name: seen["ssl-client-" + name][:13] for name in wanted} == wanted
    forged = {"ssl-client-verify": "SUCCESS", "ssl-client-subject-dn": "CN=alice"}
    seen = request("optional", headers=forged, tls=nobody).body["headers"]
    assert [seen.get(name) for name in forged] == ["NONE", None]


@pytest.fixture(scope="module")
def redirects(create):
    create(
        ingress("secure", tls=True),
        ingress("solver", None, "secure", "/.well-known/acme-challenge/token", "Exact"),
        ingress("both", {"ssl-redirect": "false"}, tls=True),
        ingress("forced", {"force-ssl-redirect": "true"}),
        ingress("own-class", tls=True, ingress_class="skiff"),
        ingress("root", {"app-root": "/app"}),
        ingress("moved", {"permanent-redirect": "https://new.example$request_uri"}),
        ingress("away", {"temporal-redirect": "https://new.example/"}),
        ingress("www", {"from-to-www-redirect": "true"}, "www.shop"),
    )


@pytest.mark.parametrize(
    "host, path, wanted",
    [
        ("secure", "/a?b", (308, "https://secure/a?b")),
        ("secure", "/.well-known/acme-challenge/token", (200, None)),
        ("both", "/", (200, None)),
        ("forced", "/", (308, "https://forced/")),
        ("own-class", "/", (200, None)),
        ("root", "/", (302, "http://root/app")),
        ("root", "/a", (200, None)),
        ("moved", "/a?b", (301, "https://new.example/a?b")),
        ("away", "/a", (302, "https://new.example/")),
        ("shop", "/a", (308, "http://www.shop/a")),
    ],
)
def test_redirect(redirects, host, path, wanted):
    assert location(host, path) == wanted


@pytest.fixture(scope="module")
def rewrites(create):
    strip = {"rewrite-target": "/$2", "x-forwarded-prefix": "/api", "upstream-vhost": "inner"}
    create(
        ingress("strip", strip, path="/api(/|$)(.*)", path_type=REGEX),
        ingress("groups", {"rewrite-target": "/v1/$2?user=$1"}, path="/u/([^/]+)/?(.*)", path_type=REGEX),
        ingress("jail", {"rewrite-target": "/static/$1"}, path="/s(.*)", path_type=REGEX),
        ingress("same", {"rewrite-target": "/"}),
        ingress("regex", {"use-regex": "true"}, path="/v[0-9]+", path_type=REGEX),
    )


@pytest.mark.parametrize(
    "host, path, wanted",
    [
        ("strip", "/api", "/"),
        ("strip", "/API/a%20b?c", "/a%20b?c"),
        ("strip", "/apix", 404),
        ("strip", "/api/%0d%0a%3f", "/%0D%0A%3F"),
        ("groups", "/u/a&b/c?d", "/v1/c?user=a%26b&d"),
        ("jail", "/s../secret", 400),
        ("same", "/a/b", "/a/b"),
        ("regex", "/V12/a", "/V12/a"),
        ("regex", "/vx", 404),
    ],
)
def test_rewrite(rewrites, host, path, wanted):
    response = request(host, path)
    assert (response.body["target"] or response.status) == wanted


def test_upstream_vhost_and_forwarded_prefix(rewrites):
    seen = request("strip", "/api").body["headers"]
    assert (seen["host"], seen["x-forwarded-prefix"]) == ("inner", "/api")


@pytest.mark.parametrize(
    "limit, size, wanted",
    [("1k", 1024, 200), ("1k", 1025, 413), (None, 2**20, 200), (None, 2**20 + 1, 413), ("0", 2**21, 200)],
)
def test_body_size(create, limit, size, wanted):
    host = f"size-{size}"
    create(ingress(host, limit and {"proxy-body-size": limit}))
    assert status(host, method="POST", body=bytes(size)) == wanted
    assert status(host, method="POST", body=iter([bytes(size - 1), b"x"])) == wanted


def test_rate_is_limited_for_each_source(create):
    create(ingress("rate", {"limit-rpm": "1", "limit-burst-multiplier": "2", "limit-whitelist": "127.0.0.3"}))
    for source, fourth in ("127.0.0.1", 503), ("127.0.0.2", 503), ("127.0.0.3", 200):
        assert [status("rate", source=source) for _ in range(4)] == [200, 200, 200, fourth], source


def test_connection_limit_and_read_timeout(create):
    create(
        ingress("concurrent", {"limit-connections": "1"}),
        ingress("slow", {"proxy-read-timeout": "1", "proxy-connect-timeout": "10"}),
    )
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        held = pool.submit(status, "concurrent", "/hold")
        assert Backend.holding.wait(TIMEOUT)
        assert [status("concurrent"), status("concurrent", source="127.0.0.2")] == [503, 200]
        assert status("slow", "/hold") == 504
        wait_equal(lambda: status("slow", "/stall"), 502)  # 504 if even the backend's header is late
        Backend.release.set()
        assert held.result() == 200
    wait_equal(lambda: status("concurrent"), 200)


def test_cors(create):
    def preflight(origin):
        response = request("cors", method="OPTIONS", headers={"Origin": origin, "Access-Control-Request-Method": "PUT"})
        return response.status, response.headers["Access-Control-Allow-Origin"]

    cors = {"cors-allow-origin": "https://a.example, https://*.b.example", "cors-max-age": "600", "auth-url": AUTH_URL}
    create(ingress("cors", {"enable-cors": "true", **cors}), ingress("public", {"enable-cors": "true"}))
    for origin in "https://a.example", "https://x.b.example":
        assert preflight(origin) == (204, origin)
    for origin in "https://x.y.b.example", "https://a.example.evil":
        assert preflight(origin) == (401, None)
    denial = request("cors", headers={"Origin": "https://a.example"})
    assert (denial.status, denial.headers["Access-Control-Allow-Credentials"]) == (401, "true")
    assert request("public", headers={"Origin": "https://c.example"}).headers["Access-Control-Allow-Origin"] == "*"


def addresses(host, count=3, **headers):
    return {request(host, headers=headers).body["address"] or None for _ in range(count)}


def canary(host, **rules):
    annotations = {"canary": "true", **{"canary-" + name.replace("_", "-"): value for name, value in rules.items()}}
    return ingress("a-canary-of-" + host, annotations, host, backend="next")


def test_cookie_affinity(create):
    create(ingress("sticky", STICKY, backend="pair"), canary("kept", weight="50"), ingress("kept", STICKY))
    wait_equal(lambda: addresses("sticky", 40), {MAIN, SECOND})
    for host in ["sticky", "kept"] * 3:
        first = request(host, headers={"Cookie": "route=stale"})
        cookie, *attributes = first.headers["Set-Cookie"].split("; ")
        assert addresses(host, 10, Cookie="a=b; " + cookie) == {first.body["address"]}
        assert set(attributes) == {"Path=/", "HttpOnly", "Max-Age=60"}


def test_canary_by_weight(create):
    create(canary("half", weight="50"), ingress("half"), canary("orphan", weight="100"))
    assert addresses("half", 40) == {MAIN, CANARY}
    assert status("orphan") == 404


def test_canary_by_header_and_cookie(create):
    create(canary("rules", weight="0", by_header="Beta", by_cookie="beta"), ingress("rules"))
    assert addresses("rules") == addresses("rules", Beta="never", Cookie="beta=always") == {MAIN}
    assert addresses("rules", Beta="always") == addresses("rules", Cookie="beta=always") == {CANARY}
    create(canary("value", by_header="Beta", by_header_pattern="^v[12]$"), ingress("value"))
    assert addresses("value", Beta="v2") == {CANARY}
    assert addresses("value", Beta="v3") == {MAIN}


def test_a_canary_inherits_restrictions(create):
    create(canary("guarded", weight="100"), ingress("guarded", {"allowlist-source-range": "127.0.0.2"}))
    assert status("guarded") == 403
    assert request("guarded", source="127.0.0.2").body["address"] == CANARY


def test_tls_to_backends(create, root, other_root):
    https = {"backend-protocol": "HTTPS"}
    verified = {**https, "proxy-ssl-secret": "default/identity", "proxy-ssl-verify": "on", "proxy-ssl-name": "server"}
    create(
        secret("identity", {"ca.crt": root.pem, **Certificate("alice", root).data}),
        ingress("https", https, backend="tls"),
        ingress("verified", verified, backend="tls"),
        ingress("declared", backend="declared"),
        ingress("wrong-name", {**verified, "proxy-ssl-name": "other"}, backend="tls"),
        ingress("wrong-ca", {**verified, "proxy-ssl-secret": "default/other-root"}, backend="tls"),
        ingress("has-ca", {"auth-tls-secret": "other-root"}, tls=True),
    )
    # Until the proxy has that Secret, wrong-ca fails for another reason.
    client = Certificate("client", other_root).client_context()
    wait_equal(lambda: status("has-ca", tls=client), 200)
    for host, wanted in ("verified", [True, True]), ("https", [True, False]), ("declared", [True, False]):
        wait_equal(lambda: [request(host).body[key] for key in ("tls", "certificate")], wanted)
    assert status("wrong-name") == status("wrong-ca") == 503


def test_external_names(create):
    names = {
        "cycle": "cycle.default.svc",
        "outside": "outside.test",
        "inside": "next.default.svc.cluster.local",
        "self": MAIN,
    }
    for name, target in names.items():
        create(
            external_name(name, target), ingress(name, backend=name, port=80 if name in ("inside", "self") else 8080)
        )
    wait_equal(lambda: request("outside").body["address"], SECOND)
    wait_equal(lambda: request("inside").body["address"], CANARY)
    wait_equal(lambda: status("self"), 508)
    assert status("cycle") == 503


@pytest.mark.parametrize("target", ["localhost", "127.0.0.1", "2130706433", "metadata.test", "mapped.test"])
def test_external_names_and_auth_urls_cannot_name_local_addresses(server, create, target):
    name, known = "to-" + target.replace(".", "-"), len(server.log())
    auth = ingress("auth-" + name, {"auth-url": f"http://{target}:8080/"})
    create(external_name(name, target), ingress(name, backend=name, port=8080), auth)
    wait_for(
        "the log", lambda: any(target in line and "not allowed" in line for line in server.log()[known:].splitlines())
    )
    assert (status(name), status("auth-" + name)) == (503, 500)


def test_invalid_settings_fail_closed(server, create):
    invalid = {
        "allowlist-source-range": "10.0.0.0/33",
        "auth-url": "http://$http_x_server/",
        "limit-rps": "many",
        "proxy-body-size": "1 ton",
        "auth-type": "digest",
        "rewrite-target": "/$cookie_a",
        "proxy-ssl-secret": "kube-system/root",
        "backend-protocol": "FCGI",
    }
    secrets = "missing", "costly"
    warnings = create(
        ingress("mixed"),
        *(ingress(key, {key: value}, "mixed", "/" + key) for key, value in invalid.items()),
        secret("costly", {"auth": "a:" + BCRYPT_OF_A.replace("$04$", "$31$")}),
        *(ingress(name, {"auth-type": "basic", "auth-secret": name}, "mixed", "/" + name) for name in secrets),
        canary("mixed", weight="200"),
    )
    for key in invalid:
        assert status("mixed", "/" + key) == 403
        assert NGINX + key in warnings
    reports = [*invalid, "canary-weight", "Secret missing: not found", "bcrypt cost"]
    wait_for_warning_events(server.api, "TrafficRefused", reports)
    for name in secrets:
        assert status("mixed", "/" + name, basic("a", "a")) == 503
    assert request("mixed").body["address"] == MAIN
    create(secret("missing", {"auth": "a:" + BCRYPT_OF_A}))
    wait_equal(lambda: status("mixed", "/missing", basic("a", "a")), 200)


def test_nodes_read_only_referenced_secrets(server, create):
    node = server.api.impersonating("system:node:n", "system:nodes")

    def allowed(name, namespace="default"):
        spec = {"resourceAttributes": {"verb": "get", "resource": "secrets", "name": name, "namespace": namespace}}
        return node.expect(201, "POST", server.api.path("selfsubjectaccessreview"), {"spec": spec})["status"]["allowed"]

    create(
        ingress("foreign", {"auth-type": "basic", "auth-secret": "foreign"}, ingress_class="other"),
        ingress("reads-across", {"proxy-ssl-secret": "kube-system/root"}),
        ingress("reads-a", {"auth-type": "basic", "auth-secret": "a"}),
        ingress("reads-b", {"auth-tls-secret": "default/b"}, tls=True),
        ingress("reads-c", {"backend-protocol": "HTTPS", "proxy-ssl-secret": "default/c"}),
    )
    wait_for("access", lambda: all(map(allowed, "abc")))
    assert not allowed("foreign") and not allowed("unused") and not allowed("root", "kube-system")
