"""Routes with access restrictions that the proxy does not implement are refused and reported, and backends receive the
path that was matched."""
import pytest

import ingress_fixtures
from api import ALL, tls_context
from common import wait_equal, wait_for
from ingress_fixtures import NGINX, create_with_warnings, external_name, gateway, gateway_object, request, serve
from ingress_fixtures import service, status, wait_for_warning_events
from manifests import manifest
from networks import add_local_addresses

TRAEFIK = "traefik.ingress.kubernetes.io/"
AUTH = {NGINX + "auth-snippet": "deny all;"}
RESTRICTING = {
    **AUTH,
    NGINX + "auth-type": "basic",
    NGINX + "auth-secret": "users",
    "ingress.kubernetes.io/whitelist-source-range": "203.0.113.0/24",
    NGINX + "auth-tls-verify-client": "on",
    NGINX + "server-snippet": "deny all;",
    NGINX + "enable-modsecurity": "true",
    NGINX + "not-yet-invented": "x",
    TRAEFIK + "router.middlewares": "a@kubernetescrd",
    TRAEFIK + "router.entryPoints": "websecure",
    TRAEFIK + "router.tls.options": "mtls",
    "ingress.kubernetes.io/auth-url": "http://a",
    "traefik.frontend.auth.basic": "a:b",
    "haproxy.org/allow-list": "203.0.113.0/24",
    "higress.io/blacklist-source-range": "203.0.113.0/24",
    "zalando.org/skipper-filter": 'basicAuth("/etc/htpasswd")',
    "ingress.citrix.com/auth_crd": "users",
    "ingress.appscode.com/auth-type": "basic",
    "bunkerweb.io/USE_AUTH_BASIC": "yes",
    "k8s.ngrok.com/traffic-policy": "login",
}
IGNORED = {
    NGINX + "proxy-buffer-size": "8k",
    "ingress.kubernetes.io/whitelist-source-range": "0.0.0.0/0,::/0",
    NGINX + "upstream-vhost": "$service_name",
    NGINX + "enable-modsecurity": "false",
    TRAEFIK + "router.entrypoints": "web, websecure",
    "higress.io/timeout": "5",
    "gateway.example.com/auth-url": "http://a",
}
ADDRESS = "192.0.2.10"
K3S_SETTINGS = """
apiVersion: v1
kind: Service
metadata: {name: balanced}
spec: {type: LoadBalancer, loadBalancerIP: 198.51.100.9, ports: [{port: 8000}]}
---
apiVersion: helm.cattle.io/v1
kind: HelmChartConfig
metadata: {name: traefik, namespace: kube-system}
spec: {valuesContent: "a: b"}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: elsewhere}
provisioner: skiff.io/local-path
volumeBindingMode: WaitForFirstConsumer
parameters: {pathPattern: data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, annotations: {volume.kubernetes.io/selected-node: node}}
spec: {storageClassName: elsewhere, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def ingress(name, annotations=None, *rule, backend="echo", **spec):
    """Of the default class. `annotations` have their whole names."""
    one = ingress_fixtures.ingress(name, None, *rule, backend=backend, ingress_class=None)
    one["metadata"]["annotations"] = annotations
    one["spec"].update(spec)
    return one


@pytest.fixture(scope="module", autouse=True)
def api(server):
    add_local_addresses(ADDRESS)
    serve(ADDRESS, 8080)
    server.api.create(*service("echo", [ADDRESS], 8080), ingress("pub", None, "pub", "/pub"))
    wait_equal(lambda: status("pub", "/pub"), 200)
    return server.api


@pytest.fixture
def fallback(api):
    """A default backend, which refused requests must not reach."""
    api.create(ingress("fallback", defaultBackend={"service": {"name": "echo", "port": {"number": 80}}}))
    wait_equal(lambda: status("fallback"), 200)
    yield
    api.delete("ingress", "fallback")
    wait_equal(lambda: status("fallback"), 404)


def annotate(api, kind, name, key, value):
    """Returns the warnings."""
    response = api.request("PATCH", api.path(kind, name), {"metadata": {"annotations": {key: value}}})
    assert response.status == 200
    return "\n".join(response.warnings)


def check_reported(server, names, warnings, reason):
    wait_for_warning_events(server.api, reason, names)
    for name in names:
        assert name in warnings
        wait_for(f"{name} in the log", lambda: name in server.log())


@pytest.mark.parametrize(
    "path", ["/pub//../priv", "/pub/%2f../priv", "/pub/%2e%2e/priv", "/pub/..;/priv", "/pub/..%5cpriv"]
)
def test_a_path_that_leaves_the_prefix_does_not_match(path):
    assert status("pub", path) == 404


@pytest.mark.parametrize(
    "path, sent",
    {
        "/priv/../pub/a?b=/../": "/pub/a?b=/../",
        "/priv/%2e%2e/pub": "/pub",
        "//pub//a/": "/pub/a/",
        "/pub%2Fa": "/pub/a",
        "/priv#/../pub": "/pub",
        "/pub/..#": "/pub/..%23",
        "http://pub/a/../pub": "/pub",
        "/pub/a%2F%2Fb%3a;c": "/pub/a%2F%2Fb%3a;c",
    }.items(),
)
def test_the_matched_path_is_sent(path, sent):
    response = request("pub", path)
    assert (response.status, response.body["target"]) == (200, sent)


@pytest.mark.parametrize(
    "name, annotations, secure",
    [
        ("web", {"entrypoints": "web"}, False),
        ("websecure", {"entrypoints": "websecure"}, True),
        ("tls", {"tls": "true"}, True),
        ("both", {"entrypoints": "websecure", "tls": "true"}, True),
    ],
)
def test_entry_points_select_the_port(api, name, annotations, secure):
    annotations = {TRAEFIK + "router." + key: value for key, value in annotations.items()}
    assert not create_with_warnings(api, ingress(name, annotations))
    served, other = (tls_context(), None) if secure else (None, tls_context())
    wait_equal(lambda: status(name, tls=served), 200)
    assert status(name, tls=other) == 404


def test_restricted_ingresses_are_refused(server, api, fallback):
    hosts = {f"r{i}": dict([pair]) for i, pair in enumerate(RESTRICTING.items())}
    warnings = create_with_warnings(api, *(ingress(host, annotations) for host, annotations in hosts.items()))
    wait_equal(lambda: [annotations for host, annotations in hosts.items() if status(host) != 403], [])
    check_reported(server, RESTRICTING, warnings, "TrafficRefused")
    annotate(api, "ingress", "r0", NGINX + "auth-snippet", None)
    wait_equal(lambda: status("r0"), 200)


def test_another_controllers_ingress_gets_no_warning(api):
    assert not create_with_warnings(api, ingress("foreign", AUTH, ingressClassName="other"))


def test_annotations_of_other_tools_get_no_warning(api):
    annotations = {"example.com/author": "a", "helm.sh/resource-policy": "keep", "cert-manager.io/issuer": "a"}
    assert not create_with_warnings(api, ingress("tools", annotations))


def test_other_annotations_are_named(server, api):
    check_reported(server, IGNORED, create_with_warnings(api, ingress("ignored", IGNORED)), "SettingsIgnored")
    wait_equal(lambda: status("ignored"), 200)


def test_service_annotations_fail_closed(server, api, fallback):
    middlewares, sticky = TRAEFIK + "service.middlewares", TRAEFIK + "service.sticky.cookie"
    address = "192.0.2.11"  # unlike that of the default backend
    add_local_addresses(address)
    serve(address, 8080)
    api.create(*service("guarded", [address], 8080), external_name("alias", "guarded.default.svc"))
    api.create(ingress("guarded", backend="guarded"), ingress("alias", backend="alias"))
    wait_for("the Ingresses", lambda: request("guarded").body["address"] == request("alias").body["address"] == address)
    check_reported(server, [sticky], annotate(api, "service", "guarded", sticky, "true"), "SettingsIgnored")
    assert status("guarded") == 200
    check_reported(server, [middlewares], annotate(api, "service", "guarded", middlewares, "a@file"), "TrafficRefused")
    wait_for("the refusal", lambda: status("guarded") == status("alias") == 403)
    assert middlewares in create_with_warnings(api, ingress("later", backend="guarded"))
    assert status("pub", "/pub") == 200
    annotate(api, "service", "guarded", middlewares, None)
    wait_equal(lambda: status("guarded"), 200)


def test_refused_paths_do_not_fall_through(api, fallback):
    api.create(
        ingress("a", {NGINX + "use-regex": "true"}, "site"),
        ingress("b", None, "site", "/admin"),
        ingress("c", AUTH, "site", "/admin"),
        ingress("d", AUTH, "site", "/api/(.*)", "ImplementationSpecific"),
        ingress("e", AUTH, "site", "/pcre/(?!x)", "ImplementationSpecific"),
    )
    wait_equal(lambda: status("site", "/pcre/a"), 403)
    for path in "/admin //admin /x//../admin /%61dmin /admin;x /admin%00 /api/x /api/%0a /api/%ff".split():
        assert status("site", path) == 403
    assert status("site", "/public") == 200


@pytest.mark.parametrize("name, value", [("auth-tls-secret", "kube-system/ca"), ("server-snippet", "deny all;")])
def test_host_wide_restrictions_cover_other_ingresses(api, fallback, name, value):
    api.create(ingress(name + "-open", None, name, "/open"), ingress(name, {NGINX + name: value}, name, "/closed"))
    wait_equal(lambda: status(name, "/closed"), 403)
    for path in "/open", "/unmatched":
        assert status(name, path) == status(name, path, tls=tls_context()) == 403
    assert status("pub", "/pub") == 200
    api.delete("ingress", name)
    wait_equal(lambda: status(name, "/open"), 200)


def test_only_built_in_crds_are_updated(server, api):
    def fields(crd):
        return crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]

    api.wait("gatewayclass", "skiff")
    # In the order of their installation.
    foreign, own = "gatewayclasses.gateway.networking.k8s.io", "gateways.gateway.networking.k8s.io"
    for name, field in (foreign, "description"), (own, "tls"):
        path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/" + field
        api.patch("crd", name, [{"op": "remove", "path": path}], type="json")
    annotate(api, "crd", foreign, "api-approved.kubernetes.io", "https://example.com/pull/1")
    server.restart()
    api.wait("crd", own, lambda crd: "tls" in fields(crd))
    assert "description" not in fields(api.get("crd", foreign))
    wait_equal(lambda: status("pub", "/pub"), 200)


def test_restricted_gateway_routes_are_refused(server, api, fallback):
    api.wait("gatewayclass", "skiff")
    echo = {"name": "echo", "port": 80}
    filters = [{"type": "ExtensionRef", "extensionRef": {"group": "traefik.io", "kind": "Middleware", "name": "auth"}}]
    validation = {"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}]}
    listeners = [
        {"port": 80},
        {"port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "c"}]}},
        {"port": 8443, "protocol": "HTTPS", "tls": {"options": {"a": "b"}}},
    ]
    rules = [
        {"matches": [{"path": {"value": "/rule"}}], "filters": filters, "backendRefs": [echo]},
        {"matches": [{"path": {"value": "/backend"}}], "backendRefs": [{**echo, "filters": filters}]},
        {"backendRefs": [echo]},
    ]
    warnings = create_with_warnings(
        api,
        gateway("g", *listeners, tls={"frontend": {"default": {"validation": validation}}}),
        gateway_object("HTTPRoute", "r", parentRefs=[{"name": "g"}], hostnames=["gateway"], rules=rules),
    )
    wait_equal(lambda: status("gateway", "/rule"), 403)
    assert status("gateway", "/backend") == 403
    assert status("gateway", tls=tls_context()) == 403, "client certificate validation without a CA"
    assert status("gateway") == 200
    check_reported(server, ["Middleware/auth", "tls.options"], warnings, "TrafficRefused")
    spec = {"parentRefs": [{"kind": "ListenerSet", "name": "later"}], "rules": [{"filters": filters}]}
    assert "Middleware/auth" in create_with_warnings(api, gateway_object("HTTPRoute", "of-set", **spec))
    api.delete("gateway", "g")
    wait_for("the removal", lambda: status("gateway", "/rule") != 403)


def test_parameters_and_resource_backends_get_a_warning(api):
    reference = {"kind": "Settings", "name": "a"}
    spec = {"controller": "skiff.io/ingress", "parameters": reference}
    assert "spec.parameters" in create_with_warnings(
        api, manifest("IngressClass", "tuned", "networking.k8s.io/v1", spec=spec)
    )
    spec = {"controllerName": "skiff.io/gateway", "parametersRef": {"group": "", **reference}}
    assert "spec.parametersRef" in create_with_warnings(api, gateway_object("GatewayClass", "tuned", **spec))
    bucket = ingress("bucket")
    bucket["spec"]["rules"][0]["http"]["paths"][0]["backend"] = {"resource": reference}
    assert "resource backends" in create_with_warnings(api, bucket)


def test_settings_for_k3s_add_ons_are_named(api):
    api.create(K3S_SETTINGS)
    names = "spec.loadBalancerIP", "HelmChart traefik", 'StorageClass "elsewhere"'
    wait_for_warning_events(api, "SettingsIgnored", names, namespace=ALL)
