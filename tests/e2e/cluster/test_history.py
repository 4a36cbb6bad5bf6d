"""docs/guides/backup-and-restore.md and history-and-undo.md, as a new user would follow them."""
import json
import os
import pty
import re
import select
import shutil
import signal
import socket
import subprocess
import tempfile

import harness
from harness import Cluster, check, wait_for
from s3_server import S3

harness.fetch_kubectl()
harness.enter_namespace()
PORT = 6543
FLAGS = [
    "--https-port",
    str(PORT),
    "--bind-address",
    "127.0.0.1",
    "--disable",
    "kubelet,network,proxy",
    "--snapshot-schedule",
    "6h",
    "--snapshot-retention",
    "2",
]
cluster = Cluster(flags=FLAGS)
work = tempfile.mkdtemp(prefix="skiff-e2e-backup-")
SNAPSHOT = os.path.join(work, "before-upgrade.snapshot")
PASSPHRASE = os.path.join(work, "passphrase")
seen = {}


def skiff(*args, ok=True):
    return cluster.skiff_command(*args, "--data-dir", str(cluster.data), ok=ok)


def apply(text):
    return cluster.kubectl("apply", "-f", "-", stdin=text)


def deployment(replicas, image="web:1"):
    return json.dumps(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop"},
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": {"app": "web"}},
                "template": {
                    "metadata": {"labels": {"app": "web"}},
                    "spec": {"containers": [{"name": "web", "image": image}]},
                },
            },
        }
    )


def start():
    cluster.start()
    cluster.kubectl("create", "namespace", "shop")
    wait_for(
        "the default account",
        lambda: cluster.kubectl("-n", "shop", "get", "serviceaccount", "default", ok=False).returncode == 0,
    )
    apply(deployment(1))
    cluster.kubectl("-n", "shop", "create", "configmap", "settings", "--from-literal=colour=red")
    cluster.kubectl("-n", "shop", "create", "secret", "generic", "password", "--from-literal=word=swordfish")


def history_of_an_object():
    cluster.kubectl("-n", "shop", "scale", "deployment/web", "--replicas=3")
    text = skiff("history", "deployment", "web", "-n", "shop").stdout
    assert "created deployment.apps/web" in text
    assert "spec.replicas: 1 \u2192 3" in text
    assert "system:admin/kubectl" in text
    assert "managedFields" not in text
    changes = json.loads(skiff("history", "deployment", "web", "-n", "shop", "-o", "json").stdout)
    assert changes[0]["verb"] == "created" and changes[0]["object"]["spec"]["replicas"] == 1, str(changes[0])[:300]
    seen["one replica"] = changes[0]["revision"]
    assert all(a["revision"] < b["revision"] for a, b in zip(changes, changes[1:])), "order"


def secrets_are_not_shown():
    cluster.kubectl("-n", "shop", "patch", "secret", "password", "-p", '{"stringData":{"word":"marlin"}}')
    text = skiff("history", "secret", "password", "-n", "shop").stdout
    assert "data.word" in text and "not shown" in text, text
    assert "c3dvcmRmaXNo" not in text and "bWFybGlu" not in text, text


def history_of_a_kind_and_a_namespace():
    text = skiff("history", "configmaps", "-n", "shop").stdout
    assert "created configmap/settings" in text
    text = skiff("history", "-n", "shop", "--limit", "0").stdout
    for name in ("deployment.apps/web", "configmap/settings", "secret/password"):
        assert name in text, name + " is missing: " + text


def exact_reads():
    at = f"?resourceVersion={seen['one replica']}&resourceVersionMatch=Exact"
    path = "/apis/apps/v1/namespaces/shop/deployments"
    one = json.loads(cluster.kubectl("get", "--raw", f"{path}/web{at}").stdout)
    assert one["spec"]["replicas"] == 1, "GET"
    many = json.loads(cluster.kubectl("get", "--raw", path + at).stdout)
    assert [d["spec"]["replicas"] for d in many["items"]] == [1], "LIST"


