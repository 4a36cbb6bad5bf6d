"""Agents that are provisioned with a pre-shared token and reboot while their server is unreachable.
Node b is autonomous; node c is not and runs only its static pods."""
import base64
import json
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

import images
import node_state
from api import Api
from clusters import BRIDGE_IP, Cluster, attach_network, expire, join_at
from common import ROOT, run, text_of, wait_for
from manifests import BUSYBOX, busybox_pod, manifest, service
from pods import claim, claimed, wait_exec

pytestmark = [pytest.mark.isolated, pytest.mark.long]

SERVER_TOKEN, AGENT_TOKEN, PASSWORD = "chosen-for-the-servers", "chosen-for-the-agents", "a-password-in-a-secret"
HOST = pathlib.Path("/run/host")  # every pod has it at /host
NOT_READY = {"key": "node.kubernetes.io/not-ready", "effect": "NoExecute"}
CSI_VOLUME = """
{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: disk.test}, spec: {}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: disk.test, volumeHandle: disk}}
"""


@pytest.fixture
def cluster():
    """The agents have booted before the server. b is configured by files, and c by its environment."""
    a, b, c = cluster = Cluster(servers="a", agents="bc")
    HOST.mkdir()
    a.flags += ["--token", SERVER_TOKEN, "--agent-token-file", a.write("token", AGENT_TOKEN + "\n")]
    url, token = f"https://{a.ip}:6443", b.write("token", SERVER_TOKEN + "\n")
    registries = b.write("registries.yaml", {"mirrors": {"hub.test": {"endpoint": [f"http://{BRIDGE_IP}:5000"]}}})
    b.flags += ["--config", b.write("b.yaml", f"registries: {registries}\n")]
    (b.files / "b.yaml.d").mkdir()
    overridden = "token: overridden-by-the-file\ntoken-file: replaced-by-the-next-file\n"
    b.write("b.yaml.d/10-join.yaml", f"server: {url}\n{overridden}node-label: one=1\n")
    b.write("b.yaml.d/20-site.yaml", f"token-file: {token}\nautonomous: true\nnode-label+: [two=2]\n")
    c.options["env"] = {**os.environ, "SKIFF_SERVER": url, "SKIFF_TOKEN": AGENT_TOKEN}
    for agent in b, c:
        (agent.data / "preload").mkdir()
        images.docker_archive(agent.data / "preload/box.tar", BUSYBOX, ["sh"])
        agent.begin()
    return cluster


@pytest.mark.full
def test_status_says_why_an_agent_waits(cluster):
    def status_contains(*texts):
        done = b.skiff("status", ok=False)
        return done.returncode == 1 and all(text in done.stderr for text in ("waiting to join", *texts))

    a, b, _ = cluster
    wait_for("the stopped server", lambda: status_contains(f"check that skiff is running on {a.ip}"))
    a.network.nft("table ip host { chain in { type filter hook input priority 0; }; }")
    a.network.nft("add rule ip host in tcp dport 6443 reject with icmp admin-prohibited")
    commands = "firewall-cmd --permanent --add-port=6443/tcp", "ufw allow 6443/tcp"
    wait_for("the firewall's commands", lambda: status_contains(*commands))
    a.network.nft("delete table ip host")
    b.kill()
    assert not status_contains(), "a killed agent is still reported as waiting"
    b.begin()
    a.start()
    cluster.wait_for_nodes()
    assert "This is the agent b" in b.skiff("status").stdout


@pytest.mark.full
def test_server_must_prove_that_it_knows_the_token():
    a, spare, c = Cluster(servers="ab", agents="c")
    a.start("--token", SERVER_TOKEN, "--agent-token", AGENT_TOKEN)
    assert "did not prove" in c.refused(*join_at(a, "not-the-chosen-token"))
    assert "admits only agents" in spare.refused(*join_at(a, AGENT_TOKEN))
    for file in c.write("empty", "\n"), c.files / "missing":
        assert "--token-file" in c.refused(*join_at(a), "--token-file", file)


