"""Agents that are provisioned with a pre-shared token and reboot while their server is unreachable.
Node b is autonomous; node c is not and runs only its static pods."""
import base64
import json
import os
import shutil
import subprocess

import harness
from harness import check, text_of, wait_for
from multinode import SKIFF, TestCluster, expire, run

harness.fetch_kubectl()
harness.enter_namespace()
testbed = TestCluster(agents="bc")
a, b, c = testbed.servers.values()
HOME = testbed.directory
SERVER_TOKEN, AGENT_TOKEN, PASSWORD = "chosen-for-the-servers", "chosen-for-the-agents", "a-password-in-a-secret"
IMAGE = "local/box:1"
helpers = {}
HOST = {"name": "host", "hostPath": {"path": str(HOME)}}


def pod_spec(node, script, volumes=(), **more):
    volumes = [HOST, *volumes]
    return {
        "nodeName": node,
        "terminationGracePeriodSeconds": 1,
        "volumes": volumes,
        **more,
        "containers": [
            {
                "name": "main",
                "image": IMAGE,
                "command": ["sh", "-c", script],
                "volumeMounts": [{"name": v["name"], "mountPath": "/" + v["name"]} for v in volumes],
            }
        ],
    }


def pod(name, spec):
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def starts(name):
    return text_of(HOME / name).count("start")


def counted(name):
    return f"echo start >> /host/{name}; exec sleep 1000"


def field(kind, name, path):
    return a.kubectl("get", kind, name, "-o", "jsonpath={" + path + "}", ok=False).stdout


def start_agent(agent):
    if agent is b:
        return b.begin("--config", str(HOME / "b.yaml"))
    os.environ.update(SKIFF_SERVER=f"https://{a.ip}:6443", SKIFF_TOKEN=AGENT_TOKEN)
    c.begin()
    del os.environ["SKIFF_SERVER"], os.environ["SKIFF_TOKEN"]


def start_csi_driver():
    """In the agent's mount namespace, as a driver's pod with mount propagation would be."""
    wait_for("the plugin directory", (b.data / "kubelet/device-plugins/kubelet.sock").exists)
    helpers["driver"] = subprocess.Popen(
        [
            "nsenter",
            "-t",
            str(b.process.pid),
            "-m",
            "/usr/bin/python3",
            harness.ROOT / "tests/support/plugins.py",
            "csi",
            b.data / "kubelet",
            "disk.test",
            HOME / "disks",
        ],
        stdout=subprocess.DEVNULL,
    )


def stop_helpers():
    for process in helpers.values():
        process.kill()
        process.wait()


def cut_power(agent):
    agent.kill()
    harness.end_pods(agent.state)
    harness.remove_files(agent.state, agent.state)
    run("ip", "link", "del", agent.link)
    run("ip", "netns", "del", agent.space)
    agent.attach_network(agent.space)


def agents_boot_before_the_server():
    (HOME / "b.yaml.d").mkdir()
    (HOME / "registries.yaml").write_text("mirrors: {hub.test: {endpoint: ['http://10.77.0.254:5000']}}")
    (HOME / "b.yaml").write_text(f"registries: {HOME}/registries.yaml\n")
    (HOME / "b.yaml.d/10-join.yaml").write_text(
        f"server: https://{a.ip}:6443\ntoken: overridden-by-the-file\n"
        "token-file: replaced-by-the-next-file\nnode-label: one=1\n"
    )
    for name, token in (("server-token", SERVER_TOKEN), ("agent-token", AGENT_TOKEN)):
        (HOME / name).write_text(token + "\n")
    (HOME / "b.yaml.d/20-site.yaml").write_text(
        f"token-file: {HOME}/server-token\nautonomous: true\nnode-label+: [two=2]\n"
    )
    for agent in (b, c):
        (agent.data / "preload").mkdir(parents=True)
        harness.docker_archive(agent.data / "preload/box.tar", IMAGE, ["sh"])
        start_agent(agent)


def status_says_why_an_agent_waits():
    def status_contains(text):
        done = testbed.command("status", at="b", ok=False)
        return done.returncode == 1 and "waiting to join" in done.stderr and text in done.stderr

    wait_for("the stopped server", lambda: status_contains(f"check that skiff is running on {a.ip}"), 60, 0.3)
    nft = ("ip", "netns", "exec", a.space, "nft")
    run(
        *nft,
        "table ip host { chain in { type filter hook input priority 0; tcp dport 6443 reject with icmp admin-prohibited; }; }",
    )
    wait_for(
        "the firewall command",
        lambda: status_contains("firewall-cmd --permanent --add-port=6443/tcp")
        and status_contains("ufw allow 6443/tcp"),
        60,
        0.3,
    )
    run(*nft, "delete table ip host")
    b.kill()
    assert not status_contains(""), "a killed agent is still reported as waiting"
    start_agent(b)


