"""Runs the commands in the documentation: code blocks marked <!-- run: PERSON --> are executed
verbatim, in order, and must print what a following block marked <!-- output --> shows."""
import os
import pathlib
import re
import shutil
import sys

import pytest

import make
import sandbox
import tools
from clusters import Etcd
from common import ROOT, SKIFF, run, sh, wait_for
from cri_node import CriRuntime
from machines import Machine, ShellUser, token_in
from private_host import complete_cgroup_mounts, enter_cgroup_namespace
from systemd_machines import SystemdMachine

pytestmark = pytest.mark.isolated
# The documents in which each person has commands, in the order of running them.
DOCUMENTS = {
    "newcomer": "README",
    "laptop": "laptop",
    "box": "edge",
    **dict.fromkeys(["one", "two", "three", "stopping", "surviving", "returning", "leaving"], "three-servers"),
    "gap": "images-and-private-registries",
    "developer": "local-clusters dashboard kubectl history-and-undo save-and-clone simulated-nodes",
    "deployer": "images-and-private-registries manifests-and-helm networking ingress storage scheduling",
    "ci": "ci",
    "operator": """install-and-upgrade authentication-and-authorization agent-nodes monitoring-and-logging troubleshooting
        upgrading certificates secrets-encryption kubernetes-versions backup-and-restore""",
    "agent": "agent-nodes unattended-nodes",
    "uninstalling": "install-and-upgrade",
    **dict.fromkeys(["first", "joining", "member", "survivor"], "high-availability"),
    "vault": "secrets-encryption",
    "dual": "networking",
    "etcd": "external-etcd",
    "hardened": "hardened-installation",
    "containerd": "container-runtimes",
    "docker": "docker",
    **dict.fromkeys(["kubeadm", "worker"], "upstream-components"),
}
BLOCK = r"```.*\n((?:(?!```).*\n)*)```\n"
MARKED = re.compile(rf"^<!-- run: ([\w ]+) -->\n{BLOCK}(?:\n*<!-- output -->\n{BLOCK})?", re.M)
# Matches the commands of job steps in GitHub Actions and GitLab CI files.
STEP = re.compile(r"^( *)(?:- )?run: (?:\|\n((?:\1  .*\n)+)|(.*)\n)|^  - (.*)\n", re.M)


def marked_blocks():
    """Yields (person, document, code, shown output)."""
    for path in ROOT / "README.md", *(ROOT / "docs").rglob("*.md"):
        blocks = MARKED.findall(text := path.read_text())
        checked = sum(bool(shown) for *_, shown in blocks)
        assert checked == text.count("<!-- output -->"), f"{path}: an output block does not follow a run block"
        for people, code, shown in blocks:
            yield from ((person, path.stem, code, shown) for person in people.split())


def comparable(line):
    """Removes what differs between runs: spacing, generated name suffixes, numbers, ages, addresses and IDs."""
    line = re.sub(r"-[bcdfghjklmnpqrstvwxz2-9]{5,10}\b", "-0", line)
    line = re.sub(r"\w*\d\w*( (ms|s|min|[kKMG]i?B|B)\b)?", "0", line)
    return "".join(re.sub(r"0([.:-]+0)+", "0", line).split())


def missing_line(shown, printed):
    """Returns the first shown line that was not printed after the previous one. `...` stands for any text."""
    if shown and not re.search(r"\w", shown):
        return shown  # it would match anything
    rest = map(comparable, printed.splitlines())
    for line in shown.splitlines():
        pattern = ".*".join(re.escape(comparable(part)) for part in line.split("..."))
        if pattern not in ("", ".*") and not any(re.fullmatch(pattern, each) for each in rest):
            return line


def follow(user, person, replacements=None, prelude=""):
    """Runs the person's commands, checks the output that is shown, and returns the output for each document."""
    blocks, output, wrong = list(marked_blocks()), dict.fromkeys(DOCUMENTS[person].split(), ""), []
    for document in output:
        for code, shown in (block[2:] for block in blocks if block[:2] == (person, document)):
            for old, new in (replacements or {}).items():
                code = code.replace(old, new)
            printed = user.shell(("exec 2>&1\n" if shown else "") + prelude + code)
            print(f"--- {document}\n{code}--- printed\n{printed}")
            output[document] += printed
            if line := missing_line(shown, printed):
                wrong.append(f"--- {document}\n{code}--- did not print\n{line}\n--- but\n{printed}")
    if wrong:
        pytest.fail("\n".join(wrong), pytrace=False)
    return output


