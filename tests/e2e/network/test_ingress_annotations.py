"""The ingress-nginx annotations, TLS to backends and ExternalName backends, from the object to the backend."""
import base64
import concurrent.futures
import json
import ssl
import subprocess
import sys

from harness import Cluster, Failure, check, enter_namespace, fetch_kubectl, run_steps, wait_for
from ingress_fixtures import NGINX, Backend, client_context, ingress, issue, request, resource, secret, serve, service

MAIN, SECOND, CANARY, METADATA = "192.0.2.10", "192.0.2.11", "192.0.2.12", "169.254.169.254"
AUTH_URL = "http://echo.default.svc.cluster.local/auth"
REGEX = "ImplementationSpecific"
BCRYPT_OF_A = "$2y$04$abcdefghijklmnopqrstuuMFdJu9yVgmagVAIC24fOZkaFqd3s9JC"
cluster = None


def expect(what, probe, wanted):
    """Waits for the result, because objects reach the proxy asynchronously."""
    last = []
    try:
        wait_for(what, lambda: last.append(probe()) or last[-1] == wanted)
    except Failure:
        raise Failure(f"{what}: got {last[-1]!r}, wanted {wanted!r}") from None


def expect_now(what, actual, wanted):
    assert actual == wanted, f"{what}: got {actual!r}, wanted {wanted!r}"


def create(*items):
    """Returns the warnings, once the proxy has the Ingresses among `items`."""
    marker = f"marker{len(items)}-{items[-1]['metadata']['name']}"
    warnings = cluster.kubectl("create", "-f", "-", stdin="".join(map(json.dumps, [*items, ingress(marker)]))).stderr
    wait_for("the last Ingress", lambda: request(marker).status == 200)
    return warnings


def status(*args, **options):
    return request(*args, **options).status


def location(*args, **options):
    response = request(*args, **options)
    return response.status, response.headers["Location"]


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def pem(name):
    return (cluster.data / name).read_text()


def start():
    for address in MAIN, SECOND, CANARY, METADATA:
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    # `ip netns exec` gives the test a mount namespace of its own.
    (cluster.data / "hosts").write_text(
        f"127.0.0.1 localhost\n{SECOND} outside.test\n{METADATA} metadata.test\n::ffff:127.0.0.1 mapped.test\n"
    )
    subprocess.run(["mount", "--bind", cluster.data / "hosts", "/etc/hosts"], check=True)
    for name, issuer, authority in (
        ("root", None, True),
        ("other-root", None, True),
        ("ca", "root", True),
        ("server", "root", False),
        ("alice", "root", False),
        ("bob", "ca", False),
        ("mallory", "other-root", False),
    ):
        issue(cluster.data, name, issuer, authority)
    for address in MAIN, SECOND, CANARY, METADATA, "127.0.0.1":
        serve(address, 8080)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cluster.data / "server.crt", cluster.data / "server.key")
    context.load_verify_locations(cluster.data / "root.crt")
    context.verify_mode = ssl.CERT_OPTIONAL
    serve(MAIN, 8443, context)
    cluster.start()
    create(
        *service("echo", [MAIN], 8080),
        *service("pair", [MAIN, SECOND], 8080),
        *service("next", [CANARY], 8080),
        *service("tls", [MAIN], 8443),
        *service("declared", [MAIN], 8443, appProtocol="https"),
        secret("server", {"tls.crt": pem("server.crt"), "tls.key": pem("server.key")}),
        secret("root", {"ca.crt": pem("root.crt")}),
        secret("other-root", {"ca.crt": pem("other-root.crt")}),
    )


def source_ranges():
    warnings = create(
        ingress(
            "ranges", {"whitelist-source-range": "127.0.0.2, 127.0.1.0/24,::1", "denylist-source-range": "127.0.1.9"}
        ),
        ingress("site"),
        ingress("admin", {"allowlist-source-range": "203.0.113.0/24"}, "site", "/admin"),
    )
    expect_now("warnings", warnings, "")
    for source, wanted in ("127.0.0.1", 403), ("127.0.0.2", 200), ("127.0.1.8", 200), ("127.0.1.9", 403):
        expect_now(f"from {source}", status("ranges", source=source, headers={"X-Forwarded-For": "127.0.0.2"}), wanted)
    for path, wanted in ("/", 200), ("/admin", 403), ("//admin/x", 403), ("/x/../%61dmin", 403), ("/admin;x", 404):
        expect_now(f"restricted path {path}", status("site", path), wanted)


