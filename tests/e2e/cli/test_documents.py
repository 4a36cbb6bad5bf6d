"""Runs the commands in the documentation: code blocks marked <!-- run: PERSON --> are executed
verbatim, in order."""
import re
import subprocess
import sys

import harness
from harness import check, wait_for
from machines import SKIFF, Machine, ShellUser, blocks, left_out, make_bridge

harness.fetch_kubectl()
harness.enter_namespace()


class Users:
    """All shell sessions of this test."""

    def __init__(self):
        self.all = []

    def add(self, user):
        self.all.append(user)
        return user

    def tail(self, lines=40):
        return "\n".join(f"--- {user.home}\n{user.tail(lines)}" for user in self.all[-3:])

    def remove(self):
        for user in self.all:
            user.remove()


users = Users()


def flags_are_current():
    done = subprocess.run(
        [sys.executable, str(harness.ROOT / "docs/reference/make.py"), SKIFF], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout == (harness.ROOT / "docs/reference/flags.md").read_text(), "docs/reference/flags.md is old: ./dev docs"


def the_first_minute(uid=0):
    user = users.add(ShellUser(uid))
    for block in blocks("README.md", "newcomer"):
        user.shell(block)
    assert "No clusters" in user.shell("skiff ls"), "a cluster is left"
    return user


def the_first_minute_without_root():
    able = subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=12345, group=12345, extra_groups=[])
    if able.returncode != 0:
        harness.skip_case("this machine gives users no namespaces")
        return
    the_first_minute(12345)


def local_cluster_guide():
    user = users.all[0]
    for block in blocks("docs/quick-starts.md", "laptop"):
        user.shell(block)
    user.shell(
        "skiff up two; echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}' > what-you-want-to-try.yaml"
    )
    for guide in ("dashboard", "local-clusters", "simulated-nodes", "save-and-clone"):
        for block in blocks(f"docs/guides/{guide}.md", "developer"):
            user.shell(block.replace("--sim-nodes 1000", "--sim-nodes 20"))  # 1000 take a minute of a busy machine
    # A CI runner starts without clusters.
    user.shell("skiff down --all")
    for document in ("docs/quick-starts.md", "docs/guides/ci.md"):
        for block in blocks(document, "ci"):
            user.shell(block)
    user.shell("skiff down")


def box():
    machine = users.add(Machine("box", 9))
    without_kubectl = "kubectl() { echo kubectl is not installed >&2; return 127; }\n"
    output = "".join(machine.shell(without_kubectl + block) for block in blocks("docs/quick-starts.md", "box"))
    assert " Ready " in output and "1 node, 1 ready" in output, output
    wait_for("the file to be applied", lambda: "web.yaml" in machine.shell("skiff status"))
    machine.shell("kubectl rollout status deployment/web --timeout=30s")
    machine.shell("skiff uninstall; export -n KUBECONFIG")


def air_gap():
    machine = users.all[-1]
    machine.shell("docker save shop:1.0 > shop.tar")
    for block in blocks("docs/quick-starts.md", "gap"):
        machine.shell(block)
    machine.shell("skiff uninstall; export -n KUBECONFIG")


def operators_day():
    """One server, its configuration changed as the documents on operating it say, and a node that joins."""
    machine = users.all[-1]
    machine.shell(
        """skiff server --node-name box
        export KUBECONFIG=/var/lib/skiff/kubeconfig
        kubectl create namespace shop"""
    )
    output = {}
    for document in (
        "manifests-and-helm",
        "monitoring-and-logging",
        "authentication-and-authorization",
        "ingress",
        "networking",
        "storage-version-migration",
        "secrets-encryption",
        "agent-nodes",
        "backup-and-restore",
        "history-and-undo",
        "admission-control",
    ):
        for block in blocks(f"docs/guides/{document}.md", "operator"):
            output[document] = machine.shell(block.replace("ADDRESS", machine.ip))
    assert "web.yaml" in machine.shell("skiff status"), "the manifest was not applied"
    assert "home.snapshot.age" not in output["admission-control"]
    joining = users.add(Machine("agent", 8))
    for block in blocks("docs/guides/agent-nodes.md", "agent"):
        joining.shell(block.replace("SERVER", machine.ip).replace("TOKEN", token_in(output["agent-nodes"])))
    wait_for("the node", lambda: " Ready" in machine.shell("kubectl get node agent --no-headers || true"))
    external_encryption_keys(machine)
    assert "manually started" in machine.shell("skiff uninstall 2>&1 || true"), "the data of a server that runs were removed"
    machine.shell("systemctl stop skiff; skiff uninstall")
    wait_for("the end of the last shim", lambda: not machine.shims())


def external_encryption_keys(machine):
    machine.shell(
        """mkdir /media/token; cp /var/lib/skiff/pki/encryption.keys /media/token/keys
        printf '#!/bin/sh\\ncat /media/token/keys\\n' > bin/my-vault; chmod +x bin/my-vault
        export PATH=$PATH:$HOME/bin"""
    )
    for block in blocks("docs/guides/secrets-encryption.md", "vault"):
        machine.shell(block)


def dual_stack():
    machine = users.add(Machine("dual", 7))
    for block in blocks("docs/guides/networking.md", "dual"):
        machine.shell(block)
    ranges = machine.shell(
        "skiff kubectl --kubeconfig /var/lib/skiff/kubeconfig get svc kubernetes -o yaml; skiff status"
    )
    assert "10.43.0.1" in ranges


# Matches the commands of job steps in GitHub Actions and GitLab CI files.
STEP = re.compile(r"^( *)(?:- )?run: (?:\|\n((?:\1  .*\n)+)|(.*)\n)|^  - (.*)\n", re.M)


def ci_jobs():
    machine = users.add(Machine("runner", 6))
    machine.shell(
        """mkdir -p pack/skiff-1 deploy; mv bin/skiff pack/skiff-1; cp configs/examples/web.yaml deploy
        tar czf skiff.tar.gz -C pack ./skiff-1    # as packaging/make.py has it
        export SKIFF_URL=file://$HOME/skiff.tar.gz GITHUB_ENV=$HOME/env; touch env"""
    )
    text = (harness.ROOT / "docs/guides/ci.md").read_text()
    jobs = re.findall(r"^```yaml\n(.*?)^```", text, re.M | re.S)
    assert len(jobs) == 2, "a job for GitHub and one for GitLab"
    for job in jobs:
        for _, block, line, item in STEP.findall(job):
            machine.shell("export $(cat env)\n" + (block or line or item))
        machine.shell("skiff down; rm /usr/local/bin/skiff; : > env; export -n KUBECONFIG")


def token_in(text):
    return re.search(r"^skiff10::\S+$", text, re.M).group(0)


def three_servers():
    machines = {name: users.add(Machine(name, number)) for number, name in enumerate(("one", "two", "three"), 1)}
    token = ""
    for name, machine in machines.items():
        for block in blocks("docs/quick-starts.md", name):
            output = machine.shell(block.replace("FIRST", machines["one"].ip).replace("TOKEN", token))
        if name == "one":
            token = token_in(output)
    assert all(f"{name} " in output for name in machines), output


def every_marked_block_was_run():
    assert not left_out(), f"marked for somebody who is not in this test: {left_out()}"


make_bridge()
STEPS = [
    flags_are_current,
    the_first_minute,
    the_first_minute_without_root,
    local_cluster_guide,
    box,
    air_gap,
    operators_day,
    dual_stack,
    ci_jobs,
    three_servers,
    every_marked_block_was_run,
]
sys.exit(harness.run_steps("documents", STEPS, users))
