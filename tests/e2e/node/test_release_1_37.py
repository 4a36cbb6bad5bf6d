"""The features that Kubernetes 1.37 adds, on a real node: trust bundles, pod certificates that openssl signs, device taint
rules, storage version migration, and what else its feature gates enable."""
import base64
import datetime

import pytest

import sandbox
from api import ApiError, condition
from common import text_of, wait_for
from manifests import BUSYBOX, RBAC, binding, busybox_pod, manifest
from nodes import Server
from pods import claimed, pod_with, start_pods, volume_and_claim
from x509 import new_certificate, openssl

SIGNER = "example.com/test"
CERTIFICATES, DEVICES = "certificates.k8s.io/v1", "resource.k8s.io/v1"
KEY_TYPES = {"ED25519": "ED25519", "ECDSAP384": "P-384", "RSA3072": "3072 bit"}
REQUESTS = "podcertificaterequests"


@pytest.fixture(scope="module")
def server():
    """The user "writer" may write the objects, but has no permission for the signer."""
    server = Server("--emulated-version", "1.37", name="node")
    server.expected_refusal = "system:node:other"
    rule = {"apiGroups": ["certificates.k8s.io"], "resources": ["clustertrustbundles", f"{REQUESTS}/status"]}
    role = manifest("ClusterRole", "w", f"{RBAC}/v1", rules=[{**rule, "verbs": ["create", "update"]}])
    server.start_node().api.create(role, binding("w", "w", "writer"))
    return server


@pytest.fixture(scope="module")
def ca():
    return new_certificate(sandbox.directory() / "ca", "/CN=one")


def projecting(kind, *sources):
    return pod_with("pod", {"projected": {"sources": [{kind: source} for source in sources]}})


def bundle(name, pem):
    spec = {"signerName": SIGNER, "trustBundle": pem}
    return manifest(
        "ClusterTrustBundle", f"example.com:test:{name}", CERTIFICATES, {"labels": {"live": "yes"}}, spec=spec
    )


def test_kubelet_reports_the_release(server):
    assert server.api.get("node", "node")["status"]["nodeInfo"]["kubeletVersion"].startswith("v1.37.")


def test_trust_bundles_are_mounted_updated_and_validated(server, api, ca, tmp_path):
    one, two = (text_of(f"{stem}.crt") for stem in (ca, new_certificate(tmp_path / "two", "/CN=two")))
    api.create(bundle("a", one), bundle("b", "a comment\n" + one))
    sources = [
        {"signerName": SIGNER, "labelSelector": {"matchLabels": {"live": "yes"}}, "path": "ca"},
        {"signerName": "kubernetes.io/kube-apiserver-serving", "labelSelector": {}, "path": "api"},
        {"name": "absent", "optional": True, "path": "none"},
    ]
    start_pods(api, projecting("clusterTrustBundle", *sources))
    assert api.sh("pod", "cat /v/ca") == one
    assert api.sh("pod", "cat /v/api") == (server.data / "pki/ca.crt").read_text()
    api.apply(bundle("b", two))
    wait_for("the update", lambda: api.sh("pod", "cat /v/ca", ok=False) in (one + two, two + one), 30)
    with pytest.raises(ApiError, match="appears twice"):
        api.create(bundle("c", one + one))
    with pytest.raises(ApiError, match="not permitted to attest"):
        api.impersonating("writer").create(bundle("c", one))


def request_certificates(api, *key_types, **fields):
    """Creates a pod, and returns its requests."""
    sources = [{"signerName": SIGNER, "keyType": name, "credentialBundlePath": name, **fields} for name in key_types]
    api.create(projecting("podCertificate", *sources))
    requests = api.wait_list(REQUESTS, lambda found: len(found) == len(sources), fieldSelector="spec.podName=pod")
    return [{"apiVersion": CERTIFICATES, "kind": "PodCertificateRequest", **request} for request in requests]


def issued(ca, request):
    """The status that a signer would write."""
    csr, leaf = ca.with_name("csr"), ca.with_name("leaf")
    csr.write_bytes(base64.b64decode(request["spec"]["stubPKCS10Request"]))
    signer = "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"
    openssl("x509", "-req", "-inform", "DER", "-in", csr, *signer, "-subj", "/CN=pod", "-days", 1, "-out", leaf)
    dates = openssl("x509", "-in", leaf, "-noout", "-dates", "-dateopt", "iso_8601").splitlines()
    start, end = (line.split("=")[1].replace(" ", "T") for line in dates)
    refresh = datetime.datetime.strptime(start, "%Y-%m-%dT%H:%M:%SZ") + datetime.timedelta(hours=12)
    return {
        "conditions": [
            {"type": "Issued", "status": "True", "reason": "Ok", "message": "", "lastTransitionTime": start}
        ],
        "certificateChain": leaf.read_text(),
        "notBefore": start,
        "notAfter": end,
        "beginRefreshAt": refresh.isoformat() + "Z",
    }


def answer(api, request, status):
    api.replace({**request, "status": status}, subresource="status")