def history_outlives_the_process():
    before = skiff("history", "deployment", "web", "-n", "shop").stdout
    cluster.kill()
    cluster.start()
    after = skiff("history", "deployment", "web", "-n", "shop").stdout
    assert after.startswith(before.splitlines()[0]) and "spec.replicas: 1 \u2192 3" in after, after
    exact_reads()
    at = f"limit=1&resourceVersion={seen['one replica']}&resourceVersionMatch=Exact"
    page = json.loads(cluster.kubectl("get", "--raw", "/api/v1/namespaces?" + at).stdout)
    rest = json.loads(
        cluster.kubectl("get", "--raw", "/api/v1/namespaces?limit=100&continue=" + page["metadata"]["continue"]).stdout
    )
    names = [n["metadata"]["name"] for n in page["items"] + rest["items"]]
    assert len(page["items"]) == 1 and names == sorted(set(names)) and "shop" in names, str(names)


def undo():
    text = skiff("undo", "deployment", "web", "-n", "shop", "--dry-run").stdout
    assert "(dry run)" in text and "3 \u2192 1" in text, text
    assert cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"] == 3, "a dry run changed something"
    skiff("undo", "deployment", "web", "-n", "shop")
    assert cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"] == 1, "undo"
    assert "skiff-undo" in skiff("history", "deployment", "web", "-n", "shop").stdout, "the undo's author"
    changes = json.loads(skiff("history", "deployment", "web", "-n", "shop", "-o", "json").stdout)
    undone = next(c["revision"] for c in changes if "skiff-undo" in c["author"])
    skiff("undo", "deployment", "web", "-n", "shop", "--before-revision", str(undone))
    assert cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"] == 3, "undo of an undo"
    skiff("undo", "deployment", "web", "-n", "shop", "--to-revision", str(seen["one replica"]))
    assert cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"] == 1, "--to-revision"


def undo_of_a_deletion():
    uid = cluster.json("-n", "shop", "get", "configmap", "settings")["metadata"]["uid"]
    seen["before"] = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
    cluster.kubectl("-n", "shop", "delete", "configmap", "settings")
    assert "deleted configmap/settings" in skiff("history", "configmap", "settings", "-n", "shop").stdout, "deleted"
    skiff("undo", "configmap", "settings", "-n", "shop")
    back = cluster.json("-n", "shop", "get", "configmap", "settings")
    assert back["data"] == {"colour": "red"} and back["metadata"]["uid"] != uid, str(back)


def what_cannot_be_undone():
    rows = [
        (("undo", "configmap", "never", "-n", "shop"), "nothing to undo"),
        (("undo", "configmap", "settings", "-n", "shop", "--to-revision", "1"), "has been compacted|did not exist"),
        (("undo", "-n", "shop"), "--to-revision"),
        (("undo", "configmap", "-n", "shop"), "specify one object"),
        (("history", "configmap", "never", "-n", "shop"), "does not exist"),
        (("history", "nonsense", "x"), "resource type"),
        (("history", "--since", "yesterday"), "--since yesterday: expected"),
        (("undo", "configmap/settings", "-n", "shop", "--to", "2100-01-01T00:00:00Z"), "in the future"),
        (("undo", "configmap/settings", "-n", "shop", "--to", "1h"), "did not exist"),
        (("undo", "-n", "shop", "--to", "1h"), "namespace shop did not exist"),
        (("undo", "-n", "shop", "--steps", "2"), "--to-revision"),
        (("undo", "configmap/settings", "--steps", "2", "--to", "1m"), "only one of"),
        (("undo", "configmap/settings", "--steps", "0"), "1 or more"),
        (("undo", "configmap/settings", "--before-revision", "1"), "expected a revision"),
    ]
    for args, expected in rows:
        done = skiff(*args, ok=False)
        assert done.returncode == 1 and re.search(expected, done.stderr), f"{args}: {done.stderr}"


