"""skiff install and uninstall, on a machine whose /etc and /usr/local are this test's own, with a stand-in for systemd."""
import concurrent.futures
import itertools
import os
import pathlib
import shutil
import socket
import zlib

import pytest

import sandbox
import x509
from api import Api, is_ready
from common import SKIFF, run, sh, text_of, wait_for
from kubeconfig_agent import kubeconfig
from machines import INSTALLED, UNIT, systemctl
from manifests import deployment, manifest
from node_state import count_groups, group_name, state_dir
from pods import write_script

pytestmark = pytest.mark.long
PREVIOUS = INSTALLED + ".previous"
PROXY = "http://ali:a$b@proxy.example:3128"
# In the working directory. The first is a symlink to the second.
DATA, DISK = pathlib.Path("data"), pathlib.Path("other disk")
PREPARE = f"""set -e
mkdir '{DISK}'; mount -t tmpfs tmpfs '{DISK}'; ln -s "$PWD/{DISK}" {DATA}
for place in /etc /usr/local; do
  mkdir -p upper$place work$place
  mount -t overlay overlay -o lowerdir=$place,upperdir=upper$place,workdir=work$place $place
done
mkdir -p /run/systemd/system /etc/systemd/system
chmod +x systemctl
ip link add uplink up type bridge; ip addr add 198.51.100.1/24 dev uplink
iptables -P FORWARD DROP
"""


@pytest.fixture(scope="module", autouse=True)
def home():
    home = sandbox.directory()
    os.chdir(home)
    os.environ["PATH"] = f"{home}:{os.environ['PATH']}"
    (home / "systemctl").write_text(systemctl(home))
    sh(PREPARE)
    sandbox.logs.append(home / "log")
    for directory in DATA, DISK:
        sandbox.remove_cgroup_later(group_name(state_dir(home / directory)))
    return home


def twice_at_once(*command):
    """Returns a run that has succeeded. The other may fail with a message."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done, other = sorted(pool.map(lambda _: run(*command, ok=False), range(2)), key=lambda done: done.returncode)
    assert done.returncode == 0 and (other.returncode == 0 or "skiff" in other.stderr), f"{done} {other}"
    return done


def killed_at(call, *command, number=1):
    """Runs a command until it makes a system call for the `number`-th time."""
    strace = "strace -f -b execve -o /dev/null".split()  # an upgrade runs in a child process
    return run(*strace, f"--trace={call}", f"--inject={call}:signal=KILL:when={number}", *command, ok=False)


def settings():
    return text_of("/etc/skiff.yaml").replace('"', "")


def checksum(path):
    return zlib.crc32(pathlib.Path(path).read_bytes())


def another_version(name):
    sh(f"cp {INSTALLED} {name} && printf {name} >> {name}")
    return os.path.abspath(name)


def container(api):
    """Returns the ID of the pod's container, which must be ready and the first."""
    (status,) = api.wait_list("pod")[0]["status"]["containerStatuses"]
    assert status["ready"] and status["restartCount"] == 0
    return status["containerID"]


@pytest.fixture(scope="module")
def installed():
    """The output of the first installation."""
    flags = "--data-dir", DATA, "--node-name", "box", "--https-port", "7443"
    output = run("env", f"https_proxy={PROXY}", SKIFF, "install", "--", *flags).stdout
    assert is_ready(Api.from_kubeconfig(DATA / "kubeconfig").get("node", "box")), "it did not wait for the node"
    return output


@pytest.fixture(scope="module")
def api(installed):
    """The service has been upgraded to "newer" while a pod ran."""
    api = Api.from_kubeconfig(DATA / "kubeconfig")
    api.create(deployment("web"), manifest("ConfigMap", "kept", data={"a": "b"}))
    api.wait_rollout("deployment", "web")
    before = container(api)
    assert "skiff is running" in twice_at_once(another_version("newer"), "install").stdout
    assert container(api) == before
    return api


def check_is_at_newer(api):
    assert checksum(INSTALLED) == checksum("newer") and checksum(PREVIOUS) == checksum(SKIFF)
    assert "7444" not in settings()
    assert api.wait("configmap", "kept")["data"] == {"a": "b"}
    assert '"verb":"created"' in api.text("/skiff/v1/history?resource=configmaps&namespace=default")


