"""Requests every route that skiff adds to port 6443, and every route of the kubelet, as every kind of identity.
A route that appears in the sources but not in these tables fails the test."""
import re
import sys

from harness import ROOT, Cluster, check, enter_namespace, fetch_kubectl, run_steps, wait_for
from x509 import NEW_KEY, Caller, issue, node_subject, openssl, signing_request

HOST = "127.0.0.1"
UNAUTHENTICATED = {"anonymous", "wrong token", "other CA"}
EVERYONE = UNAUTHENTICATED | {
    "agent token",
    "server token",
    "service account",
    "user",
    "node",
    "server",
    "URL reader",
    "node reader",
    "kubelet client",
    "monitoring",
    "admin",
}
ADMIN = {"admin"}
URL_READERS = {"admin", "URL reader"}
KUBELET_ADMINS = {"admin", "kubelet client"}
KUBELET_READERS = KUBELET_ADMINS | {"node reader"}

# Method, path, who is let in, and the status that they get. All others must get 401 or 403.
# Requests that would change something are malformed, and so get an error from their handler.
API_ROUTES = [
    *(("GET", path, URL_READERS | {"monitoring"}, 200) for path in ("/flagz", "/statusz")),
    ("GET", "/skiff/v1/ca", EVERYONE, 200),
    ("GET", "/skiff/v1/token-proofs", EVERYONE, 200),
    ("POST", "/skiff/v1/join", set(), None),  # takes its credential from the body: credentials_in_the_body
    ("POST", "/skiff/v1/node-certificate", EVERYONE, 422),  # the same
    ("GET", "/skiff/v1/status", URL_READERS | {"server"}, 200),
    ("DELETE", "/skiff/v1/servers/absent", ADMIN, 404),
    ("GET", "/skiff/v1/upgrade", URL_READERS, 200),
    ("POST", "/skiff/v1/upgrade/finalize", ADMIN, 200),
    ("GET", "/skiff/v1/encryption", URL_READERS, 200),
    ("GET", "/skiff/v1/next-root-key", {"server"}, 404),
    ("POST", "/skiff/v1/encryption/rotate", ADMIN, 200),
    ("POST", "/skiff/v1/encryption/rotate-root", ADMIN, 200),
    ("POST", "/skiff/v1/encryption/reload", ADMIN, 200),
    ("GET", "/skiff/v1/store", URL_READERS, 200),
    ("GET", "/skiff/v1/snapshots", URL_READERS, 200),
    ("POST", "/skiff/v1/snapshots", ADMIN, 200),
    ("GET", "/skiff/v1/snapshot", ADMIN, 200),
    ("GET", "/skiff/v1/state", ADMIN, 200),
    ("GET", "/skiff/v1/history?limit=1", ADMIN, 200),
    ("GET", "/skiff/v1/history?resource=secrets&namespace=kube-system", ADMIN, 200),
    ("GET", "/skiff/v1/tunnel", {"node"}, 101),
    ("POST", "/skiff/raft/v1", {"server"}, 400),
]
KUBELET_ROUTES = [
    *(
        ("GET", path, KUBELET_READERS, 200)
        for path in (
            "/healthz",
            "/pods",
            "/runningpods",
            "/runningpods/",
            "/configz",
            "/stats/summary",
            "/pods/",
            "/released-volumes",
        )
    ),
    *(
        ("GET", "/metrics" + part, KUBELET_READERS | {"monitoring"}, 200)
        for part in ("", "/resource", "/cadvisor", "/probes", "/slis")
    ),
    *(("GET", path, KUBELET_ADMINS, 200) for path in ("/flagz", "/statusz")),  # nodes/proxy does not cover them
    *(("GET", path, KUBELET_READERS, None) for path in ("/logs", "/logs/absent")),
    ("GET", "/containerLogs/default/absent/a", KUBELET_READERS, 404),
    *(
        (method, f"/{stream}/default/absent{container}", KUBELET_ADMINS, 404)
        for method in ("GET", "POST")
        for stream, container in (("exec", "/a"), ("attach", "/a"), ("portForward", ""))
    ),
    ("POST", "/test-pods", KUBELET_ADMINS, None),
    ("GET", "/test-pods", KUBELET_READERS, 404),
    *((method, "/test-pods/absent", KUBELET_ADMINS, 404) for method in ("POST", "DELETE")),
    ("GET", "/images", KUBELET_ADMINS, 200),
    ("GET", "/images/pulls", KUBELET_ADMINS, 200),
    ("GET", "/images/layers/a/b", KUBELET_ADMINS | {"node"}, 404),
    *(("POST", "/images/" + action, KUBELET_ADMINS, None) for action in ("import", "pull", "tag", "rm")),
]
# Path prefixes that are only used for routing and authorization.
PREFIXES = {"/", "/skiff/v1/", "/skiff/"}

