"""A local cluster gets only those files of the host that its user has named, and deletes only what was asked for."""
import json
import os
import pathlib

import pytest
import yaml

import sandbox
from common import run
from local_clusters import THEIRS, LocalUser
from pods import claim, claimed, host_path, local, mounted, pod_with, start_pods, volume_and_claim

UID = 12391
KIND = "{apiVersion: kind.x-k8s.io/v1alpha4, kind: Cluster}"


def on_node(user, script, node="node-1"):
    done = user.skiff(f"node shell {node} -- sh -c", script, ok=False)
    return done.stdout + done.stderr


def settings_of(user, name="default"):
    return yaml.safe_load((user.clusters / name / "cluster.yaml").read_text())


def current_context(user):
    return user.skiff("kubectl config current-context", ok=False).stdout.strip()


@pytest.fixture(scope="module", params=[UID, pytest.param(0, marks=pytest.mark.full)])
def user(request):
    """Has a cluster that was given one folder, and the files of some flags."""
    user = LocalUser(request.param)
    for name in ".ssh/key", "project/src/main.c", "deploy/notes.txt":
        user.write(name, "canary\n")
    user.write("ca.pem", "public\n")
    user.write("registries.yaml", json.dumps({"configs": {"r.test": {"tls": {"ca_file": f"{user.home}/ca.pem"}}}}))
    flags = "--audit-log-path=audit.log --snapshot-dir=snapshots"
    user.skiff(f"up --mounts project/src:/srv/src --manifests deploy --registries registries.yaml -- {flags}")
    user.load()
    yield user
    user.skiff("down --all")


def test_a_node_has_only_what_it_needs(user):
    private = [user.home / ".ssh/key", user.config, sandbox.directory() / "file", pathlib.Path("/run/file")]
    for directory in "/dev/shm", "/etc/ssl/private", "/usr/local/etc":
        if os.path.isdir(directory):
            run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
            private.append(pathlib.Path(directory, "file"))
    for path in private[2:]:
        path.write_text("canary")
    user.skiff("stop")
    user.skiff("start")
    paths = " ".join(f"{root}{path}" for root in ("", "/host") for path in private)
    assert on_node(user, f"ls -d {paths} 2>/dev/null") == ""
    assert on_node(user, "ls /etc/ssl/certs").split() == sorted(os.listdir("/etc/ssl/certs"))


def test_the_files_of_flags_are_shared(user):
    # Only the supervisor reads the files for pulls.
    assert on_node(user, f"cat {user.home}/ca.pem /host{user.home}/registries.yaml").count("No such file") == 2
    assert "Read-only" in on_node(user, f"touch /host{user.home}/deploy/new")
    assert on_node(user, f"touch /host{user.home}/snapshots/new") == "" and (user.home / "snapshots/new").exists()
    assert (user.home / "audit.log").stat().st_size > 0
    assert f"--mounts {user.home}" in user.refused("up other -- --write-kubeconfig=admin")


def test_read_only_covers_the_mounts_below(user):
    api = user.api()
    volume = volume_and_claim("srv", host_path("/srv"))
    read_only = {"readOnly": True}
    api.create(*volume)
    start_pods(
        api,
        pod_with("root", host_path("/"), mount={**read_only, "mountPropagation": "HostToContainer"}),
        pod_with("sub", host_path("/"), mount={**read_only, "subPath": "srv"}),
        pod_with("claim", claimed("srv", readOnly=True)),
        pod_with("writer", host_path("/srv")),
    )
    for pod, path in ("root", "/v/srv/src"), ("sub", "/v/src"), ("claim", "/v/src"):
        assert "Read-only" in api.exec(pod, "busybox", "rm", f"{path}/main.c", ok=False).stderr
    assert api.sh("writer", "echo > /v/src/new; cat /v/src/main.c") == "canary\n"
    assert (user.home / "project/src/new").exists()


def test_no_pod_writes_to_the_image_cache(user):
    api, cache = user.api(), user.clusters / ".image-cache/layers"
    start_pods(api, pod_with("above", host_path("/")), pod_with("at", host_path(cache)))
    for pod, path in ("above", f"/v{cache}"), ("at", "/v"):
        assert "Read-only" in api.exec(pod, "busybox", "touch", f"{path}/new", ok=False).stderr
    api.sh("above", "echo > /v/opt/new")