def basic_authentication():
    password = "a password of more than 16 bytes: é"
    hashes = {
        kind: subprocess.check_output(["openssl", "passwd", f"-{kind}", password], text=True).strip()
        for kind in ("apr1", "1", "5", "6")
    }
    digest = subprocess.check_output(["openssl", "sha1", "-binary"], input=password.encode())
    hashes["sha"] = "{SHA}" + base64.b64encode(digest).decode()
    auth = {"auth-type": "basic", "auth-secret": "users", "auth-realm": "Staff"}
    create(
        secret("users", {"auth": "".join(f"{user}:{text}\n" for user, text in hashes.items())}),
        secret("map", {"carol": BCRYPT_OF_A}),
        ingress("basic", auth),
        ingress("map", {**auth, "auth-secret": "default/map", "auth-secret-type": "auth-map"}),
        ingress("any", {**auth, "satisfy": "any", "allowlist-source-range": "127.0.0.2"}),
        ingress("all", {**auth, "allowlist-source-range": "127.0.0.2"}),
    )
    expect("the challenge", lambda: request("basic").headers["WWW-Authenticate"], 'Basic realm="Staff"')
    for user in hashes:
        expect_now(
            f"hash {user}",
            [status("basic", headers=basic(user, text)) for text in (password, "wrong", password, "")],
            [200, 401, 200, 401],
        )
    expect_now("an unknown user", status("basic", headers=basic("nobody", password)), 401)
    good = basic("apr1", password)
    expect_now(
        "the password is not forwarded", "authorization" in request("basic", headers=good).body["headers"], False
    )
    expect("auth-map", lambda: status("map"), 401)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda text: status("map", headers=basic("carol", text)), ["a", "b", "a\0b", "a"] * 4))
    expect_now("concurrent bcrypt", results, [200, 401, 401, 200] * 4)
    for host, wanted in ("any", [401, 200, 200, 200]), ("all", [403, 403, 401, 200]):
        expect_now(
            f"satisfy {host}",
            [
                status(host, source=source, headers=headers)
                for source in ("127.0.0.1", "127.0.0.2")
                for headers in ({}, good)
            ],
            wanted,
        )
    cluster.apply(secret("map", {"carol": "{PLAIN}new"}))
    expect(
        "a changed password", lambda: [status("map", headers=basic("carol", text)) for text in ("a", "new")], [401, 200]
    )


def external_authentication():
    create(
        ingress("forward", {"auth-url": AUTH_URL, "auth-response-headers": "X-User, X-Saw, X-Groups"}),
        ingress("signin", {"auth-url": "http://outside.test:8080/auth", "auth-signin": "https://$host/start"}),
        ingress("down", {"auth-url": "http://echo.default.svc:81/auth"}),
    )
    expect(
        "verdicts",
        lambda: [status("forward", headers={"X-Verdict": code}) for code in ("200", "202", "401", "403", "302")],
        [200, 200, 401, 403, 500],
    )
    expect_now("the service's challenge", request("forward").headers["WWW-Authenticate"], "Bearer")
    forged = {
        "X-Verdict": "200",
        "X-User": "root",
        "X_User": "root",
        "X-Groups": "admins",
        "X-Original-URL": "/public",
        "Connection": "X-User",
    }
    seen = request("forward", "/a?b", forged, "POST", b"x" * 100_000).body
    expect_now(
        "response headers",
        [seen["headers"].get(name) for name in ("x-user", "x_user", "x-groups")],
        ["alice", None, None],
    )
    expect_now("the subrequest", (seen["headers"].get("x-saw"), seen["bytes"]), ("POST http://forward/a?b 0", 100_000))
    expect(
        "auth-signin",
        lambda: location("signin", "/a?b=c"),
        (302, "https://signin/start?rd=http%3A%2F%2Fsignin%2Fa%3Fb%3Dc"),
    )
    expect_now("an unavailable service", status("down", headers={"X-Verdict": "200"}), 500)


