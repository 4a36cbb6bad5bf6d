"""An upgrade outlives its caller, and a new version that keeps failing or is unhealthy is rolled back, under a real systemd."""
import pytest

from common import text_of, wait_for
from machines import INSTALLED
from manifests import manifest
from systemd_machines import SystemdMachine

pytestmark = pytest.mark.full
LIGHT = "--disable network,proxy,dns,ingress"
IMPATIENT = "--health-timeout 5s"
PROBATION = "/var/lib/skiff/probation"
WARNING = "was rolled back, because that version failed three times"


@pytest.fixture(scope="module")
def server():
    server = SystemdMachine("server")
    server.shell(f"skiff install -- {LIGHT}")
    return server


@pytest.fixture(scope="module")
def agent(server):
    agent = SystemdMachine("agent")
    agent.shell(f"skiff install --agent -- {LIGHT} {server.join_flags()}")
    return agent


def main_pid(machine):
    return machine.shell("systemctl show -p MainPID --value skiff").strip()


def runs(machine, binary):
    return machine.shell(f"cmp -s {binary} /proc/{main_pid(machine)}/exe && echo yes || true")


def upgrade(machine, flags=""):
    machine.shell(f"cp {INSTALLED} old; cp old new; echo >> new; ./new install {flags}")


def crash(machine):
    before = main_pid(machine)
    machine.shell(f"kill -KILL {before}")
    wait_for("the restart", lambda: main_pid(machine) not in (before, "0"))


def wait_for_warning(server, node, present=True):
    def is_reported():
        lines = server.shell("skiff status --probe-timeout 1s 2>&1 || true").splitlines()
        return any(f"node {node}" in line and WARNING in line for line in lines)

    wait_for(f"the status of {node}", lambda: is_reported() == present, 60)


def test_a_server_that_crashes_three_times_is_rolled_back_with_all_writes(server):
    upgrade(server, "-- --node-label added=later")
    api = server.api()
    for _ in range(3):
        server.shell("systemctl restart skiff")  # no failure
    for number in range(3):
        api.wait("node", "server")
        assert runs(server, "new")
        api.create(manifest("ConfigMap", f"written-{number}"))
        crash(server)
    wait_for("the previous version", lambda: runs(server, "old"))
    for number in range(3):
        api.wait("configmap", f"written-{number}")
    assert "added" not in server.shell("cat /etc/skiff.yaml")
    assert "run it again" not in text_of(server.home / "log")
    wait_for_warning(server, "server")
    for _ in range(3):
        crash(server)
    assert runs(server, "old")
    server.shell(f"{INSTALLED} install")
    wait_for_warning(server, "server", present=False)


def test_an_operators_mistake_is_no_failure_of_the_new_version(server):
    upgrade(server)
    mistake = "/etc/skiff.yaml.d/mistake.yaml"
    server.shell(f"mkdir -p /etc/skiff.yaml.d; echo 'https-port: none' > {mistake}; systemctl restart skiff")
    wait_for("four failures", lambda: int(server.shell("systemctl show -p NRestarts --value skiff")) >= 4)
    server.shell(f"rm {mistake}")
    server.api().wait("node", "server")
    server.shell(f"cmp new {INSTALLED}; test -e {PROBATION}/retry-1")


def test_a_lossless_repair_is_made_during_the_probation():
    server = SystemdMachine("damaged")
    server.shell(f"skiff install -- {LIGHT},kubelet")
    upgrade(server)
    server.api().create(manifest("ConfigMap", "kept", data={"a": "one-bit-of-this-flips"}))
    server.api().expect(200, "POST", "/skiff/v1/snapshots")
    server.shell("systemctl stop skiff")
    database = server.path("/var/lib/skiff/state.db")
    database.write_bytes(database.read_bytes().replace(b"this-flips", b"this-flops"))
    server.shell("systemctl start skiff")
    assert server.api().wait("configmap", "kept")["data"] == {"a": "one-bit-of-this-flips"}
    assert runs(server, "new") and "state.db" in server.shell("skiff status 2>&1 || true")
    server.shell(f"test -e {PROBATION}/retry-1")


def test_no_rollback_to_a_version_that_would_refuse_the_settings(server):
    upgrade(server)
    server.shell(f"echo 'flag-of-the-new-version: 1' >> {PROBATION}/skiff.yaml")
    for _ in range(3):
        server.api().wait("node", "server")
        crash(server)
    assert runs(server, "new")
    assert "does not know the setting flag-of-the-new-version" in text_of(server.home / "log")


def test_an_upgrade_that_moves_the_root_keys_has_no_probation():
    """The previous settings would not find the keys of later Secrets."""
    server = SystemdMachine("other")
    server.shell(f"skiff install -- {LIGHT},kubelet; cp /var/lib/skiff/pki/encryption.keys /etc/moved.keys")
    upgrade(server, "-- --encryption-keys /etc/moved.keys")
    server.shell(f"test ! -e {PROBATION}")
    upgrade(server, "-- --encryption-keys /etc/moved.keys")
    server.shell(f"test -e {PROBATION}; systemctl stop skiff")