def test_a_folder_that_is_not_shared_is_never_empty(user):
    api, project = user.api(), user.home / "project"
    on_node(user, f"ln -s {user.home} /opt/link")
    expression = {"env": [{"name": "P", "value": str(project)[1:]}], "volumeMounts": [mounted(subPathExpr="$(P)")]}
    api.create(*volume_and_claim("path", host_path(project)), *volume_and_claim("local", local(project)))
    pods = [
        pod_with("untyped", host_path(project)),
        *(pod_with(t.lower(), host_path(project, type=t)) for t in ("Directory", "DirectoryOrCreate", "FileOrCreate")),
        pod_with("sub-path", host_path(user.home.parent), mount={"subPath": f"{user.home.name}/project"}),
        pod_with("expression", host_path("/"), container=expression),
        pod_with("link", host_path("/opt/link/project")),
        pod_with("path", claimed("path")),
        pod_with("local", claimed("local")),
    ]
    api.create(*pods, pod_with("host", host_path("/host/etc")), pod_with("headers", host_path("/usr/src")))
    for pod in pods:
        api.wait_event(pod["metadata"]["name"], text=f"skiff up default --mounts {project}/src:/srv/src,{project}")
    api.wait_event("host", text=",/etc:/host/etc")
    api.wait_event("headers", text=",/usr/src")
    assert "No such file" in on_node(user, f"ls {project}")
    start_pods(api, *(pod_with(f"own-{i}", host_path(p)) for i, p in enumerate(["/data", "/var/lib/x", "/tmp/x"])))


def test_down_needs_a_cluster_file_with_a_name(user):
    for text in "replicaCount: 2", "{}", "nodes: 1", "{name: default, replicaCount: 2}", "{name: default, nodes: x}":
        user.write("values.yaml", text)
        assert "values.yaml" in user.refused("down -f values.yaml")
    user.write("skiff.yaml", "name: default\nfile: base.yaml")
    assert "skiff.yaml: line 2" in user.refused("down -f skiff.yaml")
    user.write("skiff.yaml", "{name: default, server-flags: [--no-such-flag]}")
    assert "skiff.yaml: unknown flag" in user.refused("up -f skiff.yaml")
    assert list(user.listed()) == ["default"]


def test_kind_leaves_the_entries_of_another_cluster(user):
    os.link(user.binary, user.home / "kind")
    text = THEIRS.replace("work", "kind-kind")
    other = user.write("other", text)
    user.write("kind.yaml", KIND)
    for listed in other, f"{user.config}:{other}":
        for line in [user.home / "kind", "create", "cluster"], [user.binary, "up", "-f", "kind.yaml"]:
            done = user.run(*line, env={**user.env, "KUBECONFIG": str(listed)}, ok=False)
            assert done.returncode == 1 and "delete-context kind-kind" in done.stderr
    assert other.read_text() == text and list(user.listed()) == ["default"]


@pytest.mark.full
@pytest.mark.isolated
def test_a_node_writes_to_the_volume_of_one_that_was_added_later(user):
    user.skiff("up --nodes 2")
    api = user.api()
    api.create(claim("shared", accessModes=["ReadWriteMany"]))
    for node in "node-2", "node-1":
        start_pods(api, pod_with(node, claimed("shared"), nodeSelector={"kubernetes.io/hostname": node}))
        api.sh(node, f"echo {node} >> /v/table")
    assert api.sh("node-2", "cat /v/table").split() == ["node-2", "node-1"]
    assert "Read-only" in on_node(user, f"touch {user.clusters}/default/cluster.yaml")


@pytest.mark.full
@pytest.mark.isolated
def test_a_clone_cannot_write_to_the_folders_of_the_original(user):
    assert str(user.home / "project/src") in user.skiff("clone default copy").stdout
    start_pods(user.api("copy"), pod_with("later", host_path("/srv/src")))
    assert "Read-only" in user.api("copy").exec("later", "busybox", "rm", "/v/main.c", ok=False).stderr
    user.skiff("export default file.skiff")
    user.skiff("clone file.skiff imported --allow-host-paths")
    assert "No such file" in on_node(user, f"cat {user.home}/.ssh/key")
    user.api("imported").create(pod_with("later", host_path("/srv/src")))
    user.api("imported").wait_event("later", text="--mounts SOURCE:/srv/src")


