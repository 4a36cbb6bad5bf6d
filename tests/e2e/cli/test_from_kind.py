"""docs/migrating-from-kind.md: the commands, flags and files of kind, k3d and minikube get a translation that works."""
import re

import pytest

from common import ROOT
from local_clusters import LocalUser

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
HABITS = [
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
]


@pytest.fixture(scope="module")
def user():
    user = LocalUser()
    yield user
    assert "No clusters" in user.skiff("ls").stdout, "a translation has created a cluster"


def translated(user, line):
    """Returns the printed commands and what the notes are about."""
    done = user.skiff(line, ok=False)
    assert done.returncode == 1 and not done.stdout
    return re.findall(r"^  (skiff .*)", done.stderr, re.M), re.findall(r"^note: (.*?): ", done.stderr, re.M)


def test_the_guide_is_right(user):
    guide = (ROOT / "docs/migrating-from-kind.md").read_text()
    rows = [re.findall(r"`(.*?)`", row) for row in re.findall(r"^\|.*`skiff .*` \|$", guide, re.M)]
    assert len(rows) >= 10, "the table of commands was not found"
    for *theirs, ours in rows:
        for line in theirs:
            assert translated(user, line) == ([ours], [])
    line, printed = re.search(r"```console\n\$ skiff (.*?)\n(.*?)```", guide, re.S).groups()
    assert user.refused(line) == printed


@pytest.mark.parametrize("line, commands, notes", HABITS, ids=[habit[0] for habit in HABITS])
def test_a_habit_is_translated(user, line, commands, notes):
    assert translated(user, line) == (commands, notes)


def test_a_user_is_not_told_to_publish_port_80():
    output = LocalUser(12352).refused("k3d cluster create -p 80:80 -p 8443:443")
    assert "skiff up --publish=8443:443\nnote: port 80:80" in output


def start_translation(user, text, name, port, notes):
    """Returns the command and the nodes."""
    user.write("theirs.yaml", text)
    (command,), noted = translated(user, "up -f theirs.yaml")
    assert sorted(noted) == sorted(notes)
    assert translated(user, "create cluster --config theirs.yaml")[0] == [command]
    user.skiff(command.removeprefix("skiff "))
    api = user.api(name)
    nodes = api.list("node")
    assert len(nodes) == 2 and api.url.endswith(f":{port}")
    return command, nodes


def test_a_translated_file_of_kind_starts_its_cluster():
    user = LocalUser()
    (user.home / "my data").mkdir()
    notes = ["port 0.0.0.0:8080:80/tcp", "port :30080/tcp", "nodes[0].kubeadmConfigPatches"]
    notes += ["networking.disableDefaultCNI", "featureGates.Example"]
    command, nodes = start_translation(user, KIND, "shop", 7443, notes)
    assert nodes[1]["metadata"]["labels"]["zone"] == "b"
    assert "--publish=5353:30053/udp" in command and "--mounts='my data:/srv/data:ro'" in command


def test_a_translated_file_of_k3d_starts_its_cluster():
    user = LocalUser()
    start_translation(user, K3D, "edge", 7444, ["--kubelet-arg=v=2", "options.k3d.wait", "image"])
    assert "skiff image load" in user.refused("image import shop:dev")
