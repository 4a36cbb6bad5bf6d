"""Named saves: docs/guides/save-and-clone.md, without root."""
import json
import os
import shutil
import socket

import pytest
import yaml

from common import wait_for
from local_clusters import KindUser, LocalUser
from manifests import busybox_pod
from pods import claim, claimed, pod_with, start_pods

pytestmark = pytest.mark.long
KIND = "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, %s}"


def seed(user, api, text):
    """Starts a pod of a loaded image, which has `text` in its volume."""
    user.load()
    api.create(claim("data"))
    start_pods(api, pod_with("db", claimed("data")))
    write(api, text)


def write(api, text):
    api.sh("db", f"echo {text} > /v/text")


def read(api):
    return api.sh("db", "cat /v/text").strip()


def saves(user):
    return {one["name"]: (one["cluster"], one["kept"]) for one in json.loads(user.skiff("saves ls -o json").stdout)}


def settings(user, cluster):
    return yaml.safe_load((user.clusters / cluster / "cluster.yaml").read_text())


@pytest.fixture(scope="module")
def user():
    """Has no cluster, and the save "base" of one that had much access to the host."""
    user = KindUser(12362)
    user.write("shared/file", "of the host")
    user.skiff(
        "up seed --mounts shared:/shared --share-home ro --allow-host-ports 7200 --network lab --address 0.0.0.0"
    )
    seed(user, user.api("seed"), "first")
    user.skiff("save seed --as base --keep")
    user.skiff("down seed")
    user.skiff("cache prune")
    yield user
    user.skiff("down --all", ok=False)


def test_a_cluster_starts_from_a_kept_save_with_only_the_access_that_is_given_now(user):
    assert saves(user) == {"base": ("", True)} and not user.listed()
    done = user.skiff("up one --from base --allow-host-ports 7201")
    assert "these flags of the original: --address, --network, --mounts, --share-home." in done.stdout
    api = user.api("one")
    assert read(api) == "first"
    now = settings(user, "one")
    assert (now["address"], now["shareHome"], now["allowHostPorts"]) == ("127.0.0.1", "none", ["7201"])
    assert not {"mounts", "network"} & set(now)
    with socket.create_server(("127.0.0.1", 7200)):
        assert "refused" in api.sh("db", "busybox nc host.skiff.internal 7200 2>&1", ok=False)
    assert user.skiff("node shell node-1 -- cat /shared/file", ok=False).returncode != 0
    assert "already exists" in user.refused("up one --from base")
    user.skiff("up one", env={**user.env, "SKIFF_FROM_SAVE": "missing"})  # only for a new cluster
    user.skiff("down one")


@pytest.mark.full
def test_a_new_cluster_shares_no_file_with_a_save_and_inherits_none_by_its_name(user):
    record = user.clusters / ".save-base/record.json"
    record.write_text(json.dumps({"cluster": "again", "kept": False}))  # as after rm -r of that cluster
    user.skiff("up again --from base")
    blobs = [path for path in (user.clusters / "again/node-1/images/blobs").rglob("*") if path.is_file()]
    assert blobs and all(path.stat().st_nlink == 1 for path in blobs)
    user.skiff("down again")
    assert saves(user) == {"base": ("", False)}
    user.skiff("saves keep base")


@pytest.mark.full
def test_a_cluster_has_several_saves_which_go_with_it_unless_they_are_kept(user):
    user.skiff("up two --from base")
    for name in "a", "b":
        write(user.api("two"), name)
        user.skiff(f"save two --as {name}")
    for flags, text in ("--to a", "a"), ("--to b", "b"), ("", "first"):
        user.skiff(f"reset two {flags}")
        assert read(user.api("two")) == text
    for line in "save two --as base", "reset two --to base":
        assert "another cluster has made" in user.refused(line)
    user.skiff("up other")
    assert "another cluster has made" in user.refused("save other --as a --keep")
    user.skiff("saves keep b")
    user.skiff("down other")
    assert saves(user) == {"a": ("two", False), "b": ("two", True), "base": ("", True)}
    user.skiff("down two")
    assert saves(user) == {"b": ("", True), "base": ("", True)}
    user.skiff("saves rm b")
    assert user.skiff("saves ls -o name").stdout == "base\n"


