"""Gateways keep their traffic apart, relay TLS, verify clients and backends, and their CRDs refuse invalid objects."""
import contextlib
import http.client
import json
import socket
import ssl
import subprocess
import sys
import time

from harness import Cluster, busybox_pod, check, enter_namespace, fetch_kubectl, run_steps, wait_for
from ingress_fixtures import Backend, client_context, ingress, issue, request, resource, secret, serve, service

NODE, FIRST, SECOND = "192.0.2.2", "192.0.2.10", "192.0.2.11"
CA = [{"group": "", "kind": "ConfigMap", "name": "ca"}]
TERMINATE = {"certificateRefs": [{"name": "server"}]}

fetch_kubectl()
enter_namespace()
cluster = Cluster()


def api(kind, name, namespace="default", **spec):
    return resource("gateway.networking.k8s.io/v1", kind, name, {"namespace": namespace}, spec=spec)


def gateway(name, *listeners, namespace="default", **spec):
    named = [{"name": f"l{i}", **listener} for i, listener in enumerate(listeners)]
    return api("Gateway", name, namespace, gatewayClassName="skiff", listeners=named, **spec)


def route(name, parent, backend, kind="HTTPRoute", namespace="default", **spec):
    rules = [{"backendRefs": [{"name": backend, "port": 80}]}]
    return api(kind, name, namespace, parentRefs=[{"name": parent}], rules=rules, **spec)


def set_ca(name):
    cluster.apply(resource("v1", "ConfigMap", "ca", data={"ca.crt": (cluster.data / f"{name}.crt").read_text()}))


def get(address, port, host, tls=None):
    """The backend's description of the request, or else the status, which is 0 if the connection fails."""
    with contextlib.closing(http.client.HTTPConnection(host, timeout=10)) as connection:
        try:
            connection.sock = socket.create_connection((address, port), 3)
            connection.sock.settimeout(10)
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
            connection.request("GET", "/")
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else {"status": response.status}
        except (OSError, http.client.HTTPException):
            return {"status": 0}


def start():
    for command in (
        "link add eth0 type veth peer name eth1",
        "link set eth0 up",
        "link set eth1 up",
        f"address add {NODE}/24 dev eth0",
        "route add default via 192.0.2.1",
        f"address add {FIRST} dev lo",
        f"address add {SECOND} dev lo",
    ):
        subprocess.run(["ip", *command.split()], check=True)
    cluster.start()
    for name in "root", "other-root":
        issue(cluster.data, name, authority=True)
    for name, issuer in ("server", "root"), ("backend", "root"), ("client", "root"), ("stranger", "other-root"):
        issue(cluster.data, name, issuer)
    backend = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    backend.load_cert_chain(cluster.data / "backend.crt", cluster.data / "backend.key")
    backend.load_verify_locations(cluster.data / "root.crt")
    backend.verify_mode = ssl.CERT_OPTIONAL
    serve(FIRST, 8080)
    serve(SECOND, 8080)
    serve(FIRST, 9443, backend)
    wait_for("the GatewayClass", lambda: "TLSRoute" in cluster.kubectl("get", "gc", "-oyaml", ok=False).stdout)
    for name in "server", "client":
        cluster.apply(secret(name, {f"tls.{e}": (cluster.data / f"{name}.{e}").read_text() for e in ("crt", "key")}))
    cluster.apply(*service("echo", [FIRST], 8080), *service("secure", [FIRST], 9443))
    set_ca("root")


def a_second_gateway_gets_its_own_address():
    http_listener = {"port": 80, "protocol": "HTTP"}
    cluster.apply(gateway("shop", http_listener), route("shop", "shop", "echo"))
    cluster.kubectl("wait", "gateway/shop", "--for=condition=Programmed", "--timeout=60s")
    cluster.kubectl("create", "namespace", "a")
    cluster.kubectl("-n", "a", "create", "-f", "-", stdin="".join(map(json.dumps, service("echo", [SECOND], 8080))))
    cluster.apply(
        gateway("late", {**http_listener, "hostname": "shop"}, namespace="a"),
        route("late", "late", "echo", namespace="a"),
    )
    cluster.kubectl("-n", "a", "wait", "gateway/late", "--for=condition=Programmed", "--timeout=60s")
    (address,) = [a["value"] for a in cluster.json("-n", "a", "get", "gateway/late")["status"]["addresses"]]
    wait_for("the second Gateway", lambda: get(address, 80, "shop").get("address") == SECOND)
    assert get(address, 80, "shop")["headers"]["x-forwarded-port"] == "80", "the listener's port"
    assert get(NODE, 80, "shop").get("address") == FIRST, "the second Gateway has taken the first one's traffic"
    cluster.import_busybox()
    cluster.apply(busybox_pod("client"))
    cluster.kubectl("wait", "pod/client", "--for=condition=Ready", "--timeout=60s")
    wget = ["wget", "-qO-", "--header=Host: shop", "http://skiff-gateway-late.a.svc.cluster.local"]
    wait_for("a pod's request", lambda: SECOND in cluster.kubectl("exec", "client", "--", *wget, ok=False).stdout)
    cluster.kubectl("-n", "a", "patch", "gateway/late", "--type=merge", "-p", '{"spec": {"gatewayClassName": "x"}}')
    wait_for("no Service", lambda: "skiff-gateway" not in cluster.kubectl("-n", "a", "get", "services").stdout)


