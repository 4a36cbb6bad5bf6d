"""`skiff agent --kubeconfig`. Here the cluster is a skiff server, whose audit log shows that the node asks for no more than
upstream's Node authorizer grants; tests/upstream/kubeadm_node.py joins a real cluster."""
import json
import sys

import harness
import x509
from harness import busybox_pod, check, wait_for
from kubeconfig_agent import (
    AUDIT_POLICY,
    audited_requests,
    cni_flags,
    install_cni,
    kubeconfig,
    kubelet_status,
    saved_credential,
    serving_certificate_verifies,
)
from multinode import TestCluster, moment, node_certificate, run

harness.fetch_kubectl()
harness.enter_namespace()

testbed = TestCluster(agents="bc")
a, b, c = (testbed.servers[name] for name in "abc")
CA = a.data / "pki/ca.crt"
GIVEN, KEY, CERTIFICATE, OTHER = (testbed.directory / name for name in ("given", "key", "crt", "other-ca"))
FLAGS = "--kubeconfig", str(GIVEN), *cni_flags(b)
# What upstream lets a node list or watch, and the field selector that it requires.
WATCHABLE = {
    "configmaps": "metadata.name",
    "csidrivers": "",
    "nodes": "metadata.name%3Db",
    "pods": "spec.nodeName%3Db",
    "resourceslices": "spec.nodeName%3Db",
    "runtimeclasses": "",
    "secrets": "metadata.name",
    "services": "",
}


def get(*args):
    return json.loads(a.kubectl("get", *args, "-o", "json").stdout)


def node_ready():
    return a.kubectl("get", "node/b", "-o", "jsonpath={..conditions[?(@.type=='Ready')].status}", ok=False).stdout


def in_pod(*command):
    return a.kubectl("exec", "box", "--", *command, ok=False).stdout


def give(**user):
    GIVEN.write_text(kubeconfig(a.ip, CA, **user))


def give_certificate(start, end):
    """Makes the node start from a kubeconfig with a certificate for its current key, valid between these minutes ago."""
    KEY.write_text(saved_credential(b, "client-key") or KEY.read_text())
    # As in kubelet.conf, one file holds both.
    CERTIFICATE.write_text(node_certificate(b, KEY, moment(start), moment(end)) + KEY.read_text())
    give(client_certificate=CERTIFICATE, client_key=CERTIFICATE)
    (b.data / "kubeconfig").unlink(missing_ok=True)


def expect_refusal(agent, message, *flags):
    line = agent.refused(*flags)
    assert message in line


def unusable_kubeconfigs_are_refused():
    (testbed.directory / "policy").write_text(AUDIT_POLICY)
    a.start("--disable", "kubelet", "--audit-policy-file", str(testbed.directory / "policy"))
    expect_refusal(b, str(GIVEN), *FLAGS)
    give()
    expect_refusal(b, "expected a token or a client certificate", *FLAGS)
    give(token="abcdef.0123456789abcdef")
    expect_refusal(b, "put a valid bootstrap token or node certificate in", *FLAGS)
    GIVEN.write_text(GIVEN.read_text().replace('"server"', '"insecure-skip-tls-verify": true, "server"'))
    expect_refusal(b, "no insecure-skip-tls-verify", *FLAGS)


def a_token_joins_and_the_node_waits_for_a_cni_plugin():
    token = testbed.command("token", "create", "--agent").stdout.strip().rpartition("::")[2]
    guide = (harness.ROOT / "docs/guides/join-another-cluster.md").read_text()
    recipe = guide.split("```")[1].replace("SERVER", a.ip).replace("$(kubeadm token create)", token)
    recipe = recipe.replace("/etc/kubernetes/pki/ca.crt", str(CA)).replace("bootstrap.conf", str(GIVEN))
    GIVEN.unlink()
    run("sh", "-ec", f"PATH={harness.tools_dir()}:$PATH" + recipe)
    b.begin(*FLAGS)
    wait_for("an unready node", lambda: node_ready() == "False", 60)
    assert token not in (b.data / "kubeconfig").read_text(), "the token was saved"
    install_cni(b, wait_for("a pod CIDR", lambda: get("node/b")["spec"]["podCIDR"]))
    wait_for("a ready node", lambda: node_ready() == "True")
    annotations = get("node/b")["metadata"]["annotations"]
    assert annotations["volumes.kubernetes.io/controller-managed-attach-detach"] == "true", annotations
    assert not {"skiff.io/local-path", "skiff.io/service-proxy"} & set(annotations), annotations


def it_runs_pods_and_nothing_else():
    archive = testbed.directory / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    testbed.command("image", "import", str(archive), at="b")
    a.kubectl("create", "ingress", "web", "--rule=/*=web:80")
    a.kubectl("create", "-f", "-", stdin=json.dumps(busybox_pod("box", "echo started; sleep 1000")))
    a.kubectl("wait", "--for=condition=Ready", "--timeout=50s", "pod/box")
    inside = "ip", "netns", "exec", b.space
    assert run(*inside, "nft", "list", "tables").stdout == "", "the agent wrote nftables rules"
    ports = {line.split()[4].rpartition(":")[2] for line in run(*inside, "ss", "-Hltun").stdout.splitlines()}
    assert ports == {"10250"}