def pod(name, node, script=None, volume=None, container=None, **spec):
    """It has `volume` at /v. By default, it counts its starts."""
    volumes = [{"name": "host", "hostPath": {"path": str(HOST)}}, *([{"name": "v", **volume}] if volume else [])]
    mounts = [{"name": one["name"], "mountPath": "/" + one["name"]} for one in volumes]
    script = script or f"echo start $password >> /host/{name}; exec sleep 1000"
    spec.update(nodeName=node, volumes=volumes, terminationGracePeriodSeconds=1)
    return busybox_pod(name, script, {"volumeMounts": mounts, **(container or {})}, {"labels": {"app": name}}, **spec)


def with_claim(name, node, **spec):
    """It counts its starts in its volume."""
    script = f"echo start >> /v/starts; cat /v/starts > /host/{name}; exec sleep 1000"
    return claim(name, **spec), pod(name, node, script, claimed(name), nodeSelector={"one": "1"})


def add_static_pod(agent, name):
    (agent.data / f"static-pods/{name}.yaml").write_text(json.dumps(pod(name, agent.name)))


def starts(name):
    return text_of(HOST / name).count("start")


def wait_for_starts(**counts):
    for name, count in counts.items():
        wait_for(f"start {count} of {name}", lambda: starts(name) == count)


def wait_for_page(text):
    wait_for("Secret, ConfigMap, DNS and Service", lambda: text_of(HOST / "fetched") == f"{PASSWORD} {text}\n", 120)


def start_csi_driver(agent):
    """In the agent's mount namespace, as a driver's pod with mount propagation would be."""
    wait_for("the plugin directory", (agent.data / "kubelet/device-plugins/kubelet.sock").exists)
    driver = [ROOT / "tests/support/plugins.py", "csi", agent.data / "kubelet", "disk.test", agent.files / "disks"]
    return subprocess.Popen(["nsenter", "-t", str(agent.process.pid), "-m", sys.executable, *driver])


def skip_first_addresses(api, node):
    """Addresses are allocated in turn. A reboot starts again with these, so that no pod gets its old one back."""
    names = [f"filler-{i}" for i in range(10)]
    api.create(*(pod(name, node, "true", restartPolicy="Never") for name in names))
    for name in names:
        api.wait_phase(name, "Succeeded")
        api.delete("pod", name)
        api.wait_gone("pod", name)


def run_pods(api):
    fetch = "echo $(cat /v/password) $(busybox timeout 2 wget -qO- http://web.default.svc.cluster.local) >/host/fetched"
    impatient = [{**NOT_READY, "operator": "Exists", "tolerationSeconds": 0}]
    absent = {"name": "none", "optional": True}
    variables = {"envFrom": [{"secretRef": {"name": "login"}}, {"secretRef": absent}]}
    api.create(
        manifest("Secret", "login", stringData={"password": PASSWORD}),
        manifest("ConfigMap", "page", data={"index.html": "hello"}),
        service("web", "web", [{"port": 80}]),
        CSI_VOLUME,
        *with_claim("csi", "b", storageClassName="", volumeName="disk"),
        *with_claim("stateful", ""),
        pod("ordinary", "c"),
        pod("deleted", "b"),
        pod("client", "b", f"while true; do {fetch}; sleep 0.3; done", {"secret": {"secretName": "login"}}),
        pod("optional", "b", volume={"configMap": absent}, container=variables),
        pod("always", "b", container={"image": "hub.test/app"}, imagePullSecrets=[{"name": "missing"}]),
        *(pod(f"impatient-{node}", node, tolerations=impatient) for node in "bc"),
    )
    attachment = api.wait_list("volumeattachment")[0]["metadata"]["name"]
    api.patch("volumeattachment", attachment, {"status": {"attached": True}}, subresource="status")
    for name in api.names("pod"):
        api.wait_ready(name)
    api.create(pod("web", "b", "exec httpd -f -p 8080 -h /v", {"configMap": {"name": "page"}}))
    wait_for_page("hello")
    wait_for_starts(csi=1, stateful=1, ordinary=1, deleted=1, optional=1, always=1, early=1)


