#!/usr/bin/env python3
"""Joins `skiff agent --kubeconfig` to upstream's control plane, as docs/guides/upstream-components.md says.

    kubeadm_node.py DIR      DIR has the programs of conda-forge's kubernetes-server, kubernetes-node, etcd and coredns

kubeadm writes the certificates, the commands and the roles of the control plane (a), and installs kube-proxy and CoreDNS,
which run as pods. Agent b joins with a bootstrap token, and agent c with a kubelet.conf. Certificates last four minutes.
"""
import io
import json
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import debian
import sandbox
import tools
from clusters import BRIDGE_IP, Cluster
from common import ROOT, run, text_of, wait_for
from kubeconfig_agent import (
    AUDIT_POLICY,
    audited_requests,
    cni_flags,
    install_cni,
    kubelet_status,
    saved_credential,
    serving_certificate_verifies,
)
from manifests import busybox_pod, manifest

PROGRAMS = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else sys.exit(__doc__)).resolve()
GUIDE = (ROOT / "docs/guides/upstream-components.md").read_text()
ETC = pathlib.Path("/etc/kubernetes")
CA = ETC / "pki/ca.crt"
DRIVER = "disk.test"
# kubeadm's needs a newer CoreDNS than conda-forge has.
COREFILE = ".:53 {\n errors\n health\n ready\n kubernetes cluster.local in-addr.arpa\n}"
# The API server's caches learn of a pod shortly after the node does, and the node cancels requests for a deleted pod.
HARMLESS = "no relationship found", "bound to a pod scheduled on a different node", "context canceled"

sandbox.enter()
debian.mount_over_host()  # for kubeadm's files
os.environ.update(
    PATH=f"{PROGRAMS}:{tools.kubectl().parent}:{os.environ['PATH']}", KUBECONFIG=f"{ETC}/super-admin.conf"
)
a, b, c = cluster = Cluster(servers="a", agents="bc")
api, HOME = a.api, sandbox.directory()
b.expected_refusal = c.expected_refusal = "|".join(HARMLESS)
first_keys = {}


def start(*command):
    with open(a.log_file, "ab") as log:
        subprocess.Popen(command, stdout=log, stderr=log)


def kubeadm(*args):
    return run("kubeadm", *args, "--config", HOME / "kubeadm.yaml").stdout


def wait_until(condition, *args):
    command = ["wait", "--for=" + condition, "--timeout=5s", *args]
    wait_for(f"{condition} of {args}", lambda: a.kubectl(*command, ok=False).returncode == 0, 180, 1)


def in_pod(pod, *command, stdin=None):
    return a.kubectl("exec", *(["-i"] if stdin else []), pod, "--", *command, ok=False, input=stdin).stdout


