"""`skiff agent --kubeconfig`. Here the cluster is a skiff server, whose audit log shows that the node asks for no more than
upstream's Node authorizer grants; tests/upstream/kubeadm_node.py joins a real cluster."""
import pytest

import tools
import x509
from clusters import Cluster, join_at, moment, new_token, node_certificate
from common import ROOT, run, wait_for
from kubeconfig_agent import AUDIT_POLICY, audited_requests, cni_flags, install_cni, kubeconfig, kubelet_status
from kubeconfig_agent import saved_credential, serving_certificate_verifies
from manifests import BUSYBOX, busybox_pod
from nodes import Agent
from pods import wait_exec

UNKNOWN_TOKEN = "abcdef.0123456789abcdef"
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


@pytest.fixture(scope="module")
def cluster():
    return Cluster("--disable", "kubelet", servers="a")


@pytest.fixture(scope="module")
def server(cluster):
    return cluster["a"].start("--audit-policy-file", cluster["a"].write("policy", AUDIT_POLICY))


@pytest.fixture(scope="module")
def agent(cluster, server):
    """It has joined as the guide says, and runs the pod "box". What it has watched is checked at the end."""
    agent, token = cluster.add(Agent, "b"), new_token(server, "--agent").rpartition("::")[2]
    server.kubectl("create", "ingress", "web", "--rule=/*=web:80")
    recipe = (ROOT / "docs/guides/upstream-components.md").read_text().split("```")[1]
    recipe = recipe.replace("SERVER", server.ip).replace("$(kubeadm token create)", token)
    recipe = recipe.replace("/etc/kubernetes", str(server.data))
    run("sh", "-ec", f"PATH='{tools.kubectl().parent}':$PATH" + recipe, cwd=agent.files)
    agent.begin(*flags(agent))
    server.api.wait_condition("node", "b", status="False")  # it waits for a CNI plugin
    assert token not in (agent.data / "kubeconfig").read_text()
    install_cni(agent, server.api.wait("node", "b", lambda node: node["spec"]["podCIDR"])["spec"]["podCIDR"])
    server.api.wait_condition("node", "b")
    agent.load(name=BUSYBOX)
    server.api.create(busybox_pod("box", "echo started; sleep 1000"))
    server.api.wait_ready("box")
    assert not serving_certificate_verifies(agent, server.data / "pki/ca.crt"), "the cluster signed it unasked"
    yield agent
    agent.stop()
    server.stop()
    watches = [e for e in audited_requests(server.data / "audit/audit.log", agent) if e["verb"] in ("list", "watch")]
    assert {"nodes", "pods"} <= {event["objectRef"]["resource"] for event in watches}
    for event in watches:
        assert WATCHABLE[event["objectRef"]["resource"]] in event["requestURI"]


@pytest.fixture
def other_ca(tmp_path):
    return x509.new_certificate(tmp_path / "other", "/CN=other")


def flags(agent):
    return "--kubeconfig", agent.files / "bootstrap.conf", *cni_flags(agent)


def give(agent, server, ca=None, **user):
    return agent.write("bootstrap.conf", kubeconfig(server.ip, ca or server.data / "pki/ca.crt", **user))


def restart(agent, *more):
    agent.stop()
    agent.begin(*flags(agent), *more)
    wait_for("the kubelet", lambda: kubelet_status(agent, "/pods") == 401)


def status(agent, ca, subject, path):
    client = x509.issue(ca, agent.files / "client", subject)
    return kubelet_status(agent, path, "--cert", f"{client}.crt", "--key", f"{client}.key")


def test_unusable_kubeconfigs_are_refused(cluster, server):
    agent = cluster.add(Agent, "refused")
    assert str(agent.files / "bootstrap.conf") in agent.refused(*flags(agent))
    give(agent, server)
    assert "expected a token or a client certificate" in agent.refused(*flags(agent))
    given = give(agent, server, token=UNKNOWN_TOKEN)
    assert "put a valid bootstrap token or node certificate in" in agent.refused(*flags(agent))
    given.write_text(given.read_text().replace('"server"', '"insecure-skip-tls-verify": true, "server"'))
    assert "no insecure-skip-tls-verify" in agent.refused(*flags(agent))
    give(agent, server, token=new_token(server, "--agent").rpartition("::")[2])
    agent.begin(*flags(agent))
    server.api.wait("node", "refused")