def status(subject, path, ca=a.data / "pki/ca"):
    stem = testbed.directory / "client"
    x509.issue(ca, stem, subject)
    return kubelet_status(b, path, "--cert", f"{stem}.crt", "--key", f"{stem}.key")


def the_cluster_authorizes_clients_of_the_kubelet():
    assert kubelet_status(b, "/pods") == 401, "anonymous"
    assert status("/CN=kube-apiserver-kubelet-client", "/pods") == 200, "the API server"
    assert status("/CN=kube-apiserver-kubelet-client", "/images") == 403, "a name alone is trusted"
    assert status(x509.node_subject("other"), "/images/layers/a/b") == 403, "another node may ask for layers"


def it_restarts_without_the_file_and_gets_a_serving_certificate():
    assert not serving_certificate_verifies(b, CA), "the cluster signed a certificate unasked"
    b.stop()
    GIVEN.unlink()
    b.begin(*FLAGS, "--rotate-server-certificates")
    wait_for("the certificate", lambda: serving_certificate_verifies(b, CA))
    wait_for("the log", lambda: a.kubectl("logs", "box", ok=False).stdout == "started\n")
    assert "nameserver 10.43.0.10" in in_pod("cat", "/etc/resolv.conf"), "the address of kube-dns"


def an_expired_certificate_is_an_error():
    b.stop()
    give_certificate(50, 10)
    expect_refusal(b, "the node's certificate has expired", *FLAGS)


def a_given_certificate_is_used_and_rotated():
    give_certificate(50, -10)
    (testbed.directory / "kubelet.yaml").write_text("{kind: KubeletConfiguration, clusterDomain: other.test}")
    b.begin(*FLAGS, "--kubelet-config", str(testbed.directory / "kubelet.yaml"))
    wait_for("a new key", lambda: saved_credential(b, "client-key") not in ("", KEY.read_text()))
    a.kubectl("create", "-f", "-", stdin=json.dumps(busybox_pod("later")))
    a.kubectl("wait", "--for=condition=Ready", "--timeout=50s", "pod/later")
    resolver = a.kubectl("exec", "later", "--", "cat", "/etc/resolv.conf").stdout
    assert "default.svc.other.test" in resolver
    assert get("pod/box")["status"]["containerStatuses"][0]["restartCount"] == 0, "the pod was restarted"
    rotated = saved_credential(b, "client-key")
    b.stop()
    b.begin(*FLAGS)
    wait_for("exec", lambda: in_pod("hostname") == "box\n")
    assert saved_credential(b, "client-key") == rotated, "the older certificate of the file came back"


def the_client_ca_can_be_replaced():
    x509.openssl("req", "-x509", *x509.NEW_KEY, "-keyout", f"{OTHER}.key", "-out", f"{OTHER}.crt", "-subj", "/CN=other")
    b.stop()
    b.begin(*FLAGS, "--client-ca-file", f"{OTHER}.crt")
    wait_for("a client of that CA", lambda: status("/O=system:masters/CN=x", "/pods", OTHER) == 200)
    assert status("/O=system:masters/CN=x", "/pods") == 401, "the kubeconfig's CA is still trusted"


def identities_are_not_mixed():
    b.stop()
    expect_refusal(c, "the certificate belongs to the node b", *FLAGS)
    expect_refusal(b, "joined with --kubeconfig", "--server", f"https://{a.ip}:6443", "--token", "0123456789abcdef")
    GIVEN.write_text(kubeconfig(a.ip, f"{OTHER}.crt", token="abcdef.0123456789abcdef"))
    expect_refusal(b, "the CA of another cluster", *FLAGS)
    x509.issue(OTHER, testbed.directory / "foreign", x509.node_subject("c"))
    give(client_certificate=testbed.directory / "foreign.crt", client_key=testbed.directory / "foreign.key")
    expect_refusal(c, "set --client-ca-file", *FLAGS)
    c.begin("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create", "--agent").stdout.strip())
    wait_for("an ordinary agent", (c.data / "kubeconfig").exists)
    c.stop()
    expect_refusal(c, "belongs to a node of a skiff cluster", *FLAGS)


def it_watched_only_what_a_kubelet_may():
    events = audited_requests(a.data / "audit/audit.log", b)
    watches = [event for event in events if event["verb"] in ("list", "watch")]
    assert {"nodes", "pods"} <= {event["objectRef"]["resource"] for event in watches}, "the log lacks the watches"
    for event in watches:
        selector = WATCHABLE.get(event["objectRef"]["resource"])
        assert selector is not None and selector in event["requestURI"], event["requestURI"]


sys.exit(
    harness.run_steps(
        "kubeconfig join",
        [
            unusable_kubeconfigs_are_refused,
            a_token_joins_and_the_node_waits_for_a_cni_plugin,
            it_runs_pods_and_nothing_else,
            the_cluster_authorizes_clients_of_the_kubelet,
            it_restarts_without_the_file_and_gets_a_serving_certificate,
            an_expired_certificate_is_an_error,
            a_given_certificate_is_used_and_rotated,
            the_client_ca_can_be_replaced,
            identities_are_not_mixed,
            it_watched_only_what_a_kubelet_may,
        ],
        testbed,
    )
)