def undo_of_a_namespace():
    cluster.kubectl("-n", "shop", "create", "configmap", "extra", "--from-literal=a=b")
    cluster.kubectl("-n", "shop", "delete", "deployment", "web")
    cluster.kubectl("-n", "shop", "patch", "configmap", "settings", "-p", '{"data":{"colour":"blue"}}')
    to = str(seen["before"])
    plan = skiff("undo", "-n", "shop", "--to-revision", to, "--dry-run").stdout
    for line in (
        "deployment.apps/web recreated (dry run)",
        "configmap/settings restored (dry run)",
        "configmap/extra deleted (dry run)",
    ):
        assert line in plan, line + " is missing: " + plan
    assert cluster.kubectl("-n", "shop", "get", "configmap", "extra", ok=False).returncode == 0, "a dry run deleted"
    skiff("undo", "-n", "shop", "--to-revision", to)
    assert cluster.json("-n", "shop", "get", "configmap", "settings")["data"]["colour"] == "red", "settings"
    assert cluster.json("-n", "shop", "get", "deployment", "web")["spec"]["replicas"] == 1, "web"
    assert cluster.kubectl("-n", "shop", "get", "configmap", "extra", ok=False).returncode != 0, "extra"
    assert "unchanged" in skiff("undo", "-n", "shop", "--to-revision", to).stdout, "twice"


def undo_of_a_deleted_namespace():
    cluster.kubectl("create", "namespace", "gone")
    wait_for(
        "the default account",
        lambda: cluster.kubectl("-n", "gone", "get", "serviceaccount", "default", ok=False).returncode == 0,
    )
    cluster.kubectl("-n", "gone", "create", "configmap", "kept", "--from-literal=a=b")
    to = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
    cluster.kubectl("delete", "namespace", "gone")
    text = skiff("undo", "-n", "gone", "--to-revision", str(to)).stdout
    assert "namespace/gone recreated" in text and "0 failed" in text, text
    assert cluster.json("-n", "gone", "get", "configmap", "kept")["data"] == {"a": "b"}, "kept"


class Counter:
    """A ConfigMap with one value."""

    def __init__(self, name, first, *more):
        self.args = ["configmap/" + name, "-n", "walk"]
        cluster.kubectl("create", "namespace", "walk", ok=False)
        cluster.kubectl("-n", "walk", "create", "configmap", name, "--from-literal=n=" + first)
        self.set(*more)

    def set(self, *values):
        for value in values:
            cluster.kubectl("patch", *self.args, "-p", json.dumps({"data": {"n": value}}))

    def undo(self, *flags):
        skiff("undo", *self.args, *flags)
        return cluster.json("get", *self.args)["data"]["n"]

    def changes(self, *flags):
        return json.loads(skiff("history", *self.args, "-o", "json", *flags).stdout)


def undo_walks_back():
    counter = Counter("walked", *"ababc")
    assert [counter.undo(), counter.undo()] == ["b", "a"], "a second undo does not go further back"
    counter.set("d")
    cluster.kubectl("delete", *counter.args)
    assert [counter.undo() for _ in range(4)] == list("daba"), "a change or a deletion after an undo"
    assert "is as it was created" in skiff("undo", *counter.args, ok=False).stderr, "there is more to undo"
    last = str(counter.changes()[4]["revision"])
    assert counter.undo("--to-revision", last) == "c", "--to-revision does not restore what history shows"
    assert "--before-revision" in skiff("undo", *counter.args, "--to-revision", last).stdout, "no hint"
    assert "as far as --steps 4" in skiff("undo", *counter.args, "--steps", "5", ok=False).stderr, "too many steps"
    assert counter.undo("--steps", "2") == "a" and counter.undo() == "b", "--steps"
    assert counter.undo("--before-revision", last) == "b", "--before-revision"