def test_pod_starts_once_it_has_its_certificates(server, api, ca):
    requests = request_certificates(api, *KEY_TYPES)
    with pytest.raises(ApiError, match="not for the requested key"):
        answer(api, requests[0], issued(ca, requests[1]))
    with pytest.raises(ApiError, match="not permitted to sign"):
        answer(api.impersonating("writer"), requests[0], issued(ca, requests[0]))
    for request in requests:
        assert api.get("pod", "pod")["status"]["phase"] == "Pending"
        answer(api, request, issued(ca, request))
    api.wait_ready("pod")
    for key_type, description in KEY_TYPES.items():
        file = server.write("bundle.pem", api.sh("pod", f"cat /v/{key_type}"))
        assert description in openssl("pkey", "-in", file, "-text", "-noout")
        assert openssl("pkey", "-in", file, "-pubout") == openssl("x509", "-in", file, "-pubkey", "-noout")
    assert server.kubectl("get", REQUESTS, "-n", api.namespace).stdout.count("Issued") == len(KEY_TYPES)


def test_nodes_request_only_for_their_pods(api):
    start_pods(api, busybox_pod("another"))
    (request,) = request_certificates(api, "ED25519")
    own, other = (api.impersonating(f"system:node:{name}", "system:nodes") for name in ("node", "other"))

    def forge(node, **changes):
        body = manifest("PodCertificateRequest", "forged", CERTIFICATES, spec={**request["spec"], **changes})
        return node.request("POST", api.path(REQUESTS, dryRun="All"), body)

    assert forge(own).status == 201
    assert forge(other).status == forge(other, nodeName="other").status == 403
    for field in "podUID", "nodeUID", "serviceAccountUID", "serviceAccountName", "podName":
        assert forge(own, **{field: "another"}).status == 403, field
    assert "no podCertificate volume" in forge(own, signerName="example.com/other").body["message"]
    for name in request["metadata"]["name"], None:
        other.expect(403, "GET", api.path(REQUESTS, name))


def test_denial_is_reported(api, ca):
    (request,) = request_certificates(api, "ECDSAP256", userAnnotations={"example.com/a": "b"})
    assert request["spec"]["unverifiedUserAnnotations"] == {"example.com/a": "b"}
    denial = {**issued(ca, request)["conditions"][0], "type": "Denied", "message": "not today"}
    answer(api, request, {"conditions": [denial]})
    api.wait_event("pod", text="not today")


def test_device_taint_rules_keep_pods_away_and_evict_them(api):
    def rule(effect, device):
        spec = {"deviceSelector": {"driver": "d.io", "device": device}, "taint": {"key": "broken", "effect": effect}}
        return manifest("DeviceTaintRule", device, DEVICES, spec=spec)

    def progress(rule):
        return condition(rule, "EvictionInProgress")

    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    devices = {"driver": "d.io", "pool": pool, "allNodes": True, "devices": [{"name": "first"}, {"name": "second"}]}
    claim = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "any"}}]}}
    api.create(
        rule("NoSchedule", "first"),
        rule("NoSchedule", "second"),
        manifest("DeviceClass", "any", DEVICES, spec={}),
        manifest("ResourceSlice", "s", DEVICES, spec=devices),
        manifest("ResourceClaim", "c", DEVICES, spec=claim),
        busybox_pod("user", resourceClaims=[{"name": "c", "resourceClaimName": "c"}]),
    )
    api.wait_condition("pod", "user", "PodScheduled", "False")
    api.delete("devicetaintrule", "second")
    api.wait_condition("pod", "user", "PodScheduled", seconds=30)
    (result,) = api.get("resourceclaim", "c")["status"]["allocation"]["devices"]["results"]
    assert result["device"] == "second"
    api.apply(rule("None", "second"))
    preview = api.wait("devicetaintrule", "second", lambda rule: progress(rule)["message"].endswith(": 1."))
    assert progress(preview)["reason"] == "NoEffect"
    api.apply(rule("NoExecute", "second"))
    api.wait_gone("pod", "user")
    api.wait("devicetaintrule", "second", lambda rule: progress(rule)["reason"] == "Completed")


def test_migration_needs_no_crd(server):
    server.api.wait_condition("crd", "httproutes.gateway.networking.k8s.io", "Established")
    spec = {"resource": {"group": "gateway.networking.k8s.io", "resource": "httproutes"}}
    server.api.create(manifest("StorageVersionMigration", "routes", "storagemigration.k8s.io/v1", spec=spec))
    server.api.wait_condition("storageversionmigration", "routes", "Succeeded")
    assert "Succeeded" in server.kubectl("get", "storageversionmigrations").stdout


def test_claim_says_whether_it_is_used_and_its_pod_waits_for_the_driver(api):
    api.create(
        manifest("CSIDriver", "csi.example.com", "storage.k8s.io/v1", spec={"preventPodSchedulingIfMissing": True}),
        *volume_and_claim("data", {"csi": {"driver": "csi.example.com", "volumeHandle": "h"}}),
    )
    api.wait_condition("pvc", "data", "Unused")
    api.create(pod_with("disk", claimed("data")))
    api.wait_condition("pvc", "data", "Unused", "False")
    api.wait("pod", "disk", lambda pod: "CSI driver is not installed" in condition(pod, "PodScheduled")["message"])
    api.delete("pod", "disk")
    api.wait_condition("pvc", "data", "Unused")


def test_more_sysctls_are_safe(server):
    spec = {"securityContext": {"sysctls": [{"name": "net.ipv4.tcp_notsent_lowat", "value": "4096"}]}}
    assert server.run_script(BUSYBOX, "cat /proc/sys/net/ipv4/tcp_notsent_lowat", spec=spec) == "4096"
