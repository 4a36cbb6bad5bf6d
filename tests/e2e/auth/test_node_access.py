"""A node gets only the Secrets, pods, volumes and token audiences that it needs; a reference alone is no permission."""
import re
import sys

from harness import ROOT, check, enter_namespace, fetch_kubectl, run_steps, wait_for
from rest import RestCluster

CORE = "/api/v1/namespaces/default"
GATEWAY = "/apis/gateway.networking.k8s.io/v1"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
NODE = {"Impersonate-User": "system:node:one", "Impersonate-Group": "system:nodes"}

fetch_kubectl()
enter_namespace()
cluster = RestCluster()
cluster.flags[1] = "kubelet,network,proxy,dns,controllers,scheduler"  # the Gateway API comes with the Ingress proxy


def create(path, name, **fields):
    return cluster.expect(201, "POST", path, {"metadata": {"name": name, **fields.pop("metadata", {})}, **fields})


def as_node(status, method, path, body=None):
    return cluster.expect(status, method, path, body, headers=NODE)


def create_pod(name, node="one", namespace="default", **spec):
    create(
        f"/api/v1/namespaces/{namespace}/pods",
        name,
        spec={"nodeName": node, "containers": [{"name": "a", "image": "a"}], **spec},
    )


def create_claim(name, volume):
    create(
        CORE + "/persistentvolumeclaims",
        name,
        spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": volume},
    )


def start():
    cluster.start()
    create("/api/v1/namespaces", "other")
    for namespace in "default", "other":
        create(f"/api/v1/namespaces/{namespace}/serviceaccounts", "default")
    wait_for(
        "the Gateway API",
        lambda: all(
            cluster.kubectl("get", *args, ok=False).returncode == 0
            for args in (["gatewayclass", "skiff"], ["gateways"], ["referencegrants"])
        ),
    )


def ingress_secrets():
    create("/apis/networking.k8s.io/v1/ingressclasses", "foreign", spec={"controller": "example.com/other"})
    for name, status in ("skiff", 404), ("foreign", 403), ("unknown", 403):
        create(
            "/apis/networking.k8s.io/v1/namespaces/default/ingresses",
            name,
            spec={
                "ingressClassName": name,
                "tls": [{"secretName": name}],
                "defaultBackend": {"service": {"name": "a", "port": {"number": 80}}},
            },
        )
        as_node(status, "GET", f"{CORE}/secrets/{name}")
    as_node(403, "GET", "/api/v1/namespaces/other/secrets/skiff")
    as_node(403, "GET", "/api/v1/secrets?fieldSelector=metadata.name=skiff")


def gateway_secrets():
    def gateway(name, gateway_class="skiff", protocol="HTTPS", mode="Terminate", **ref):
        create(
            GATEWAY + "/namespaces/default/gateways",
            name,
            apiVersion="gateway.networking.k8s.io/v1",
            kind="Gateway",
            spec={
                "gatewayClassName": gateway_class,
                "listeners": [
                    {
                        "name": "a",
                        "port": 443,
                        "protocol": protocol,
                        "tls": {"mode": mode, "certificateRefs": [{"name": name, **ref}]},
                    }
                ],
            },
        )

    def grant(name, namespace, source, secret):
        create(
            f"{GATEWAY}beta1/namespaces/{namespace}/referencegrants",
            name,
            apiVersion="gateway.networking.k8s.io/v1beta1",
            kind="ReferenceGrant",
            spec={
                "from": [{"group": "gateway.networking.k8s.io", "kind": "Gateway", "namespace": source}],
                "to": [{"group": "", "kind": "Secret", "name": secret}],
            },
        )

    for name, status, settings in (
        ("own", 404, {}),
        ("class", 403, {"gateway_class": "unknown"}),
        ("kind", 403, {"kind": "ConfigMap"}),
        ("terminated", 404, {"protocol": "TLS"}),
        ("passthrough", 403, {"protocol": "TLS", "mode": "Passthrough"}),
    ):
        gateway(name, **settings)
        as_node(status, "GET", f"{CORE}/secrets/{name}")
    gateway("remote", namespace="other")
    for name, status, settings in (
        ("a", 403, ("default", "default", "remote")),
        ("b", 403, ("other", "third", "remote")),
        ("c", 403, ("other", "default", "different")),
        ("d", 404, ("other", "default", "remote")),
    ):
        grant(name, *settings)
        as_node(status, "GET", "/api/v1/namespaces/other/secrets/remote")