def test_an_agent_is_rolled_back_although_the_new_binary_does_not_run(server, agent):
    upgrade(agent)
    agent.shell(
        f"echo '# edited' >> /etc/skiff.yaml; cp /bin/false {INSTALLED}.false; mv {INSTALLED}.false {INSTALLED}"
    )
    agent.shell(f"kill -KILL {main_pid(agent)}")
    wait_for("the previous version", lambda: runs(agent, "old"))
    assert "# edited" in agent.shell("cat /etc/skiff.yaml")
    wait_for_warning(server, "agent")


def test_an_upgrade_is_completed_although_the_cgroup_of_its_caller_is_killed(server):
    server.override_service('ExecStop=sh -c "until test -e /run/proceed; do sleep 0.1; done"')
    server.shell(
        f"""cp {INSTALLED} newest; echo newest >> newest
        systemd-run --unit=session -p KillSignal=SIGKILL sh -c "$PWD/newest install 2>&1 | cat" """
    )
    wait_for("the stop", lambda: "deactivating" in server.shell("systemctl is-active skiff || true"))
    server.shell("systemctl stop session; touch /run/proceed")
    wait_for("the end", lambda: server.shell("test -e /run/skiff-install.lock || echo ended"), 120)
    assert runs(server, "newest")
    server.shell(f"test -e {PROBATION} -a ! -e /var/lib/skiff/before-upgrade")
    server.override_service()


def add_fault(machine, begin, end):
    """From its next start on, the service has a fault unless its binary is the one that is installed now."""
    script = machine.home / "fault"
    script.write_text(f"if cmp -s {INSTALLED} {machine.home}/good; then {end}; else {begin}; fi; true")
    machine.shell(f"cp {INSTALLED} good")
    machine.override_service(f"ExecStartPre=sh {script}")


def reject(ports):
    rule = f"meta l4proto {{ tcp, udp }} th dport {ports} reject"
    return f"nft 'table ip fault {{ chain in {{ type filter hook input priority -10; {rule}; }}; }}'"


def failed_upgrade(machine):
    command = f"cp {INSTALLED} old; cp old new; echo >> new; ./new install {IMPATIENT} 2>&1 || echo status $?"
    output = machine.shell(command)
    assert "rolled back to the previous version\nstatus 1" in output and runs(machine, "old"), output
    return output


class TestHealth:
    @pytest.fixture(scope="class")
    def box(self):
        box = SystemdMachine("box")
        box.shell("skiff install")
        return box

    @pytest.fixture(scope="class")
    def worker(self, box):
        worker = SystemdMachine("worker")
        worker.shell(f"skiff install --agent -- {LIGHT} {box.join_flags()}")
        return worker

    def test_a_version_without_dns_fails_its_installation(self, box):
        add_fault(box, reject(53), "nft delete table ip fault")
        assert "cannot reach cluster DNS" in failed_upgrade(box)
        wait_for("the warning", lambda: "that version was unhealthy (pods on" in box.shell("skiff status"))
        box.override_service()

    def test_a_version_that_stops_serving_later_is_rolled_back_with_all_writes(self, box):
        box.shell(reject(53))  # not the fault of the new version
        add_fault(box, "true", "nft delete table ip fault")
        upgrade(box, IMPATIENT)
        box.api().create(manifest("ConfigMap", "acknowledged"))
        box.shell(reject(6443))
        wait_for("the previous version", lambda: runs(box, "old"), 120)
        box.api().wait("configmap", "acknowledged")
        box.override_service()

    def test_no_rollback_by_health_after_a_change_of_the_settings(self, box):
        upgrade(box, IMPATIENT)
        box.shell(f"echo '# edited' >> /etc/skiff.yaml; {reject(53)}")
        wait_for("the refusal", lambda: "the settings have changed since" in text_of(box.home / "log"), 120)
        box.shell(f"nft delete table ip fault; cmp new {INSTALLED}")
        box.api().wait("node", "box")

    def test_an_agent_that_starts_no_containers_is_rolled_back(self, worker):
        place = "/var/lib/skiff/runtime/containers"
        add_fault(worker, f"mountpoint {place} || mount -t tmpfs -o nr_inodes=1 full {place}", f"umount {place}")
        assert "failed to run a test pod" in failed_upgrade(worker)
        worker.override_service()

    def test_an_agent_whose_servers_are_away_keeps_the_new_version(self, box, worker):
        upgrade(worker, f"{IMPATIENT} -- --log-level debug")
        box.shell("systemctl stop skiff")
        wait_for("four checks", lambda: text_of(worker.home / "log").count("failed to check the node") >= 4, 120)
        box.shell("systemctl start skiff")
        box.api().wait("node", "box")
        assert runs(worker, "new")
