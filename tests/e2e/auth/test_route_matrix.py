"""Requests every route that skiff adds to port 6443, and every route of the kubelet, as every kind of identity.
A route that appears in the sources but not in these tables fails the test."""
import pathlib
import re

import pytest

from api import Api
from clusters import http_status, new_token
from common import ROOT, wait_for
from manifests import RBAC, binding, manifest
from nodes import Server
from x509 import issue, key_pair, new_certificate, node_subject, signing_request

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
    ("POST", "/skiff/v1/join", set(), None),  # takes its credential from the body; see below
    ("POST", "/skiff/v1/node-certificate", EVERYONE, 422),  # the same
    ("GET", "/skiff/v1/status", URL_READERS | {"server"}, 200),
    ("DELETE", "/skiff/v1/servers/absent", ADMIN, 404),
    ("GET", "/skiff/v1/upgrade", URL_READERS, 200),
    ("POST", "/skiff/v1/upgrade/finalize", ADMIN, 200),
    ("GET", "/skiff/v1/encryption", URL_READERS, 200),
    ("GET", "/skiff/v1/next-root-key", {"server"}, 404),
    ("GET", "/skiff/v1/member-keys", {"server"}, 200),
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
            "/healthz/ping",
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
    *(("POST", "/images/" + action, KUBELET_ADMINS, None) for action in ("upload", "import", "pull", "tag", "rm")),
]
# Path prefixes that are only used for routing and authorization.
PREFIXES = {"/", "/skiff/v1/", "/skiff/"}

API, KUBELET = "https://127.0.0.1:6443", "https://127.0.0.1:10250"


@pytest.fixture(scope="module")
def server():
    server = Server("--cluster-init", "--disable", "network,proxy,dns,ingress,scheduler", name="one").start()
    server.expected_refusal = "."  # refusals are the point of this test
    nodes = {"apiGroups": [""], "resources": ["nodes/proxy", "nodes/stats", "nodes/metrics", "nodes/log"]}
    for name, rule in ("urls", {"nonResourceURLs": ["*"]}), ("nodes", nodes):
        role = manifest("ClusterRole", name, RBAC + "/v1", rules=[{"verbs": ["get"], **rule}])
        server.api.create(role, binding(name, name, name))
    server.api.create(manifest("ServiceAccount", "robot"))
    wait_for("the kubelet", lambda: http_status(server, "/api/v1/nodes/one/proxy/healthz") == 200)
    return server


@pytest.fixture(scope="module")
def credentials(server):
    """The arguments of Api.as_user() for each identity."""

    def issued(name, subject, ca=server.data / "pki/ca"):
        return key_pair(issue(ca, server.files / name, subject))

    foreign = new_certificate(server.files / "foreign", "/CN=skiff-ca")
    return {
        "anonymous": {},
        "wrong token": {"token": "abcdef.0123456789abcdef"},
        "other CA": issued("forged", "/O=system:masters/O=skiff:servers/O=system:nodes/CN=system:node:two", foreign),
        "agent token": {"token": new_token(server, "--agent").split("::")[2]},
        "server token": {"token": new_token(server).split("::")[2]},
        "service account": {"token": server.api.token("robot")},
        "user": issued("user", "/CN=jane"),
        "node": issued("node", node_subject("two")),
        "URL reader": issued("urls", "/CN=urls"),
        "node reader": issued("nodes", "/CN=nodes"),
        "server": key_pair(server.data / "pki/peer"),
        "kubelet client": key_pair(server.data / "pki/node-api-user"),
        "monitoring": issued("monitoring", "/O=system:monitoring/CN=prometheus"),
        "admin": key_pair(server.data / "pki/admin"),
    }


@pytest.fixture(scope="module")
def callers(credentials):
    """A client for each URL and identity."""
    assert set(credentials) == EVERYONE
    return {url: {name: Api(url).as_user(**one) for name, one in credentials.items()} for url in (API, KUBELET)}


def test_every_route_is_listed():
    def literals(pattern, files):
        return {found for file in files for found in re.findall(pattern, file.read_text())}

    servers = [
        file
        for folder in (
            "src/controlplane/apiserver",
            "src/program/membership",
            "src/program/server",
            "src/features/backup",
            "src/storage/raft",
            "include",
        )
        for file in (ROOT / folder).rglob("*.?pp")
    ]
    kubelet = [
        ROOT / "src/node/kubelet" / name
        for name in ("server/node_api.cpp", "server/streams.cpp", "images/image_api.cpp")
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


@pytest.mark.parametrize(
    "url, method, path, allowed, expected",
    [
        *(pytest.param(API, *row, id=f"api {row[0]} {row[1]}") for row in API_ROUTES),
        *(pytest.param(KUBELET, *row, id=f"kubelet {row[0]} {row[1]}") for row in KUBELET_ROUTES),
    ],
)
def test_a_route_admits_only_its_callers(callers, url, method, path, allowed, expected):
    for name, caller in callers[url].items():
        response = caller.request(method, path, {} if method == "POST" else None)
        if response.status == 101:
            caller.close()
        assert (response.status not in (401, 403)) == (name in allowed), name
        assert name not in allowed or expected in (None, response.status), name


@pytest.mark.parametrize(
    "path",
    [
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
    ],
)
def test_another_spelling_serves_nothing(callers, path):
    """Permission for one path must not reach the handler of another."""
    for name in "anonymous", "node", "URL reader":
        callers[API][name].expect(range(400, 500), "GET", path)


@pytest.mark.parametrize(
    "path",
    [
        "/images/layers/../../pods",
        "/images/layers",
        "/imagesx",
        "/stats/../exec/default/a/a",
        "//images",
        "/metrics/../images",
        "/images/layers/..%2f..%2fpki/ca.key",
    ],
)
def test_another_spelling_serves_nothing_on_the_kubelet(callers, path):
    for name in "node", "node reader":
        callers[KUBELET][name].expect(range(400, 500), "GET", path)


@pytest.mark.parametrize("method", ["PUT", "PATCH", "DELETE"])
def test_another_method_serves_nothing(server, method):
    for _, path, _, _ in API_ROUTES:
        server.api.expect(range(400, 500), method, path)


def test_a_join_needs_a_server_token_in_the_body(credentials):
    agent, server = credentials["agent token"]["token"], credentials["server token"]["token"]
    for token, status in (agent, 401), (server[:7] + "0" * 16, 401), (server, 400):  # 400: the rest is missing
        Api().expect(status, "POST", "/skiff/v1/join", {"token": token})


@pytest.mark.parametrize(
    "certificate, key",
    [("node", "node"), ("node", "user"), ("user", "user"), ("other CA", "other CA"), ("admin", "admin")],
)
def test_a_renewal_needs_the_nodes_certificate_and_key_in_the_body(server, credentials, certificate, key):
    server.api.apply(manifest("Node", "two"))
    body = {
        "certificate": pathlib.Path(credentials[certificate]["certificate"]).read_text(),
        "request": signing_request(pathlib.Path(credentials[key]["key"]), node_subject("two")),
    }
    Api().expect(200 if certificate == key == "node" else 401, "POST", "/skiff/v1/node-certificate", body)