def gateway_config_maps():
    def add(kind, plural, name, **spec):
        path = f"{GATEWAY}/namespaces/default/{plural}"
        create(path, name, apiVersion="gateway.networking.k8s.io/v1", kind=kind, spec=spec)

    ref = {"group": "", "kind": "ConfigMap"}
    refs = [{**ref, "name": "clients"}, {**ref, "name": "clients", "namespace": "other"}]
    add(
        "Gateway",
        "gateways",
        "validating",
        gatewayClassName="skiff",
        listeners=[{"name": "a", "port": 80, "protocol": "HTTP"}],
        tls={"frontend": {"default": {"validation": {"caCertificateRefs": refs}}}},
    )
    add(
        "BackendTLSPolicy",
        "backendtlspolicies",
        "policy",
        targetRefs=[{"group": "", "kind": "Service", "name": "web"}],
        validation={"hostname": "web", "caCertificateRefs": [{**ref, "name": "backends"}]},
    )
    for name in "clients", "backends":
        as_node(404, "GET", f"{CORE}/configmaps/{name}")
        as_node(403, "GET", f"{CORE}/secrets/{name}")
        as_node(403, "GET", f"/api/v1/namespaces/other/configmaps/{name}")
    as_node(403, "GET", f"{CORE}/configmaps/own")