fetch_kubectl()
enter_namespace()
cluster = Cluster(flags=["--cluster-init", "--node-name", "one", "--disable", "network,proxy,dns,ingress,scheduler"])
callers = {}
tokens = {}


def start():
    cluster.start(60)
    work, ca = cluster.data, cluster.data / "pki/ca"
    for role, flags in ("agent", ["--agent"]), ("server", []):
        tokens[role] = (
            cluster.skiff_command("token", "create", "--data-dir", str(work), *flags).stdout.strip().split("::")[2]
        )
    cluster.kubectl("create", "serviceaccount", "robot")
    for name, rule in ("urls", "--non-resource-url=*"), (
        "nodes",
        "--resource=nodes/proxy,nodes/stats,nodes/metrics,nodes/log",
    ):
        cluster.kubectl("create", "clusterrole", name, "--verb=get", rule)
        cluster.kubectl("create", "clusterrolebinding", name, "--clusterrole", name, "--user", name)
    openssl(
        "req", "-x509", *NEW_KEY, "-subj", "/CN=skiff-ca", "-keyout", work / "foreign.key", "-out", work / "foreign.crt"
    )
    callers.update(
        {
            "anonymous": Caller(HOST),
            "wrong token": Caller(HOST, token="abcdef.0123456789abcdef"),
            "other CA": Caller(
                HOST,
                issue(
                    work / "foreign",
                    work / "forged",
                    "/O=system:masters/O=skiff:servers/O=system:nodes/CN=system:node:two",
                ),
            ),
            "agent token": Caller(HOST, token=tokens["agent"]),
            "server token": Caller(HOST, token=tokens["server"]),
            "service account": Caller(HOST, token=cluster.kubectl("create", "token", "robot").stdout.strip()),
            "user": Caller(HOST, issue(ca, work / "user", "/CN=jane")),
            "node": Caller(HOST, issue(ca, work / "node", node_subject("two"))),
            "URL reader": Caller(HOST, issue(ca, work / "urls", "/CN=urls")),
            "node reader": Caller(HOST, issue(ca, work / "nodes", "/CN=nodes")),
            "server": Caller(HOST, work / "pki/peer"),
            "kubelet client": Caller(HOST, work / "pki/node-api-user"),
            "monitoring": Caller(HOST, issue(ca, work / "monitoring", "/O=system:monitoring/CN=prometheus")),
            "admin": Caller(HOST, work / "pki/admin"),
        }
    )
    assert set(callers) == EVERYONE, "an identity has no credentials"
    wait_for("the kubelet", lambda: callers["admin"].send("GET", "/api/v1/nodes/one/proxy/healthz")[0] == 200, 60)


def every_route_is_listed():
    def literals(pattern, files):
        return {found for file in files for found in re.findall(pattern, file.read_text())}

    servers = [
        file
        for folder in ("src/apiserver", "src/membership", "src/server", "src/features/backup", "src/raft", "include")
        for file in (ROOT / folder).rglob("*.?pp")
    ]
    kubelet = [
        ROOT / "src/kubelet" / name for name in ("server/node_api.cpp", "server/streams.cpp", "images/image_api.cpp")
    ]
    for found, routes in (
        (literals(r'"(/skiff/(?:v\d|raft)[\w/-]*)', servers), API_ROUTES),
        (literals(r'(?:path(?: == |\.starts_with\(|\.rfind\()|kLayers = )"(/[\w/-]*)"', kubelet), KUBELET_ROUTES),
    ):
        paths = {path.partition("?")[0] for _, path, _, _ in routes}
        missing = [
            route
            for route in found - PREFIXES - paths
            if not (route.endswith("/") and any(p.startswith(route) for p in paths))
        ]
        assert len(found) > 10 and not missing, f"routes without a row in this test: {missing}"