def agents_join_when_the_server_starts():
    a.start("--token", SERVER_TOKEN, "--agent-token-file", str(HOME / "agent-token"))
    wait_for("three nodes", lambda: a.kubectl("get", "nodes", "--no-headers").stdout.count(" Ready ") == 3, 90)
    assert a.kubectl("get", "nodes", "-l", "one=1,two=2", "-o", "name").stdout == "node/b\n", "the drop-in files were not merged"
    assert "This is the agent b" in testbed.command("status", at="b").stdout, "no status on an agent"


def a_server_must_prove_that_it_knows_the_token():
    join = ["--server", f"https://{a.ip}:6443", "--data-dir", str(HOME / "spare")]
    line = c.refused(*join, "--token", "not-the-chosen-token")
    assert "did not prove" in line
    line = a.refused(*join, "--https-port", "7443", "--node-name", "spare", "--token", AGENT_TOKEN)
    assert "admits only agents" in line
    (HOME / "empty").write_text("\n")
    for name in ("empty", "missing"):
        line = c.refused(*join, "--token-file", str(HOME / name))
        assert "--token-file" in line


def pods_run():
    a.kubectl("create", "secret", "generic", "login", f"--from-literal=password={PASSWORD}")
    a.kubectl("create", "configmap", "page", "--from-literal=index.html=hello")
    a.kubectl("create", "service", "clusterip", "web", "--tcp=80:8080")
    fetch = "echo $(cat /login/password) $(busybox timeout 2 wget -q -O - http://web.default.svc.cluster.local) > /host/fetched"
    impatient = [
        {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0}
    ]
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
    }
    stateful = pod_spec(
        "",
        "echo start >> /data/starts; cat /data/starts > /host/stateful; exec sleep 1000",
        [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        nodeSelector={"one": "1"},
    )
    objects = [
        claim,
        pod("stateful", stateful),
        pod("ordinary", pod_spec("c", counted("ordinary"))),
        pod("deleted", pod_spec("b", counted("deleted"))),
        pod(
            "client",
            pod_spec(
                "b", f"while true; do {fetch}; sleep 0.3; done", [{"name": "login", "secret": {"secretName": "login"}}]
            ),
        ),
        *(pod(f"impatient-{node}", pod_spec(node, "exec sleep 1000", tolerations=impatient)) for node in "bc"),
    ]
    optional = pod_spec(
        "b",
        "echo start $password >> /host/optional; exec sleep 1000",
        [{"name": "none", "configMap": {"name": "none", "optional": True}}],
    )
    optional["containers"][0]["envFrom"] = [
        {"secretRef": {"name": "login"}},
        {"secretRef": {"name": "none", "optional": True}},
    ]
    objects.append(pod("optional", optional))
    web = pod("web", pod_spec("b", "exec httpd -f -p 8080 -h /page", [{"name": "page", "configMap": {"name": "page"}}]))
    (c.data / "static-pods/early.yaml").write_text(json.dumps(pod("early", pod_spec("c", counted("early")))))
    for batch in (objects, [web]):  # web gets the last address, which no pod has after the reboot
        a.kubectl("create", "-f", "-", stdin="\n---\n".join(map(json.dumps, batch)))
        a.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=90s")
    wait_for("a response through the Service", lambda: text_of(HOME / "fetched") == f"{PASSWORD} hello\n", 60)
    wait_for("the mirror pod", lambda: field("pod", "early-c", ".status.phase") == "Running")


def pods_with_a_csi_volume_and_a_pulled_image_run():
    registry = harness.Registry(HOME, host="10.77.0.254")
    helpers["registry"] = registry.process
    registry.push("app", "latest", ["true"])
    start_csi_driver()
    sizes = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    always = pod_spec("b", counted("always"), imagePullSecrets=[{"name": "missing"}])
    always["containers"][0]["image"] = "hub.test/app"
    objects = [
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "disk.test"}, "spec": {}},
        {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": "disk"},
            "spec": {**sizes, "capacity": {"storage": "1Gi"}, "csi": {"driver": "disk.test", "volumeHandle": "disk"}},
        },
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "disk"},
            "spec": {**sizes, "volumeName": "disk", "resources": {"requests": {"storage": "1Gi"}}},
        },
        pod(
            "csi",
            pod_spec(
                "b",
                "echo start >> /disk/starts; cat /disk/starts > /host/csi; exec sleep 1000",
                [{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}],
            ),
        ),
        pod("always", always),
    ]
    a.kubectl("create", "-f", "-", stdin="\n---\n".join(map(json.dumps, objects)))
    attachment = wait_for(
        "the VolumeAttachment", lambda: a.kubectl("get", "volumeattachments", "-o", "name").stdout.strip(), 60
    )
    a.kubectl("patch", attachment, "--subresource=status", "--type=merge", "-p", '{"status": {"attached": true}}')
    wait_for("both pods", lambda: starts("csi") == 1 and starts("always") == 1, 90)


