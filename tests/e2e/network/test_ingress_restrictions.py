"""Routes with access restrictions that the proxy does not implement are refused and reported, and backends receive the
path that was matched."""
import http.client
import http.server
import json
import ssl
import subprocess
import sys
import threading

from harness import Cluster, check, enter_namespace, fetch_kubectl, run_steps, wait_for
from ingress_fixtures import resource

NGINX, TRAEFIK = "nginx.ingress.kubernetes.io/", "traefik.ingress.kubernetes.io/"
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
}
IGNORED = {
    NGINX + "proxy-buffer-size": "8k",
    "ingress.kubernetes.io/whitelist-source-range": "0.0.0.0/0,::/0",
    NGINX + "upstream-vhost": "$service_name",
    NGINX + "enable-modsecurity": "false",
    TRAEFIK + "router.entrypoints": "web, websecure",
}
BACKEND = {"service": {"name": "echo", "port": {"number": 80}}}
ADDRESS = "192.0.2.10"


class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.requestline.split()[1].encode())

    def log_message(self, *_):
        pass


def get(host, path="/", tls=False):
    connection = (
        http.client.HTTPSConnection("127.0.0.1", timeout=10, context=ssl._create_unverified_context())
        if tls
        else http.client.HTTPConnection("127.0.0.1", timeout=10)
    )
    try:
        connection.request("GET", path, headers={"Host": host})
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError as error:
        return 0, str(error)
    finally:
        connection.close()


def ingress(name, annotations=None, host=None, path="/", path_type="Prefix", **spec):
    rule = {"host": host or name, "http": {"paths": [{"path": path, "pathType": path_type, "backend": BACKEND}]}}
    return resource(
        "networking.k8s.io/v1", "Ingress", name, {"annotations": annotations}, spec={"rules": [rule], **spec}
    )


