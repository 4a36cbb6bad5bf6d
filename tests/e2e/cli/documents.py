#!/usr/bin/env python3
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
    """Everybody who types in this test."""

    def __init__(self):
        self.all = []

    def add(self, person):
        self.all.append(person)
        return person

    def tail(self, lines=40):
        return "\n".join(f"--- {person.home}\n{person.tail(lines)}" for person in self.all[-3:])

    def remove(self):
        for person in self.all:
            person.remove()


people = Users()


def flags_are_current():
    made = subprocess.run(
        [sys.executable, str(harness.ROOT / "docs/reference/make.py"), SKIFF], capture_output=True, text=True
    )
    check(made.returncode == 0, made.stderr)
    check(
        made.stdout == (harness.ROOT / "docs/reference/flags.md").read_text(),
        "docs/reference/flags.md is old: ./dev docs",
    )


def the_first_minute(uid=0):
    person = people.add(ShellUser(uid))
    for block in blocks("README.md", "newcomer"):
        person.types(block)
    check("No clusters" in person.types("skiff ls"), "a cluster is left")
    return person


def the_first_minute_without_root():
    able = subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=12345, group=12345, extra_groups=[])
    if able.returncode != 0:
        harness.skip_case("this machine gives users no namespaces")
        return
    the_first_minute(12345)


def local_cluster_guide():
    person = people.all[0]
    for block in blocks("docs/quick-starts.md", "laptop"):
        person.types(block)
    person.types(
        "skiff up two; echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}' > what-you-want-to-try.yaml"
    )
    for guide in ("dashboard", "local-clusters", "simulated-nodes", "save-and-clone"):
        for block in blocks(f"docs/guides/{guide}.md", "developer"):
            person.types(block.replace("--sim-nodes 1000", "--sim-nodes 20"))  # 1000 take a minute of a busy machine
    # A person calls for what she needs; a runner has a machine of its own.
    person.types("skiff down --all")
    for document in ("docs/quick-starts.md", "docs/guides/ci.md"):
        for block in blocks(document, "ci"):
            person.types(block)
    person.types("skiff down")


def box():
    machine = people.add(Machine("box", 9))
    without_kubectl = "kubectl() { echo kubectl is not installed >&2; return 127; }\n"
    shown = "".join(machine.types(without_kubectl + block) for block in blocks("docs/quick-starts.md", "box"))
    check(" Ready " in shown and "1 node, 1 ready" in shown, shown)
    wait_for("the file to be applied", lambda: "web.yaml" in machine.types("skiff status"))
    machine.types("kubectl rollout status deployment/web --timeout=30s")
    machine.types("skiff uninstall; export -n KUBECONFIG")


def air_gap():
    machine = people.all[-1]
    machine.types("docker save shop:1.0 > shop.tar")
    for block in blocks("docs/quick-starts.md", "gap"):
        machine.types(block)
    machine.types("skiff uninstall; export -n KUBECONFIG")


def operators_day():
    """One server, its configuration changed as the documents on operating it say, and a node that joins."""
    machine = people.all[-1]
    machine.types(
        """skiff server --node-name box
        export KUBECONFIG=/var/lib/skiff/kubeconfig
        kubectl create namespace shop"""
    )
    said = {}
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
            said[document] = machine.types(block.replace("ADDRESS", machine.ip))
    check("web.yaml" in machine.types("skiff status"), "the manifest was not applied")
    check("home.snapshot.age" not in said["admission-control"], said["admission-control"])
    joining = people.add(Machine("agent", 8))
    for block in blocks("docs/guides/agent-nodes.md", "agent"):
        joining.types(block.replace("SERVER", machine.ip).replace("TOKEN", token_in(said["agent-nodes"])))
    wait_for("the node", lambda: " Ready" in machine.types("kubectl get node agent --no-headers || true"))
    keys_from_elsewhere(machine)
    check(
        "manually started" in machine.types("skiff uninstall 2>&1 || true"),
        "the data of a server that runs were removed",
    )
    machine.types("systemctl stop skiff; skiff uninstall")
    wait_for("the end of the last shim", lambda: not machine.shims())


def keys_from_elsewhere(machine):
    machine.types(
        """mkdir /media/token; cp /var/lib/skiff/pki/encryption.keys /media/token/keys
        printf '#!/bin/sh\\ncat /media/token/keys\\n' > bin/my-vault; chmod +x bin/my-vault
        export PATH=$PATH:$HOME/bin"""
    )
    for block in blocks("docs/guides/secrets-encryption.md", "vault"):
        machine.types(block)


def two_families():
    machine = people.add(Machine("dual", 7))
    for block in blocks("docs/guides/networking.md", "dual"):
        machine.types(block)
    ranges = machine.types(
        "skiff kubectl --kubeconfig /var/lib/skiff/kubeconfig get svc kubernetes -o yaml; skiff status"
    )
    check("10.43.0.1" in ranges, ranges)


# Matches the commands of job steps in GitHub Actions and GitLab CI files.
STEP = re.compile(r"^( *)(?:- )?run: (?:\|\n((?:\1  .*\n)+)|(.*)\n)|^  - (.*)\n", re.M)


def jobs_of_others():
    machine = people.add(Machine("runner", 6))
    machine.types(
        """mkdir -p pack/skiff-1 deploy; mv bin/skiff pack/skiff-1; cp configs/examples/web.yaml deploy
        tar czf skiff.tar.gz -C pack ./skiff-1    # as packaging/make.py has it
        export SKIFF_URL=file://$HOME/skiff.tar.gz GITHUB_ENV=$HOME/env; touch env"""
    )
    text = (harness.ROOT / "docs/guides/ci.md").read_text()
    jobs = re.findall(r"^```yaml\n(.*?)^```", text, re.M | re.S)
    check(len(jobs) == 2, "a job for GitHub and one for GitLab")
    for job in jobs:
        for _, block, line, item in STEP.findall(job):
            machine.types("export $(cat env)\n" + (block or line or item))
        machine.types("skiff down; rm /usr/local/bin/skiff; : > env; export -n KUBECONFIG")


def token_in(text):
    return re.search(r"^skiff10::\S+$", text, re.M).group(0)


def three_servers():
    machines = {name: people.add(Machine(name, number)) for number, name in enumerate(("one", "two", "three"), 1)}
    token = ""
    for name, machine in machines.items():
        for block in blocks("docs/quick-starts.md", name):
            said = machine.types(block.replace("FIRST", machines["one"].ip).replace("TOKEN", token))
        if name == "one":
            token = token_in(said)
    check(all(f"{name} " in said for name in machines), said)


def everything_was_typed():
    check(not left_out(), f"marked for somebody who is not in this test: {left_out()}")


make_bridge()
STEPS = [
    flags_are_current,
    the_first_minute,
    the_first_minute_without_root,
    local_cluster_guide,
    box,
    air_gap,
    operators_day,
    two_families,
    jobs_of_others,
    three_servers,
    everything_was_typed,
]
sys.exit(harness.run_steps("documents", STEPS, people))
