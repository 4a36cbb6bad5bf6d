"""The features that Kubernetes 1.37 adds, on a real node: trust bundles, pod certificates that openssl signs, device taint
rules, storage version migration, and what else its feature gates enable."""
import base64
import datetime
import json
import sys

import harness
from harness import busybox_pod, check, wait_for
from x509 import NEW_KEY, openssl

harness.fetch_kubectl()
harness.enter_namespace()

SIGNER = "example.com/test"
CERTIFICATES, DEVICES = "certificates.k8s.io/v1", "resource.k8s.io/v1"
KEY_TYPES = {"ED25519": "ED25519", "ECDSAP384": "P-384", "RSA3072": "3072 bit"}

cluster = harness.Cluster(flags=["--emulated-version", "1.37"])
cluster.expected_refusal = "system:node:other"
home = cluster.data


def make(version, kind, name, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def send(*args, body):
    """Returns kubectl's error, or ""."""
    return cluster.kubectl(*args, "-f", "-", stdin=json.dumps(body), ok=False).stderr


def read(pod, path):
    return cluster.kubectl("exec", pod, "--", "cat", "/v/" + path, ok=False).stdout


def condition(kind, name, wanted):
    conditions = cluster.json("get", kind, name).get("status", {}).get("conditions", [])
    return next((c for c in conditions if c["type"] == wanted), {})


def projecting(name, *sources):
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    return busybox_pod(name, container=mounts, volumes=[{"name": "v", "projected": {"sources": list(sources)}}])


def new_ca(name):
    openssl(
        "req", "-x509", *NEW_KEY, "-keyout", home / f"{name}.key", "-out", home / f"{name}.crt", "-subj", "/CN=" + name
    )
    return (home / f"{name}.crt").read_text()


def bundle(name, pem):
    body = make(
        CERTIFICATES, "ClusterTrustBundle", "example.com:test:" + name, spec={"signerName": SIGNER, "trustBundle": pem}
    )
    body["metadata"]["labels"] = {"live": "yes"}
    return body


def start_server():
    cluster.start()
    cluster.import_busybox()
    cluster.wait_for_node()
    assert " v1.37." in cluster.kubectl("get", "nodes").stdout, "the kubelet's version"


def trust_bundles_are_mounted_and_updated():
    one, two = new_ca("one"), new_ca("two")
    cluster.apply(
        bundle("a", one),
        bundle("b", "a comment\n" + one),
        projecting(
            "trust",
            {
                "clusterTrustBundle": {
                    "signerName": SIGNER,
                    "labelSelector": {"matchLabels": {"live": "yes"}},
                    "path": "ca",
                }
            },
            {
                "clusterTrustBundle": {
                    "signerName": "kubernetes.io/kube-apiserver-serving",
                    "labelSelector": {},
                    "path": "api",
                }
            },
            {"clusterTrustBundle": {"name": "absent", "optional": True, "path": "none"}},
        ),
    )
    wait_for("the bundle, once", lambda: read("trust", "ca") == one, 60)
    assert read("trust", "api") == (home / "pki" / "ca.crt").read_text(), "the API server's CA"
    cluster.apply(bundle("b", two))
    wait_for("the update", lambda: read("trust", "ca") in (one + two, two + one))
    assert "appears twice" in send("create", body=bundle("c", one + one)), "a duplicate"
    cluster.kubectl(
        "create",
        "clusterrole",
        "w",
        "--verb=create,update",
        "--resource=clustertrustbundles,podcertificaterequests/status",
    )
    cluster.kubectl("create", "clusterrolebinding", "w", "--clusterrole=w", "--user=writer")
    assert "not permitted to attest" in send("create", "--as=writer", body=bundle("c", one)), "without the permission"


def with_certificate(request, key_of=None):
    """The request with the status that a signer would write."""
    (home / "csr").write_bytes(base64.b64decode((key_of or request)["spec"]["stubPKCS10Request"]))
    ca = "-CA", home / "one.crt", "-CAkey", home / "one.key"
    openssl(
        "x509",
        "-req",
        "-inform",
        "DER",
        "-in",
        home / "csr",
        *ca,
        "-subj",
        "/CN=pod",
        "-days",
        1,
        "-out",
        home / "leaf",
    )
    dates = openssl("x509", "-in", home / "leaf", "-noout", "-dates", "-dateopt", "iso_8601").splitlines()
    start, end = (line.split("=")[1].replace(" ", "T") for line in dates)
    refresh = datetime.datetime.strptime(start, "%Y-%m-%dT%H:%M:%SZ") + datetime.timedelta(hours=12)
    status = {
        "conditions": [
            {"type": "Issued", "status": "True", "reason": "Ok", "message": "", "lastTransitionTime": start}
        ],
        "certificateChain": (home / "leaf").read_text(),
        "notBefore": start,
        "notAfter": end,
        "beginRefreshAt": refresh.isoformat() + "Z",
    }
    return {**request, "status": status}


def requests_of(pod, count):
    def listed():
        items = cluster.json("get", "podcertificaterequests", "--field-selector", "spec.podName=" + pod)["items"]
        return items if len(items) == count else None

    return wait_for(f"{count} requests of {pod}", listed, 90)


def certificate(key_type, **more):
    return {"podCertificate": {"signerName": SIGNER, "keyType": key_type, "credentialBundlePath": key_type, **more}}


def pods_get_certificates():
    cluster.apply(projecting("holder", *map(certificate, KEY_TYPES)))
    requests = requests_of("holder", len(KEY_TYPES))
    replace = "replace", "--subresource=status"
    assert "not for the requested key" in send(*replace, body=with_certificate(requests[0], requests[1])), "another key"
    assert "not permitted to sign" in send(*replace, "--as=writer", body=with_certificate(requests[0])), "without the permission"
    assert cluster.json("get", "pod", "holder")["status"]["phase"] == "Pending", "it started without a certificate"
    for request in requests:
        assert not (problem := send(*replace, body=with_certificate(request))), problem
    for key_type, description in KEY_TYPES.items():
        (home / "got").write_text(wait_for("the certificate", lambda: read("holder", key_type), 90))
        assert description in openssl("pkey", "-in", home / "got", "-text", "-noout"), key_type
        assert (openssl("pkey", "-in", home / "got", "-pubout")
            == openssl("x509", "-in", home / "got", "-pubkey", "-noout")), "the key"
    assert cluster.kubectl("get", "podcertificaterequests").stdout.count("Issued") == len(KEY_TYPES), "the table"


def nodes_request_only_for_their_pods():
    request = requests_of("holder", len(KEY_TYPES))[0]
    own = "--as=system:node:" + request["spec"]["nodeName"], "--as-group=system:nodes"
    other = "--as=system:node:other", "--as-group=system:nodes"

    def refusal(who, **changes):
        body = make(CERTIFICATES, "PodCertificateRequest", "forged", spec={**request["spec"], **changes})
        return send("create", "--dry-run=server", "--validate=false", *who, body=body)

    assert not refusal(own), refusal(own)
    assert "Forbidden" in refusal(other), "another node"
    assert "Forbidden" in refusal(other, nodeName="other"), "another node's pod"
    for field in "podUID", "nodeUID", "serviceAccountUID", "serviceAccountName", "podName":
        assert "Forbidden" in refusal(own, **{field: "trust"}), field
    assert "no podCertificate volume" in refusal(own, signerName="example.com/other"), "another signer"
    for args in [request["metadata"]["name"]], []:
        assert "Forbidden" in cluster.kubectl("get", "podcertificaterequests", *args, *other, ok=False).stderr, args


def a_denial_is_reported():
    cluster.apply(projecting("denied", certificate("ECDSAP256", userAnnotations={"example.com/a": "b"})))
    [request] = requests_of("denied", 1)
    assert request["spec"]["unverifiedUserAnnotations"] == {"example.com/a": "b"}, request
    denial = {**with_certificate(request)["status"]["conditions"][0], "type": "Denied", "message": "not today"}
    assert not send("replace", "--subresource=status", body={**request, "status": {"conditions": [denial]}}), "deny"
    wait_for("the Event", lambda: "not today" in cluster.kubectl("get", "events").stdout, 60)


def rule(effect, device):
    spec = {"deviceSelector": {"driver": "d.io", "device": device}, "taint": {"key": "broken", "effect": effect}}
    return make(DEVICES, "DeviceTaintRule", device, spec=spec)


def device_taint_rules_keep_pods_away_and_evict_them():
    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    devices = {"driver": "d.io", "pool": pool, "allNodes": True, "devices": [{"name": "first"}, {"name": "second"}]}
    claim = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "any"}}]}}
    cluster.apply(
        rule("NoSchedule", "first"),
        rule("NoSchedule", "second"),
        make(DEVICES, "DeviceClass", "any", spec={}),
        make(DEVICES, "ResourceSlice", "s", spec=devices),
        make(DEVICES, "ResourceClaim", "c", spec=claim),
        busybox_pod("user", resourceClaims=[{"name": "c", "resourceClaimName": "c"}]),
    )
    wait_for("an unschedulable pod", lambda: condition("pod", "user", "PodScheduled").get("status") == "False")
    cluster.kubectl("delete", "devicetaintrule", "second")
    wait_for("a scheduled pod", lambda: condition("pod", "user", "PodScheduled").get("status") == "True")
    [result] = cluster.json("get", "resourceclaim", "c")["status"]["allocation"]["devices"]["results"]
    assert result["device"] == "second", result
    cluster.apply(rule("None", "second"))
    preview = wait_for("the preview", lambda: condition("devicetaintrule", "second", "EvictionInProgress"))
    assert preview["reason"] == "NoEffect" and preview["message"].endswith(": 1."), preview
    cluster.apply(rule("NoExecute", "second"))
    wait_for("the eviction", lambda: "NotFound" in cluster.kubectl("get", "pod", "user", ok=False).stderr)
    wait_for("the end", lambda: condition("devicetaintrule", "second", "EvictionInProgress")["reason"] == "Completed")