def check_that_a_mirror_pod_is_only_a_view(api):
    uid = api.wait_phase("early-c", "Running")["metadata"]["uid"]
    api.delete("pod", "early-c")
    assert api.wait_phase("early-c", "Running")["metadata"]["uid"] != uid
    assert api.sh("early-c", "echo here") == "here\n" and starts("early") == 1


def check_that_only_ordinary_nodes_lose_their_pods(api, b, c):
    def evicted():
        for node in "bc":
            status = {"conditions": [{"type": "Ready", "status": "False"}]}
            api.patch("node", node, {"status": status}, type="strategic", subresource="status")
            api.patch("node", node, {"spec": {"taints": [NOT_READY]}})
        kept = {one["metadata"]["name"] for one in api.list("pod") if "deletionTimestamp" not in one["metadata"]}
        return "impatient-c" not in kept and "NoExecute" in str(api.get("node", "b")["spec"])

    with b.paused(), c.paused():  # they would correct their status
        wait_for("the eviction", evicted)
    api.wait_gone("pod", "impatient-c")
    assert "deletionTimestamp" not in api.get("pod", "impatient-b")["metadata"]


def cut_power(agent):
    agent.kill()
    node_state.reset_as_by_reboot(agent.state)
    run("ip", "link", "del", agent.link)
    agent.network = attach_network(agent.link, agent.ip)
    agent.prefix[-1] = agent.network.name


def boot_without_the_server(a, b, c):
    shutil.rmtree(b.data / "kubelet/device-plugins")
    (HOST / "fetched").unlink()
    (b.files / "token").unlink()  # an agent that has joined does not need it
    add_static_pod(c, "late")
    expire(a, b)
    (c.data / "pki/node.key").write_text("")
    (b.data / "pki/kubelet.crt").write_text("")
    c.begin()
    start_csi_driver(b.begin())
    wait_for_starts(early=2, late=1, stateful=2, csi=2, always=2, optional=2)
    wait_for_page("hello")
    assert text_of(HOST / "optional") == f"start {PASSWORD}\n" * 2
    assert "cannot reach its cluster" in b.skiff("status", ok=False).stderr
    assert starts("ordinary") == 1 and starts("deleted") == 1, "a pod started that may run elsewhere"
    encoded = base64.b64encode(PASSWORD.encode()).decode()
    assert run("grep", "-rlsF", "-D", "skip", "-e", PASSWORD, "-e", encoded, b.data, ok=False).stdout == ""


def reconnect(cluster):
    a, b, _ = cluster
    api = Api.from_kubeconfig(a.kubeconfig, network=a.network)
    shims, address = set(b.shims()), api.get("pod", "web")["status"]["podIP"]
    api.delete("csinode", "b")
    cluster.cut(a, False)
    api.patch("configmap", "page", {"data": {"index.html": "changed"}})
    wait_for_page("changed")
    wait_for_starts(ordinary=2)
    api.wait_phase("late-c", "Running")
    wait_exec(api, "web")
    api.wait("pod", "web", lambda web: web["status"]["podIP"] != address)
    api.wait("csinode", "b", lambda node: [driver["name"] for driver in node["spec"]["drivers"] or []] == ["disk.test"])
    assert set(b.shims()) == shims and starts("early") == 2, "pods were restarted"


def test_agents_reboot_without_the_server_and_reconcile_later(cluster, tmp_path):
    a, b, c = cluster
    api = a.start().api
    cluster.wait_for_nodes()
    assert api.names("node", labelSelector="one=1,two=2") == ["b"], "the drop-in files were not merged"
    driver, registry = start_csi_driver(b), images.Registry(tmp_path, host=BRIDGE_IP)
    registry.push("app", "latest", ["true"])
    add_static_pod(c, "early")
    skip_first_addresses(api, "b")
    run_pods(api)
    check_that_a_mirror_pod_is_only_a_view(api)
    check_that_only_ordinary_nodes_lose_their_pods(api, b, c)
    api.delete("pod", "deleted")
    cut_power(b)  # right after the deletion was confirmed
    cut_power(c)
    cluster.cut(a)
    driver.kill()
    registry.stop()
    boot_without_the_server(a, b, c)
    reconnect(cluster)
