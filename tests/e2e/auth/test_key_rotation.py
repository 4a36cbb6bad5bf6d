"""Runs the commands of docs/guides/certificates.md on two servers, with an agent and a pod that keep running. The cluster
starts with an intermediate RSA CA and an RSA ServiceAccount key. The test restarts the servers in place of systemctl."""
import base64
import json
import pathlib
import re
import shutil
import subprocess

import harness
from harness import check, wait_for
from multinode import Agent, TestCluster
from x509 import Caller, issue, openssl

harness.fetch_kubectl()
harness.enter_namespace()

GUIDE = (harness.ROOT / "docs/guides/certificates.md").read_text()
blocks = re.findall(r"^<!-- run by: e2e.key_rotation -->\n```\n(.*?)^```", GUIDE, re.M | re.S)
LIGHT = ["--disable", "network,proxy,dns,ingress"]
SECRET = "chosen-before-the-rotation"
testbed = TestCluster(flags=LIGHT, agents="c")
a, b, c = (testbed.servers[n] for n in "abc")
offline = testbed.servers["d"] = Agent(testbed, "d", 4)
work = testbed.directory
seen = {}


def run_block(*machines):
    """Runs the guide's next block on each machine and returns the last output."""
    before, restart, after = blocks.pop(0).partition("systemctl restart skiff\n")

    def shell(machine, text):
        done = subprocess.run(
            ["bash", "-ec", text.replace("/var/lib/skiff", str(machine.data))], cwd=work, capture_output=True, text=True
        )
        assert done.returncode == 0, f"{text}: {done.stderr}"
        return done.stdout

    for machine in machines:
        output = shell(machine, before)
        if restart:
            machine.stop()
            machine.start(seconds=60)
    for line in after.splitlines():
        a.kubectl(*line.split()[1:])
    return output


def copy_to_b(pattern):
    for file in (a.data / "pki").glob(pattern):
        shutil.copy(file, b.data / "pki")


def join_flags(token):
    return ["--server", f"https://{a.ip}:6443", "--token", token]


def new_token(*flags):
    return testbed.command("token", "create", *flags).stdout.strip()


def pod_file(name):
    return next(pathlib.Path(c.state).glob(f"volumes/pods/*/volumes/*/kube-api-access-*/{name}"))


def wait_for_kubelet(name):
    wait_for(f"the kubelet of {name}", lambda: a.get(f"/api/v1/nodes/{name}/proxy/healthz")[0] == 200, 90)