def client_certificates():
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
    nobody, alice, bob, mallory = (client_context(cluster.data, name) for name in (None, "alice", "bob", "mallory"))
    expect("another CA", lambda: status("other", tls=mallory), 200)
    for host, path, wanted in (
        ("mtls", "/", [400, 200, 200, 400]),
        ("mtls", "/sibling", [400, 200, 200, 400]),
        ("optional", "/", [200, 200, 200, 400]),
        ("subject", "/", [400, 200, 403, 400]),
        ("depth", "/", [400, 200, 400, 400]),
        ("open", "/", [200] * 4),
    ):
        expect(
            f"certificates at {host}{path}",
            lambda: [status(host, path, tls=client) for client in (nobody, alice, bob, mallory)],
            wanted,
        )
    for sni in "open", "other":
        expect_now(f"the SNI name {sni}", status("mtls", tls=mallory, sni=sni), 421)
    expect_now("without TLS", status("cleartext"), 400)
    seen = request("mtls", tls=alice).body["headers"]
    expect_now(
        "ssl-client headers",
        [seen.get("ssl-client-" + name, "")[:13] for name in ("verify", "subject-dn", "issuer-dn", "cert")],
        ["SUCCESS", "CN=alice", "CN=root", "-----BEGIN%20"],
    )
    seen = request(
        "optional", headers={"ssl-client-verify": "SUCCESS", "ssl-client-subject-dn": "CN=alice"}, tls=nobody
    ).body["headers"]
    expect_now(
        "forged ssl-client headers", (seen.get("ssl-client-verify"), seen.get("ssl-client-subject-dn")), ("NONE", None)
    )


def redirects():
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
    for host, path, wanted in (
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
    ):
        expect_now(f"redirect of {host}{path}", location(host, path), wanted)


def rewrites():
    create(
        ingress(
            "strip",
            {"rewrite-target": "/$2", "x-forwarded-prefix": "/api", "upstream-vhost": "inner"},
            path="/api(/|$)(.*)",
            path_type=REGEX,
        ),
        ingress("groups", {"rewrite-target": "/v1/$2?user=$1"}, path="/u/([^/]+)/?(.*)", path_type=REGEX),
        ingress("jail", {"rewrite-target": "/static/$1"}, path="/s(.*)", path_type=REGEX),
        ingress("same", {"rewrite-target": "/"}),
        ingress("regex", {"use-regex": "true"}, path="/v[0-9]+", path_type=REGEX),
    )
    for host, path, wanted in (
        ("strip", "/api", "/"),
        ("strip", "/API/a%20b?c", "/a%20b?c"),
        ("strip", "/apix", 404),
        ("strip", "/api/%0d%0a%3f", "/%0D%0A%3F"),
        ("groups", "/u/a&b/c?d", "/v1/c?user=a%26b&d"),
        ("jail", "/s../secret", 400),
        ("same", "/a/b", "/a/b"),
        ("regex", "/V12/a", "/V12/a"),
        ("regex", "/vx", 404),
    ):
        response = request(host, path)
        expect_now(f"rewrite of {host}{path}", response.body["target"] or response.status, wanted)
    seen = request("strip", "/api").body["headers"]
    expect_now(
        "upstream-vhost and x-forwarded-prefix", (seen.get("host"), seen.get("x-forwarded-prefix")), ("inner", "/api")
    )


def body_size():
    create(
        ingress("small", {"proxy-body-size": "1k"}),
        ingress("default-size"),
        ingress("unlimited", {"proxy-body-size": "0"}),
    )
    for host, size, wanted in (
        ("small", 1024, 200),
        ("small", 1025, 413),
        ("default-size", 2**20, 200),
        ("default-size", 2**20 + 1, 413),
        ("unlimited", 2**21, 200),
    ):
        expect_now(f"{size} bytes to {host}", status(host, method="POST", body=bytes(size)), wanted)
        expect_now(
            f"{size} chunked bytes to {host}", status(host, method="POST", body=iter([bytes(size - 1), b"x"])), wanted
        )


def limits_and_timeouts():
    create(
        ingress("rate", {"limit-rpm": "1", "limit-burst-multiplier": "2", "limit-whitelist": "127.0.0.3"}),
        ingress("concurrent", {"limit-connections": "1"}),
        ingress("slow", {"proxy-read-timeout": "1", "proxy-connect-timeout": "10"}),
    )
    for source, wanted in (
        ("127.0.0.1", [200, 200, 200, 503]),
        ("127.0.0.2", [200, 200, 200, 503]),
        ("127.0.0.3", [200] * 4),
    ):
        expect_now(f"rate of {source}", [status("rate", source=source) for _ in wanted], wanted)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        held = pool.submit(status, "concurrent", "/hold")
        assert Backend.holding.wait(30), "the request does not arrive"
        expect_now("limit-connections", [status("concurrent"), status("concurrent", source="127.0.0.2")], [503, 200])
        expect_now("proxy-read-timeout", [status("slow", "/hold"), status("slow", "/stall")], [504, 502])
        Backend.release.set()
        expect_now("the held request", held.result(), 200)
    expect("after the held request", lambda: status("concurrent"), 200)