def test_shown_output_is_compared_without_what_varies():
    printed = "NAME  STATUS  AGE\nweb-7d9c5b6f4-xkcdq  Running  2m3s\nready in 1.2 s at 10.42.0.7:80\n"
    assert not missing_line("NAME STATUS AGE\nweb-bcdfghjk-2b4zz Running 5s\nready in 80 ms at 10.0.0.1:8", printed)
    assert not missing_line("...\nready in ...", printed)
    for wrong in "web-7d9c5b6f4-xkcdq Pending 5s", "NAME STATUS", "...", "ready in ...\nNAME STATUS AGE":
        assert missing_line(wrong, printed)


def test_every_marked_block_is_run():
    listed = {(person, document) for person, documents in DOCUMENTS.items() for document in documents.split()}
    assert {(person, document) for person, document, *_ in marked_blocks()} == listed
    assert set(re.findall(r'follow\(\w+, "(\w+)"', pathlib.Path(__file__).read_text())) == set(DOCUMENTS)


def test_the_reference_of_flags_is_current():
    made = run(sys.executable, ROOT / "docs/reference/make.py", SKIFF).stdout
    assert made == (ROOT / "docs/reference/flags.md").read_text(), "run ./dev docs"


def test_help_shows_the_documented_maturity_of_each_feature():
    table = (ROOT / "docs/ARCHITECTURE.md").read_text()
    documented = dict(re.findall(r"(?m)^\| `(\w+)` .*\| (stable|experimental)\b", table))
    sources = {path.parent.name: path.read_text() for path in ROOT.glob("src/features/*/feature.cpp")}
    assert documented == {name: re.search(r"return Maturity::(\w+)", text)[1] for name, text in sources.items()}
    commands = dict(re.findall(r"(?m)^  skiff (\w+) (.*)", run(SKIFF, "help", "all").stdout))
    flags = dict(re.findall(r"(?m)^ +--(\S+) (.*)", run(SKIFF, "server", "--help").stdout))
    for feature, source in sources.items():
        own = re.findall(r'\{"(\w+)", \w+, Command::(?!Section::hidden)', source)
        texts = [commands[name] for name in own] + [run(SKIFF, name, "--help").stdout for name in own]
        texts += [flags[name] for name in re.findall(r'flags\.add\(\s*"([\w-]+)"', source)]
        shown = {"experimental" if "experimental" in text else "stable" for text in texts}
        assert shown == (set() if feature == "kind" else {documented[feature]})  # it is only run through a link


def shell_of(uid):
    user = ShellUser(uid)
    if uid and user.shell("unshare -Ur true || echo failed"):
        pytest.skip("this machine gives users no namespaces")
    return user


@pytest.mark.parametrize("uid", [pytest.param(0, marks=pytest.mark.full), 12345], ids=["root", "rootless"])
def test_the_first_minute(uid):
    user = shell_of(uid)
    follow(user, "newcomer")
    assert "No clusters" in user.shell("skiff ls")


@pytest.mark.parametrize("uid", [pytest.param(0, marks=pytest.mark.full), 12345], ids=["root", "rootless"])
def test_dev_run_serves_a_page_until_it_is_interrupted(uid):
    user = shell_of(uid)
    shutil.copy(ROOT / "dev", user.home)
    shutil.copytree(ROOT / "scripts", user.home / "scripts")
    user.shell(
        """skiff up
        set -m  # as on a terminal, the job gets a process group and accepts SIGINT
        SKIFF=bin/skiff BROWSER=true ./dev run >log 2>&1 &
        until grep -q '#key=' log; do kill -0 $!; sleep 0.1; done
        curl $(grep -o 'http://127.0.0.1:30080' log) | grep web-
        kill -INT -- -$!
        wait $! || true"""
    )
    assert user.shell("skiff ls -o name; kubectl get deployments -o name; skiff down >&2") == "default\n"


@pytest.mark.full
def test_the_site_builds_and_needs_no_network(tmp_path):
    with tools.lock("mkdocs"), sandbox.online():
        run(ROOT / "docs/site/build", "--site-dir", tmp_path, timeout=None)
    assert "skiff up" in (tmp_path / "tutorials/laptop.html").read_text()
    for page in tmp_path.rglob("*.html"):
        assert not re.search(r'<(script|link|img)[^>]* (src|href)="(https?:)?//|"mermaid"', page.read_text()), page