def cluster_works():
    """Also for a client that read the pod's CA file and token only once."""
    wait_for_kubelet("c")
    wait_for("the pod's log", lambda: a.kubectl("logs", "web", ok=False).returncode == 0, 60)
    status = json.loads(a.kubectl("get", "pod", "web", "-o", "json").stdout)["status"]["containerStatuses"][0]
    assert seen.setdefault("container", status["containerID"]) == status["containerID"], "the container was restarted"
    for server in a, b:
        Caller(server.ip, token=seen["token"], ca=work / "first-ca.crt").expect(200, "GET", "/api")
    done = subprocess.run(
        [
            harness.tools_dir() / "kubectl",
            "--server",
            f"https://{a.ip}:6443",
            "--certificate-authority",
            work / "first-ca.crt",
            "--token",
            seen["token"],
            "--kubeconfig",
            "/dev/null",
            "get",
            "--raw",
            "/api",
        ],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr


def unusable_keys_are_refused():
    pki = a.data / "pki"
    pki.mkdir(parents=True)
    openssl(
        "req",
        "-x509",
        "-newkey",
        "rsa:1024",
        "-nodes",
        "-subj",
        "/CN=weak",
        "-keyout",
        pki / "ca.key",
        "-out",
        pki / "ca.crt",
    )
    line = a.refused()
    assert "ca.key" in line and "RSA with 2048" in line, line
    a.wipe()


def start_with_supplied_keys():
    for name, more in ("root", []), ("intermediate", ["-CA", work / "root.crt", "-CAkey", work / "root.key"]):
        openssl(
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=" + name,
            "-days",
            1000,
            "-keyout",
            work / f"{name}.key",
            "-out",
            work / f"{name}.crt",
            "-addext",
            "keyUsage=critical,keyCertSign",
            *more,
        )
    openssl("genrsa", "-traditional", "-out", work / "tokens.key", 2048)
    run_block(a)
    a.start("--cluster-init", "--agent-token", SECRET, seconds=60)
    b.start(*join_flags(new_token()), seconds=60)
    seen["old join token"] = new_token("--agent")
    for agent in c, offline:
        agent.begin(*join_flags(seen["old join token"]), *LIGHT)
        wait_for_kubelet(agent.name)
    offline.stop()
    overrides = json.dumps({"spec": {"nodeName": "c", "hostNetwork": True}})
    a.kubectl("run", "web", "--image=skiff/demo", "--image-pull-policy=Never", "--overrides", overrides)
    wait_for("the pod", lambda: "Running" in a.kubectl("get", "pod", "web").stdout, 90)
    shutil.copy(pod_file("ca.crt"), work / "first-ca.crt")
    seen["token"] = pod_file("token").read_text()
    seen["cluster"] = json.loads(a.get("/skiff/v1/ca")[1])["cluster"]
    cluster_works()


def the_roots_other_certificates_cannot_log_in():
    Caller(a.ip, issue(work / "root", work / "sibling", "/O=system:masters/CN=x")).expect(401, "GET", "/api")
    Caller(a.ip, issue(work / "intermediate", work / "old-admin", "/O=system:masters/CN=x")).expect(200, "GET", "/api")


def tokens_verify_with_the_supplied_key():
    def decoded(text):
        return base64.urlsafe_b64decode(text + "==")

    message, _, signature = seen["token"].rpartition(".")
    (work / "message").write_text(message)
    (work / "signature").write_bytes(decoded(signature))
    openssl("dgst", "-sha256", "-prverify", work / "tokens.key", "-signature", work / "signature", work / "message")
    (key,) = json.loads(a.get("/openid/v1/jwks")[1])["keys"]
    header = json.loads(decoded(message.partition(".")[0]))
    assert (header["alg"], header["kid"]) == ("RS256", key["kid"]) and key["alg"] == "RS256", header
    assert decoded(key["n"]).hex().upper() in openssl("rsa", "-in", work / "tokens.key", "-noout", "-modulus"), key


def trust_the_new_ca():
    run_block(a)
    copy_to_b("new-ca*")
    seen["new CA"] = (a.data / "pki/new-ca.crt").read_text()
    run_block(a, b)
    cluster_works()


def sign_with_the_new_ca():
    run_block(a, b)
    offline.begin("--server", f"https://{a.ip}:6443", *LIGHT)  # it knows only the old CA
    for agent in c, offline:
        for name in "node", "kubelet":
            wait_for(
                f"a new {name}.crt on {agent.name}",
                lambda: "skiff-ca-" in openssl("x509", "-in", agent.data / f"pki/{name}.crt", "-noout", "-issuer"),
                150,
            )
    assert "skiff-ca-" in run_block(c), "the guide's check fails"
    wait_for("the new CA in the pod", lambda: seen["new CA"] in pod_file("ca.crt").read_text(), 90)
    cluster_works()


def drop_the_old_ca():
    run_block(a, b)
    cluster_works()
    wait_for_kubelet("d")
    old = Caller(a.ip, work / "old-admin")
    for server in a, b:
        old.expect(401, "GET", "/api", host=server.ip)
    wait_for("the agent to drop the old CA", lambda: old.send("GET", "/pods", port=10250, host=c.ip)[0] == 401, 60)
    wait_for(
        "only the new CA in the ConfigMap",
        lambda: a.kubectl(
            "-n",
            "kube-system",
            "get",
            "configmap",
            "extension-apiserver-authentication",
            "-o",
            "jsonpath={.data.client-ca-file}",
            ok=False,
        ).stdout
        == seen["new CA"],
    )
    assert json.loads(a.get("/skiff/v1/ca")[1])["cluster"] == seen["cluster"], "the cluster's ID changed"


def an_agent_joins_again_with_its_key():
    offline.stop()
    for name in "kubeconfig", "pki/node.crt":
        (offline.data / name).unlink()
    assert "does not match the token" in offline.refused(*join_flags(seen["old join token"])), "the old join token works"
    prefix = new_token("--agent").rpartition("::")[0]
    offline.begin(*join_flags(f"{prefix}::shared:{SECRET}"), *LIGHT)
    wait_for_kubelet("d")
    offline.stop()


def rotate_the_service_account_key():
    run_block(a)
    copy_to_b("new-service-account.key")
    for _ in "accept", "sign":
        run_block(a, b)
        assert len(json.loads(b.get("/openid/v1/jwks")[1])["keys"]) == 2, "not both keys are published"
        cluster_works()
    old, seen["token"] = seen["token"], a.kubectl("create", "token", "default").stdout.strip()
    run_block(a, b)
    cluster_works()
    Caller(a.ip, token=old).expect(401, "GET", "/api")
    assert not blocks, f"commands of the guide were not run: {blocks}"


def a_joining_server_receives_the_files():
    testbed.command("server", "remove", "b")
    wait_for("the end of b", lambda: b.process.poll() is not None)
    harness.remove_files(b.state, b.data)
    b.start(*join_flags(new_token()), seconds=60)
    for name in "ca.crt", "ca-cross.crt", "cluster-id":
        assert (b.data / "pki" / name).read_text() == (a.data / "pki" / name).read_text(), name + " differs"


STEPS = [
    unusable_keys_are_refused,
    start_with_supplied_keys,
    the_roots_other_certificates_cannot_log_in,
    tokens_verify_with_the_supplied_key,
    trust_the_new_ca,
    sign_with_the_new_ca,
    drop_the_old_ca,
    an_agent_joins_again_with_its_key,
    rotate_the_service_account_key,
    a_joining_server_receives_the_files,
]
raise SystemExit(harness.run_steps("key_rotation", STEPS, testbed))