def undo_and_history_take_times():
    counter = Counter("timed", *"abcd")
    times = [c["time"] for c in counter.changes()]
    assert [c["object"]["data"]["n"] for c in counter.changes("--since", times[2])] == ["c", "d"], "--since"
    assert len(counter.changes("--since", "1h")) == 4, "--since with an age"
    assert counter.undo("--to", "0s") == "d" and counter.undo("--to", times[2]) == "c", "--to"
    text = re.findall(r"^revision \d+  (\S+ \S+)", skiff("history", *counter.args).stdout, re.M)[-1]
    assert counter.undo("--to", text) == "c", "the time that history shows does not include its change"
    cluster.kubectl("-n", "walk", "create", "configmap", "later")
    output = skiff("undo", "-n", "walk", "--to", times[1]).stdout
    assert "configmap/later deleted" in output and "warning" not in output, output
    assert counter.undo() == "a", "an undo does not continue where that of the namespace ended"
    cluster.kubectl("delete", "namespace", "walk")
    skiff("undo", "namespace", "walk", "--to", times[3])
    assert cluster.json("get", *counter.args)["data"]["n"] == "d", "--to for a deleted namespace"


def history_of_the_cluster():
    """A user's change is found behind more changes by controllers than one response holds."""
    cluster.kubectl("create", "priorityclass", "noticed", "--value=1")
    cluster.kubectl("-n", "walk", "create", "deployment", "noise", "--image=none", "--replicas=600")
    wait_for(
        "the pods",
        lambda: cluster.json("-n", "walk", "get", "deployment", "noise")["status"].get("replicas") == 600,
        60,
    )
    cluster.kubectl("-n", "walk", "delete", "deployment", "noise")
    wait_for("the deletion", lambda: not cluster.kubectl("-n", "walk", "get", "pods", "-o", "name").stdout, 60)
    for flags in ([], ["-A"], ["--since", "1h"]):
        text = skiff("history", *flags).stdout
        assert "created priorityclass.scheduling.k8s.io/noticed" in text
        assert "deleted deployment.apps/noise in walk" in text and " pod/" not in text, text
    assert "created namespace/shop" in text
    revisions = [c["revision"] for c in json.loads(skiff("history", "pods", "-A", "-o", "json", "--limit", "0").stdout)]
    assert len(revisions) >= 1200 and revisions == sorted(set(revisions)), "pages overlap or have gaps"