def check_uninstall_leaves_nothing(home):
    volume, state = home / "network volume", state_dir(home / DATA)
    (volume / "precious").mkdir(parents=True)
    for place in DATA / "kubelet/plugins/driver/staged volume", DATA / "storage":
        place.mkdir(parents=True, exist_ok=True)
        run("mount", "--bind", volume, place)
    run(INSTALLED, "uninstall", "--yes")
    assert (volume / "precious").exists()
    assert os.path.ismount(DISK) and not os.listdir(DISK) and DATA.is_symlink()
    for path in INSTALLED, UNIT, "/etc/skiff.yaml", "/etc/skiff.env", "/etc/skiff.installed", state:
        assert not os.path.exists(path)
    assert not list(pathlib.Path("/usr/local/bin").glob("skiff.*"))
    assert "skiff" not in sh("ip -o link && nft list tables && iptables -S") and "skf" not in sh("ip -o link")
    assert not [line for line in text_of("/proc/self/mountinfo").splitlines() if str(home) in line and "disk/" in line]
    assert not count_groups(group_name(state))
    assert not run("pgrep", "-f", home / DATA, ok=False).stdout


def test_it_runs_as_a_service(home, installed):
    assert "skiff is running under systemd" in installed
    assert "https-port: 7443" in settings()
    assert f'RequiresMountsFor="{home / DISK}"' in text_of(UNIT)
    assert "\nMemoryMax=75%\n" in text_of(UNIT)
    for line in "status", "kubectl get nodes":  # they find the data directory in the settings
        run("env", f"HOME={home}", "KUBECONFIG=", SKIFF, *line.split(), cwd="/")


@pytest.mark.full
@pytest.mark.isolated
def test_a_failed_installation_names_its_cause_and_leaves_no_service(home):
    install = SKIFF, "install", "--", "--data-dir", DATA, "--kubelet-config", home / "kubelet.yaml"
    (home / "kubelet.yaml").write_text("{kind: KubeletConfiguration, maxPods: many}")
    for port in 6443, 10250:
        with socket.create_server(("127.0.0.1", port)):
            assert f"already in use: 0.0.0.0:{port}" in run(*install, ok=False).stderr
    assert not os.path.exists(INSTALLED)
    assert "maxPods" in run(*install, ok=False).stderr and not os.path.exists(UNIT)
    (home / "kubelet.yaml").write_text("{kind: KubeletConfiguration}")
    assert "skiff is running" in run(*install).stdout


@pytest.mark.full
@pytest.mark.isolated
def test_uninstall_keeps_a_binary_that_was_there_before():
    shutil.copy(SKIFF, INSTALLED)
    run(INSTALLED, "install", "--", "--data-dir", DATA)
    run(INSTALLED, "uninstall", "--yes", "--data-dir", DATA)
    assert os.path.exists(INSTALLED) and not os.path.exists(UNIT)


@pytest.mark.isolated
def test_the_record_for_uninstall_is_on_disk_before_the_binary():
    """Otherwise, after a power cut, the binary would count as the administrator's."""
    trace = "strace -y -o trace --trace=fsync,sendfile,copy_file_range --inject=sendfile,copy_file_range:signal=KILL"
    run(*trace.split(), SKIFF, "install", "--", "--data-dir", DATA, ok=False)
    entries = [one for one in pathlib.Path("/etc/skiff.installed").iterdir() if one.name != "format-version"]
    assert entries and not os.path.exists(INSTALLED)
    for synced in "/etc>", "/etc/skiff.installed>", *entries:
        assert f"<{synced}" in text_of("trace")


def test_a_server_with_a_damaged_key_is_not_stopped_for_an_upgrade(api):
    key = DATA / "pki/service-account.key"
    intact = key.read_bytes()
    key.write_bytes(bytes(len(intact)))
    done = run(SKIFF, "install", ok=False)
    key.write_bytes(intact)
    assert "would not start again" in done.stderr and key.name in done.stderr
    check_is_at_newer(api)


def test_a_server_that_has_lost_its_root_key_is_not_stopped_for_an_upgrade(api):
    key = DATA / "pki/encryption.keys"
    moved = key.rename(DATA / "moved")
    done = run(SKIFF, "install", ok=False)
    moved.rename(key)
    assert "restore the file" in done.stderr and key.name in done.stderr
    check_is_at_newer(api)


