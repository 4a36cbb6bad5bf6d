"""CRDs and admission webhooks, with a real kubectl."""
import base64
import http.server
import json
import ssl
import subprocess
import sys
import threading

import harness
from harness import Cluster, check, wait_for

DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "boats.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "boats", "singular": "boat", "kind": "Boat", "shortNames": ["bt"]},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "additionalPrinterColumns": [{"name": "Sails", "type": "integer", "jsonPath": ".spec.sails"}],
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {
                            "spec": {
                                "type": "object",
                                "properties": {
                                    "sails": {
                                        "type": "integer",
                                        "minimum": 0,
                                        "default": 1,
                                        "description": "How many sails it carries.",
                                    }
                                },
                            },
                            "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                        },
                    }
                },
            }
        ],
    },
}


class Webhook:
    """An admission webhook on loopback: labels what is made, refuses what is called "bad"."""

    def __init__(self, directory):
        self.reviews = []
        key, certificate = directory / "hook-key.pem", directory / "hook.pem"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-keyout",
                key,
                "-out",
                certificate,
                "-days",
                "1",
                "-subj",
                "/CN=127.0.0.1",
                "-addext",
                "subjectAltName=IP:127.0.0.1",
            ],
            check=True,
            capture_output=True,
        )
        self.ca = base64.b64encode(certificate.read_bytes()).decode()
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                outer.reviews.append((self.path.split("?")[0], review["request"]))
                response = json.dumps(
                    {**review, "request": None, "response": outer.respond(self.path, review["request"])}
                ).encode()
                self.send_response(200)
                self.send_header("Content-Length", str(len(response)))
                self.end_headers()
                self.wfile.write(response)

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    @staticmethod
    def respond(path, request):
        response = {"uid": request["uid"], "allowed": True}
        if path.startswith("/label"):
            patch = [{"op": "add", "path": "/metadata/labels", "value": {"seen": "yes"}}]
            response.update(patchType="JSONPatch", patch=base64.b64encode(json.dumps(patch).encode()).decode())
        elif request.get("name") == "bad":
            response.update(allowed=False, status={"message": "no bad boats", "code": 403})
        return response

    def configuration(self, kind, path):
        return {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": kind,
            "metadata": {"name": "boats"},
            "webhooks": [
                {
                    "name": "boats.example.com",
                    "sideEffects": "None",
                    "admissionReviewVersions": ["v1"],
                    "timeoutSeconds": 5,
                    "clientConfig": {"url": f"https://127.0.0.1:{self.server.server_port}{path}", "caBundle": self.ca},
                    "rules": [
                        {
                            "operations": ["CREATE", "UPDATE", "DELETE"],
                            "apiGroups": ["example.com"],
                            "apiVersions": ["*"],
                            "resources": ["boats"],
                        }
                    ],
                }
            ],
        }