def races_are_refused():
    """Of two undos at once one may win; neither may overwrite what it has not seen."""
    cluster.kubectl("-n", "shop", "create", "configmap", "raced", "--from-literal=n=0")
    cluster.kubectl("-n", "shop", "patch", "configmap", "raced", "-p", '{"data":{"n":"1"}}')
    args = [cluster.skiff, "undo", "configmap", "raced", "-n", "shop", "--data-dir", str(cluster.data)]
    both = [subprocess.Popen(args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for _ in range(8)]
    results = [p.communicate(timeout=30) + (p.returncode,) for p in both]
    for out, err, code in results:
        assert (code == 0) or ("modified concurrently" in err) or ("is as it was created" in err), err
    written = [
        c
        for c in json.loads(skiff("history", "configmap", "raced", "-n", "shop", "-o", "json", "--limit", "0").stdout)
        if "skiff-undo" in c["author"]
    ]
    restored = sum(1 for out, _, code in results if code == 0 and "restored" in out)
    assert len(written) == restored == 1, f"{len(written)} undos written, {restored} reported"


def snapshots():
    text = skiff("snapshot", "save", SNAPSHOT).stdout
    assert "revision" in text and os.path.exists(SNAPSHOT), text
    assert os.stat(SNAPSHOT).st_mode & 0o077 == 0, "others can read it"
    assert b"marlin" not in open(SNAPSHOT, "rb").read() and b"bWFybGlu" not in open(SNAPSHOT, "rb").read(), "a Secret in clear"
    broken = os.path.join(work, "broken.snapshot")
    data = open(SNAPSHOT, "rb").read()
    open(broken, "wb").write(data[: len(data) // 2])
    lines = skiff("snapshot", "ls", work).stdout.splitlines()
    assert any("before-upgrade" in x and x.endswith("yes") for x in lines), str(lines)
    assert any("broken" in x and "no:" in x for x in lines), str(lines)

    def scheduled():
        text = skiff("snapshot", "ls").stdout
        return "one every 21600 s" in text and text.count(" yes") == 1

    wait_for("the first scheduled snapshot", scheduled)
    assert skiff("snapshot", "restore", SNAPSHOT, ok=False).returncode == 1, "restored under a running server"


def restore():
    cluster.kubectl("-n", "shop", "delete", "configmap", "settings")
    newest = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
    cluster.stop()
    broken = skiff("snapshot", "restore", os.path.join(work, "broken.snapshot"), ok=False)
    assert broken.returncode == 1 and broken.stderr.count("\n") == 1, broken.stderr
    offline = os.path.join(work, "offline.snapshot")
    skiff("snapshot", "save", offline)
    text = skiff("snapshot", "restore", SNAPSHOT).stdout
    assert "restored" in text and "is kept as" in text, text
    cluster.start()
    assert cluster.json("-n", "shop", "get", "configmap", "settings")["data"]["colour"] == "red", "settings"
    word = cluster.json("-n", "shop", "get", "secret", "password")["data"]["word"]
    assert word == "bWFybGlu"
    store = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)
    assert store["revision"] > newest and store["compacted"] >= newest, f"{store}, before {newest}"
    old = cluster.kubectl("get", "--raw", f"/api/v1/pods?resourceVersion={newest}&resourceVersionMatch=Exact", ok=False)
    assert old.returncode != 0 and "too old" in old.stderr, old.stderr
    cluster.kubectl("-n", "shop", "create", "configmap", "later", "--from-literal=a=b")
    seen["later"] = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
    cluster.kubectl("-n", "shop", "create", "configmap", "latest", "--from-literal=a=b")


def fork():
    process = subprocess.Popen(
        [
            cluster.skiff,
            "fork",
            "--data-dir",
            str(cluster.data),
            "--https-port",
            "7543",
            "--revision",
            str(seen["later"]),
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        process.stdout.readline()
        line = process.stdout.readline()
        kubeconfig = re.search(r"--kubeconfig (\S+)", line)
        assert kubeconfig, line
        kubeconfig = kubeconfig.group(1)
        kubectl = [str(harness.tools_dir() / "kubectl"), "--kubeconfig", kubeconfig]

        def run(*args, stdin=None):
            return subprocess.run(kubectl + list(args), capture_output=True, text=True, input=stdin, timeout=60)

        wait_for("the fork", lambda: os.path.exists(kubeconfig) and run("get", "--raw=/readyz").stdout == "ok")
        names = run("-n", "shop", "get", "configmaps").stdout
        assert "later" in names and "latest" not in names, "the copy's objects: " + names
        node = json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "pretended"}})
        run("apply", "-f", "-", stdin=node)
        status = {
            "status": {
                "capacity": {"cpu": "8", "memory": "8Gi", "pods": "100"},
                "allocatable": {"cpu": "8", "memory": "8Gi", "pods": "100"},
                "conditions": [{"type": "Ready", "status": "True"}],
            }
        }
        run("patch", "node", "pretended", "--subresource=status", "--type=merge", "-p", json.dumps(status))
        run("apply", "-f", "-", stdin=deployment(4, "web:2"))
        wait_for(
            "the rollout in the copy",
            lambda: "successfully rolled out"
            in run("-n", "shop", "rollout", "status", "deployment/web", "--timeout=30s").stdout,
            40,
        )
        here = cluster.json("-n", "shop", "get", "deployment", "web")
        assert here["spec"]["replicas"] == 1, "the fork reached the original"
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(20)
    assert not os.path.exists(os.path.dirname(kubeconfig)), "the copy was not removed"


def a_fork_does_not_call_the_original():
    """Every address in the copied objects leads to one listener, which must get no connection from the fork."""

    def rule(resource):
        return {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]}

    address = "10.99.0.1"  # the API server refuses to proxy to loopback addresses
    subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    hook = {
        "name": "check.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"url": f"https://{address}:7600"},
        "rules": [rule("limitranges")],
    }
    objects = [
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": kind + "WebhookConfiguration",
            "metadata": {"name": "check"},
            "webhooks": [hook],
        }
        for kind in ("Mutating", "Validating")
    ]
    status = {
        "addresses": [{"type": "InternalIP", "address": address}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 7600}},
    }
    objects += [
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "remote"}, "status": status},
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "remote"},
            "spec": {"type": "ExternalName", "externalName": address},
        },
        {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": "v1.remote.example.com"},
            "spec": {
                "group": "remote.example.com",
                "version": "v1",
                "groupPriorityMinimum": 100,
                "versionPriority": 100,
                "insecureSkipTLSVerify": True,
                "service": {"namespace": "default", "name": "remote", "port": 7600},
            },
        },
    ]
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    cluster.kubectl("create", "-f", "-", stdin=manifest)
    revision = json.loads(cluster.kubectl("get", "--raw", "/skiff/v1/store").stdout)["revision"]
    cluster.kubectl("delete", "-f", "-", stdin=manifest)
    command = [cluster.skiff, "fork", "--data-dir", cluster.data, "--https-port", "7543", "--revision", str(revision)]
    with socket.create_server((address, 7600)) as listener, subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            process.stdout.readline()
            kubeconfig = process.stdout.readline().split()[2]

            def run(*args, stdin=None):
                return cluster.kubectl("--kubeconfig", kubeconfig, *args, ok=False, stdin=stdin, seconds=60)

            wait_for("the fork", lambda: run("get", "--raw=/readyz").stdout == "ok")
            limits = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "l"}, "spec": {"limits": []}}
            created = run("create", "-f", "-", stdin=json.dumps(limits))
            assert created.returncode == 0 and 'skipped the admission webhook "check.' in created.stderr, created.stderr
            for path in (
                "/api/v1/nodes/remote/proxy/healthz",
                "/api/v1/nodes/remote:7601/proxy/",
                "/apis/remote.example.com/v1/things",
            ):
                assert run("get", "--raw", path).returncode != 0, f"{path} was served"
            assert not select.select([listener], [], [], 0)[0], "the fork has connected to the original's addresses"
        finally:
            process.send_signal(signal.SIGINT)
            output = process.communicate(timeout=20)[1]
    assert "check.example.com" in output and "v1.remote.example.com" in output, "the fork did not announce it: " + output