def test_it_says_how_to_test_the_firewall(installed):
    assert "A host firewall can block pods; skiff status" in installed
    wait_for("the FORWARD rules", lambda: "skiff" in sh("iptables -S"))


def test_an_upgrade_keeps_the_previous_release_and_the_proxy(api):
    check_is_at_newer(api)
    assert sh('. /etc/skiff.env; echo "$HTTPS_PROXY"').strip() == PROXY
    assert os.stat("/etc/skiff.env").st_mode & 0o077 == 0


def test_a_repeated_installation_waits_for_the_kubelet(api):
    """The Node is still Ready from before the restart. The kubelet's port refuses its first connections."""
    rule = "tcp dport 10250 tcp flags syn quota until 300 bytes reject with tcp reset"
    run("nft", "table ip slow { chain in { type filter hook input priority 0; " + rule + "; }; }")
    try:
        assert "not ready" not in run(INSTALLED, "install").stdout
        api.expect(200, "GET", "/api/v1/nodes/box/proxy/healthz")
    finally:
        run("nft", "delete table ip slow")


@pytest.mark.full
def test_a_repeated_upgrade_keeps_the_previous_release(api):
    """Also if it is rolled back, here because the service does not start."""
    shutil.copy("newer", "broken")
    assert run("./newer", "install", "--", "--https-port", "7444", ok=False).returncode == 1
    assert checksum(INSTALLED) == checksum("newer") and "7444" not in settings()
    os.unlink("broken")
    run("./newer", "install")
    check_is_at_newer(api)


@pytest.mark.parametrize("version", ["broken", pytest.param("silent", marks=pytest.mark.full)])
def test_a_failed_upgrade_is_rolled_back(api, version):
    """One cannot be started at all, the other runs and never becomes ready."""
    before = container(api)
    done = run(another_version(version), "install", "--", "--https-port", "7444", ok=False)
    assert done.returncode == 1 and "rolled back to the previous version" in done.stderr
    api.get("configmap", "kept")  # the installer has waited for the server
    check_is_at_newer(api)
    assert container(api) == before


def wait_until_started_again():
    wait_for("the service", lambda: run("systemctl", "is-active", "skiff", ok=False).returncode == 0)


@pytest.mark.parametrize("signal", ["TERM", "KILL"])
def test_a_killed_installer_does_not_leave_the_service_stopped(home, api, signal):
    """The signal reaches the process that upgrades, while the command that stops the service still runs."""
    before, wrapper = container(api), home / signal / "systemctl"
    wrapper.parent.mkdir()
    kill = f"kill -{signal} $(pgrep -P $(cat {home}/installer)); sleep 0.3"
    write_script(wrapper, f'[ "$1" != stop ] || {{ {kill}; }}; {home}/systemctl "$@" && touch {wrapper}-$1')
    command = f"echo $$ >installer; PATH={wrapper.parent}:$PATH exec {another_version('killed')} install"
    assert run("sh", "-c", command, ok=False).returncode > 128
    wait_for("the stop", (wrapper.parent / "systemctl-stop").exists)
    wait_until_started_again()
    check_is_at_newer(api)
    assert container(api) == before


@pytest.mark.full
@pytest.mark.isolated
def test_an_interrupted_upgrade_is_rolled_back_at_the_next_start(home, api):
    """strace kills the installer at each of its renames in turn, those of its own rollback included."""
    before, broken = container(api), another_version("broken")
    for renames in itertools.count(1):
        if killed_at("rename", broken, "install", "--", "--https-port", "7444", number=renames).returncode == 1:
            break
        print("killed at rename", renames)
        wait_until_started_again()
        check_is_at_newer(api)
    assert renames > 8
    check_is_at_newer(api)
    assert container(api) == before
    check_uninstall_leaves_nothing(home)


def upgrade_and_kill_the_installer(api, version):
    wrapper = pathlib.Path(f"killing-{version}/systemctl").absolute()
    wrapper.parent.mkdir()
    kill = f'[ "$1" != restart ] || kill -KILL $(pgrep -P $(cat {wrapper}.installer))'
    write_script(wrapper, f'{shutil.which("systemctl")} "$@" || exit; {kill}')
    command = f"echo $$ >{wrapper}.installer; PATH={wrapper.parent}:$PATH exec {another_version(version)} install"
    assert run("sh", "-c", command, ok=False).returncode > 128
    wait_for("the confirmation", (DATA / "before-upgrade/confirmed").exists)
    api.wait("configmap", "kept")