@pytest.mark.full
def test_the_laptop_tutorial():
    user = ShellUser()
    follow(user, "laptop")
    assert "No clusters" in user.shell("skiff ls")


@pytest.mark.full
def test_the_guides_to_local_clusters():
    user = shell_of(12345)
    follow(user, "developer", {"--sim-nodes 1000": "--sim-nodes 20"})  # 1000 take a minute of a busy machine
    user.shell("skiff down --all")


@pytest.mark.full
def test_the_commands_for_ci():
    user = ShellUser()
    follow(user, "ci")
    user.shell("skiff down")


@pytest.mark.full
def test_the_edge_tutorial():
    machine = Machine("box")
    follow(machine, "box", prelude="kubectl() { echo kubectl is not installed >&2; return 127; }\n")
    wait_for("the end of the last shim", lambda: not machine.shims())


@pytest.mark.full
def test_an_air_gapped_server():
    machine = Machine("box")
    machine.shell("docker save shop:1.0 > shop.tar")
    follow(machine, "gap")
    machine.shell("skiff uninstall")


@pytest.mark.full
def test_the_guides_to_workloads():
    machine = Machine("box")
    guide = (ROOT / "docs/guides/images-and-private-registries.md").read_text()
    (machine.home / "registries.yaml").write_text(re.search(r"^```yaml\n(.*?)^```", guide, re.M | re.S)[1])
    machine.shell(
        """install -D registries.yaml /etc/skiff/registries.yaml  # skiff does not start if it is invalid
        skiff install
        export KUBECONFIG=/var/lib/skiff/kubeconfig"""
    )
    follow(machine, "deployer", {"ADDRESS": machine.ip})
    assert "web.yaml" in machine.shell("skiff status || true"), "the manifest was not applied"
    machine.shell("skiff uninstall")


@pytest.mark.full
def test_the_guides_for_operators():
    machine, joining = Machine("box"), Machine("agent")
    output = follow(machine, "operator")
    machine.shell("until kubectl get namespace shop; do sleep 0.1; done")
    follow(joining, "agent", {"SERVER": machine.ip, "TOKEN": token_in(output["agent-nodes"])})
    machine.api().wait_condition("node", "agent")
    machine.shell(
        """skiff uninstall --keep-data
        mkdir /media/token; cp /var/lib/skiff/pki/encryption.keys /media/token/keys
        printf '#!/bin/sh\\ncat /media/token/keys\\n' > bin/my-vault; chmod +x bin/my-vault"""
    )
    follow(machine, "vault")
    assert "manually started" in machine.shell("skiff uninstall 2>&1 || true")
    machine.shell("systemctl stop skiff; skiff install; kubectl get namespace shop")
    follow(machine, "uninstalling")
    wait_for("the end of the last shim", lambda: not machine.shims())


@pytest.mark.full
def test_the_guide_to_high_availability():
    one, two, three = map(Machine, ["one", "two", "three"])
    one.shell("skiff install; skiff kubectl create namespace kept")
    token = token_in(follow(one, "first")["high-availability"])
    for machine in two, three:
        machine.shell("export SKIFF_RAFT_ELECTION_TIMEOUT=5s")  # so that the first stays the leader, as shown
        follow(machine, "joining", {"FIRST": one.ip, "TOKEN": token})
    one.shell("until skiff status | grep '^three .* voter'; do sleep 0.1; done")
    follow(three, "member")
    for machine in one, two:
        machine.shell("systemctl stop skiff")
    follow(three, "survivor")
    three.shell("until skiff kubectl label --overwrite namespace kept a=b; do sleep 0.1; done")
    # As "Rejoin a server" says.
    one.shell(
        f"""systemctl stop skiff; mkdir old; (cd /var/lib/skiff; mv raft server.json state.db* node.json pki ~/old)
        sed -i /cluster-init/d /etc/skiff.yaml; skiff install -- {three.join_flags()}
        skiff kubectl get namespace kept"""
    )


@pytest.mark.full
def test_a_dual_stack_server():
    machine = Machine("dual")
    follow(machine, "dual")
    assert machine.api().get("service", "kubernetes")["spec"]["clusterIP"] == "10.43.0.1"
    machine.shell("skiff status")