def main():
    fetch_kubectl()
    enter_namespace()
    cluster = Cluster()

    def create(*items):
        """Returns the warnings."""
        return cluster.kubectl("create", "-f", "-", stdin="".join(map(json.dumps, items))).stderr

    def check_reported(names, warnings, reason):
        def missing(text):
            return [name for name in names if name not in text]

        assert not missing(warnings), f"no warning for {missing(warnings)}"
        selector = f"--field-selector=type=Warning,reason={reason}"
        wait_for("Events", lambda: not missing(cluster.kubectl("get", "events", selector).stdout))
        wait_for("log lines", lambda: not missing(cluster.log_file.read_text()))

    def start():
        cluster.start()
        subprocess.run(["ip", "address", "add", ADDRESS, "dev", "lo"], check=True)
        threading.Thread(
            target=http.server.ThreadingHTTPServer((ADDRESS, 8080), Echo).serve_forever, daemon=True
        ).start()
        create(
            resource("v1", "Service", "echo", spec={"ports": [{"port": 80}]}),
            resource(
                "discovery.k8s.io/v1",
                "EndpointSlice",
                "echo",
                {"labels": {"kubernetes.io/service-name": "echo"}},
                addressType="IPv4",
                ports=[{"port": 8080}],
                endpoints=[{"addresses": [ADDRESS]}],
            ),
            ingress("pub", path="/pub"),
        )
        wait_for("the Ingress", lambda: get("pub", "/pub")[0] == 200)

    def the_matched_path_is_sent():
        for path in ("/pub//../priv", "/pub/%2f../priv", "/pub/%2e%2e/priv", "/pub/..;/priv", "/pub/..%5cpriv"):
            assert get("pub", path)[0] == 404, f"{path}: {get('pub', path)}"
        for path, sent in {
            "/priv/../pub/a?b=/../": "/pub/a?b=/../",
            "/priv/%2e%2e/pub": "/pub",
            "//pub//a/": "/pub/a/",
            "/pub%2Fa": "/pub/a",
            "/priv#/../pub": "/pub",
            "/pub/..#": "/pub/..%23",
            "http://pub/a/../pub": "/pub",
            "/pub/a%2F%2Fb%3a;c": "/pub/a%2F%2Fb%3a;c",
        }.items():
            assert get("pub", path) == (200, sent), f"{path}: {get('pub', path)}"

    def restricted_ingresses_are_refused():
        create(ingress("fallback", defaultBackend=BACKEND))
        warnings = create(*(ingress(f"r{i}", dict([pair])) for i, pair in enumerate(RESTRICTING.items())))
        for i, key in enumerate(RESTRICTING):
            wait_for(key, lambda: get(f"r{i}")[0] == 403)
        check_reported(RESTRICTING, warnings, "TrafficRefused")
        cluster.kubectl("annotate", "ingress", "r0", NGINX + "auth-snippet-")
        wait_for("served without the annotation", lambda: get("r0")[0] == 200)
        assert not create(ingress("foreign", AUTH, ingressClassName="other")), "a warning for another controller's Ingress"

    def other_annotations_are_named():
        check_reported(IGNORED, create(ingress("ignored", IGNORED)), "SettingsIgnored")
        assert get("ignored")[0] == 200, "it is served"

    def service_annotations_fail_closed():
        middlewares, sticky = TRAEFIK + "service.middlewares", TRAEFIK + "service.sticky.cookie"

        def to_service(name, service):
            backend = {"service": {"name": service, "port": {"number": 80}}}
            return resource(
                "networking.k8s.io/v1",
                "Ingress",
                name,
                spec={
                    "rules": [
                        {"host": name, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
                    ]
                },
            )

        create(
            resource("v1", "Service", "guarded", spec={"ports": [{"port": 80}]}),
            resource(
                "discovery.k8s.io/v1",
                "EndpointSlice",
                "guarded",
                {"labels": {"kubernetes.io/service-name": "guarded"}},
                addressType="IPv4",
                ports=[{"port": 8080}],
                endpoints=[{"addresses": [ADDRESS]}],
            ),
            resource("v1", "Service", "alias", spec={"type": "ExternalName", "externalName": "guarded.default.svc"}),
            to_service("guarded", "guarded"),
            to_service("alias", "alias"),
        )
        wait_for("the Ingresses", lambda: get("guarded")[0] == get("alias")[0] == 200)
        check_reported(
            [sticky], cluster.kubectl("annotate", "service", "guarded", sticky + "=true").stderr, "SettingsIgnored"
        )
        assert get("guarded")[0] == 200, "an annotation that restricts nothing is served"
        check_reported(
            [middlewares],
            cluster.kubectl("annotate", "service", "guarded", middlewares + "=a@file").stderr,
            "TrafficRefused",
        )
        wait_for("the refusal", lambda: get("guarded")[0] == get("alias")[0] == 403)
        assert middlewares in create(to_service("later", "guarded")), "no warning for a later Ingress"
        assert get("pub", "/pub")[0] == 200, "other Services are served"
        cluster.kubectl("annotate", "service", "guarded", middlewares + "-")
        wait_for("served without the annotation", lambda: get("guarded")[0] == 200)

    def settings_for_k3s_add_ons_are_named():
        reference = {"kind": "Settings", "name": "a"}
        assert ("spec.parameters"
            in create(
                resource(
                    "networking.k8s.io/v1",
                    "IngressClass",
                    "tuned",
                    spec={"controller": "skiff.io/ingress", "parameters": reference},
                )
            )), "no warning for an IngressClass"
        assert ("spec.parametersRef"
            in create(
                resource(
                    "gateway.networking.k8s.io/v1",
                    "GatewayClass",
                    "tuned",
                    spec={"controllerName": "skiff.io/gateway", "parametersRef": {"group": "", **reference}},
                )
            )), "no warning for a GatewayClass"
        assert ("resource backends"
            in create(
                resource(
                    "networking.k8s.io/v1",
                    "Ingress",
                    "bucket",
                    spec={
                        "rules": [
                            {
                                "host": "bucket",
                                "http": {
                                    "paths": [{"path": "/", "pathType": "Prefix", "backend": {"resource": reference}}]
                                },
                            }
                        ]
                    },
                )
            )), "no warning for a resource backend"
        node = cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
        create(
            resource(
                "v1",
                "Service",
                "balanced",
                {"labels": {"svccontroller.k3s.cattle.io/lbpool": "a"}},
                spec={"type": "LoadBalancer", "loadBalancerIP": "198.51.100.9", "ports": [{"port": 8000}]},
            ),
            resource(
                "helm.cattle.io/v1",
                "HelmChartConfig",
                "traefik",
                {"namespace": "kube-system"},
                spec={"valuesContent": "a: b"},
            ),
            resource(
                "storage.k8s.io/v1",
                "StorageClass",
                "elsewhere",
                provisioner="skiff.io/local-path",
                volumeBindingMode="WaitForFirstConsumer",
                parameters={"nodePath": "/data"},
            ),
            resource(
                "v1",
                "PersistentVolumeClaim",
                "data",
                {"annotations": {"volume.kubernetes.io/selected-node": node}},
                spec={
                    "storageClassName": "elsewhere",
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": "1Mi"}},
                },
            ),
        )
        cluster.kubectl("label", "node", node, "svccontroller.k3s.cattle.io/enablelb=true")
        for name in "spec.loadBalancerIP", "lbpool", "enablelb", "HelmChart traefik", 'StorageClass "elsewhere"':
            wait_for(
                name,
                lambda: name
                in cluster.kubectl("get", "events", "-A", "--field-selector=reason=SettingsIgnored").stdout,
            )

    def refused_paths_do_not_fall_through():
        create(
            ingress("a", {NGINX + "use-regex": "true"}, "site"),
            ingress("b", None, "site", "/admin"),
            ingress("c", AUTH, "site", "/admin"),
            ingress("d", AUTH, "site", "/api/(.*)", "ImplementationSpecific"),
            ingress("e", AUTH, "site", "/pcre/(?!x)", "ImplementationSpecific"),
        )
        wait_for("the last Ingress", lambda: get("site", "/pcre/a")[0] == 403)
        for path in (
            "/admin",
            "//admin",
            "/x//../admin",
            "/%61dmin",
            "/admin;x",
            "/admin%00",
            "/api/x",
            "/api/%0a",
            "/api/%ff",
        ):
            assert get("site", path)[0] == 403, f"{path}: {get('site', path)}"
        assert get("site", "/public")[0] == 200, "other paths are served"

    def entry_points_select_the_port():
        for name, annotations, tls in (
            ("web", {"entrypoints": "web"}, False),
            ("websecure", {"entrypoints": "websecure"}, True),
            ("tls", {"tls": "true"}, True),
            ("both", {"entrypoints": "websecure", "tls": "true"}, True),
        ):
            warnings = create(ingress(name, {TRAEFIK + "router." + key: value for key, value in annotations.items()}))
            assert not warnings, warnings
            wait_for(name, lambda: get(name, tls=tls)[0] == 200)
            assert get(name, tls=not tls)[0] == 404, f"{name} is served on the other port"

    def host_wide_restrictions_cover_other_ingresses():
        for name, value in ("auth-tls-secret", "kube-system/ca"), ("server-snippet", "deny all;"):
            create(ingress(name + "-open", None, name, "/open"), ingress(name, {NGINX + name: value}, name, "/closed"))
            wait_for(name, lambda: get(name, "/closed")[0] == 403)
            for path in "/open", "/unmatched":
                assert get(name, path)[0] == get(name, path, tls=True)[0] == 403, f"{name} does not cover {path}"
            assert get("pub", "/pub")[0] == 200, "other hosts are served"
            cluster.kubectl("delete", "ingress", name)
            wait_for("served without the restriction", lambda: get(name, "/open")[0] == 200)

    def only_built_in_crds_are_updated():
        def fields(name):
            return cluster.json("get", "crd", name)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"][
                "spec"
            ]["properties"]

        wait_for("the GatewayClass", lambda: cluster.kubectl("get", "gatewayclass", "skiff", ok=False).returncode == 0)
        foreign, own = (
            "gatewayclasses.gateway.networking.k8s.io",
            "gateways.gateway.networking.k8s.io",
        )  # in order of installation
        for name, field in (foreign, "description"), (own, "tls"):
            path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/" + field
            cluster.kubectl("patch", "crd", name, "--type=json", "-p", json.dumps([{"op": "remove", "path": path}]))
        cluster.kubectl(
            "annotate", "--overwrite", "crd", foreign, "api-approved.kubernetes.io=https://example.com/pull/1"
        )
        cluster.stop()
        cluster.start()
        wait_for("spec.tls in the Gateway CRD", lambda: "tls" in fields(own))
        assert "description" not in fields(foreign), "a CRD from another source was overwritten"

    def restricted_gateway_routes_are_refused():
        wait_for("the GatewayClass", lambda: cluster.kubectl("get", "gatewayclass", "skiff", ok=False).returncode == 0)
        version, echo = "gateway.networking.k8s.io/v1", {"name": "echo", "port": 80}
        filters = [
            {"type": "ExtensionRef", "extensionRef": {"group": "traefik.io", "kind": "Middleware", "name": "auth"}}
        ]
        validation = {"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}]}
        warnings = create(
            resource(
                version,
                "Gateway",
                "g",
                spec={
                    "gatewayClassName": "skiff",
                    "tls": {"frontend": {"default": {"validation": validation}}},
                    "listeners": [
                        {"name": "http", "port": 80, "protocol": "HTTP"},
                        {
                            "name": "https",
                            "port": 443,
                            "protocol": "HTTPS",
                            "tls": {"certificateRefs": [{"name": "c"}]},
                        },
                        {"name": "options", "port": 8443, "protocol": "HTTPS", "tls": {"options": {"a": "b"}}},
                    ],
                },
            ),
            resource(
                version,
                "HTTPRoute",
                "r",
                spec={
                    "parentRefs": [{"name": "g"}],
                    "hostnames": ["gateway"],
                    "rules": [
                        {"matches": [{"path": {"value": "/rule"}}], "filters": filters, "backendRefs": [echo]},
                        {"matches": [{"path": {"value": "/backend"}}], "backendRefs": [{**echo, "filters": filters}]},
                        {"backendRefs": [echo]},
                    ],
                },
            ),
        )
        wait_for("a rule's filter", lambda: get("gateway", "/rule")[0] == 403)
        assert get("gateway", "/backend")[0] == 403, "a backend's filter"
        assert get("gateway", tls=True)[0] == 403, "client certificate validation without a CA"
        assert get("gateway")[0] == 200, "other rules and listeners are served"
        check_reported(["Middleware/auth", "tls.options"], warnings, "TrafficRefused")
        spec = {"parentRefs": [{"kind": "ListenerSet", "name": "later"}], "rules": [{"filters": filters}]}
        warnings = create(resource(version, "HTTPRoute", "of-set", spec=spec))
        assert "Middleware/auth" in warnings, "no warning for the route of a ListenerSet"

    return run_steps(
        "ingress_restrictions",
        [
            start,
            the_matched_path_is_sent,
            entry_points_select_the_port,
            restricted_ingresses_are_refused,
            other_annotations_are_named,
            service_annotations_fail_closed,
            refused_paths_do_not_fall_through,
            host_wide_restrictions_cover_other_ingresses,
            only_built_in_crds_are_updated,
            restricted_gateway_routes_are_refused,
            settings_for_k3s_add_ons_are_named,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
