"""docs/migrating-from-kind.md: the commands, flags and files of kind, k3d and minikube get a translation that works."""
import json
import re
import shlex

import harness
from harness import check
from local_clusters import LocalCluster

harness.fetch_kubectl()
harness.enter_namespace()
user = LocalCluster()
GUIDE = (harness.ROOT / "docs/migrating-from-kind.md").read_text()

KIND = """
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: shop
featureGates: {Example: true}
networking: {apiServerPort: 7443, disableDefaultCNI: true}
nodes:
- role: control-plane
  kubeadmConfigPatches: [patch]
  extraPortMappings:
  - {containerPort: 80, hostPort: 8080, listenAddress: 0.0.0.0}
  - {containerPort: 30053, hostPort: 5353, protocol: UDP}
  - {containerPort: 30080}
  extraMounts: [{hostPath: my data, containerPath: /srv/data, readOnly: true}]
- role: worker
  labels: {zone: b}
"""
K3D = """
apiVersion: k3d.io/v1alpha5
kind: Simple
metadata: {name: edge}
servers: 1
agents: 1
image: rancher/k3s
kubeAPI: {hostPort: "7444"}
ports: [{port: "8081:80", nodeFilters: [loadbalancer]}]
options: {k3s: {extraArgs: [{arg: --disable=traefik}, {arg: --kubelet-arg=v=2}]}, k3d: {wait: true}}
"""


def translated(line):
    """Returns the printed commands and what the notes are about."""
    done = user.run(user.skiff, *shlex.split(line), ok=False)
    assert done.returncode == 1 and not done.stdout, f"{line}: {done.stdout}{done.stderr}"
    return re.findall(r"^  (skiff .*)", done.stderr, re.M), re.findall(r"^note: (.*?): ", done.stderr, re.M)


def the_guide_is_right():
    rows = [re.findall(r"`(.*?)`", row) for row in re.findall(r"^\|.*`skiff .*` \|$", GUIDE, re.M)]
    assert len(rows) >= 10, "the table of commands was not found"
    for *theirs, ours in rows:
        for line in theirs:
            assert translated(line) == ([ours], []), f"{line}: {translated(line)}"
    line, printed = re.search(r"```console\n\$ skiff (.*?)\n(.*?)```", GUIDE, re.S).groups()
    assert user.run(user.skiff, *line.split(), ok=False).stderr == printed, line


def habits_are_translated():
    for line, commands, notes in (
        ("up --name dev --wait 5m --kubeconfig kc", ["skiff up dev --kubeconfig=kc"], ["--wait"]),
        ("up dev --port 8080:80@loadbalancer -a 1", ["skiff up dev --nodes=2 --publish=8080:80"], []),
        ("start --driver=docker -n 2 --cni calico", ["skiff up --nodes=2"], ["--driver", "--cni"]),
        ("start --mount --mount-string /a:/b", ["skiff up --mounts=/a:/b"], ["--mount"]),
        ("create cluster --config absent.yaml", ["skiff up"], ["absent.yaml"]),
        ("cluster create x --servers 3 -v /a:/b@all", ["skiff up x --nodes=3 --mounts=/a:/b"], ["--servers"]),
        ("cluster create --k3s-arg --disable=traefik@server:0", ["skiff up -- --disable=traefik"], []),
        ("start --cpus 2 --memory 4g", ["skiff up --node-size='cpu=2' --node-size='memory=4Gi'"], []),
        ("start --cpus max --memory 4096", ["skiff up --node-size='memory=4096Mi'"], []),
        ("minikube -p dev --cpus=2 start", ["skiff up dev --node-size='cpu=2'"], []),
        ("minikube --profile dev node stop m02", ["skiff node stop node-N --cluster=dev"], []),
        ("minikube ssh -n m02", ["skiff node shell node-1"], ["--node"]),
        ("minikube image rm shop:dev", ["skiff image rm shop:dev"], []),
        ("minikube -p", [], []),
        ("cluster create --api-port 0.0.0.0:6550", ["skiff up --port=6550 --address=0.0.0.0"], []),
        ("cluster create --api-port a.test:6550", ["skiff up --port=6550 -- --tls-san=a.test"], ["--api-port"]),
        ("down --name dev", ["skiff down dev"], []),
        ("delete clusters --all", ["skiff down --all"], []),
        ("load docker-image a b -n x", ["skiff image load --cluster=x a", "skiff image load --cluster=x b"], []),
        ("create cluster --name 'a; b'", ["skiff up 'a; b'"], []),
        ("get pods -A", ["skiff kubectl get pods -A"], []),
        ("delete pod web", ["skiff kubectl delete pod web"], []),
        ("up --nodes 2 --adress x", [], []),
        ("up -n many", [], []),
    ):
        assert translated(line) == (commands, notes), f"{line}: {translated(line)}"
    rootless = LocalCluster(12352)
    try:
        output = rootless.run(rootless.skiff, *"k3d cluster create -p 80:80 -p 8443:443".split(), ok=False).stderr
    finally:
        rootless.remove()
    assert "skiff up --publish=8443:443\nnote: port 80:80" in output, f"a user cannot listen on port 80: {output}"
    assert "No clusters" in user.up("ls"), "a translation has created a cluster"


def translated_files_start_their_clusters():
    (user.home / "my data").mkdir()
    (user.home / "kind.yaml").write_text(KIND)
    (user.home / "k3d.yaml").write_text(K3D)
    kind_notes = ["port 0.0.0.0:8080:80/tcp", "port :30080/tcp", "nodes[0].kubeadmConfigPatches"]
    for file, name, port, notes in (
        ("kind.yaml", "shop", 7443, [*kind_notes, "networking.disableDefaultCNI", "featureGates.Example"]),
        ("k3d.yaml", "edge", 7444, ["--kubelet-arg=v=2", "options.k3d.wait", "image"]),
    ):
        (command,), noted = translated("up -f " + file)
        assert sorted(noted) == sorted(notes), str(noted)
        assert translated("create cluster --config " + file)[0] == [command], "--config differs from -f"
        user.up(*shlex.split(command)[1:])
        nodes = json.loads(user.kubectl("--context", "skiff-" + name, "get", "nodes", "-o", "json"))["items"]
        assert len(nodes) == 2 and f":{port}" in user.kubectl("cluster-info"), command
        if name == "shop":
            assert nodes[1]["metadata"]["labels"]["zone"] == "b", command
            assert "--publish=5353:30053/udp" in command and "--mounts='my data:/srv/data:ro'" in command, command
    refused = user.run(user.skiff, "image", "import", "shop:dev", ok=False).stderr
    assert "skiff image load" in refused


STEPS = [the_guide_is_right, habits_are_translated, translated_files_start_their_clusters]
raise SystemExit(harness.run_steps("from_kind", STEPS, user))