def paths_keep_their_escapes():
    def rule(path, kind="PathPrefix", **fields):
        return {"matches": [{"path": {"type": kind, "value": path}}], **fields}

    def rewrite(to):
        change = {"path": {"type": "ReplaceFullPath", "replaceFullPath": to}}
        return {"filters": [{"type": "URLRewrite", "urlRewrite": change}], "backendRefs": echo}

    echo = [{"name": "echo", "port": 80}]
    prefix = {"path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/new%20name"}}
    rules = [
        rule("/", backendRefs=echo),
        rule("/caf%C3%A9", filters=[{"type": "URLRewrite", "urlRewrite": prefix}], backendRefs=echo),
        rule("/moved", filters=[{"type": "RequestRedirect", "requestRedirect": prefix}]),
        rule("/secure", filters=[{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]),
        rule("/user/[0-9]+", "RegularExpression", **rewrite("/pattern")),
        rule("/user/1", "Exact", **rewrite("/exact")),
    ]
    cluster.apply(api("HTTPRoute", "paths", parentRefs=[{"name": "shop"}], hostnames=["paths"], rules=rules))
    wait_for("the route", lambda: request("paths", "/moved").status == 302)
    for path, expected in {
        "/caf%c3%a9/a%2Fb?c=%20": "/new%20name/a%2Fb?c=%20",
        "/moved/a%2Fb?c": "http://paths/new%20name/a%2Fb?c",
        "/secure/a%2Fb": "https://paths/secure/a%2Fb",
        "/user/12": "/pattern",
        "/user/1": "/exact",
        "/user/12/a": "/user/12/a",
    }.items():
        response = request("paths", path)
        seen = response.headers["Location"] or response.body["target"]
        assert seen == expected, f"{path} became {seen}"


def tls_routes_share_a_port_with_https():
    tls = {"port": 8443, "protocol": "TLS"}
    cluster.apply(
        gateway(
            "tls",
            {**tls, "hostname": "backend", "tls": {"mode": "Passthrough"}},
            {**tls, "hostname": "*.raw", "tls": TERMINATE},
            {**tls, "hostname": "web", "protocol": "HTTPS", "tls": TERMINATE},
        ),
        route("through", "tls", "secure", "TLSRoute", hostnames=["backend"]),
        route("raw", "tls", "echo", "TLSRoute", hostnames=["a.raw"]),
        route("web", "tls", "echo"),
    )
    verifying, any_server = ssl.create_default_context(cafile=cluster.data / "root.crt"), client_context()
    verifying.verify_flags &= ~ssl.VERIFY_X509_STRICT
    wait_for("passthrough", lambda: get(NODE, 8443, "backend", verifying).get("tls"))
    wait_for("HTTPS", lambda: "x-real-ip" in get(NODE, 8443, "web", any_server).get("headers", {}))
    any_server.set_alpn_protocols(["mqtt"])
    seen = get(NODE, 8443, "a.raw", any_server)
    assert seen.get("tls") is False and "x-real-ip" not in seen["headers"], f"termination: {seen}"
    assert get(NODE, 8443, "b.raw", any_server) == {"status": 0}, "a name without a route"

    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        verifying.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="backend").do_handshake()
    with socket.create_connection((NODE, 8443), 10) as connection:
        for size in 3, 40, -1:
            connection.sendall(hello.read(size))
            time.sleep(0.05)
        assert connection.recv(1) == b"\x16", "a ClientHello in several segments"


def client_certificates_are_verified():
    validation = {"frontend": {"default": {"validation": {"caCertificateRefs": CA}}}}
    listener = {"port": 443, "protocol": "HTTPS", "hostname": "private", "tls": TERMINATE}
    cluster.apply(gateway("private", listener, tls=validation), route("private", "private", "echo"))

    def status(name, **more):
        return request("private", tls=client_context(cluster.data, name), **more).status

    wait_for("a valid certificate", lambda: status("client") == 200)
    assert status(None) == status("stranger") == 0, "a client without a valid certificate was served"
    cluster.apply(ingress("public", ingress_class="skiff"))
    wait_for("an Ingress on the same port", lambda: request("public", tls=client_context()).status == 200)
    assert status(None) == status("stranger") == status(None, sni="192.0.2.2") == 403, "beside an Ingress"
    assert status(None, sni="public") == 421, "a connection that was made for another host"