def cors():
    create(
        ingress(
            "cors",
            {
                "enable-cors": "true",
                "cors-allow-origin": "https://a.example, https://*.b.example",
                "cors-max-age": "600",
                "auth-url": AUTH_URL,
            },
        ),
        ingress("public", {"enable-cors": "true"}),
    )
    for origin, allowed in (
        ("https://a.example", True),
        ("https://x.b.example", True),
        ("https://x.y.b.example", False),
        ("https://a.example.evil", False),
    ):
        response = request("cors", method="OPTIONS", headers={"Origin": origin, "Access-Control-Request-Method": "PUT"})
        expect_now(
            f"preflight from {origin}",
            (response.status, response.headers["Access-Control-Allow-Origin"]),
            (204, origin) if allowed else (401, None),
        )
    response = request("cors", headers={"Origin": "https://a.example"})
    expect_now(
        "CORS on a denial", (response.status, response.headers["Access-Control-Allow-Credentials"]), (401, "true")
    )
    expect_now(
        "any origin",
        request("public", headers={"Origin": "https://c.example"}).headers["Access-Control-Allow-Origin"],
        "*",
    )


def affinity_and_canary():
    def addresses(host, count=40, **headers):
        return {request(host, headers=headers).body["address"] or None for _ in range(count)}

    def canary(host, **rules):
        annotations = {"canary": "true", **{"canary-" + name.replace("_", "-"): value for name, value in rules.items()}}
        return ingress("a-canary-of-" + host, annotations, host, backend="next")

    sticky = {"affinity": "cookie", "session-cookie-name": "route", "session-cookie-max-age": "60"}
    create(
        ingress("sticky", sticky, backend="pair"),
        canary("half", weight="50"),
        ingress("half"),
        canary("orphan", weight="100"),
        canary("rules", weight="0", by_header="Beta", by_cookie="beta"),
        ingress("rules"),
        canary("kept", weight="50"),
        ingress("kept", sticky),
        canary("value", by_header="Beta", by_header_pattern="^v[12]$"),
        ingress("value"),
        canary("guarded", weight="100"),
        ingress("guarded", {"allowlist-source-range": "127.0.0.2"}),
    )
    expect("without a cookie", lambda: addresses("sticky"), {MAIN, SECOND})
    for host in ["sticky", "kept"] * 3:
        first = request(host, headers={"Cookie": "route=stale"})
        cookie, *attributes = (first.headers["Set-Cookie"] or "").split("; ")
        expect_now(f"affinity of {host}", addresses(host, 10, Cookie="a=b; " + cookie), {first.body["address"]})
    expect_now("cookie attributes", set(attributes), {"Path=/", "HttpOnly", "Max-Age=60"})
    expect_now("canary-weight", addresses("half"), {MAIN, CANARY})
    for host, headers, wanted in (
        ("rules", {}, MAIN),
        ("rules", {"Beta": "always"}, CANARY),
        ("rules", {"Cookie": "beta=always"}, CANARY),
        ("rules", {"Beta": "never", "Cookie": "beta=always"}, MAIN),
        ("value", {"Beta": "v2"}, CANARY),
        ("value", {"Beta": "v3"}, MAIN),
    ):
        expect_now(f"canary of {host} with {headers}", addresses(host, 3, **headers), {wanted})
    expect_now(
        "a canary inherits restrictions",
        (status("guarded"), request("guarded", source="127.0.0.2").body["address"]),
        (403, CANARY),
    )
    expect_now("a canary alone", status("orphan"), 404)


def backend_tls():
    https = {"backend-protocol": "HTTPS"}
    verified = {**https, "proxy-ssl-secret": "default/identity", "proxy-ssl-verify": "on", "proxy-ssl-name": "server"}
    create(
        secret("identity", {"ca.crt": pem("root.crt"), "tls.crt": pem("alice.crt"), "tls.key": pem("alice.key")}),
        ingress("https", https, backend="tls"),
        ingress("verified", verified, backend="tls"),
        ingress("declared", backend="declared"),
        ingress("wrong-name", {**verified, "proxy-ssl-name": "other"}, backend="tls"),
        ingress("wrong-ca", {**verified, "proxy-ssl-secret": "default/other-root"}, backend="tls"),
    )
    for host, wanted in ("verified", [True, True]), ("https", [True, False]), ("declared", [True, False]):
        expect(
            f"TLS to the backend of {host}", lambda: [request(host).body[key] for key in ("tls", "certificate")], wanted
        )
    for host in "wrong-name", "wrong-ca":
        expect_now(host, status(host), 503)