def run_matrix(routes, port):
    wrong = []
    for method, path, allowed, expected in routes:
        for name, caller in callers.items():
            status, text = caller.send(method, path, {} if method == "POST" else None, port)
            refused = status in (401, 403)
            if refused == (name in allowed) or (not refused and expected not in (None, status)):
                wrong.append(f"{name}: {method} {path}: {status} {text[:100].strip()}")
    assert not wrong, "\n".join(wrong)


def api_routes():
    run_matrix(API_ROUTES, 6443)


def kubelet_routes():
    run_matrix(KUBELET_ROUTES, 10250)


def other_spellings_and_methods_serve_nothing():
    """Permission for one path or method must not reach the handler of another."""
    for path in (
        "/skiff/v1/ca/../state",
        "/skiff/v1/ca/%2e%2e/state",
        "/skiff/v1/join/../encryption",
        "/skiff/v1/cax",
        "//skiff/v1/state",
        "/skiff/v1//state",
        "/skiff/v1/state/",
        "/skiff/v1/%73tate",
        "/skiff/v1/history/",
        "/skiff/v1/statusx",
        "/skiff/v1/tunnelx",
        "/skiff/v1/encryption/reload",
        "/skiff/v1/servers/one",
        "/healthz/../skiff/v1/state",
        "/skiff/raft/v1/../../v1/state",
    ):
        for name in "anonymous", "node", "URL reader":
            status, text = callers[name].send("GET", path)
            assert 400 <= status < 500, f"{name}: GET {path}: {status} {text[:100]}"
    for method in "PUT", "PATCH", "DELETE":
        for path in {path for _, path, _, _ in API_ROUTES}:
            status, text = callers["admin"].send(method, path)
            assert 400 <= status < 500, f"{method} {path}: {status} {text[:100]}"
    for path in (
        "/images/layers/../../pods",
        "/images/layers",
        "/imagesx",
        "/stats/../exec/default/a/a",
        "//images",
        "/metrics/../images",
        "/images/layers/..%2f..%2fpki/ca.key",
    ):
        for name in "node", "node reader":
            status, text = callers[name].send("GET", path, port=10250)
            assert 400 <= status < 500, f"{name}: GET {path}: {status} {text[:100]}"


def credentials_in_the_body():
    anonymous = callers["anonymous"]
    for token, status in (
        (tokens["agent"], 401),
        (tokens["server"][:7] + "0" * 16, 401),
        (tokens["server"], 400),
    ):  # 400: the rest is missing
        anonymous.expect(status, "POST", "/skiff/v1/join", {"token": token})
    cluster.kubectl("create", "-f", "-", stdin='{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "two"}}')
    for certificate, key, status in (
        ("node", "node", 200),
        ("node", "user", 401),
        ("user", "user", 401),
        ("forged", "forged", 401),
        ("pki/admin", "pki/admin", 401),
    ):
        anonymous.expect(
            status,
            "POST",
            "/skiff/v1/node-certificate",
            {
                "certificate": (cluster.data / f"{certificate}.crt").read_text(),
                "request": signing_request(cluster.data / f"{key}.key", node_subject("two")),
            },
        )


cluster.check_rights = lambda: None  # refusals are the point of this test
sys.exit(
    run_steps(
        "route_matrix",
        [
            start,
            every_route_is_listed,
            api_routes,
            kubelet_routes,
            other_spellings_and_methods_serve_nothing,
            credentials_in_the_body,
        ],
        cluster,
    )
)