def wait_for_event(namespace, name, reason):
    selector = f"--field-selector=reason={reason},involvedObject.name={name}"
    wait_for(f"{reason} for {name}", lambda: cluster.json("-n", namespace, "get", "events", selector)["items"])


def another_namespace_gets_no_host():
    def intruder(name, host, annotations=None):
        out = ingress(name, {"ssl-redirect": "false", **(annotations or {})}, host, "/login", tls=True)
        out["spec"]["rules"].append({**out["spec"]["rules"][0], "host": f"{name}-{host}"})
        out["metadata"]["namespace"] = "a"
        out["metadata"]["annotations"]["skiff.io/hosts-added"] = f"{host}=2000-01-01T00:00:00Z"
        cluster.apply(out)
        wait_for(name, lambda: request(f"{name}-{host}", "/login").body["address"] != FIRST)

    def certificate(host):
        with client_context().wrap_socket(socket.create_connection((NODE, 443), 10), server_hostname=host) as tls:
            return tls.getpeercert(True)

    original, default = certificate("private"), certificate("unused")
    cluster.apply(
        secret("server", {f"tls.{e}": (cluster.data / f"stranger.{e}").read_text() for e in ("crt", "key")}, "a")
    )
    intruder("old", "unused")
    wait_for("its certificate", lambda: certificate("unused") != default)
    intruder("new", "private")
    assert request("private", "/login", tls=client_context()).status == 403, "no client certificate is needed"
    assert request("private", "/login").body["address"] != SECOND, "over HTTP"
    assert certificate("private") == original, "the Gateway's certificate was replaced"
    cluster.kubectl("-n", "a", "create", "ingress", "dormant", "--class=other", "--rule=later/login=echo:80")
    cluster.apply(ingress("later", path="/login"), ingress("shared"))
    intruder("guest", "shared")
    assert request("shared", "/login").body["address"] == SECOND, "a path is added to the host of an Ingress"
    intruder("dormant", "later")
    intruder("old", "later")
    assert request("later", "/login").body["address"] == FIRST, "an older Ingress has taken a path"
    intruder("snippet", "later", {"server-snippet": "deny all;"})
    intruder("routed", "paths")
    for host in "later", "paths":
        assert request(host, "/login").body["address"] == FIRST, f"{host} is taken or refused"
    for name in "new", "routed":
        wait_for_event("a", name, "HostConflict")


def upgrades_carry_no_unchecked_requests():
    def upgrade(protocol, path="/"):
        return request("public", path, {"Connection": "Upgrade", "Upgrade": protocol})

    for protocol in "h2c", "websocket, H2C", "HTTP/2.0", "TLS/1.2", "websocket":
        assert ("upgrade" in upgrade(protocol).body["headers"]) == (protocol == "websocket"), protocol
        assert upgrade(protocol, "/switch").status == 502, f"the backend has switched from {protocol} to h2c"


def an_ingress_that_does_not_fit_is_refused():
    large = ingress("large", {"allowlist-source-range": "203.0.113.0/24"}, "public", "/admin")
    large["spec"]["rules"] += ingress("large", path="/" + "a" * 1_100_000)["spec"]["rules"]
    cluster.kubectl("create", "-f", "-", stdin=json.dumps(large))
    wait_for("the refusal", lambda: request("public", "/admin").status == 403)
    wait_for_event("default", "large", "TrafficRefused")
    cluster.kubectl("delete", "ingress", "large")
    wait_for("the other Ingress", lambda: request("public").status == 200)


def backends_are_verified():
    def policy(hostname):
        target = {"group": "", "kind": "Service", "name": "secure"}
        validation = {"hostname": hostname, "caCertificateRefs": CA}
        cluster.apply(api("BackendTLSPolicy", "secure", targetRefs=[target], validation=validation))

    policy("backend")
    identity = {"backend": {"clientCertificateRef": {"name": "client"}}}
    cluster.apply(gateway("b", {"port": 81, "protocol": "HTTP"}, tls=identity), route("b", "b", "secure"))
    wait_for("mutual TLS", lambda: get(NODE, 81, "b").get("certificate"))
    set_ca("other-root")
    wait_for("an untrusted backend", lambda: get(NODE, 81, "b") == {"status": 503})
    cluster.kubectl("delete", "configmap/ca")
    wait_for("no CA", lambda: get(NODE, 81, "b") == {"status": 500})
    wait_for("the status", lambda: "NoValidCACertificate" in str(cluster.json("get", "btlspolicy/secure")))
    policy("another")
    set_ca("root")
    wait_for("a backend with another name", lambda: get(NODE, 81, "b") == {"status": 503})