@pytest.mark.isolated
def test_omitting_a_setting_gives_no_access():
    user = LocalUser(UID)
    key = user.write(".ssh/key", "canary\n")
    user.skiff("up --share-home rw --logins=false -- --node-pod-security=baseline --history=48h --log-level=warn")
    user.skiff("stop")
    assert "warning" not in user.skiff("start").stderr and on_node(user, f"cat {key}") == "canary\n"
    assert "No such file" in on_node(user, "ls /host")
    user.skiff("stop")
    user.write("skiff.yaml", "publish: ['8080:80']")
    kept = ["--history=48h", "--node-pod-security=baseline"]
    assert f"keeping --logins=false, {', '.join(kept)}" in user.skiff("up -f skiff.yaml").stderr
    settings = settings_of(user)
    assert (settings["logins"], settings["serverFlags"]) == (False, kept)
    assert "No such file" in on_node(user, f"cat {key}")
    user.skiff("down")
    assert current_context(user) == "", "kubectl turned to another cluster"


@pytest.mark.full
@pytest.mark.isolated
def test_a_cluster_file_removes_nothing_by_omission():
    user = LocalUser(UID)
    user.write("policy.yaml", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    user.skiff("up --nodes 2 -- --audit-policy-file=policy.yaml")
    user.write("skiff.yaml", "name: default")
    assert "--audit-policy-file" in user.skiff("up -f skiff.yaml").stderr
    assert user.api().names("node") == ["node-1", "node-2"]
    user.skiff("stop")
    user.write("skiff.yaml", "{nodes: 1, server-flags: [--audit-policy-file=]}")
    assert user.skiff("up -f skiff.yaml").stderr == ""
    assert user.api().names("node") == ["node-1"] and "policy.yaml" not in str(settings_of(user))


@pytest.mark.full
@pytest.mark.isolated
def test_a_file_of_kind_removes_nothing_by_omission():
    user = LocalUser(UID)
    patches = [
        "{kind: ClusterConfiguration, apiServer: {extraArgs: {audit-policy-file: /etc/policy.yaml}}}",
        "{kind: KubeletConfiguration, seccompDefault: true}",
    ]
    user.write("policy.yaml", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    nodes = [{"extraMounts": [{"hostPath": "policy.yaml", "containerPath": "/etc/policy.yaml"}]}, {"role": "worker"}]

    def file_with(**fields):
        return user.write("kind.yaml", json.dumps({**yaml.safe_load(KIND), **fields}))

    user.skiff(f"up -f {file_with(nodes=nodes, kubeadmConfigPatches=patches)}")
    user.skiff("stop kind")
    before = settings_of(user, "kind")
    assert "lists no nodes" in user.refused(f"up -f {file_with()}")
    for kept, omitted in (patches[:1], "seccompDefault"), (patches[1:], "--audit-policy-file"):
        assert omitted in user.refused(f"up -f {file_with(nodes=nodes, kubeadmConfigPatches=kept)}")
    assert settings_of(user, "kind") == before
    user.skiff(f"up -f {file_with(nodes=nodes, kubeadmConfigPatches=patches[1:])} -- --audit-policy-file=")


@pytest.mark.full
@pytest.mark.isolated
def test_a_cluster_file_uncovers_nothing_by_omission():
    user = LocalUser(UID)
    key = user.write(".ssh/key", "canary\n")
    user.write("other/file", "shared\n")
    user.skiff(f"up --share-home ro --mounts other:{key.parent},other:/srv/other")
    assert on_node(user, "cat /srv/other/file") == "shared\n"
    user.skiff("stop")
    user.write("skiff.yaml", "share-home: ro")
    user.skiff("up -f skiff.yaml")
    assert "No such file" in on_node(user, f"cat {key}") and "No such file" in on_node(user, "cat /srv/other/file")


@pytest.mark.full
@pytest.mark.isolated
def test_a_save_returns_no_access_that_was_withdrawn():
    user = LocalUser(UID)
    key = user.write(".ssh/key", "canary\n")
    user.skiff("up --share-home rw --mounts .ssh:/keys --allow-host-ports 5432")
    user.skiff("save")
    user.skiff("stop")
    user.skiff("up --share-home none --mounts= --allow-host-ports= --logins=false -- --node-pod-security=baseline")
    for name, command in ("copy", "clone default copy"), ("default", "reset default --yes"):
        user.skiff(command)
        assert "canary" not in on_node(user, f"cat {key} /keys/key")
        settings = settings_of(user, name)
        assert not settings["logins"] and not settings.get("allowHostPorts")
        assert settings["serverFlags"] == ["--node-pod-security=baseline"]


@pytest.mark.full
@pytest.mark.isolated
def test_the_path_of_a_flag_uncovers_nothing():
    user = LocalUser(UID)
    for name in ".ssh/key", "project/.git/config", "project/deploy/notes.txt", "empty/none":
        user.write(name, "canary\n")
    mounts = f"empty:{user.home}/.ssh,project:/src,project/.git:/src/.git:ro"
    user.skiff(f"up --share-home rw --mounts {mounts} --manifests project/deploy -- --audit-log-path project/audit.log")
    assert on_node(user, f"cd /host{user.home} && find . -type f | sort").split() == [
        "./project/audit.log",
        "./project/deploy/notes.txt",
    ]


@pytest.mark.full
@pytest.mark.isolated
def test_a_copy_gets_no_folder_through_a_flag():
    user = LocalUser(UID)
    user.write("deploy/notes.txt", "canary\n")
    user.skiff(f"up --manifests deploy -- --default-local-storage-path={user.home}/volumes")
    user.skiff("save")
    output = user.skiff("clone default copy").stdout
    assert on_node(user, f"ls /host{user.home}").split() == ["deploy"] and "--default-local-storage-path" in output
    user.skiff("down copy")
    user.skiff("stop default")
    user.skiff("up --manifests= -- --default-local-storage-path=")
    user.skiff("reset default --yes")
    assert "No such file" in on_node(user, "ls /host")


@pytest.mark.full
@pytest.mark.isolated
def test_the_directory_of_all_homes_is_never_empty():
    user = LocalUser(UID)
    run("mount", "-t", "tmpfs", "-o", "mode=777", "tmpfs", "/home")
    user.run("mkdir", "-p", "/home/me/project")
    user.env.update(HOME="/home/me", KUBECONFIG=str(user.config))
    user.skiff("up --mounts /home/me/project")
    user.load()
    api = user.api()
    api.create(pod_with("all", host_path("/home")))
    start_pods(api, pod_with("shared", host_path("/home"), mount={"subPath": "me/project"}))
    api.wait_event("all", text="--mounts /home/me/project:/home/me/project,/home/me")


@pytest.mark.isolated
def test_the_default_of_an_earlier_version_is_no_choice():
    user = LocalUser(UID)
    key = user.write(".ssh/key", "canary\n")
    user.env["KUBECONFIG"] = f"{user.write('first', '')}:{user.config}"
    record = {"registryPort": 5005, "home": str(user.home), "user": UID, "shareHome": "rw", "logins": True}
    user.write("data/skiff/clusters/default/cluster.yaml", json.dumps({**record, "contextName": "kind-default"}))
    warnings = user.skiff("start default").stderr
    assert "no longer share your home directory" in warnings and "no longer use the logins" in warnings
    assert "No such file" in on_node(user, f"cat {key}")
    assert {"/host", str(user.home)} <= set(settings_of(user)["withheldPaths"])
    assert user.skiff("up").stderr == ""
    user.skiff("down")
    assert current_context(user) == "no-context-selected", "the second file chose the context"


@pytest.mark.full
@pytest.mark.isolated
def test_root_and_a_user_share_a_directory_of_clusters():
    user = LocalUser(UID)
    user.skiff("up mine")
    user.load()

    def as_root(line):
        env = {**user.env, "SKIFF_CLUSTERS": str(user.clusters), "KUBECONFIG": str(user.home / "of-root")}
        return user.skiff(line, env=env, user=0, group=0)

    as_root("up roots")
    sandbox.cleanup.callback(as_root, "down --all")
    as_root("image import image.tar")
    assert {path.lstat().st_uid for path in (user.clusters / ".image-cache").rglob("*")} == {UID}
    user.skiff("cache prune")
    as_root("down --all")
    as_root("cache prune")
    assert sorted(os.listdir(user.clusters)) == [".image-cache", "mine"]
    start_pods(user.api("mine"), pod_with("after", host_path("/data")))
