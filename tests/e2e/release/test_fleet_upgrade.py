"""Pods of skiff's image upgrade a server and an agent under systemd, and roll a failed upgrade back.

--upgrade-controller=DIR names a checkout of rancher/system-upgrade-controller in which `CGO_ENABLED=0 go build` has run. The real
controller then carries out configs/upgrade-plans.yaml on three servers and an agent. Otherwise, the test creates the plans' pods."""
import os
import pathlib
import re

import pytest

import images
import sandbox
from api import condition, is_ready
from common import ROOT, SKIFF, run, wait_for
from machines import INSTALLED, UNIT
from make import container_image
from manifests import BUSYBOX, busybox_pod
from pods import container_status, log_of
from systemd_machines import SystemdMachine

pytestmark = [pytest.mark.full, pytest.mark.time_limit(1800)]
SERVERS, AGENTS = "skiff-servers", "skiff-agents"  # the plans


@pytest.fixture(scope="module")
def controller(pytestconfig):
    return pytestconfig.option.upgrade_controller and os.path.abspath(pytestconfig.option.upgrade_controller)


@pytest.fixture(scope="module")
def machines(controller):
    """They run the release 0.2.0 between tests, and have the images of 0.2.0 and 0.2.1."""
    os.environ["SKIFF_GZIP_LEVEL"] = "1"
    archives, binary = sandbox.directory(), pathlib.Path(SKIFF).read_bytes()
    for version in "0.2.0", "0.2.1":
        (archives / version).write_bytes(container_image(version, "amd64", binary + version.encode(), 0))
    images.docker_archive(archives / "box", BUSYBOX, ["sh"])
    machines, flags = {}, "-- --cluster-init" if controller else ""
    for name in ("one", "two", "three", "agent") if controller else ("one", "agent"):
        machine = machines[name] = SystemdMachine(name)
        role = "--agent" if name == "agent" else ""
        machine.shell(f"printf 0.2.0 >> bin/skiff; skiff install {role} {flags}")
        machine.shell(f"for archive in {archives}/*; do skiff image import $archive; done")
        flags = "-- " + machines["one"].join_flags()
    return machines


@pytest.fixture(scope="module")
def api(machines):
    api = machines["one"].api()
    api.wait("serviceaccount", "default")
    for name in machines:
        api.create(busybox_pod(name, "exec sleep 9999", metadata={"labels": {"workload": ""}}, nodeName=name))
    return api


def nodes_of(machines, plan):
    return {name: machine for name, machine in machines.items() if (name == "agent") == (plan == AGENTS)}


def service_processes(machines):
    return {name: m.shell("systemctl show -p MainPID --value skiff").strip() for name, m in machines.items()}


def releases(machines):
    """What the running binaries end with."""
    return {n: machines[n].shell(f"tail -c 5 /proc/{pid}/exe") for n, pid in service_processes(machines).items()}


def containers(api):
    pods = api.wait_list("pod", lambda pods: all(map(is_ready, pods)), labelSelector="workload")
    return [(status["containerID"], status["restartCount"]) for status in map(container_status, pods)]


def create_pod(api, node, version, **spec):
    """Creates a pod like those of the controller."""
    plans = (ROOT / "configs/upgrade-plans.yaml").read_text()
    container = {
        "image": re.search(r"image: (\S+)", plans)[1] + ":" + version,
        "command": None,
        "args": re.search(r"args: \[(.*)\]", plans)[1].split(", "),
        "env": [{"name": "SKIFF_NODE_LABEL", "value": "from=pod"}],
        "securityContext": {"privileged": True},
        "volumeMounts": [{"name": "host", "mountPath": "/host"}],
    }
    spec = {"hostPID": True, "hostNetwork": True, "volumes": [{"name": "host", "hostPath": {"path": "/"}}], **spec}
    api.create(busybox_pod("upgrade", container=container, nodeName=node, restartPolicy="Never", **spec))


def run_pod(api, node, version, phase, **spec):
    """Returns the log of a pod that must end in `phase`."""
    create_pod(api, node, version, **spec)
    pod = api.wait_phase("upgrade", "Succeeded", "Failed", seconds=240)
    log = wait_for("its log", lambda: log_of(api, "upgrade"))
    assert pod["status"]["phase"] == phase, log
    api.delete("pod", "upgrade")
    return log


def from_guide(command):
    """The code block that contains this command."""
    guide = (ROOT / "docs/guides/upgrading.md").read_text()
    block = next(code for code in guide.split("```")[1::2] if f"kubectl -n system-upgrade {command}" in code)
    return f"export KUBECONFIG=/var/lib/skiff/kubeconfig\n{block}"


def install_controller(machines, controller):
    first, archive = machines["one"], sandbox.directory() / "controller.tar"
    image = re.search(r" image: (\S+)", first.shell(f"kubectl kustomize {controller}"))[1]
    layer = run("tar", "c", "-C", controller, "system-upgrade-controller", text=False).stdout
    images.docker_archive(archive, image, ["/system-upgrade-controller"], layers=[layer])
    for server in nodes_of(machines, SERVERS).values():
        server.shell(f"skiff image import {archive}")
    first.shell(f"kubectl --kubeconfig /var/lib/skiff/kubeconfig apply -k {controller}")
    first.shell(from_guide("set env"), seconds=300)