@pytest.mark.full
def test_a_server_with_external_etcd():
    machine = Machine("box")
    Etcd(beside=machine).start()
    follow(machine, "etcd")
    machine.shell("truncate -s 40 /var/lib/skiff/pki/ca.key")
    assert "would not start again" in machine.shell("! skiff install 2>&1")


@pytest.mark.full
def test_a_hardened_installation():
    machine = SystemdMachine("box")
    machine.shell("mount --make-rshared /run")  # for LoadCredential; in a container, systemd does not do it
    follow(machine, "hardened")
    assert "not ready" not in machine.shell("skiff install")
    machine.shell("truncate -s 40 /var/lib/skiff-control-plane/pki/ca.key")
    assert "restore the file" in machine.shell("! skiff install 2>&1")


@pytest.mark.full
def test_a_server_with_containerd():
    CriRuntime().start().import_images()
    sh("mkdir -p /run/systemd/system")  # for skiff install
    user = ShellUser()
    follow(user, "containerd")


@pytest.mark.full
@pytest.mark.release_build
def test_the_guide_to_docker(monkeypatch):
    """The engine is Podman."""
    sh(enter_cgroup_namespace())
    complete_cgroup_mounts()
    user, binary = ShellUser(), pathlib.Path(SKIFF).read_bytes()
    monkeypatch.setenv("SKIFF_GZIP_LEVEL", "0")
    architecture = make.ARCHITECTURES[int.from_bytes(binary[18:20], "little")]
    version = make.project_version()
    image = make.container_image(version, architecture, binary, 0)
    (user.home / f"skiff-{version}-linux-amd64.oci.tar").write_bytes(image)
    (user.home / "bin/docker").write_text(
        f"""#!/bin/sh
        PATH='{os.environ["PATH"]}' exec podman --root ~/root --runroot ~/runroot --tmpdir ~/tmp \\
          --cgroup-manager cgroupfs --events-backend none --runtime runc "$@"
        """
    )
    sandbox.cleanup.callback(user.shell, "docker rm -afv")  # Podman keeps locks and addresses outside the sandbox
    waiting = {"docker logs": "until docker logs skiff | grep -q '#key='; do sleep 1; done; docker logs"}
    follow(user, "docker", {"--detach": "--detach --ulimit nofile=4096 --ulimit nproc=4096", **waiting})


@pytest.mark.full
def test_an_agent_with_a_bootstrap_kubeconfig():
    """A skiff server replaces the kubeadm cluster, so the guide shows only what the agent prints."""
    server, worker = Machine("box"), Machine("worker")
    server.shell("skiff install; install -D /var/lib/skiff/pki/ca.crt /etc/kubernetes/pki/ca.crt")
    token = token_in(server.shell("skiff token create --agent")).rpartition("::")[2]
    follow(server, "kubeadm", {"SERVER": server.ip, "$(kubeadm token create)": token})
    shutil.copy(server.home / "bootstrap.conf", worker.home)
    follow(worker, "worker")
    server.api().wait("node", "worker")


@pytest.mark.full
def test_the_ci_jobs():
    machine = Machine("runner")
    machine.shell(
        """mkdir -p pack/skiff-1 deploy; mv bin/skiff pack/skiff-1; cp configs/examples/web.yaml deploy
        tar czf skiff.tar.gz -C pack ./skiff-1    # as packaging/make.py has it
        export SKIFF_URL=file://$HOME/skiff.tar.gz GITHUB_ENV=$HOME/env; touch env"""
    )
    text = (ROOT / "docs/guides/ci.md").read_text()
    jobs = re.findall(r"^```yaml\n(.*?)^```", text, re.M | re.S)
    assert len(jobs) == 2, "a job for GitHub and one for GitLab"
    for job in jobs:
        for _, block, line, item in STEP.findall(job):
            machine.shell("export $(cat env)\n" + (block or line or item))
        machine.shell("skiff down; rm /usr/local/bin/skiff; : > env; export -n KUBECONFIG")


@pytest.mark.full
def test_three_servers():
    one, two, three = map(Machine, ["one", "two", "three"])
    joining = {"FIRST": one.ip, "TOKEN": token_in(follow(one, "one")["three-servers"])}
    follow(two, "two", joining)
    assert "3 nodes, 3 ready" in follow(three, "three", joining)["three-servers"]
    follow(one, "stopping")
    follow(three, "surviving")
    follow(one, "returning")
    for machine in one, two, three:
        follow(machine, "leaving")