def external_names():
    forbidden = {
        "loopback": "localhost",
        "literal": "127.0.0.1",
        "decimal": "2130706433",
        "metadata": "metadata.test",
        "mapped": "mapped.test",
    }
    names = {
        **forbidden,
        "outside": "outside.test",
        "inside": "next.default.svc.cluster.local",
        "cycle": "cycle.default.svc",
        "self": MAIN,
    }
    create(
        *(
            resource("v1", "Service", name, spec={"type": "ExternalName", "externalName": target})
            for name, target in names.items()
        ),
        *(ingress(name, backend=name, port=80 if name in ("inside", "self") else 8080) for name in names),
        *(ingress("auth-" + name, {"auth-url": f"http://{target}:8080/"}) for name, target in forbidden.items()),
    )
    expect("an external name", lambda: request("outside").body["address"], SECOND)
    expect("a Service's name", lambda: request("inside").body["address"], CANARY)
    expect("a route back to the proxy", lambda: status("self"), 508)
    for target in forbidden.values():
        expect(
            f"the log names {target}",
            lambda: any(target in line and "not allowed" in line for line in cluster.tail(500).splitlines()),
            True,
        )
    for name in forbidden:
        expect_now(f"ExternalName and auth-url to {name}", (status(name), status("auth-" + name)), (503, 500))
    expect_now("a cycle of names", status("cycle"), 503)


def invalid_settings_fail_closed():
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
    warnings = create(
        *(ingress(key, {key: value}, "site", "/" + key) for key, value in invalid.items()),
        secret("costly", {"auth": "a:" + BCRYPT_OF_A.replace("$04$", "$31$")}),
        *(
            ingress(name, {"auth-type": "basic", "auth-secret": name}, "site", "/" + name)
            for name in ("missing", "costly")
        ),
        ingress("bad-canary", {"canary": "true", "canary-weight": "200"}, "site", backend="next"),
    )
    for key in invalid:
        expect_now(f"an invalid {key}", (status("site", "/" + key), NGINX + key in warnings), (403, True))
    for name in "missing", "costly":
        expect_now(f"the {name} Secret", status("site", "/" + name, basic("a", "a")), 503)
    expect_now("the host's other Ingress", request("site").body["address"], MAIN)
    reports = [*invalid, "canary-weight", "Secret missing: not found", "bcrypt cost"]
    expect(
        "Events",
        lambda: [
            text
            for events in [cluster.kubectl("get", "events", "--field-selector=reason=TrafficRefused").stdout]
            for text in reports
            if text not in events
        ],
        [],
    )
    create(secret("missing", {"auth": "a:" + BCRYPT_OF_A}))
    expect("once the Secret exists", lambda: status("site", "/missing", basic("a", "a")), 200)


def nodes_read_only_referenced_secrets():
    def allowed(namespace, name):
        return (
            cluster.kubectl(
                "auth",
                "can-i",
                "get",
                f"secret/{name}",
                "-n",
                namespace,
                "--as=system:node:n",
                "--as-group=system:nodes",
                ok=False,
            ).returncode
            == 0
        )

    create(ingress("foreign", {"auth-type": "basic", "auth-secret": "foreign"}, ingress_class="other"))
    expect_now(
        "access to Secrets",
        [allowed("default", name) for name in ("users", "root", "identity", "foreign", "unused")]
        + [allowed("kube-system", "root")],
        [True, True, True, False, False, False],
    )


STEPS = [
    start,
    source_ranges,
    basic_authentication,
    external_authentication,
    client_certificates,
    redirects,
    rewrites,
    body_size,
    limits_and_timeouts,
    cors,
    affinity_and_canary,
    backend_tls,
    external_names,
    invalid_settings_fail_closed,
    nodes_read_only_referenced_secrets,
]

if __name__ == "__main__":
    fetch_kubectl()
    enter_namespace()
    cluster = Cluster()
    sys.exit(run_steps("ingress_annotations", STEPS, cluster))