def check_an_upgrade_is_kept_without_its_installer(api):
    upgrade_and_kill_the_installer(api, "newest")
    api.create(manifest("ConfigMap", "later"))
    sh("systemctl restart skiff")
    api.wait("configmap", "later")
    assert checksum(INSTALLED) == checksum("newest")


@pytest.mark.full
@pytest.mark.isolated
def test_a_rollback_keeps_what_a_new_version_has_acknowledged(api):
    upgrade_and_kill_the_installer(api, "serving")
    api.create(manifest("ConfigMap", "acknowledged"))
    (DATA / "before-upgrade/confirmed").rename(DATA / "before-upgrade/pending")  # the first step of a rollback
    sh("systemctl restart skiff")
    check_is_at_newer(api)
    api.get("configmap", "acknowledged")


@pytest.mark.full
@pytest.mark.isolated
def test_a_rollback_to_the_saved_database_expires_later_revisions(home, api):
    sh(f"systemctl stop skiff; mkdir saved; cp {DATA}/state.db* saved; systemctl start skiff")
    api.wait("configmap", "kept")
    upgrade_and_kill_the_installer(api, "serving")
    lost = api.create(manifest("ConfigMap", "lost"))["metadata"]["resourceVersion"]
    sh(f"rm {DATA}/before-upgrade/state.db* -f; cp saved/* {DATA}/before-upgrade")  # as if it had never served
    (DATA / "before-upgrade/confirmed").rename(DATA / "before-upgrade/pending")  # the first step of a rollback
    for _ in range(2):
        sh("systemctl restart skiff")
        api.wait_gone("configmap", "lost")
        assert '"code":410' in api.text(f"/api/v1/configmaps?watch=1&timeoutSeconds=1&resourceVersion={lost}")
    check_an_upgrade_is_kept_without_its_installer(api)
    check_uninstall_leaves_nothing(home)


@pytest.mark.isolated
def test_uninstall_keeps_mounted_volumes_and_leaves_nothing_else(home, api):
    check_uninstall_leaves_nothing(home)


@pytest.mark.full  # the installer waits for a join that never happens
class TestAgent:
    def test_it_stays_an_agent_through_an_upgrade_and_a_reinstallation(self, home):
        (home / "token").write_text("chosen-for-the-agents")
        data = "--data-dir", home / DISK
        flags = "--server https://127.0.0.1:1 --token-file token --pod-network wireguard".split()
        output = run(SKIFF, "install", "--agent", "--", *data, *flags).stdout
        assert "has not joined" in output
        assert f"token-file: {home}/token" in settings()
        run(another_version("agent"), "install")
        assert "skiff agent" in text_of(UNIT)

        assert killed_at("/^unlink", SKIFF, "uninstall", "--keep-data", *data, number=2).returncode < 0
        twice_at_once(SKIFF, "uninstall", "--keep-data", *data)
        (DISK / "agent.json").write_text("{}")  # as after a join
        assert "add --agent" in run(SKIFF, "install", "--", *data, ok=False).stderr and not os.path.exists(UNIT)
        run(SKIFF, "uninstall", "--yes", *data)

    def test_a_binary_that_was_in_place_is_kept(self, home):
        run("cp", SKIFF, INSTALLED)
        flags = "--server https://127.0.0.1:1 --token chosen-for-the-agents".split()
        run(INSTALLED, "install", "--agent", "--", "--data-dir", home / DISK, *flags)
        assert f"Kept {INSTALLED}" in run(INSTALLED, "uninstall", "--yes").stdout
        os.remove(INSTALLED)

    def test_it_is_installed_with_a_kubeconfig(self, home):
        x509.openssl("req", "-x509", *x509.NEW_KEY, "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=ca")
        (home / "join.conf").write_text(kubeconfig("127.0.0.1", home / "ca.crt", token="abcdef.0123456789abcdef"))
        done = run(SKIFF, "install", "--agent", "--", "--data-dir", home / DISK, "--kubeconfig", "join.conf")
        assert "has not joined" in done.stdout and f"kubeconfig: {home}/join.conf" in settings()
        run(SKIFF, "uninstall", "--yes")