def a_closing_port_does_not_delay_configuration():
    cluster.apply(gateway("moving", {"port": 8301, "protocol": "HTTP"}), route("moving", "moving", "echo"))
    wait_for("the first port", lambda: get(NODE, 8301, "moving").get("address"))
    with contextlib.closing(http.client.HTTPConnection(NODE, 8301, timeout=60)) as held:
        held.request("GET", "/hold")
        assert Backend.holding.wait(30), "the request did not reach the backend"
        cluster.apply(gateway("moving", {"port": 8302, "protocol": "HTTP"}))
        wait_for("the second port", lambda: get(NODE, 8302, "moving").get("address"))
        Backend.release.set()
        assert held.getresponse().status == 200, "the request on the closed port failed"


def invalid_objects_are_refused():
    def rule(kind="HTTPRoute", **fields):
        return api(kind, "x", rules=[fields])

    headers = {"type": "RequestHeaderModifier", "requestHeaderModifier": {}}
    rewrite = {"type": "URLRewrite", "urlRewrite": {"path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"}}}
    plain = {"port": 80, "protocol": "HTTP"}
    cases = [
        (rule(backendRefs=[{"name": "a"}]), "needs a port"),
        (rule(filters=[{"type": "CORS"}]), "settings for its type"),
        (rule("GRPCRoute", filters=[headers, headers]), "cannot be repeated"),
        (rule(filters=[rewrite], matches=[{"path": {"type": "Exact"}}]), "exactly one match"),
        (rule(matches=[{"path": {"value": "/a/../b"}}]), "encoded slash"),
        (rule(matches=[{"path": {"value": "/a b"}}]), "characters of a URL"),
        (rule(matches=[{"headers": [{"name": "a/b", "value": "c"}]}]), "should match"),
        (rule(timeouts={"request": "1s", "backendRequest": "2s"}), "cannot be longer"),
        (api("HTTPRoute", "x", rules=[{"matches": [{}] * 43}] * 3), "at most 128"),
        (api("HTTPRoute", "x", parentRefs=[{"name": "a"}, {"name": "a", "sectionName": "b"}]), "same parent"),
        (route("x", "a", "b", "TLSRoute", hostnames=["192.0.2.1"]), "cannot be an IP address"),
        (gateway("x", plain, plain), "must differ"),
        (gateway("x", {"port": 443, "protocol": "HTTPS", "tls": {"mode": "Passthrough"}}), "mode Terminate"),
        (gateway("x", plain, addresses=[{"value": "1.2.3"}]), "spec.addresses"),
    ]
    documents = "".join(json.dumps({**o, "metadata": {"name": f"case-{i}"}}) for i, (o, _) in enumerate(cases))
    errors = cluster.kubectl("create", "--dry-run=server", "-f", "-", stdin=documents, ok=False).stderr
    for i, (_, message) in enumerate(cases):
        error = errors.partition(f'"case-{i}" is invalid')[2].partition('"case-')[0]
        assert message in error, f"case {i} lacks '{message}': {error}"
    source = {"group": "", "kind": "Pod", "namespace": "a"}
    cluster.apply(api("ReferenceGrant", "v1", **{"from": [source], "to": [{"group": "", "kind": "Secret"}]}))


def ingresses_are_served_without_a_gateway_kind():
    crd = cluster.json("get", "crd", "referencegrants.gateway.networking.k8s.io")
    crd["metadata"]["annotations"]["api-approved.kubernetes.io"] = "https://example.com/pull/1"  # not updated
    for version in crd["spec"]["versions"]:
        version["served"] = False
    cluster.kubectl("replace", "-f", "-", stdin=json.dumps(crd))
    cluster.stop()
    cluster.start()
    wait_for("the Ingress", lambda: request("public").status == 200)
    assert request("private", "/login").status == 404, "an Ingress serves the host of a Gateway"


steps = [
    start,
    a_second_gateway_gets_its_own_address,
    paths_keep_their_escapes,
    tls_routes_share_a_port_with_https,
    client_certificates_are_verified,
    another_namespace_gets_no_host,
    upgrades_carry_no_unchecked_requests,
    an_ingress_that_does_not_fit_is_refused,
    backends_are_verified,
    a_closing_port_does_not_delay_configuration,
    invalid_objects_are_refused,
    ingresses_are_served_without_a_gateway_kind,
]
sys.exit(run_steps("gateway_api", steps, cluster))
