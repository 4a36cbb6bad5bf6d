"""seLinuxOptions under an enforcing policy. It loads its own policy, so run it in a VM: ./dev vm
selinux."""
import json
import os
import pathlib
import re
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

if not os.environ.get("SKIFF_E2E_VM"):
    harness.skip("it would replace this machine's SELinux policy: ./dev vm selinux")
harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()

CATEGORIES = [f"c{i}" for i in range(1024)]
SIDS = [
    "kernel",
    "security",
    "unlabeled",
    "fs",
    "file",
    "file_labels",
    "init",
    "any_socket",
    "port",
    "netif",
    "netmsg",
    "node",
]
# Everything is allowed, but that containers read and write only files of containers, at a level that they have.
POLICY = f"""
(mls true) (handleunknown allow)
(class process (transition dyntransition)) (class file (read write)) (class dir (read)) (class lnk_file (read))
(class capability2 (mac_admin)) (classorder (process file dir lnk_file capability2))
(allow any any (dir (all))) (allow any any (lnk_file (all)))
{"".join(f"(category {c})" for c in CATEGORIES)} (categoryorder ({" ".join(CATEGORIES)}))
(sensitivity s0) (sensitivityorder (s0)) (sensitivitycategory s0 (all))
(user system_u) (role system_r) (role object_r) (userrole system_u system_r) (userrole system_u object_r)
(userlevel system_u (s0)) (userrange system_u ((s0) (s0 (all))))
(type node_t) (type box_t) (type other_t) (type box_file_t)
(typeattribute any) (typeattributeset any (all)) (roletype system_r any) (roletype object_r any)
(context node (system_u system_r node_t ((s0) (s0))))
{"".join(f"(sid {s}) (sidcontext {s} node)" for s in SIDS)} (sidorder ({" ".join(SIDS)}))
(fsuse trans tmpfs node) (fsuse trans devpts node) (genfscon proc / node)
(allow any any (process (all))) (allow node_t any (file (all))) (allow any self (file (all))) (allow any box_file_t (file (all)))
(mlsconstrain (file (all)) (or (dom h1 h2) (eq t1 node_t)))
"""


def start():
    (cluster.data / "policy.cil").write_text(POLICY)
    subprocess.run(["secilc", "-o", "policy", "policy.cil"], cwd=cluster.data, check=True)
    subprocess.run(["mount", "-t", "selinuxfs", "selinuxfs", "/sys/fs/selinux"], check=True)
    pathlib.Path("/sys/fs/selinux/load").write_bytes((cluster.data / "policy").read_bytes())
    pathlib.Path("/sys/fs/selinux/enforce").write_text("1")
    os.makedirs("/etc/selinux/test/contexts")
    pathlib.Path("/etc/selinux/config").write_text("SELINUXTYPE=test\n")
    pathlib.Path("/etc/selinux/test/contexts/lxc_contexts").write_text(
        'process = "system_u:system_r:box_t:s0"\nfile = "system_u:object_r:box_file_t:s0"\nro_file = "system_u:object_r:box_file_t:s0"\n'
    )
    cluster.start(90)
    harness.docker_archive(cluster.data / "image.tar", "local/box:1", ["sh"])
    cluster.image("import", str(cluster.data / "image.tar"))


def create(name, options, volume):
    container = {
        "name": "c",
        "image": "local/box:1",
        "command": ["sleep", "1000"],
        "volumeMounts": [{"name": "v", "mountPath": "/v"}],
    }
    spec = {
        "securityContext": {"seLinuxOptions": options},
        "containers": [container],
        "volumes": [{"name": "v", **volume}],
    }
    cluster.kubectl(
        "create",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}),
    )


def output_of(name, script):
    ready = cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s", ok=False)
    assert ready.returncode == 0, cluster.kubectl("events", f"--for=pod/{name}").stdout + subprocess.getoutput("dmesg | grep avc")
    done = cluster.kubectl("exec", name, "--", "sh", "-c", script, ok=False)
    return (done.stdout + done.stderr).replace("\0", " ").strip()


def a_pod_has_its_label_and_its_files():
    create("one", {"level": "s0:c1,c2"}, {"emptyDir": {}})
    labels = output_of("one", "cat /proc/1/attr/current /proc/self/attr/current")
    assert labels.split() == ["system_u:system_r:box_t:s0:c1,c2"] * 2, labels
    errors = output_of(
        "one",
        "cat /etc/hosts /etc/resolv.conf /var/run/secrets/*/*/token >/dev/null;"
        "for f in /v/word /new /dev/shm/new /dev/termination-log; do echo mine >$f; done",
    )
    assert not errors, errors


def other_levels_are_kept_out():
    volume = {"hostPath": {"path": str(next(cluster.data.glob("kubelet/pods/*/volumes/kubernetes.io~empty-dir/v")))}}
    create("same", {"level": "s0:c1,c2"}, volume)
    create("other", {"type": "other_t"}, volume)
    seen = output_of("other", "cat /proc/1/attr/current /v/word")
    assert re.match(r"system_u:system_r:other_t:s0:c\d+,c\d+ .*Permission denied", seen), seen
    assert output_of("same", "cat /v/word") == "mine", "the same level cannot read"


def a_wrong_label_is_explained():
    create("wrong", {"level": "s9"}, {"emptyDir": {}})
    wait_for("an event", lambda: "does not know the label" in cluster.kubectl("events", "--for=pod/wrong").stdout, 60)


sys.exit(
    harness.run_steps(
        "selinux",
        [start, a_pod_has_its_label_and_its_files, other_levels_are_kept_out, a_wrong_label_is_explained],
        cluster,
    )
)