def import_image(name, entrypoint, files):
    """Gives both agents an image of these programs, by their paths in it, and their libraries."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as tar:
        for path, source in files.items():
            tar.add(source, path)
            for library in re.findall(r"/\S+", run("ldd", source, ok=False).stdout):
                tar.add(library)
    for agent in b, c:
        agent.load(layer.getvalue(), name=name, command=[], entrypoint=entrypoint)


def kubeadm_configuration():
    def arguments(values):
        return {"extraArgs": [{"name": name, "value": str(value)} for name, value in values.items()]}

    kubeadm_api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
    return [
        {
            **kubeadm_api,
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": a.ip},
            "nodeRegistration": {"name": "c", "criSocket": "unix:///none"},
        },
        {
            **kubeadm_api,
            "kind": "ClusterConfiguration",
            "kubernetesVersion": run("kubeadm", "version", "-o", "short").stdout.strip(),
            "imageRepository": "images.test",
            "networking": {"podSubnet": "10.244.0.0/16"},
            "etcd": {"external": {"endpoints": ["http://127.0.0.1:2379"]}},
            "apiServer": arguments({"audit-policy-file": HOME / "policy", "audit-log-path": HOME / "audit.log"}),
            "controllerManager": arguments({"cluster-signing-duration": "4m", "leader-elect": "false"}),
            "scheduler": arguments({"leader-elect": "false"}),
        },
        {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            "mode": "nftables",
            "conntrack": {"maxPerCore": 0},  # its size is the whole machine's
        },
    ]


def the_control_plane_starts():
    (HOME / "policy").write_text(AUDIT_POLICY)
    (HOME / "kubeadm.yaml").write_text("\n---\n".join(map(json.dumps, kubeadm_configuration())))
    for phase in "certs", "kubeconfig", "control-plane":
        kubeadm("init", "phase", phase, "all")
    a.kubeconfig.symlink_to(os.environ["KUBECONFIG"])
    a.read_kubeconfig()
    start(*a.prefix, "etcd", "--data-dir", HOME / "etcd")
    for program in "kube-apiserver", "kube-controller-manager", "kube-scheduler":
        pod = (ETC / f"manifests/{program}.yaml").read_text()
        start(*a.prefix, program, *re.findall(r"^    - (--.*)", pod, re.M))
        wait_for("the API", lambda: api.attempt("GET", "/readyz").status == 200, 180)
    for phase in ["upload-config", "kubeadm"], ["bootstrap-token"]:
        kubeadm("init", "phase", *phase)
    kubeadm("init", "phase", "addon", "coredns")
    a.kubectl("-n", "kube-system", "scale", "deployment/coredns", "--replicas=0")
    a.kubectl("-n", "kube-system", "patch", "configmap/coredns", "-p", json.dumps({"data": {"Corefile": COREFILE}}))


def both_agents_join():
    recipe = next(block for block in re.findall(r"^```\n(.*?)^```", GUIDE, re.M | re.S) if "kubeadm token" in block)
    run("sh", "-ec", recipe.replace("SERVER", a.ip), cwd=HOME)
    b.begin("--kubeconfig", str(HOME / "bootstrap.conf"), *cni_flags(b))
    c.begin("--kubeconfig", str(ETC / "kubelet.conf"), "--rotate-server-certificates", *cni_flags(c))
    for agent in b, c:
        wait_until("condition=Ready=False", "node/" + agent.name)
    first_keys["b"] = saved_credential(b, "client-key")
    (HOME / "bootstrap.conf").unlink()


def kube_proxy_runs_before_there_is_a_pod_network():
    addon = list(filter(None, kubeadm("init", "phase", "addon", "kube-proxy", "--print-manifest").split("---\n")))
    image = re.search(r"image: (\S+)", "".join(addon))[1]
    import_image(image, None, {"usr/local/bin/kube-proxy": PROGRAMS / "kube-proxy", "bin/nft": "/usr/sbin/nft"})
    a.kubectl("apply", "-f", "-", input="---\n".join(addon).replace("path: /run/", f"path: {HOME}/"))
    wait_until("jsonpath={.status.numberReady}=2", "-n", "kube-system", "daemonset/kube-proxy")


def a_cni_plugin_makes_the_nodes_ready():
    for agent in b, c:
        pod_cidr = api.get("node", agent.name)["spec"]["podCIDR"]
        install_cni(agent, pod_cidr)
        agent.network.sh(f"ip route add default via {BRIDGE_IP}")
        for other in set(cluster) - {agent}:
            other.network.sh(f"ip route add {pod_cidr} via {agent.ip}")
    wait_until("condition=Ready", "node/b", "node/c")


def coredns_runs():
    coredns = "-n", "kube-system", "deployment/coredns"
    image = api.get("deployment", "coredns", "kube-system")["spec"]["template"]["spec"]["containers"][0]["image"]
    import_image(image, ["/coredns"], {"coredns": PROGRAMS / "coredns"})
    a.kubectl("scale", *coredns, "--replicas=1")
    wait_until("jsonpath={.status.readyReplicas}=1", *coredns)


def scheduled_pods_reach_each_others_services():
    import_image("local/busybox:1", None, {})
    api.apply(manifest("Secret", "word", stringData={"word": "first"}))
    for node in "bc":
        pod = busybox_pod(
            "on-" + node,
            "echo started; httpd -f -p 8080 -h /www",
            {"volumeMounts": [{"name": "word", "mountPath": "/secret"}]},
            nodeSelector={"kubernetes.io/hostname": node},
            volumes=[{"name": "word", "secret": {"secretName": "word"}}],
        )
        pod["metadata"]["labels"] = {"node": node}
        api.apply(pod)
        a.kubectl("expose", "pod", "on-" + node, "--port=8080")
    wait_until("condition=Ready", "pod/on-b", "pod/on-c")
    for pod, other in ("on-b", "on-c"), ("on-c", "on-b"):
        wait_for(f"{other} from {pod}", lambda: "hello" in in_pod(pod, "wget", "-qO-", f"http://{other}:8080"), 60, 1)


def logs_exec_and_port_forward():
    for pod in "on-b", "on-c":
        assert a.kubectl("logs", pod).stdout == "started\n", "logs"
        assert in_pod(pod, "cat", stdin="typed") == "typed", "exec"
    assert a.kubectl("exec", "on-b", "--", "sh", "-c", "exit 7", ok=False).returncode == 7, "the exit code"
    start("kubectl", "port-forward", "pod/on-b", "8080")
    fetch = ["curl", "-s", "-m", "3", "http://127.0.0.1:8080/"]
    wait_for("the port", lambda: "hello" in run(*fetch, ok=False).stdout, 60, 1)


def metrics():
    for path in "metrics/resource", "metrics/cadvisor", "stats/summary":
        assert '"on-b"' in a.kubectl("get", "--raw", "/api/v1/nodes/b/proxy/" + path).stdout, path
    # As metrics-server and Prometheus do it.
    a.kubectl("create", "clusterrole", "scraper", "--verb=get", "--resource=nodes/metrics")
    a.kubectl("create", "clusterrolebinding", "scraper", "--clusterrole=scraper", "--serviceaccount=default:default")
    bearer = "--oauth2-bearer", a.kubectl("create", "token", "default").stdout.strip()
    codes = [kubelet_status(b, "/metrics/resource", *bearer), kubelet_status(b, "/pods", *bearer)]
    assert codes + [kubelet_status(b, "/metrics/resource")] == [200, 403, 401], codes


def pods_change_and_end():
    api.apply(manifest("Secret", "word", stringData={"word": "second"}))
    wait_for("the new Secret", lambda: in_pod("on-b", "cat", "/secret/word") == "second", 60, 1)
    a.kubectl("debug", "on-b", "--image=local/busybox:1", "--profile=general", "--", "true")
    wait_until("jsonpath={.status.ephemeralContainerStatuses[0].state.terminated.exitCode}=0", "pod/on-b")
    a.kubectl("create", "job", "once", "--image=local/busybox:1", "--", "true")
    api.apply(busybox_pod("failing", "exit 3", restartPolicy="OnFailure"))
    api.apply(busybox_pod("sized", container={"resources": {"limits": {"memory": "32Mi"}}}, nodeName="b"))
    (b.data / "static-pods").mkdir(exist_ok=True)
    (b.data / "static-pods/pod.json").write_text(json.dumps(busybox_pod("static", automountServiceAccountToken=False)))
    wait_until("condition=Complete", "job/once")
    wait_until("jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=3", "pod/failing")
    wait_until("condition=Ready", "pod/static-b", "pod/sized")
    resize = {"spec": {"containers": [{"name": "box", "resources": {"limits": {"memory": "64Mi"}}}]}}
    a.kubectl("patch", "pod/sized", "--subresource=resize", "-p", json.dumps(resize))
    wait_until("jsonpath={.status.containerStatuses[0].resources.limits.memory}=64Mi", "pod/sized")
    a.kubectl("delete", "pod/failing", "pod/sized", "--grace-period=1")


def a_csi_volume_is_attached_and_expanded():
    # `ip netns exec` gave the agent a mount namespace of its own.
    driver = sys.executable, ROOT / "tests/support/plugins.py", "csi", b.data / "kubelet", DRIVER
    start("nsenter", "--mount", "--target", str(b.process.pid), *driver, HOME / "disks")
    wait_until("jsonpath={.spec.drivers[0].name}=" + DRIVER, "csinode/b")
    common, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": "growing"}, {"storage": "1Gi"}
    volume = {**common, "capacity": size, "csi": {"driver": DRIVER, "volumeHandle": "one"}}
    api.apply(
        manifest("StorageClass", "growing", "storage.k8s.io/v1", provisioner=DRIVER, allowVolumeExpansion=True),
        manifest("PersistentVolume", "data", spec=volume),
        manifest("PersistentVolumeClaim", "data", spec={**common, "resources": {"requests": size}}),
    )
    wait_until("jsonpath={.status.phase}=Bound", "pvc/data")
    mount = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]
    api.apply(busybox_pod("writer", "echo kept > /d/file; sleep 1000", mount, nodeName="b", volumes=volumes))
    # The test does the work of the driver's attacher and resizer.
    name = wait_for("an attachment", lambda: api.names("volumeattachment")[0], 60, 1)
    a.kubectl("patch", "volumeattachment", name, "--subresource=status", "-p", '{"status": {"attached": true}}')
    wait_for("the file", lambda: text_of(HOME / "disks/one/file") == "kept\n", 90)
    a.kubectl("patch", "pvc/data", "-p", '{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}')
    a.kubectl("patch", "pv/data", "-p", '{"spec": {"capacity": {"storage": "2Gi"}}}')
    wait_until("jsonpath={.status.capacity.storage}=2Gi", "pvc/data")
    a.kubectl("delete", "pod/writer")
    wait_for("the detachment", lambda: not api.list("volumeattachment"), 90, 1)


def certificates_rotate():
    wait_for("a new key", lambda: saved_credential(b, "client-key") != first_keys["b"], 120)
    assert not serving_certificate_verifies(c, CA), "a certificate without approval"
    status = c.skiff("status", ok=False)
    assert "the serving certificate is not renewed: its request is pending" in status.stdout, status
    pending = api.list("csr", fieldSelector="spec.signerName=kubernetes.io/kubelet-serving")
    assert [request["spec"]["username"] for request in pending] == ["system:node:c"], pending
    a.kubectl("certificate", "approve", pending[0]["metadata"]["name"])
    wait_for("the serving certificate", lambda: serving_certificate_verifies(c, CA), 60, 1)


def print_memory(when):
    status = pathlib.Path(f"/proc/{b.process.pid}/status").read_text()
    print(f"     {when}:", *(" ".join(line.split()) for line in re.findall(r"^(?:VmRSS|RssAnon):.*", status, re.M)))


def an_agent_restarts_without_its_token():
    print_memory("after these steps")
    b.stop()
    b.begin("--kubeconfig", str(HOME / "bootstrap.conf"), *cni_flags(b))
    wait_for("exec", lambda: in_pod("on-b", "hostname") == "on-b\n", 60, 1)
    assert api.get("pod", "on-b")["status"]["containerStatuses"][0]["restartCount"] == 0, "the pod was restarted"
    time.sleep(30)
    print_memory("30 s after a restart")


def no_request_was_refused():
    events = [event for agent in (b, c) for event in audited_requests(HOME / "audit.log", agent)]
    refused = {
        f"{event['verb']} {event['requestURI']}: {event['responseStatus']}"
        for event in events
        if event["responseStatus"]["code"] in (400, 403, 422, 500)
        and not any(text in event["responseStatus"]["message"] for text in HARMLESS)
    }
    print(f"     {len(events)} requests")
    assert events and not refused, "\n".join(refused)


sandbox.run_steps(
    the_control_plane_starts,
    both_agents_join,
    kube_proxy_runs_before_there_is_a_pod_network,
    a_cni_plugin_makes_the_nodes_ready,
    coredns_runs,
    scheduled_pods_reach_each_others_services,
    logs_exec_and_port_forward,
    metrics,
    pods_change_and_end,
    a_csi_volume_is_attached_and_expanded,
    certificates_rotate,
    an_agent_restarts_without_its_token,
    no_request_was_refused,
)