@pytest.fixture
def carry_out(machines, api, controller):
    """A function that moves a plan to a version. If that is expected to fail, it returns the log."""
    plans, first = api.in_namespace("system-upgrade"), machines["one"]

    def with_pods(plan, version, fails=False):
        (node,) = nodes_of(machines, plan)
        return run_pod(api, node, version, "Failed" if fails else "Succeeded")

    def with_controller(plan, version, fails=False):
        if plans.wait("plan", plan)["spec"]["version"] != version:
            first.shell(from_guide("patch plan").replace(SERVERS, plan).replace("0.2.1", version))
        selector = f"upgrade.cattle.io/plan={plan},upgrade.cattle.io/version={version}"
        plans.wait_list(
            "job", lambda jobs: any(j["status"].get("conditions") for j in jobs), seconds=600, labelSelector=selector
        )
        wanted = version, "JobFailed" if fails else "Complete"
        plans.wait(
            "plan",
            plan,
            lambda p: (p["status"]["latestVersion"], condition(p, "Complete")["reason"]) == wanted,
            seconds=600,
        )
        return fails and wait_for(
            "the log", lambda: first.shell(f"kubectl -n system-upgrade logs -l {selector} || true")
        )

    return with_controller if controller else with_pods


def check_a_failed_upgrade_is_rolled_back(machines, carry_out):
    for server in nodes_of(machines, SERVERS).values():
        server.fail_with_new_binary()
    before = service_processes(machines)
    assert "rolled back to the previous version" in carry_out(SERVERS, "0.2.1", fails=True)
    assert len(service_processes(machines).items() - before.items()) == 1, "it did not stop at the first server"
    assert set(releases(machines).values()) == {"0.2.0"}
    for server in nodes_of(machines, SERVERS).values():
        server.override_service()


def test_the_fleet_is_upgraded_and_goes_back_while_its_pods_run(machines, api, controller, carry_out):
    workload, processes = containers(api), service_processes(machines)
    if controller:
        install_controller(machines, controller)
    for plan in SERVERS, AGENTS:
        carry_out(plan, "0.2.0")
    assert service_processes(machines) == processes, "the installed release has restarted a service"

    check_a_failed_upgrade_is_rolled_back(machines, carry_out)
    if controller:
        machines["one"].shell(from_guide("annotate"))

    for plan, version in (SERVERS, "0.2.1"), (AGENTS, "0.2.1"), (AGENTS, "0.2.0"), (SERVERS, "0.2.0"):
        expected = releases(machines) | dict.fromkeys(nodes_of(machines, plan), version)
        carry_out(plan, version)
        assert releases(machines) == expected
        assert containers(api) == workload
        for machine in machines.values():
            assert "from=pod" not in machine.shell("cat /etc/skiff.yaml"), "the pod's environment was saved"


def test_a_pod_without_the_processes_of_the_host_is_refused(api):
    assert "hostPID" in run_pod(api, "agent", "0.2.1", "Failed", hostPID=False)


@pytest.fixture
def upgraded_agent(machines, api):
    run_pod(api, "agent", "0.2.1", "Succeeded")
    return machines["agent"]


def test_the_binary_from_before_can_be_installed_by_hand_after_a_failed_attempt(machines, upgraded_agent):
    agent = upgraded_agent
    agent.fail_with_new_binary()
    agent.shell(f"{INSTALLED}.previous install 2>&1 | grep 'rolled back'")
    agent.override_service()
    assert agent.shell(f"tail -c 5 {INSTALLED}.previous") == "0.2.0"
    agent.shell(f"{INSTALLED}.previous install")
    assert releases(machines)["agent"] == "0.2.0"


def test_the_upgrade_outlives_its_pod_and_excludes_others(machines, api, upgraded_agent):
    agent = upgraded_agent
    # The kubelet runs until it has removed the pod.
    agent.override_service('ExecStop=sh -c "until test -e /run/proceed; do sleep 0.1; done"')
    create_pod(api, "agent", "0.2.0", terminationGracePeriodSeconds=1)
    wait_for("the stop", lambda: "deactivating" in agent.shell("systemctl is-active skiff || true"))
    api.delete("pod", "upgrade")
    assert "in progress" in run_pod(api, "agent", "0.2.1", "Failed")  # still installed, but about to be replaced
    for command in "skiff install", f"{INSTALLED}.previous install", "skiff uninstall --yes":
        agent.shell(f"{command} 2>&1 | grep 'in progress'")
    agent.shell("touch /run/proceed")
    wait_for("the end", lambda: not agent.shell("systemctl list-units --no-legend 'skiff-upgrade-*'"), 120)
    assert releases(machines)["agent"] == "0.2.0"
    assert agent.shell(f"echo {INSTALLED}.*") == f"{INSTALLED}.hook {INSTALLED}.previous\n", "temporary files are left"
    agent.override_service()


def test_another_kind_of_installation_is_refused(machines, api):
    machines["agent"].shell(f"mv {UNIT} unit")
    assert "in the way that it was installed" in run_pod(api, "agent", "0.2.1", "Failed")
    machines["agent"].shell(f"mv unit {UNIT}")
