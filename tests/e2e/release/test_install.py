"""skiff install and uninstall, on a machine whose /etc and /usr/local are this test's own, with a stand-in for systemd."""
import concurrent.futures
import filecmp
import itertools
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import harness
import x509
from harness import check, wait_for
from kubeconfig_agent import kubeconfig
from machines import SKIFF, systemctl

harness.fetch_kubectl()
harness.enter_namespace()  # also a mount namespace

home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-install-"))
data = home / "data"  # a symlink to another disk
disk = home / "other disk"
UNIT = "/etc/systemd/system/skiff.service"
PROXY = "http://ali:a$b@proxy.example:3128"


def prepare():
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", disk], check=True)
    data.symlink_to(disk)
    for place in ("/etc", "/usr/local"):
        upper, work = home / place.strip("/").replace("/", "-"), home / (place.strip("/").replace("/", "-") + "-work")
        upper.mkdir()
        work.mkdir()
        subprocess.run(
            ["mount", "-t", "overlay", "overlay", "-o", f"lowerdir={place},upperdir={upper},workdir={work}", place],
            check=True,
        )
    os.makedirs("/run/systemd", exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/systemd"], check=True)
    os.makedirs("/run/systemd/system")
    os.makedirs("/etc/systemd/system", exist_ok=True)
    program = home / "bin" / "systemctl"
    program.parent.mkdir()
    program.write_text(systemctl(home))
    program.chmod(0o755)
    os.environ["PATH"] = f"{program.parent}:{os.environ['PATH']}"


def skiff(program, *args, ok=True, **environment):
    done = subprocess.run(
        [program, *args], env=dict(os.environ, **environment), capture_output=True, text=True, timeout=120
    )
    assert not ok or done.returncode == 0, done.stdout + done.stderr
    return done


def twice_at_once(*command):
    """Returns a run that has succeeded. The other may fail with a message."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done, other = sorted(pool.map(lambda _: skiff(*command, ok=False), range(2)), key=lambda run: run.returncode)
    assert done.returncode == 0 and (other.returncode == 0 or "skiff" in other.stderr), f"{done} {other}"
    return done


def kubectl(*args, **more):
    return subprocess.run(
        [str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(data / "kubeconfig"), *args],
        capture_output=True,
        text=True,
        timeout=60,
        **more,
    )


class TestCluster:
    def tail(self, lines=40):
        log = home / "log"
        return "\n".join(log.read_text(errors="replace").splitlines()[-lines:]) if log.exists() else ""

    def remove(self):
        subprocess.run(["systemctl", "disable"], capture_output=True)
        for place in ("/etc", "/usr/local", "/run/systemd", disk):
            subprocess.run(["umount", "-l", place], capture_output=True)
        shutil.rmtree(home, ignore_errors=True)


def it_runs_as_a_service():
    prepare()
    subprocess.run(["iptables", "-P", "FORWARD", "DROP"], check=True)
    subprocess.run(["iptables", "-A", "INPUT", "-p", "udp", "-j", "DROP"], check=True)
    subprocess.run(
        "ip link add uplink type bridge && ip addr add 198.51.100.1/24 dev uplink && ip link set uplink up"
        " && iptables -A INPUT -i uplink -p tcp -j DROP",
        shell=True,
        check=True,
    )
    done = skiff(
        SKIFF,
        "install",
        "--",
        "--data-dir",
        os.path.relpath(data),
        "--node-name",
        "box",
        "--https-port",
        "7443",
        https_proxy=PROXY,
    )
    assert "run: iptables -I INPUT -s 10.42.0.0/16 -j ACCEPT" in done.stdout
    assert ("run: iptables -I INPUT -p tcp --dport 7443 -j ACCEPT && iptables -I INPUT -p tcp --dport 10250 -j ACCEPT\n"
        in done.stdout)
    wait_for("the FORWARD rules", lambda: "skiff" in subprocess.check_output(["iptables", "-S"], text=True))
    assert "skiff is running under systemd" in done.stdout
    assert "https-port: 7443" in pathlib.Path("/etc/skiff.yaml").read_text().replace('"', ""), "the settings are kept"
    assert f'RequiresMountsFor="{disk}"' in harness.text_of(UNIT)
    assert " Ready " in kubectl("get", "nodes", "--no-headers").stdout, "skiff install did not wait for the node"
    for command in (["status"], ["kubectl", "get", "nodes"]):  # they find the data directory in the settings
        skiff(SKIFF, *command, HOME=str(home), KUBECONFIG="")
    kubectl("create", "deployment", "web", "--image=skiff/demo")
    wait_for("a pod", lambda: "1/1" in kubectl("get", "pods", "--no-headers").stdout)


def another_version(name):
    path = home / name
    path.write_bytes(pathlib.Path("/usr/local/bin/skiff").read_bytes() + name.encode())
    path.chmod(0o755)
    return str(path)


def running():
    """Which container the pod has, how often it was started again, and whether it is ready."""
    return kubectl(
        "get",
        "pods",
        "-o",
        "jsonpath={range .items[*].status.containerStatuses[*]}" "{.containerID} {.restartCount} {.ready};{end}",
    ).stdout


def an_upgrade_keeps_pods():
    before, pod = pathlib.Path("/usr/local/bin/skiff").read_bytes(), running()
    done = twice_at_once(another_version("newer"), "install")
    assert "skiff is running" in done.stdout
    assert pathlib.Path("/usr/local/bin/skiff.previous").read_bytes() == before, "the version before is kept"
    assert pod.endswith(" 0 true;") and running() == pod, "the pod went on"
    saved = subprocess.check_output('. /etc/skiff.env; echo "$HTTPS_PROXY"', shell=True, text=True).strip()
    assert saved == PROXY and os.stat("/etc/skiff.env").st_mode & 0o077 == 0, "the proxy is kept, privately"


def a_repeated_upgrade_keeps_the_previous_release():
    """Also if it is rolled back, here because the service does not start."""
    shutil.copy(home / "newer", home / "broken")
    assert skiff(home / "newer", "install", "--", "--https-port", "7444", ok=False).returncode == 1, "it has started"
    assert filecmp.cmp(home / "newer", "/usr/local/bin/skiff"), "the rollback has changed the binary"
    assert "7444" not in harness.text_of("/etc/skiff.yaml"), "the settings were not rolled back"
    (home / "broken").unlink()
    skiff(home / "newer", "install")
    assert not filecmp.cmp(home / "newer", "/usr/local/bin/skiff.previous"), "the previous release is lost"


def failed_upgrades_roll_back():
    """One cannot be started at all, the other runs and never becomes ready."""
    before, pod = pathlib.Path("/usr/local/bin/skiff").read_bytes(), running()
    kubectl("create", "configmap", "kept", "--from-literal=a=b")
    for version in ("broken", "silent"):
        done = skiff(another_version(version), "install", "--", "--https-port", "7444", ok=False)
        assert "7444" not in harness.text_of("/etc/skiff.yaml"), "the settings were not rolled back"
        assert done.returncode == 1 and "rolled back to the previous version" in done.stderr, done.stdout + done.stderr
        assert pathlib.Path("/usr/local/bin/skiff").read_bytes() == before, "the version before is back"
        assert filecmp.cmp(SKIFF, "/usr/local/bin/skiff.previous"), "the previous release is lost"
        assert kubectl("get", "configmap", "kept", "-o", "jsonpath={.data.a}").stdout == "b", "the state"
        wait_for("the same pod", lambda: running() == pod)


def interrupted_upgrades_roll_back_at_the_next_start():
    """strace kills the installer at each of its renames in turn, those of its own rollback included."""
    before, pod, broken = pathlib.Path("/usr/local/bin/skiff").read_bytes(), running(), another_version("broken")
    for renames in itertools.count(1):
        done = skiff(
            "strace",
            "-o",
            "/dev/null",
            "-e",
            "trace=rename",
            "-e",
            f"inject=rename:signal=KILL:when={renames}",
            broken,
            "install",
            "--",
            "--https-port",
            "7444",
            ok=False,
        )
        if done.returncode == 1:
            assert renames > 8, f"only {renames} renames: {done.stderr}"
            break
        subprocess.run(["systemctl", "restart", "skiff"])
        assert pathlib.Path("/usr/local/bin/skiff").read_bytes() == before, f"killed at rename {renames}: the broken version stays"
        assert "7444" not in harness.text_of("/etc/skiff.yaml"), f"killed at rename {renames}: the new settings stay"
        assert filecmp.cmp(SKIFF, "/usr/local/bin/skiff.previous"), f"killed at rename {renames}: previous is lost"
        wait_for(f"the state after rename {renames}", lambda: kubectl("get", "configmap", "kept").returncode == 0)
    wait_for("the same pod", lambda: running() == pod)


def upgrade_and_kill_the_installer(version):
    skiff(
        "strace",
        "-o",
        "/dev/null",
        "-e",
        "trace=connect",
        "-e",
        "inject=connect:signal=KILL",
        another_version(version),
        "install",
        ok=False,
    )
    wait_for("the confirmation", (data / "before-upgrade/confirmed").exists)


def a_rollback_expires_the_revisions_of_the_new_version():
    def watch(revision):
        return kubectl("get", "--raw", f"/api/v1/configmaps?watch=1&timeoutSeconds=1&resourceVersion={revision}").stdout

    history = kubectl("get", "--raw", "/skiff/v1/history?resource=configmaps&namespace=default").stdout
    assert '"verb":"created"' in history, "rollbacks of versions that wrote nothing have dropped the history"
    upgrade_and_kill_the_installer("serving")
    lost = int(kubectl("create", "configmap", "lost", "-o", "jsonpath={.metadata.resourceVersion}").stdout)
    (data / "before-upgrade/confirmed").rename(data / "before-upgrade/pending")  # the first step of a rollback
    for _ in range(2):
        subprocess.run(["systemctl", "restart", "skiff"], check=True)
        wait_for("the rollback", lambda: "NotFound" in kubectl("get", "configmap", "lost").stderr)
        assert '"code":410' in watch(lost), "a watch resumes from a revision that was rolled back"


def an_upgrade_that_has_started_is_kept_without_its_installer():
    upgrade_and_kill_the_installer("newest")
    kubectl("create", "configmap", "later")
    subprocess.run(["systemctl", "restart", "skiff"], check=True)
    wait_for("the later write", lambda: kubectl("get", "configmap", "later").returncode == 0)
    assert pathlib.Path("/usr/local/bin/skiff").read_bytes().endswith(b"newest"), "the upgrade was rolled back"


def nothing_is_left():
    volume = home / "network volume"
    (volume / "precious").mkdir(parents=True)
    for place in ("kubelet/plugins/driver/staged volume", "storage"):
        (data / place).mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "--bind", volume, data / place], check=True)
    skiff("/usr/local/bin/skiff", "uninstall", "--yes")
    assert (volume / "precious").exists(), "the files of a mounted volume were deleted"
    assert os.path.ismount(disk) and not any(disk.iterdir()), "the disk was unmounted, or not emptied"
    assert data.is_symlink(), "the administrator's symlink was removed"
    for path in (
        "/usr/local/bin/skiff",
        "/etc/skiff.yaml",
        "/etc/skiff.env",
        "/etc/systemd/system/skiff.service",
        "/etc/skiff.installed",
        harness.state_dir(data),
    ):
        assert not os.path.exists(path), path
    assert not list(pathlib.Path("/usr/local/bin").glob("skiff.*")), "other binaries"
    left = subprocess.run(["ip", "-o", "link"], capture_output=True, text=True).stdout
    assert "skiff" not in left and "skf" not in left, left
    assert "skiff" not in subprocess.run(["nft", "list", "tables"], capture_output=True, text=True).stdout, "rules"
    assert "skiff" not in subprocess.check_output(["iptables", "-S"], text=True), "iptables rules"
    assert "disk/" not in "".join(line for line in open("/proc/self/mountinfo") if str(home) in line), "mounts"
    assert not harness.count_groups(harness.group_name(harness.state_dir(data))), "cgroups"
    left = subprocess.run(["pgrep", "-f", str(data)], capture_output=True, text=True).stdout
    assert not left, f"processes {left}"


def an_upgrade_keeps_an_agent_an_agent():
    (home / "token").write_text("chosen-for-the-agents")
    done = skiff(
        SKIFF,
        "install",
        "--agent",
        "--",
        "--data-dir",
        str(disk),
        "--server",
        "https://127.0.0.1:1",
        "--token-file",
        os.path.relpath(home / "token"),
        "--pod-network",
        "wireguard",
    )
    assert "has not joined" in done.stdout and "-p udp --dport 51820 -j ACCEPT" in done.stdout, done.stdout
    assert f"token-file: {home}/token" in harness.text_of("/etc/skiff.yaml").replace('"', ""), harness.text_of("/etc/skiff.yaml")
    skiff(another_version("agent"), "install")
    assert "skiff agent" in harness.text_of(UNIT)


def no_server_is_installed_on_the_data_of_an_agent():
    uninstall = SKIFF, "uninstall", "--keep-data", "--data-dir", disk
    killed = skiff("strace", "-o", "/dev/null", "--inject=/^unlink:signal=KILL:when=2", *uninstall, ok=False)
    assert killed.returncode < 0, killed
    twice_at_once(*uninstall)
    (disk / "agent.json").write_text("{}")  # as after a join
    done = skiff(SKIFF, "install", "--", "--data-dir", disk, ok=False)
    assert "add --agent" in done.stderr and not os.path.exists(UNIT), done.stdout + done.stderr


def an_agent_is_installed_with_a_kubeconfig():
    skiff(SKIFF, "uninstall", "--yes", "--data-dir", disk)
    x509.openssl("req", "-x509", *x509.NEW_KEY, "-keyout", home / "ca.key", "-out", home / "ca.crt", "-subj", "/CN=ca")
    (home / "join.conf").write_text(kubeconfig("127.0.0.1", home / "ca.crt", token="abcdef.0123456789abcdef"))
    flags = "--data-dir", str(disk), "--kubeconfig", os.path.relpath(home / "join.conf")
    assert "has not joined" in skiff(SKIFF, "install", "--agent", "--", *flags).stdout, "it claims to have joined"
    assert f"kubeconfig: {home}/join.conf" in harness.text_of("/etc/skiff.yaml").replace('"', ""), "a relative path"


STEPS = [
    it_runs_as_a_service,
    an_upgrade_keeps_pods,
    a_repeated_upgrade_keeps_the_previous_release,
    failed_upgrades_roll_back,
    interrupted_upgrades_roll_back_at_the_next_start,
    a_rollback_expires_the_revisions_of_the_new_version,
    an_upgrade_that_has_started_is_kept_without_its_installer,
    nothing_is_left,
    an_upgrade_keeps_an_agent_an_agent,
    no_server_is_installed_on_the_data_of_an_agent,
    an_agent_is_installed_with_a_kubeconfig,
]
sys.exit(harness.run_steps("install", STEPS, TestCluster()))