def a_mirror_pod_is_only_a_view():
    uid = field("pod", "early-c", ".metadata.uid")
    a.kubectl("delete", "pod", "early-c", "--wait=false")
    wait_for("a new mirror pod", lambda: field("pod", "early-c", ".metadata.uid") not in ("", uid))
    wait_for("its status", lambda: field("pod", "early-c", ".status.phase") == "Running")
    assert a.kubectl("exec", "early-c", "--", "echo", "here").stdout == "here\n" and starts("early") == 1, "the static pod was restarted"


def only_ordinary_nodes_lose_their_pods():
    for node in "bc":
        a.kubectl(
            "patch",
            "node",
            node,
            "--subresource=status",
            "-p",
            '{"status":{"conditions":[{"type":"Ready","status":"False"}]}}',
        )
    a.kubectl("taint", "node", "b", "c", "node.kubernetes.io/not-ready:NoExecute", "--overwrite")
    wait_for("the eviction from c", lambda: not field("pod", "impatient-c", ".metadata.name"), 60)
    assert "NoExecute" in field("node", "b", ".spec.taints"), "node b has no taint"
    assert (field("pod", "impatient-b", ".metadata.name")
        and not field("pod", "impatient-b", ".metadata.deletionTimestamp")), "evicted from b"


def agents_reboot_without_the_server():
    a.kubectl("delete", "pod", "deleted", "--timeout=60s")
    cut_power(b)  # right after the deletion was confirmed
    cut_power(c)
    a.cut(True)
    stop_helpers()
    shutil.rmtree(b.data / "kubelet/device-plugins")
    (HOME / "fetched").unlink()
    (HOME / "server-token").unlink()  # an agent that has joined does not need it
    (c.data / "static-pods/late.yaml").write_text(json.dumps(pod("late", pod_spec("c", counted("late")))))
    expire(b)
    (c.data / "pki/node.key").write_text("")
    (b.data / "pki/kubelet.crt").write_text("")
    for agent in (b, c):
        start_agent(agent)
    start_csi_driver()
    wait_for("the static pods", lambda: starts("early") == 2 and starts("late") == 1, 90)
    wait_for("Secret, ConfigMap, DNS and Service", lambda: text_of(HOME / "fetched") == f"{PASSWORD} hello\n", 90)
    wait_for("the pod with a claim", lambda: starts("stateful") == 2, 60)
    wait_for("the pod with a CSI volume", lambda: starts("csi") == 2, 90)
    wait_for("the pod whose registry is unreachable", lambda: starts("always") == 2, 90)
    wait_for("the pod with optional references", lambda: text_of(HOME / "optional") == f"start {PASSWORD}\n" * 2, 60)
    assert "cannot reach its cluster" in testbed.command("status", at="b", ok=False).stderr, "skiff status does not name the outage"
    assert starts("ordinary") == 1 and starts("deleted") == 1, "a pod started that may run elsewhere"
    encoded = base64.b64encode(PASSWORD.encode()).decode()
    found = subprocess.run(
        ["grep", "-rlsF", "-D", "skip", "-e", PASSWORD, "-e", encoded, b.data], capture_output=True, text=True
    ).stdout
    assert not found, f"the Secret is readable in {found}"


def agents_reconcile_when_the_link_is_back():
    shims, address = set(harness.shims_of(b.state)), field("pod", "web", ".status.podIP")
    run(
        "ip",
        "netns",
        "exec",
        a.space,
        SKIFF,
        "kubectl",
        "--kubeconfig",
        a.data / "kubeconfig",
        "delete",
        "csinode",
        "b",
    )
    a.cut(False)
    a.kubectl("patch", "configmap", "page", "-p", '{"data": {"index.html": "changed"}}')
    wait_for("the new ConfigMap", lambda: text_of(HOME / "fetched") == f"{PASSWORD} changed\n", 120)
    wait_for("the ordinary pod", lambda: starts("ordinary") == 2, 90)
    wait_for("the mirror pod", lambda: field("pod", "late-c", ".status.phase") == "Running", 60)
    wait_for("exec on node b", lambda: a.kubectl("exec", "web", "--", "true", ok=False).returncode == 0, 90)
    wait_for("the new address of web", lambda: field("pod", "web", ".status.podIP") not in ("", address), 60)
    wait_for("the CSI driver's publication", lambda: field("csinode", "b", ".spec.drivers[0].name") == "disk.test", 60)
    assert set(harness.shims_of(b.state)) == shims and starts("early") == 2, "pods were restarted"


STEPS = [
    agents_boot_before_the_server,
    status_says_why_an_agent_waits,
    agents_join_when_the_server_starts,
    a_server_must_prove_that_it_knows_the_token,
    pods_run,
    pods_with_a_csi_volume_and_a_pulled_image_run,
    a_mirror_pod_is_only_a_view,
    only_ordinary_nodes_lose_their_pods,
    agents_reboot_without_the_server,
    agents_reconcile_when_the_link_is_back,
]
try:
    code = harness.run_steps("offline agents", STEPS, testbed)
finally:
    stop_helpers()
raise SystemExit(code)