def test_what_does_not_fit_the_save_is_refused(user):
    for line, message in (
        ("up --from missing", 'there is no save "missing"'),
        ("up --from Base", "not a valid name for a save"),
        ("up --from ./missing", "failed to open the file"),
        ("up --from base --ip-family dual", "its IP family is ipv4, not dual"),
        ("up --from base -- --service-cidr 10.50.0.0/16", "it has --service-cidr=10.43.0.0/16"),
        ("up --from base -- --cluster-init", "one control plane node"),
        ("up --allow-host-paths", "needs --from"),
        ("saves rm missing", 'there is no save "missing"'),
    ):
        assert message in user.refused(line)
    options = {"env": {**user.env, "SKIFF_FROM_SAVE": "base"}, "input": KIND % "networking: {podSubnet: 10.9.0.0/16}"}
    assert "it has --cluster-cidr" in user.kind_refused("create cluster --config -", **options)
    assert sorted(os.listdir(user.clusters)) == [".image-cache", ".save-base"]


@pytest.mark.full
def test_kind_starts_from_a_save_of_skiff_up(user):
    config = KIND % "nodes: [{}, {role: worker}]"
    done = user.kind("create cluster --config -", input=config, env={**user.env, "SKIFF_FROM_SAVE": "base"})
    assert done.stdout == "" and "keep their names from the save: node-1" in done.stderr
    assert "node-1 keeps its taints from the save" in done.stderr
    assert "original: --address, --network, --mounts, --allow-host-ports, --share-home." in done.stderr
    api = user.kind_api("kind")
    assert read(api) == "first"
    assert user.kind("get nodes").stdout == "node-1\nkind-worker\n"
    api.wait_rollout("deployment", "coredns", namespace="kube-system")
    api.expect(404, "GET", "/api/v1/namespaces/kube-public/configmaps/local-registry-hosting")
    api.create(claim("new"))
    assert api.get("pvc", "new")["spec"]["storageClassName"] == "standard"
    user.kind("delete cluster")


RICH = """
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking: {ipFamily: dual}
nodes:
- labels: {ingress-ready: "true"}
  extraPortMappings:
  - {containerPort: 30001, hostPort: 30001, listenAddress: 127.0.0.1}
  - {containerPort: 30001, hostPort: 30001, listenAddress: "::1"}
kubeadmConfigPatches:
- "{kind: KubeletConfiguration, maxPods: 200}"
- "{kind: ClusterConfiguration, apiVersion: kubeadm.k8s.io/v1beta4}"
- |
  kind: ClusterConfiguration
  apiVersion: kubeadm.k8s.io/v1beta3
  apiServer: {extraArgs: {audit-log-path: /var/log/audit.log}}
"""


@pytest.mark.full
def test_the_defaults_of_kind_do_not_replace_the_settings_of_a_save():
    user = KindUser(12366)
    user.write("rich.yaml", RICH)
    user.kind("create cluster --config rich.yaml --image kindest/node:v1.33.0")
    user.skiff("save kind --as rich --keep")
    user.kind("delete cluster")
    lost = "--audit-log-path, port mappings, the kubelet's maxPods"
    assert "the kubelet's maxPods" in user.skiff("cache export cache.tar").stdout
    assert "run skiff cache import" in user.refused("up --from cache.tar")
    env = {**user.env, "SKIFF_FROM_SAVE": "rich"}
    said = user.kind("create cluster", env=env).stderr
    assert f"original: {lost}." in said and "IP family from the save: dual" in said
    assert user.kind_api("kind").get("node", "kind-control-plane")["metadata"]["labels"]["ingress-ready"] == "true"
    user.kind("delete cluster")
    for program, line in (user.kind, "create cluster --config rich.yaml"), (user.skiff, "up -f rich.yaml"):
        done = program(line, env=env)
        assert "of the original" not in done.stdout + done.stderr
        assert settings(user, "kind")["nodeSettings"][0]["flags"] == ["--audit-log-path=/var/log/audit.log"]
        user.kind("delete cluster")