def volume_secrets():
    create(
        "/api/v1/persistentvolumes",
        "disk",
        spec={
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "claimRef": {"namespace": "default", "name": "owner"},
            "csi": {
                "driver": "disk.example.com",
                "volumeHandle": "a",
                "nodeStageSecretRef": {"namespace": "other", "name": "disk"},
            },
        },
    )
    for name, secret, volume in ("thief", 403, 403), ("owner", 404, 200):
        create_claim(name, "disk")
        create_pod(name, volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": name}}])
        as_node(secret, "GET", "/api/v1/namespaces/other/secrets/disk")
        as_node(volume, "GET", "/api/v1/persistentvolumes/disk")


def token_audiences():
    def token(status, pod, *audiences):
        uid = cluster.expect(200, "GET", f"{CORE}/pods/{pod}")["metadata"]["uid"]
        as_node(
            status,
            "POST",
            CORE + "/serviceaccounts/default/token",
            {
                "spec": {
                    "audiences": list(audiences),
                    "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid},
                }
            },
        )

    create("/apis/storage.k8s.io/v1/csidrivers", "disk.example.com", spec={"tokenRequests": [{"audience": "disk"}]})
    create_pod(
        "vault",
        automountServiceAccountToken=False,
        volumes=[
            {"name": "a", "projected": {"sources": [{"serviceAccountToken": {"audience": "vault", "path": "a"}}]}}
        ],
    )
    create_pod("inline", volumes=[{"name": "a", "csi": {"driver": "disk.example.com"}}])
    for arguments in (
        (201, "owner"),
        (201, "owner", "disk"),
        (201, "inline", "disk"),
        (201, "vault", "vault"),
        (403, "vault"),
        (403, "thief", "disk"),
        (403, "owner", "vault"),
        (403, "vault", "vault", "cloud"),
        (403, "owner", "cloud"),
    ):
        token(*arguments)
    create(
        RBAC + "/clusterroles",
        "cloud",
        rules=[{"apiGroups": [""], "resources": ["cloud"], "verbs": ["request-serviceaccounts-token-audience"]}],
    )
    create(
        RBAC + "/clusterrolebindings",
        "cloud",
        roleRef={"kind": "ClusterRole", "name": "cloud"},
        subjects=[{"kind": "Group", "name": "system:nodes"}],
    )
    token(201, "owner", "cloud")
    token(403, "owner", "vault")


def pods_of_other_nodes():
    create_pod("foreign", "two", "other")
    for path in (
        "/api/v1/pods?fieldSelector=metadata.name=foreign",
        "/api/v1/namespaces/other/pods?fieldSelector=metadata.name=foreign",
        CORE + "/pods?watch=1&timeoutSeconds=1&fieldSelector=metadata.name=later",
        "/api/v1/watch/namespaces/default/pods/later?timeoutSeconds=1",
    ):
        as_node(403, "GET", path)
    as_node(200, "GET", CORE + "/pods?fieldSelector=metadata.name=owner")


def storage_objects():
    unprotected = {"metadata": {"finalizers": None}}
    as_node(403, "PATCH", CORE + "/persistentvolumeclaims/owner", unprotected)
    as_node(403, "PUT", "/api/v1/persistentvolumes/disk", as_node(200, "GET", "/api/v1/persistentvolumes/disk"))
    for query, status in (
        ("skiff.io/node=one", 200),
        ("skiff.io/node=two", 403),
        ("skiff.io/node!=one", 403),
        ("skiff.io/node+in+(one,two)", 403),
    ):
        as_node(status, "GET", "/api/v1/persistentvolumes?labelSelector=" + query)
    as_node(403, "GET", "/apis/storage.k8s.io/v1/volumeattachments")
    slices = "/apis/resource.k8s.io/v1/resourceslices"
    as_node(403, "POST", slices, {"metadata": {"name": "a"}, "spec": {"nodeName": "one"}})
    for query, status in (
        ("", 403),
        ("?fieldSelector=spec.nodeName=two", 403),
        ("?fieldSelector=spec.nodeName=one", 200),
    ):
        as_node(status, "DELETE", slices + query)


def selectors_do_not_authorize_named_objects():
    create(
        "/apis/resource.k8s.io/v1/resourceslices",
        "foreign",
        spec={"nodeName": "two", "driver": "a.example.com", "pool": {"name": "a", "resourceSliceCount": 1}},
    )
    for method, path in (
        ("GET", "/api/v1/namespaces/other/pods/foreign?fieldSelector=spec.nodeName=one"),
        ("DELETE", "/api/v1/namespaces/other/pods/foreign?fieldSelector=spec.nodeName=one"),
        ("DELETE", "/apis/resource.k8s.io/v1/resourceslices/foreign?fieldSelector=spec.nodeName=one"),
        ("PUT", "/api/v1/persistentvolumes/disk?labelSelector=skiff.io/node=one"),
        ("GET", CORE + "/secrets/unused?fieldSelector=metadata.name=skiff"),
    ):
        as_node(403, method, path)


def pod_cidr_is_not_chosen_by_the_node():
    """The other nodes would route another node's pod traffic to it."""
    claims = {"podCIDR": "10.42.0.0/24"}, {"podCIDRs": ["10.42.0.0/24"]}
    for spec in claims:
        as_node(403, "POST", "/api/v1/nodes", {"metadata": {"name": "one"}, "spec": spec})
    as_node(201, "POST", "/api/v1/nodes", {"metadata": {"name": "one"}})
    for spec in claims:
        as_node(403, "PATCH", "/api/v1/nodes/one", {"spec": spec})
    cluster.expect(200, "PATCH", "/api/v1/nodes/one", {"spec": claims[0]})
    as_node(200, "PATCH", "/api/v1/nodes/one", {"metadata": {"labels": {"a": "b"}}})


def proxies_do_not_reach_the_servers_loopback():
    """CVE-2020-8562, through a reported address or a port that continues the URL. The canary is the server's own /version."""
    for address in "127.0.0.1", "::1", "169.254.169.254", "0.0.0.0":
        as_node(200, "PATCH", CORE + "/pods/owner/status", {"status": {"podIP": address, "podIPs": [{"ip": address}]}})
        as_node(
            200,
            "PATCH",
            "/api/v1/nodes/one/status",
            {"status": {"addresses": [{"type": "InternalIP", "address": address}]}},
        )
        for path in CORE + "/pods/https:owner:6443", "/api/v1/nodes/https:one:6443":
            cluster.expect(400, "GET", path + "/proxy/version")
    as_node(
        200, "PATCH", CORE + "/pods/owner/status", {"status": {"podIP": "10.42.0.9", "podIPs": [{"ip": "10.42.0.9"}]}}
    )
    as_node(
        200,
        "PATCH",
        "/api/v1/nodes/one/status",
        {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.9"}]}},
    )
    for port in "1@127.0.0.1", "1%3Fa", "1%0Aa", "1%23", "65536":
        for path in CORE + "/pods/owner:", "/api/v1/nodes/one:":
            assert "invalid port" in cluster.expect(400, "GET", f"{path}{port}/proxy/version")["message"], port


def additional_rights_are_documented():
    table = (ROOT / "src/registry/bootstrap/role_table.hpp").read_text()
    page = (ROOT / "docs/reference/default-roles.md").read_text()
    roles = re.findall(r"^system:\S+$", table[table.index("kOwnRoles") :], re.M)
    defaults = cluster.json("get", "clusterroles", "-l", "kubernetes.io/bootstrapping=rbac-defaults")["items"]
    of_features = {role["metadata"]["name"] for role in defaults if role["metadata"]["name"] not in table}
    assert "system:controller:ingress-controller" in of_features
    roles += of_features
    missing = [role for role in roles if f"`{role.removeprefix('system:controller:')}`" not in page]
    assert roles and not missing, f"docs/reference/default-roles.md does not justify {missing}"


sys.exit(
    run_steps(
        "node_access",
        [
            start,
            ingress_secrets,
            gateway_secrets,
            gateway_config_maps,
            volume_secrets,
            token_audiences,
            pods_of_other_nodes,
            storage_objects,
            selectors_do_not_authorize_named_objects,
            pod_cidr_is_not_chosen_by_the_node,
            proxies_do_not_reach_the_servers_loopback,
            additional_rights_are_documented,
        ],
        cluster,
    )
)