def sealed_snapshots():
    """State and keys in one file, here and in a bucket."""
    seen["s3"] = S3(work, 9443)
    open(PASSPHRASE, "w").write("correct horse battery staple\n")
    cluster.stop()
    cluster.flags += ["--snapshot-passphrase-file", PASSPHRASE, "--snapshot-s3", "s3://backups/home"] + seen["s3"].flags
    cluster.start()
    copied = wait_for("the first copy", lambda: list(seen["s3"].objects))
    assert copied[0].startswith("home/skiff-") and copied[0].endswith(".snapshot.age"), str(copied)
    bytes_there = seen["s3"].objects[copied[0]]
    assert bytes_there.startswith(b"age-encryption.org/v1\n") and b"marlin" not in bytes_there, "sealed"
    text = cluster.skiff_command("snapshot", "ls", "s3://backups/home", *seen["s3"].flags).stdout
    assert copied[0][len("home/") :] in text
    seen["s3"].refuses = True
    cluster.kubectl("-n", "shop", "create", "configmap", "last", "--from-literal=a=b")
    cluster.kubectl("create", "--raw", "/skiff/v1/snapshots", "-f", "/dev/null")
    wait_for("a warning", lambda: "failed to upload snapshot" in skiff("status").stdout)
    assert "AccessDenied" in skiff("snapshot", "ls").stdout, "why"
    wait_for("an event", lambda: "SnapshotFailed" in cluster.kubectl("get", "events", "-A").stdout)
    seen["s3"].refuses = False
    by_hand = os.path.join(work, "by-hand.snapshot.age")
    skiff("snapshot", "save", by_hand, "--passphrase-file", PASSPHRASE)
    lines = cluster.skiff_command("snapshot", "ls", work, "--passphrase-file", PASSPHRASE).stdout.splitlines()
    assert any("by-hand" in x and x.endswith("yes") for x in lines), str(lines)
    skiff("snapshot", "save", "s3://backups/home", "--passphrase-file", PASSPHRASE, *seen["s3"].flags)