@pytest.mark.full
def test_layers_that_the_cache_has_lost_are_reported():
    user = LocalUser(12367)
    user.skiff("up seed")
    user.load()
    user.skiff("save seed --as base --keep")
    user.skiff("down seed")
    assert user.skiff("cache export whole.tar").stderr == ""
    shutil.rmtree(user.clusters / ".image-cache")
    for line in "up --from base", "reset default", "saves export base base.skiff", "cache export cache.tar":
        assert "the image cache has lost" in user.skiff(line).stderr, line
    user.skiff("down default")


@pytest.mark.full
def test_the_next_ci_job_starts_from_the_cache():
    first, second = KindUser(12363), KindUser(12364)
    first.kind("create cluster --config -", input=KIND % "nodes: [{role: control-plane}, {role: worker}]")
    seed(first, first.kind_api("kind"), "cached")
    first.skiff("save kind --as private")
    first.skiff("save kind --as ci --keep")
    assert 'It has the save "ci"' in first.skiff("cache export cache.tar").stdout
    first.kind("delete cluster")
    file = second.copy(first.home / "cache.tar", "cache.tar")
    second.skiff("cache import", file)
    assert second.skiff("cache import", file).stderr == ""
    assert saves(second) == {"ci": ("", True)}
    env = {**second.env, "SKIFF_FROM_SAVE": "ci"}
    assert "it has 2 nodes" in second.kind_refused("create cluster --config -", input=KIND % "nodes: [{}]", env=env)
    config = KIND % "nodes: [{role: control-plane}, {role: worker}, {role: worker, labels: {new: 'yes'}}]"
    assert "warning" not in second.kind("create cluster --config -", input=config, env=env).stderr
    api = second.kind_api("kind")
    assert read(api) == "cached"
    assert api.names("node") == ["kind-control-plane", "kind-worker", "kind-worker2"]
    assert api.get("node", "kind-worker2")["metadata"]["labels"]["new"] == "yes"
    second.kind("delete cluster")
    second.skiff("saves rm ci")
    second.skiff("cache prune")
    assert not second.clusters.exists()


@pytest.mark.full
def test_a_file_stays_restricted_also_after_another_save(user):
    user.skiff("saves export base base.skiff")
    other = LocalUser(12365)
    file = other.copy(user.home / "base.skiff", "base.skiff")
    other.skiff("up first", env={**other.env, "SKIFF_FROM_SAVE": str(file)})
    other.skiff("save first --as again --keep")
    other.skiff("down first")
    other.skiff("up second --from again")
    api = other.api("second")
    assert read(api) == "first" and not settings(other, "second")["logins"]
    api.create(busybox_pod("on-node", hostNetwork=True))
    wait_for("a refusal", lambda: "baseline" in json.dumps(api.get("pod", "on-node")["status"]))
    other.skiff("down second")


@pytest.mark.full
@pytest.mark.parametrize("name", ["state.db", "pki", "pki/encryption.keys"])
def test_a_link_in_place_of_the_state_is_refused(user, name):
    user.skiff("up linked --from base")
    user.skiff("stop linked")
    path = user.clusters / "linked/node-1" / name
    user.run("ln", "-s", path.rename(user.home / path.name), path)
    for line in "save linked", "clone linked copy --current", "reset linked":
        assert f"node-1/{name} in the cluster's directory is a symbolic link" in user.refused(line)
    user.skiff("down linked")
    assert (user.home / path.name).exists()
