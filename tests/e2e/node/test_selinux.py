"""seLinuxOptions under an enforcing policy. It loads its own policy, so run it in a VM: ./dev vm
selinux."""
import os
import pathlib
import re

import pytest

import sandbox
from common import IN_VM, run, sh
from nodes import Server
from pods import EMPTY_DIR, host_path, pod_with, start_pods

pytestmark = pytest.mark.skipif(not IN_VM, reason="it would replace this machine's SELinux policy: ./dev vm selinux")
CATEGORIES = [f"c{i}" for i in range(1024)]
SIDS = "kernel security unlabeled fs file file_labels init any_socket port netif netmsg node".split()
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
CONTEXTS = """\
process = "system_u:system_r:box_t:s0"
file = "system_u:object_r:box_file_t:s0"
ro_file = "system_u:object_r:box_file_t:s0"
"""


@pytest.fixture(scope="module")
def server():
    server = Server()
    sandbox.logs.append(lambda: sh("dmesg | grep avc || true"))
    run("secilc", "-o", "policy", server.write("policy.cil", POLICY), cwd=server.files)
    run("mount", "-t", "selinuxfs", "selinuxfs", "/sys/fs/selinux")
    pathlib.Path("/sys/fs/selinux/load").write_bytes((server.files / "policy").read_bytes())
    pathlib.Path("/sys/fs/selinux/enforce").write_text("1")
    os.makedirs("/etc/selinux/test/contexts", exist_ok=True)
    pathlib.Path("/etc/selinux/config").write_text("SELINUXTYPE=test\n")
    pathlib.Path("/etc/selinux/test/contexts/lxc_contexts").write_text(CONTEXTS)
    return server.start_node()


def labeled(name, volume=EMPTY_DIR, **options):
    return pod_with(name, volume, securityContext={"seLinuxOptions": options})


def output_of(api, name, script):
    done = api.exec(name, "sh", "-c", script, ok=False)
    return (done.stdout + done.stderr).replace("\0", " ").strip()


def test_pod_has_its_label_and_its_files(api):
    start_pods(api, labeled("one", level="s0:c1,c2"))
    labels = output_of(api, "one", "cat /proc/1/attr/current /proc/self/attr/current")
    assert labels.split() == ["system_u:system_r:box_t:s0:c1,c2"] * 2
    assert not output_of(api, "one", "cat /etc/hosts /etc/resolv.conf /var/run/secrets/*/*/token >/dev/null")
    assert not output_of(api, "one", "for f in /v/word /new /dev/shm/new /dev/termination-log; do echo mine >$f; done")


def test_other_levels_are_kept_out(server, api):
    uid = start_pods(api, labeled("one", level="s0:c1,c2"))["metadata"]["uid"]
    api.sh("one", "echo mine > /v/word")
    volume = host_path(server.data / f"kubelet/pods/{uid}/volumes/kubernetes.io~empty-dir/v")
    start_pods(api, labeled("same", volume, level="s0:c1,c2"), labeled("other", volume, type="other_t"))
    seen = output_of(api, "other", "cat /proc/1/attr/current /v/word")
    assert re.match(r"system_u:system_r:other_t:s0:c\d+,c\d+ .*Permission denied", seen)
    assert output_of(api, "same", "cat /v/word") == "mine"


def test_wrong_label_is_explained(api):
    api.create(labeled("wrong", level="s9"))
    api.wait_event("wrong", text="does not know the label")