def migrations_need_no_crd():
    resource = {"group": "gateway.networking.k8s.io", "resource": "httproutes"}
    cluster.apply(make("storagemigration.k8s.io/v1", "StorageVersionMigration", "routes", spec={"resource": resource}))
    wait_for("the migration", lambda: "Succeeded" in cluster.kubectl("get", "storageversionmigrations").stdout)


def claims_say_whether_they_are_used_and_wait_for_their_driver():
    size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    csi = {"driver": "csi.example.com", "volumeHandle": "h"}
    cluster.apply(
        make("storage.k8s.io/v1", "CSIDriver", "csi.example.com", spec={"preventPodSchedulingIfMissing": True}),
        make("v1", "PersistentVolume", "pv", spec={**size, "capacity": {"storage": "1Gi"}, "csi": csi}),
        make("v1", "PersistentVolumeClaim", "pvc", spec={**size, "resources": {"requests": {"storage": "1Gi"}}}),
    )
    unused = lambda: condition("pvc", "pvc", "Unused").get("status")
    wait_for("an unused claim", lambda: unused() == "True")
    cluster.apply(busybox_pod("disk", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "pvc"}}]))
    wait_for("a used claim", lambda: unused() == "False")
    wait_for("the reason", lambda: "CSI driver" in condition("pod", "disk", "PodScheduled").get("message", ""))
    cluster.kubectl("delete", "pod", "disk")
    wait_for("an unused claim again", lambda: unused() == "True")


def more_sysctls_are_safe():
    sysctls = [{"name": "net.ipv4.tcp_notsent_lowat", "value": "4096"}]
    cluster.apply(busybox_pod("tuned", securityContext={"sysctls": sysctls}))
    command = "exec", "tuned", "--", "cat", "/proc/sys/net/ipv4/tcp_notsent_lowat"
    wait_for("the sysctl", lambda: cluster.kubectl(*command, ok=False).stdout == "4096\n", 60)


STEPS = [
    start_server,
    trust_bundles_are_mounted_and_updated,
    pods_get_certificates,
    nodes_request_only_for_their_pods,
    a_denial_is_reported,
    device_taint_rules_keep_pods_away_and_evict_them,
    migrations_need_no_crd,
    claims_say_whether_they_are_used_and_wait_for_their_driver,
    more_sysctls_are_safe,
]
sys.exit(harness.run_steps("release_1_37", STEPS, cluster))