HERDS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: herds.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: herds, kind: Herd}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    subresources: {scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
"""


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    cluster = Cluster(flags=["--bind-address", "127.0.0.1", "--disable", "kubelet,network,proxy"])

    def apply(*documents, ok=True):
        return cluster.kubectl("apply", "-f", "-", ok=ok, stdin="\n---\n".join(json.dumps(d) for d in documents))

    def boat(name, **spec):
        return {"apiVersion": "example.com/v1", "kind": "Boat", "metadata": {"name": name}, "spec": spec}

    def a_definition_is_served_at_once():
        cluster.start()
        apply(DEFINITION)
        cluster.kubectl("wait", "--for=condition=Established", "crd/boats.example.com")
        apply(boat("ada"), boat("bob", sails=3))
        table = cluster.kubectl("get", "bt").stdout.split()
        assert table == ["NAME", "SAILS", "ada", "1", "bob", "3"], f"kubectl get bt: {table}"
        assert "How many sails" in cluster.kubectl("explain", "boat.spec.sails").stdout, "kubectl explain knows no sails"

    def its_rules_hold():
        refused = apply(boat("eve", sails=-1), ok=False).stderr
        assert "spec.sails in body should be greater than or equal to 0" in refused

    def webhooks_are_called():
        hook = Webhook(cluster.data)
        apply(
            hook.configuration("MutatingWebhookConfiguration", "/label"),
            hook.configuration("ValidatingWebhookConfiguration", "/judge"),
        )
        apply(boat("cleo"))
        assert cluster.json("get", "boat", "cleo")["metadata"]["labels"] == {"seen": "yes"}, "the label is missing"
        refused = apply(boat("bad"), ok=False).stderr
        assert 'admission webhook "boats.example.com" denied the request: no bad boats' in refused
        cluster.kubectl("delete", "boat", "cleo")
        path, last = hook.reviews[-1]
        assert last["operation"] == "DELETE" and last["oldObject"]["metadata"]["name"] == "cleo", f"{path}: {last}"
        hook.server.shutdown()
        hook.server.server_close()

    def a_dead_webhook_fails_as_its_policy_says():
        refused = apply(boat("dora"), ok=False).stderr
        assert 'failed calling webhook "boats.example.com"' in refused
        for kind in ("mutatingwebhookconfiguration", "validatingwebhookconfiguration"):
            cluster.kubectl("delete", kind, "boats")
        apply(boat("dora"))

    def crd_deletion_removes_its_objects():
        delete = ("delete", "crd", "boats.example.com", "--timeout=60s")
        # A slow disk lets a create arrive while the deletion is being committed.
        with cluster.traced("--trace=fsync,fdatasync", "--inject=fsync,fdatasync:delay_exit=500ms") as trace:
            deletion = threading.Thread(target=cluster.kubectl, args=delete)
            deletion.start()
            wait_for("the commit", lambda: "sync(" in harness.text_of(trace), pause=0.01)
            path = "/apis/example.com/v1/namespaces/default/boats"
            cluster.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(boat("late")), ok=False)
        deletion.join()
        cluster.kubectl("create", "-f", "-", stdin=json.dumps(DEFINITION))
        cluster.kubectl("wait", "--for=condition=Established", "crd/boats.example.com")
        assert not cluster.get_json(path)["items"], "an object has outlived its definition"
        cluster.kubectl(*delete)
        assert cluster.kubectl("get", "boats", ok=False).returncode != 0, "boats are still listed"
        wait_for("discovery without the group", lambda: "example.com" not in cluster.kubectl("api-versions").stdout)

    def pdb_uses_crd_scale():
        cluster.kubectl("apply", "-f", "-", stdin=HERDS)
        cluster.kubectl("wait", "--for=condition=Established", "crd/herds.example.org")
        herd = {"apiVersion": "example.org/v1", "kind": "Herd"}
        cluster.kubectl("create", "-f", "-", stdin=json.dumps({**herd, "metadata": {"name": "h"}, "spec": {"size": 5}}))
        owner = {**herd, "name": "h", "uid": cluster.json("get", "herd", "h")["metadata"]["uid"], "controller": True}
        cluster.kubectl(
            "run", "cow", "--image=skiff/demo", "--overrides", json.dumps({"metadata": {"ownerReferences": [owner]}})
        )
        cluster.kubectl("create", "pdb", "herd", "--selector=run=cow", "--max-unavailable=2")
        cluster.kubectl("wait", "--for=jsonpath={.status.desiredHealthy}=3", "pdb/herd")

    def objects_are_migrated_to_another_version():
        def apply(document):
            cluster.kubectl("apply", "-f", "-", stdin=json.dumps(document))

        def define(*names):
            versions = [
                {**DEFINITION["spec"]["versions"][0], "name": name, "storage": name == names[-1]} for name in names
            ]
            apply(
                {
                    **DEFINITION,
                    "metadata": {"name": "rafts.example.com"},
                    "spec": {**DEFINITION["spec"], "names": {"plural": "rafts", "kind": "Raft"}, "versions": versions},
                }
            )
            cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")

        def migrate(name, plural, end):
            apply(
                {
                    "apiVersion": "storagemigration.k8s.io/v1beta1",
                    "kind": "StorageVersionMigration",
                    "metadata": {"name": name},
                    "spec": {"resource": {"group": "example.com", "resource": plural}},
                }
            )
            cluster.kubectl("wait", f"--for=condition={end}", f"storageversionmigration/{name}")

        def revision():
            return cluster.json("get", "rafts.example.com", "old")["metadata"]["resourceVersion"]

        cluster.kubectl("apply", "-f", str(harness.ROOT / "configs" / "storage-migration.yaml"))
        define("v1")
        apply({"apiVersion": "example.com/v1", "kind": "Raft", "metadata": {"name": "old"}, "spec": {}})
        define("v1", "v2")
        before = revision()
        migrate("first", "rafts", "Succeeded")
        after = revision()
        migrate("again", "rafts", "Succeeded")
        assert before != after == revision(), "it was not written exactly once"
        assert cluster.json("get", "crd", "rafts.example.com")["status"]["storedVersions"] == ["v2"], "v1 is still stored"
        define("v2")
        migrate("wrong", "submarines", "Failed")

    def owners_outlive_their_versions():
        def define(*served):
            versions = [
                {**DEFINITION["spec"]["versions"][0], "name": name, "served": name in served, "storage": name == "v1"}
                for name in ("v1", "v2")
            ]
            spec = {**DEFINITION["spec"], "names": {"plural": "docks", "kind": "Dock"}, "versions": versions}
            apply({**DEFINITION, "metadata": {"name": "docks.example.com"}, "spec": spec})
            cluster.kubectl("wait", "--for=condition=Established", "crd/docks.example.com")

        def dock(version, name):
            document = {"apiVersion": f"example.com/{version}", "kind": "Dock", "metadata": {"name": name}}
            path = f"/apis/example.com/{version}/namespaces/default/docks"
            created = json.loads(cluster.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(document)).stdout)
            return {
                "apiVersion": created["apiVersion"],
                "kind": "Dock",
                "name": name,
                "uid": created["metadata"]["uid"],
            }

        def dependent(name, owner):
            apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": [owner]}})

        def dependents():
            return {item["metadata"]["name"] for item in cluster.json("get", "cm")["items"]} - {"kube-root-ca.crt"}

        def expect_kept(*names):
            dependent("canary", {"apiVersion": "v1", "kind": "Secret", "name": "absent", "uid": "1"})
            wait_for("a collection", lambda: "canary" not in dependents())
            assert dependents() == set(names), f"the dependents are {dependents()}"

        define("v1")
        cluster.kubectl("create", "quota", "docks", "--hard=count/docks.example.com=5")
        wait_for("the quota", lambda: cluster.json("get", "quota", "docks")["status"]["used"])
        owner = dock("v1", "north")
        dependent("first", owner)
        define("v2")
        dependent("second", owner)
        expect_kept("first", "second")
        define()
        dependent("third", owner)
        expect_kept("first", "second", "third")
        define("v2")
        dock("v2", "south")
        cluster.kubectl("wait", r"--for=jsonpath={.status.used.count/docks\.example\.com}=2", "quota/docks")
        cluster.kubectl("delete", "--raw", "/apis/example.com/v2/namespaces/default/docks/north")
        wait_for("the collection of the dependents", lambda: not dependents())
        cluster.kubectl("wait", r"--for=jsonpath={.status.used.count/docks\.example\.com}=1", "quota/docks")

    def an_annotation_applied_with_a_status_has_an_owner():
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "cow", "annotations": {"seen": "yes"}}}
        cluster.kubectl("apply", "--server-side", "--subresource=status", "-f", "-", stdin=json.dumps(pod))
        owners = cluster.json("get", "pod", "cow", "--show-managed-fields")["metadata"]["managedFields"]
        assert "f:seen" in json.dumps(owners), str(owners)

    def kinds_may_be_called_like_built_in_ones():
        kinds = {
            "Pod": "pods",
            "Service": "services",
            "Event": "events",
            "Namespace": "namespaces",
            "Node": "nodes",
            "ComponentStatus": "componentstatuses",
            "ResourceClaim": "resourceclaims",
            "Binding": "bindings",
            "CertificateSigningRequest": "certificatesigningrequests",
            "Secret": "secrets",
        }
        cluster.kubectl("create", "namespace", "alike")
        cluster.kubectl("create", "quota", "none", "-n", "alike", "--hard=pods=0,services=0,requests.cpu=0")
        for kind, plural in kinds.items():
            name = f"{plural}.alike.example"
            spec = {**DEFINITION["spec"], "group": "alike.example", "names": {"plural": plural, "kind": kind}}
            cluster.kubectl(
                "create", "-f", "-", stdin=json.dumps({**DEFINITION, "metadata": {"name": name}, "spec": spec})
            )
            cluster.kubectl("wait", "--for=condition=Established", f"crd/{name}")
            cluster.kubectl("create", "role", plural, "-n", "alike", "--verb=*", f"--resource={name},{name}/status")
            cluster.kubectl("create", "rolebinding", plural, "-n", "alike", f"--role={plural}", "--user=operator")
            one = {"apiVersion": "alike.example/v1", "kind": kind, "metadata": {"name": "a.b", "namespace": "alike"}}
            apply = ("apply", "--as=operator", "--server-side", "-f", "-")
            cluster.kubectl(*apply, stdin=json.dumps({**one, "spec": {"sails": 7}}))
            status = {"allocation": {"to": "me"}, "conditions": [{"type": "Approved"}]}
            cluster.kubectl(*apply, "--subresource=status", stdin=json.dumps({**one, "status": status}))
            kept = cluster.json("get", name, "a.b", "-n", "alike", "--show-managed-fields")
            assert kept["status"] == status and "f:conditions" in json.dumps(kept["metadata"]), str(kept)
            table = cluster.kubectl("get", name, "-n", "alike").stdout
            assert table.split() == ["NAME", "SAILS", "a.b", "7"], table
        cluster.kubectl("delete", "namespace", "alike", "--timeout=60s")

    return harness.run_steps(
        "extension",
        [
            a_definition_is_served_at_once,
            its_rules_hold,
            pdb_uses_crd_scale,
            an_annotation_applied_with_a_status_has_an_owner,
            webhooks_are_called,
            a_dead_webhook_fails_as_its_policy_says,
            crd_deletion_removes_its_objects,
            objects_are_migrated_to_another_version,
            owners_outlive_their_versions,
            kinds_may_be_called_like_built_in_ones,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