def test_node_runs_pods_and_nothing_else(server, agent):
    annotations = server.api.get("node", "b")["metadata"]["annotations"]
    assert annotations["volumes.kubernetes.io/controller-managed-attach-detach"] == "true"
    assert not {"skiff.io/local-path", "skiff.io/service-proxy"} & set(annotations)
    assert agent.network.sh("nft list tables") == ""
    assert {line.split()[4].rpartition(":")[2] for line in agent.network.sh("ss -Hltun").splitlines()} == {"10250"}


def test_cluster_authorizes_clients_of_the_kubelet(server, agent):
    ca = server.data / "pki/ca"
    assert kubelet_status(agent, "/pods") == 401
    assert status(agent, ca, "/CN=kube-apiserver-kubelet-client", "/pods") == 200
    assert status(agent, ca, "/CN=kube-apiserver-kubelet-client", "/images") == 403, "a name alone is trusted"
    assert status(agent, ca, x509.node_subject("other"), "/images/layers/a/b") == 403


def get_serving_certificate(server, agent):
    restart(agent, "--rotate-server-certificates")
    wait_for("the certificate", lambda: serving_certificate_verifies(agent, server.data / "pki/ca.crt"))
    wait_exec(server.api, "box")


def test_node_restarts_without_the_file_and_gets_a_serving_certificate(server, agent):
    (agent.files / "bootstrap.conf").unlink(missing_ok=True)
    get_serving_certificate(server, agent)
    wait_for("the log", lambda: server.api.logs("box") == "started\n")
    assert "nameserver 10.43.0.10" in server.api.sh("box", "cat /etc/resolv.conf")


def test_given_certificate_is_used_and_rotated_unless_it_has_expired(server, agent):
    def give_certificate(start, end):
        """It is valid between these minutes ago. As in kubelet.conf, one file holds it and the key."""
        certificate = node_certificate(server, agent, agent.write("key", key), moment(start), moment(end))
        both = agent.write("both", certificate + key)
        give(agent, server, client_certificate=both, client_key=both)
        (agent.data / "kubeconfig").unlink(missing_ok=True)

    get_serving_certificate(server, agent)
    agent.stop()
    api, key = server.api, saved_credential(agent, "client-key")
    give_certificate(50, 10)
    assert "the node's certificate has expired" in agent.refused(*flags(agent))
    give_certificate(50, -10)
    restart(agent, *agent.kubelet_config(clusterDomain="other.test"))
    wait_for("a new key", lambda: saved_credential(agent, "client-key") not in ("", key))
    api.create(busybox_pod("later", nodeName="b"))
    api.wait_ready("later")
    assert "default.svc.other.test" in api.sh("later", "cat /etc/resolv.conf")
    assert api.get("pod", "box")["status"]["containerStatuses"][0]["restartCount"] == 0
    rotated = saved_credential(agent, "client-key")
    restart(agent)
    wait_for("exec", lambda: api.sh("box", "hostname", ok=False) == "box\n")
    assert saved_credential(agent, "client-key") == rotated, "the older certificate of the file came back"


def test_client_ca_can_be_replaced(server, agent, other_ca):
    restart(agent, "--client-ca-file", f"{other_ca}.crt")
    wait_for("a client of that CA", lambda: status(agent, other_ca, "/O=system:masters/CN=x", "/pods") == 200)
    assert status(agent, server.data / "pki/ca", "/O=system:masters/CN=x", "/pods") == 401
    restart(agent)


def test_joined_node_takes_no_other_identity(server, agent, other_ca):
    agent.stop()
    assert "joined with --kubeconfig" in agent.refused(*join_at(server, "0123456789abcdef"))
    given = give(agent, server, f"{other_ca}.crt", token=UNKNOWN_TOKEN)
    assert "the CA of another cluster" in agent.refused(*flags(agent))
    given.unlink()
    restart(agent)


def test_identities_are_not_mixed(cluster, server, other_ca):
    def refusal(ca, name):
        pair = x509.issue(ca, c.files / "pair", x509.node_subject(name))
        give(c, server, client_certificate=f"{pair}.crt", client_key=f"{pair}.key")
        return c.refused(*flags(c))

    c = cluster.add(Agent, "c")
    assert "the certificate belongs to the node b" in refusal(server.data / "pki/ca", "b")
    assert "set --client-ca-file" in refusal(other_ca, "c")
    cluster.join(c)
    c.stop()
    server.api.delete("node", "c")
    assert "belongs to a node of a skiff cluster" in c.refused(*flags(c))
