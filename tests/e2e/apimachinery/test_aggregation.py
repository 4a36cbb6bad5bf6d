"""API aggregation with a real kubectl: availability; proxied requests, watches and upgrades; merged
discovery and OpenAPI; namespace deletion."""
import base64
import http.client
import json
import socket
import ssl
import subprocess
import sys

import harness
from sample_apiserver import GROUP, SCHEMA, VERSION, SampleApiServer
from harness import Cluster, check, wait_for

ADDRESS, PORT = "198.51.100.7", 8443  # on lo of the test's own network namespace
NAME = f"{VERSION}.{GROUP}"


def objects(ca):
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "harbor"},
        "spec": {"ports": [{"name": "https", "port": 443, "targetPort": PORT}]},
    }
    slice_ = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "addressType": "IPv4",
        "metadata": {"name": "harbor-1", "labels": {"kubernetes.io/service-name": "harbor"}},
        "ports": [{"name": "https", "port": PORT}],
        "endpoints": [{"addresses": [ADDRESS]}],
    }
    registration = {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": NAME},
        "spec": {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 2000,
            "versionPriority": 10,
            "caBundle": ca,
            "service": {"name": "harbor", "namespace": "default"},
        },
    }
    return service, slice_, registration


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    subprocess.run(["ip", "addr", "add", f"{ADDRESS}/32", "dev", "lo"], check=True)
    cluster = Cluster(flags=["--bind-address", "127.0.0.1", "--disable", "kubelet,network,proxy"])
    key, certificate = cluster.data / "harbor-key.pem", cluster.data / "harbor.pem"
    harbor = None

    def apply(*documents):
        return cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))

    def ship(name):
        return json.dumps(
            {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Ship", "metadata": {"name": name}, "spec": {"flag": "NL"}}
        )

    def row():
        return cluster.kubectl("get", "apiservice", NAME, "--no-headers").stdout.split()[1:-1]

    def built_in_groups_are_registered():
        cluster.start()
        assert cluster.kubectl("get", "apiservice", "v1.apps", "--no-headers").stdout.split()[1:3] == ["Local", "True"], "v1.apps"

    def one_without_a_server_is_unavailable():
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
                "/CN=harbor",
                "-addext",
                "subjectAltName=DNS:harbor.default.svc",
            ],
            check=True,
            capture_output=True,
        )
        service, slice_, registration = objects(base64.b64encode(certificate.read_bytes()).decode())
        apply(registration)
        wait_for("a verdict", lambda: row() == ["default/harbor", "False", "(ServiceNotFound)"])
        refused = cluster.kubectl("get", "--raw", f"/apis/{GROUP}/{VERSION}/ships", ok=False).stderr
        assert "currently unable to handle the request" in refused
        apply(service, slice_)
        wait_for("another verdict", lambda: row() == ["default/harbor", "False", "(FailedDiscoveryCheck)"])

    def it_is_available_once_it_answers():
        nonlocal harbor
        trust = cluster.json("get", "configmap", "-n", "kube-system", "extension-apiserver-authentication")["data"]
        assert json.loads(trust["requestheader-allowed-names"]) == ["front-proxy-client"], f"{trust}"
        harbor = SampleApiServer((ADDRESS, PORT), certificate, key, trust["requestheader-client-ca-file"])
        cluster.kubectl("wait", "--for=condition=Available", f"apiservice/{NAME}", "--timeout=40s")

    def its_kinds_are_like_all_others():
        listed = cluster.kubectl("api-resources", f"--api-group={GROUP}", "--no-headers").stdout.split()
        assert listed == ["ships", "sh", f"{GROUP}/{VERSION}", "true", "Ship"], f"api-resources: {listed}"
        cluster.kubectl("create", "-f", "-", stdin=ship("batavia"))
        assert "Where she comes from" in cluster.kubectl("explain", "ship.spec.flag").stdout, "kubectl explain"
        merged = json.loads(cluster.kubectl("get", "--raw", "/openapi/v2").stdout)
        assert SCHEMA in merged["definitions"], "OpenAPI v2 without ships"
        assert cluster.json("get", "sh", "batavia")["spec"] == {"flag": "NL"}, "kubectl get sh"
        # Controllers send requests too.
        user, groups, _ = [entry for entry in harbor.requests if entry[2].endswith("/ships/batavia")][-1]
        assert user == "system:admin" and "system:masters" in groups, f"{user} {groups}"
        token = cluster.kubectl("create", "token", "default").stdout.strip()
        cluster.kubectl("--token", token, "get", "--raw", f"/apis/{GROUP}/{VERSION}")  # fails if the token is forwarded

    def watches_are_proxied():
        watch = subprocess.Popen(
            [
                str(harness.tools_dir() / "kubectl"),
                "--kubeconfig",
                str(cluster.kubeconfig),
                "get",
                "ships",
                "-w",
                "-o",
                "name",
            ],
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            assert watch.stdout.readline().strip() == f"ship.{GROUP}/batavia", "the first line of the watch"
            wait_for("the watch", lambda: harbor.watchers)
            cluster.kubectl("create", "-f", "-", stdin=ship("vasa"))
            assert watch.stdout.readline().strip() == f"ship.{GROUP}/vasa", "the second line of the watch"
        finally:
            watch.kill()
            watch.wait()

    def admin_tls():
        user = cluster.json("config", "view", "--raw")["users"][0]["user"]
        for name, field in (("admin.pem", "client-certificate-data"), ("admin-key.pem", "client-key-data")):
            (cluster.data / name).write_bytes(base64.b64decode(user[field]))
        context = ssl._create_unverified_context()
        context.load_cert_chain(cluster.data / "admin.pem", cluster.data / "admin-key.pem")
        return context

    def redirects_are_refused():
        status = {"addresses": [{"type": "InternalIP", "address": ADDRESS}]}
        apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}, "status": status})
        context, statuses = admin_tls(), []
        for path in f"/apis/{GROUP}/{VERSION}/moved", f"/api/v1/nodes/https:a:{PORT}/proxy/moved":
            for headers in {}, {"Connection": "Upgrade", "Upgrade": "echo"}:
                connection = http.client.HTTPSConnection("127.0.0.1", 6443, context=context, timeout=60)
                connection.request("GET", path, headers=headers)
                statuses.append(connection.getresponse().status)
                connection.close()
        # Web applications behind a proxy subresource need ordinary redirects.
        assert statuses == [502, 503, 307, 500]

    def upgrades_are_proxied():
        with admin_tls().wrap_socket(socket.create_connection(("127.0.0.1", 6443), 10)) as connection:
            connection.sendall(
                f"GET /apis/{GROUP}/{VERSION}/namespaces/default/ships/vasa/bridge HTTP/1.1\r\nHost: kubernetes\r\n"
                "Connection: Upgrade\r\nUpgrade: echo\r\n\r\n".encode()
            )
            with connection.makefile("rb") as response:
                assert b" 101 " in response.readline(), "no upgrade"
                while response.readline() != b"\r\n":
                    pass
                connection.sendall(b"ahoy\n")
                assert response.readline() == b"ahoy\n", "no echo"

    def namespace_deletion_removes_aggregated_objects():
        cluster.kubectl("create", "namespace", "dock")
        cluster.kubectl("create", "-n", "dock", "-f", "-", stdin=ship("mayflower"))
        cluster.kubectl("delete", "namespace", "dock", "--timeout=60s")
        assert sorted(harbor.ships) == [("default", "batavia"), ("default", "vasa")], f"{list(harbor.ships)}"

    def owners_and_their_dependents_may_live_on_either_side():
        def owned(document, kind, version, name):
            uid = cluster.json("get", kind, name)["metadata"]["uid"]
            document["metadata"]["ownerReferences"] = [{"apiVersion": version, "kind": kind, "name": name, "uid": uid}]
            cluster.kubectl("create", "-f", "-", stdin=json.dumps(document))

        cluster.kubectl("create", "configmap", "captain")
        owned(json.loads(ship("prize")), "ConfigMap", "v1", "captain")
        owned(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cargo"}},
            "Ship",
            f"{GROUP}/{VERSION}",
            "prize",
        )
        cluster.kubectl("delete", "configmap", "captain")
        wait_for("the captain's ship to go", lambda: ("default", "prize") not in harbor.ships)
        wait_for("her cargo to go", lambda: cluster.kubectl("get", "configmap", "cargo", ok=False).returncode != 0)
        assert ("default", "vasa") in harbor.ships, "a ship without an owner is gone"

    def one_that_stops_is_unavailable_again():
        harbor.stop()
        refused = cluster.kubectl("get", "ships", ok=False).stderr
        assert "unable to handle the request" in refused or "ServiceUnavailable" in refused, refused
        cluster.kubectl("delete", "apiservice", NAME)
        wait_for("discovery without the group", lambda: GROUP not in cluster.kubectl("api-versions").stdout)

    return harness.run_steps(
        "aggregation",
        [
            built_in_groups_are_registered,
            one_without_a_server_is_unavailable,
            it_is_available_once_it_answers,
            its_kinds_are_like_all_others,
            watches_are_proxied,
            redirects_are_refused,
            upgrades_are_proxied,
            namespace_deletion_removes_aggregated_objects,
            owners_and_their_dependents_may_live_on_either_side,
            one_that_stops_is_unavailable_again,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
