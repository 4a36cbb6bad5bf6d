"""Every authorization check consults the configured authorizers in order, and the server returns only what it authorized."""
import base64
import http.server
import json
import subprocess
import sys
import threading

import harness
from harness import check, wait_for
from rest import RestCluster

CORE = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
CSRS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
HISTORY = "/skiff/v1/history?namespace=default"


class Webhook(http.server.BaseHTTPRequestHandler):
    """Allows alice, who has no role. Of the cluster admins, denies bob everything, dave some requests and carol nothing."""

    users = set()
    attributes = {}  # of alice's latest review for each resource

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        user, attributes = review["spec"]["user"], review["spec"].get("resourceAttributes", {})
        self.users.add(user)
        if user == "alice":
            self.attributes[attributes.get("resource")] = attributes
        restricted = (
            attributes.get("resource") in ("secrets", "signers")
            or attributes.get("subresource") == "binding"
            or (attributes.get("verb"), attributes.get("resource")) == ("create", "serviceaccounts")
        )
        denied = user in ("bob", "system:node:denied") or (user == "dave" and restricted)
        body = json.dumps({**review, "status": {"allowed": user == "alice", "denied": denied}}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass


def named(name, **fields):
    return {"metadata": {"name": name}, **fields}


def binding(name, kind, role, *users):
    return named(
        name, roleRef={"kind": kind, "name": role}, subjects=[{"kind": "User", "name": user} for user in users]
    )


def as_node(name):
    return {"Impersonate-User": "system:node:" + name, "Impersonate-Group": "system:nodes"}


class Test:
    def __init__(self):
        self.cluster = RestCluster(["alice", "bob", "carol", "dave", "reader", "narrow", "monitor"])
        self.expect = self.cluster.expect
        self.flags = self.cluster.flags
        http.server.ThreadingHTTPServer.request_queue_size = 128
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.kubeconfig = self.cluster.data / "webhook.json"
        self.kubeconfig.write_text(
            json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "current-context": "a",
                    "users": [{"name": "a", "user": {}}],
                    "clusters": [{"name": "a", "cluster": {"server": f"http://127.0.0.1:{server.server_port}/review"}}],
                    "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
                }
            )
        )

    def restart(self, modes):
        self.cluster.stop()
        self.cluster.flags = self.flags + ["--authorization-mode", modes]
        if "Webhook" in modes:
            self.cluster.flags += [
                "--authorization-webhook-config-file",
                str(self.kubeconfig),
                "--authorization-webhook-cache-unauthorized-ttl",
                "0s",
            ]
        self.cluster.start()

    def start(self):
        self.restart("Node,Webhook,RBAC")
        self.expect(
            201,
            "POST",
            RBAC + "/clusterrolebindings",
            binding("admins", "ClusterRole", "cluster-admin", "bob", "carol", "dave"),
        )
        for name in "one", "two":
            self.expect(201, "POST", CORE + "/secrets", named(name))
        for user, rule in (
            ("reader", {"resources": ["*"], "verbs": ["get", "list"]}),
            ("narrow", {"resources": ["secrets/history", "pods/exec"], "verbs": ["*"], "resourceNames": ["one"]}),
        ):
            self.expect(
                201, "POST", RBAC + "/namespaces/default/roles", named(user, rules=[{"apiGroups": ["*"], **rule}])
            )
            self.expect(201, "POST", RBAC + "/namespaces/default/rolebindings", binding(user, "Role", user, user))

    def webhook_precedes_rbac(self):
        for user, status in ("alice", 200), ("bob", 403), ("carol", 200):
            self.expect(status, "GET", CORE + "/secrets", user=user)
        self.expect(200, "GET", "/api/v1/nodes", headers=as_node("denied"))
        self.expect(
            200, "GET", CORE + "/secrets", headers={"Impersonate-User": "bob", "Impersonate-Group": "system:masters"}
        )
        wait_for("a review of an in-process controller", lambda: "system:kube-controller-manager" in Webhook.users)

    def webhook_receives_selectors(self):
        labels = [
            {"key": "a", "operator": "In", "values": ["b"]},
            {"key": "c", "operator": "NotIn", "values": ["d", "e"]},
            {"key": "f", "operator": "DoesNotExist"},
        ]
        fields = [{"key": "metadata.name", "operator": "NotIn", "values": ["x"]}]
        query = "?labelSelector=a=b,c+notin+(d,e),!f&fieldSelector=metadata.name!=x"
        self.expect(200, "GET", CORE + "/pods" + query, user="alice")
        self.expect(200, "DELETE", CORE + "/limitranges" + query, user="alice")
        self.expect(
            201,
            "POST",
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            {
                "spec": {
                    "user": "alice",
                    "resourceAttributes": {
                        "verb": "watch",
                        "resource": "services",
                        "labelSelector": {"requirements": labels},
                        "fieldSelector": {"requirements": fields},
                    },
                }
            },
        )
        for resource in "pods", "limitranges", "services":
            got = Webhook.attributes[resource]
            assert ((got.get("labelSelector"), got.get("fieldSelector"))
                == ({"requirements": labels}, {"requirements": fields})), got
        self.expect(404, "GET", CORE + "/pods/absent" + query, user="alice")  # a get ignores selectors
        assert "labelSelector" not in Webhook.attributes["pods"]

    def impersonation(self):
        for user, status in ("alice", 200), ("bob", 403):
            self.expect(
                status,
                "GET",
                CORE + "/secrets",
                user=user,
                headers={"Impersonate-User": "carol", "Impersonate-Group": "g"},
            )

    def streams(self):
        for subresource in "exec", "attach", "portforward":
            for user, status in ("alice", 404), ("bob", 403), ("reader", 403):
                self.expect(status, "GET", f"{CORE}/pods/absent/{subresource}", user=user)

    def escalate_and_bind(self):
        role = named("all", rules=[{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}])
        self.expect(201, "POST", RBAC + "/clusterroles", role, user="alice")
        self.expect(
            201, "POST", RBAC + "/clusterrolebindings", binding("all", "ClusterRole", "all", "other"), user="alice"
        )

    def create_by_apply(self):
        for user, status in ("dave", 403), ("alice", 201):
            self.expect(
                status,
                "PATCH",
                CORE + "/serviceaccounts/new?fieldManager=test",
                named("new", apiVersion="v1", kind="ServiceAccount"),
                user=user,
                headers={"Content-Type": "application/apply-patch+yaml"},
            )

    def certificate_approval(self):
        pem = subprocess.run(
            [
                "openssl",
                "req",
                "-new",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-keyout",
                self.cluster.data / "csr.key",
                "-subj",
                "/CN=a/O=skiff:servers",
            ],
            check=True,
            capture_output=True,
        ).stdout
        spec = {"request": base64.b64encode(pem).decode(), "signerName": "example.com/a", "usages": ["client auth"]}
        self.expect(201, "POST", CSRS, named("a", spec=spec))
        for user, status in ("dave", 403), ("alice", 200):
            self.expect(
                status,
                "PATCH",
                CSRS + "/a/approval",
                {"status": {"conditions": [{"type": "Approved", "status": "True"}]}},
                user=user,
            )
        self.expect(403, "POST", CSRS, named("b", spec={**spec, "signerName": "kubernetes.io/kube-apiserver-client"}))

    def resource_claim_status(self):
        claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
        self.expect(201, "POST", claims, named("a", spec={}))
        for user, status in ("dave", 422), ("alice", 200):
            self.expect(status, "PATCH", claims + "/a/status", {"status": {"allocation": {"devices": {}}}}, user=user)

    def cel_authorizer(self):
        group = "/apis/admissionregistration.k8s.io/v1"
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
        self.expect(
            201,
            "POST",
            group + "/validatingadmissionpolicies",
            named(
                "a",
                spec={
                    "matchConstraints": {"resourceRules": [rule]},
                    "validations": [{"expression": "variables.watch && variables.get"}],
                    "variables": [
                        {
                            "name": verb,
                            "expression": f"authorizer.group('').resource('secrets').check('{verb}').allowed()",
                        }
                        for verb in ("watch", "get")
                    ],
                },
            ),
        )
        self.expect(
            201,
            "POST",
            group + "/validatingadmissionpolicybindings",
            named("a", spec={"policyName": "a", "validationActions": ["Deny"]}),
        )
        for user, status in ("dave", 422), ("alice", 201), ("carol", 201):
            self.expect(status, "POST", CORE + "/configmaps", named(user), user=user)

    def reviews(self):
        group = "/apis/authorization.k8s.io/v1"
        review = self.expect(
            201,
            "POST",
            group + "/subjectaccessreviews",
            {"spec": {"user": "bob", "resourceAttributes": {"verb": "get"}}},
        )
        assert review["status"] == {"allowed": False, "denied": True}, review
        review = self.expect(
            201, "POST", group + "/selfsubjectrulesreviews", {"spec": {"namespace": "default"}}, user="dave"
        )
        assert review["status"]["incomplete"], review

    def skiff_endpoints(self):
        for path in "status", "encryption", "store", "snapshots", "history":
            for user, status in ("alice", 200), ("bob", 403), ("reader", 403), ("unknown", 401):
                self.expect(status, "GET", "/skiff/v1/" + path, user=user)
        self.expect(403, "DELETE", "/skiff/v1/servers/a", user="bob")

    def exports_require_reading_everything(self):
        self.expect(
            201, "POST", RBAC + "/clusterroles", named("urls", rules=[{"nonResourceURLs": ["*"], "verbs": ["get"]}])
        )
        self.expect(
            201, "POST", RBAC + "/clusterrolebindings", binding("urls", "ClusterRole", "urls", "monitor", "reader")
        )
        for user in "monitor", "reader", "dave":
            for path in "state", "state?revision=1", "snapshot", "tunnel":
                self.expect(403, "GET", "/skiff/v1/" + path, user=user)
        for user in "alice", "carol":
            self.expect(200, "GET", "/skiff/v1/snapshot", user=user)

    def history_omits_denied_resources(self):
        for user, visible in ("carol", True), ("dave", False):
            resources = {change["resource"] for change in self.expect(200, "GET", HISTORY, user=user)["changes"]}
            assert "roles" in resources and ("secrets" in resources) == visible, f"{user}: {resources}"

    def history_of_cluster_scoped_resources(self):
        for query in (
            "resource=nodes",
            "resource=namespaces&name=kube-system",
            "group=rbac.authorization.k8s.io&resource=clusterrolebindings",
        ):
            self.expect(403, "GET", f"{HISTORY}&{query}", user="reader")

    def history_with_a_selector(self):
        self.expect(200, "GET", HISTORY + "&resource=secrets&name=one", user="narrow")
        self.expect(403, "GET", HISTORY + "&resource=secrets&fieldSelector=metadata.name=one", user="narrow")

    def watch_of_a_subresource(self):
        self.expect(405, "GET", "/api/v1/watch/namespaces/default/pods/one/exec?timeoutSeconds=1", user="narrow")

    def history_of_a_name_without_a_resource(self):
        self.expect(400, "GET", HISTORY + "&name=x&after=999999", user="reader")

    def other_orders(self):
        for modes, bob, carol, node in (
            ("Node,Webhook", 403, 403, 200),
            ("RBAC,Webhook,Node", 200, 200, 403),
            ("AlwaysDeny,RBAC", 200, 200, 403),
            ("Webhook,AlwaysAllow", 403, 200, 403),
        ):
            self.restart(modes)
            self.expect(bob, "GET", "/api/v1/nodes", user="bob")
            self.expect(carol, "GET", "/api/v1/nodes", user="carol")
            self.expect(node, "GET", "/api/v1/nodes", headers=as_node("denied"))


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    return harness.run_steps(
        "authorizer_chain",
        [
            test.start,
            test.webhook_precedes_rbac,
            test.webhook_receives_selectors,
            test.impersonation,
            test.streams,
            test.escalate_and_bind,
            test.create_by_apply,
            test.certificate_approval,
            test.resource_claim_status,
            test.cel_authorizer,
            test.reviews,
            test.skiff_endpoints,
            test.exports_require_reading_everything,
            test.history_omits_denied_resources,
            test.history_of_cluster_scoped_resources,
            test.history_with_a_selector,
            test.watch_of_a_subresource,
            test.history_of_a_name_without_a_resource,
            test.other_orders,
        ],
        test.cluster,
    )


sys.exit(main())