def age(*args):
    """Runs age, which takes passphrases from a terminal only."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("age", ["age", *args])
    output = b""
    while True:
        try:
            output += os.read(terminal, 1000)
        except OSError:  # it has ended
            break
        if output.endswith(b": "):
            os.write(terminal, open(PASSPHRASE, "rb").read())
            output = b""
    os.close(terminal)
    assert os.waitpid(pid, 0)[1] == 0, output.decode()


def a_backup_does_not_need_skiff():
    """age and skiff can decrypt each other's files."""
    if shutil.which("age") is None:
        harness.skip_case("needs age")
        return
    archive, again = os.path.join(work, "opened.tar"), os.path.join(work, "again.snapshot.age")
    age("-d", "-o", archive, os.path.join(work, "by-hand.snapshot.age"))
    names = subprocess.run(["tar", "tf", archive], capture_output=True, text=True, check=True).stdout.split()
    assert {"about.json", "pki/ca.key", "pki/encryption.keys", "state.snapshot"} <= set(names), str(names)
    age("-p", "-o", again, archive)
    lines = cluster.skiff_command("snapshot", "ls", work, "--passphrase-file", PASSPHRASE).stdout.splitlines()
    assert any("again" in x and x.endswith("yes") for x in lines), str(lines)


def a_new_machine():
    """One command makes an empty data directory that cluster: Secrets can be read, and old kubeconfigs are good."""
    kubeconfig = os.path.join(work, "old-kubeconfig")
    shutil.copy(cluster.kubeconfig, kubeconfig)
    cluster.stop()
    other = os.path.join(work, "new-machine")
    wrong = os.path.join(work, "wrong")
    open(wrong, "w").write("correct horse battery stable\n")
    sealed = os.path.join(work, "by-hand.snapshot.age")
    cut = os.path.join(work, "cut.snapshot.age")
    open(cut, "wb").write(open(sealed, "rb").read()[:-1000])
    for path, passphrase, why in (
        (sealed, wrong, "passphrase"),
        (cut, PASSPHRASE, "truncated"),
        ("s3://backups/nowhere", PASSPHRASE, "no snapshot"),
    ):
        done = cluster.skiff_command(
            "snapshot",
            "restore",
            path,
            "--passphrase-file",
            passphrase,
            "--data-dir",
            other,
            *seen["s3"].flags,
            ok=False,
        )
        assert done.returncode == 1 and why in done.stderr and done.stderr.count("\n") == 1, done.stderr
        assert not os.path.exists(other), "something was left behind"
    new = Cluster(flags=FLAGS)
    try:
        text = cluster.skiff_command(
            "snapshot",
            "restore",
            "s3://backups/home",
            "--passphrase-file",
            PASSPHRASE,
            "--data-dir",
            str(new.data),
            *seen["s3"].flags,
        ).stdout
        assert "and the cluster's keys" in text
        new.start()
        new.kubeconfig = kubeconfig
        assert new.json("-n", "shop", "get", "secret", "password")["data"]["word"] == "bWFybGlu", "the Secret"
        assert new.json("-n", "shop", "get", "configmap", "last")["data"] == {"a": "b"}, "the last change"
    finally:
        new.remove()
        seen["s3"].stop()


def clean_up():
    subprocess.run(["rm", "-rf", work], check=True)


STEPS = [
    start,
    history_of_an_object,
    secrets_are_not_shown,
    history_of_a_kind_and_a_namespace,
    exact_reads,
    history_outlives_the_process,
    undo,
    undo_of_a_deletion,
    what_cannot_be_undone,
    undo_of_a_namespace,
    undo_of_a_deleted_namespace,
    undo_walks_back,
    undo_and_history_take_times,
    history_of_the_cluster,
    races_are_refused,
    snapshots,
    restore,
    fork,
    a_fork_does_not_call_the_original,
    sealed_snapshots,
    a_backup_does_not_need_skiff,
    a_new_machine,
    clean_up,
]
raise SystemExit(harness.run_steps("history", STEPS, cluster))
