"""Pods of skiff's image upgrade a server and an agent under systemd, and roll a failed upgrade back.

usage: fleet_upgrade [DIR]

DIR is a checkout of rancher/system-upgrade-controller in which `CGO_ENABLED=0 go build` has run. The real controller then
carries out configs/upgrade-plans.yaml on three servers and an agent. Without DIR, the test creates the plans' pods itself."""
import json
import os
import pathlib
import re
import subprocess
import sys

import harness
from harness import busybox_pod, check, wait_for
from machines import SKIFF
from systemd_machines import SystemdMachines

sys.path.insert(0, str(harness.ROOT / "packaging"))
from make import container_image  # noqa: E402

harness.fetch_kubectl()
harness.enter_namespace()
CONTROLLER = pathlib.Path(sys.argv[1]) if sys.argv[1:] else None
PLANS = {"skiff-servers": ["one", "two", "three"] if CONTROLLER else ["one"], "skiff-agents": ["agent"]}
NAMES = [name for names in PLANS.values() for name in names]
cluster = SystemdMachines(*NAMES)
machines = dict(zip(NAMES, cluster.all))
first = machines["one"]
INSTALLED = "/usr/local/bin/skiff"
seen = {}


def kubectl(arguments):
    return first.shell(f"kubectl --kubeconfig /var/lib/skiff/kubeconfig {arguments}")


def get(arguments):
    """Returns nothing while the server restarts."""
    return json.loads(kubectl(f"get {arguments} -o json > answer || echo {{}} > answer; cat answer"))


def create(document):
    kubectl(f"create -f - <<'END'\n{json.dumps(document)}\nEND")


def service_processes():
    return {name: m.shell("systemctl show -p MainPID --value skiff").strip() for name, m in machines.items()}


def releases():
    """What the running binaries end with."""
    return {n: machines[n].shell(f"tail -c 5 /proc/{pid}/exe") for n, pid in service_processes().items()}


def containers():
    statuses = [pod["status"]["containerStatuses"][0] for pod in get("pods -l workload")["items"]]
    return all(s["ready"] for s in statuses) and [(s["containerID"], s["restartCount"]) for s in statuses]


def a_cluster_runs_pods():
    os.environ["SKIFF_GZIP_LEVEL"] = "1"
    binary = pathlib.Path(SKIFF).read_bytes()
    for version in "0.1.0", "0.1.1":
        (first.home / f"{version}.tar").write_bytes(container_image(version, "amd64", binary + version.encode(), 0))
    harness.docker_archive(first.home / "box.tar", "local/busybox:1", ["sh"])
    flags = "-- --cluster-init" if CONTROLLER else ""
    for name, machine in machines.items():
        role = "--agent" if name == "agent" else ""
        machine.shell(f"printf 0.1.0 >> bin/skiff; skiff install {role} {flags}")
        machine.shell(f"for archive in {first.home}/*.tar; do skiff image import $archive; done")
        token = re.search(r"skiff10::\S+", first.shell("skiff token create"))[0]
        flags = f"-- --server https://{first.ip}:6443 --token {token}"
    wait_for("the ServiceAccount", lambda: get("serviceaccount default"))
    for name in NAMES:
        pod = busybox_pod(name, "exec sleep 9999", nodeName=name)
        pod["metadata"]["labels"] = {"workload": ""}
        create(pod)
    seen["containers"] = wait_for("the pods", containers, 60)


def create_pod(node, version, **spec):
    """Creates a pod like those of the controller."""
    plans = (harness.ROOT / "configs/upgrade-plans.yaml").read_text()
    container = {
        "image": re.search(r"image: (\S+)", plans)[1] + ":" + version,
        "command": None,
        "args": re.search(r"args: \[(.*)\]", plans)[1].split(", "),
        "env": [{"name": "SKIFF_NODE_LABEL", "value": "from=pod"}],
        "securityContext": {"privileged": True},
        "volumeMounts": [{"name": "host", "mountPath": "/host"}],
    }
    spec = {"hostPID": True, "hostNetwork": True, "volumes": [{"name": "host", "hostPath": {"path": "/"}}], **spec}
    create(busybox_pod("upgrade", container=container, nodeName=node, restartPolicy="Never", **spec))


def run_pod(node, version, **spec):
    """Returns the pod's phase and log."""
    create_pod(node, version, **spec)
    try:
        phase = wait_for("the end", lambda: {get("pod upgrade")["status"]["phase"]} & {"Succeeded", "Failed"}, 240, 1)
    except harness.Failure:
        print(kubectl("describe pod upgrade"), kubectl("logs upgrade"), machines[node].shell("ps -e f -o wchan,args"))
        raise
    log = wait_for("its log", lambda: kubectl("logs upgrade || true"))
    kubectl("delete pod upgrade")
    return phase.pop(), log


def set_version(plan, version):
    first.shell(from_guide("patch plan").replace("skiff-servers", plan).replace("0.1.1", version))


def plan_reaches(plan, version, reason):
    def reached():
        status = get(f"-n system-upgrade plan {plan}")["status"]
        jobs = get(f"-n system-upgrade jobs -l upgrade.cattle.io/plan={plan},upgrade.cattle.io/version={version}")
        ended = [job for job in jobs["items"] if job["status"].get("conditions")]
        complete = next(c for c in status["conditions"] if c["type"] == "Complete")
        return status["latestVersion"] == version and complete.get("reason") == reason and ended

    wait_for(f"{plan} at {version}: {reason}", reached, 600, 3)


def apply_release(plan, version):
    if CONTROLLER:
        if get(f"-n system-upgrade plan {plan}")["spec"]["version"] != version:
            set_version(plan, version)
        return plan_reaches(plan, version, "Complete")
    for node in PLANS[plan]:
        phase, log = run_pod(node, version)
        assert phase == "Succeeded", log


def from_guide(command):
    """The code block that contains this command."""
    guide = (harness.ROOT / "docs/guides/upgrading.md").read_text()
    block = next(code for code in guide.split("```")[1::2] if f"kubectl -n system-upgrade {command}" in code)
    return f"export KUBECONFIG=/var/lib/skiff/kubeconfig\n{block}"


def install_controller():
    archive = first.home / "controller.tar"
    image = re.search(r"image: (\S+)", kubectl(f"kustomize {CONTROLLER} | grep ' image:'"))[1]
    layer = subprocess.check_output(["tar", "c", "-C", CONTROLLER, "system-upgrade-controller"])
    harness.docker_archive(archive, image, ["/system-upgrade-controller"], layers=[layer])
    for name in PLANS["skiff-servers"]:
        machines[name].shell(f"skiff image import {archive}")
    kubectl(f"apply -k {CONTROLLER}")
    first.shell(from_guide("set env"), seconds=300)


def the_installed_release_changes_nothing():
    before = service_processes()
    if CONTROLLER:
        install_controller()
    for plan in PLANS:
        apply_release(plan, "0.1.0")
    assert service_processes() == before, "a service was restarted"


def a_pod_without_the_processes_of_the_host_is_refused():
    phase, log = run_pod("agent", "0.1.1", hostPID=False)
    assert phase == "Failed" and "hostPID" in log, log


def a_failed_upgrade_is_rolled_back():
    servers = [machines[name] for name in PLANS["skiff-servers"]]
    for server in servers:
        server.fail_with_new_binary()
    before = service_processes()
    if CONTROLLER:
        set_version("skiff-servers", "0.1.1")
        plan_reaches("skiff-servers", "0.1.1", "JobFailed")
        log = wait_for("the log", lambda: kubectl("-n system-upgrade logs -l upgrade.cattle.io/version=0.1.1 || true"))
    else:
        phase, log = run_pod("one", "0.1.1")
        assert phase == "Failed", log
    assert "rolled back to the previous version" in log
    assert len(service_processes().items() - before.items()) == 1, "it did not stop at the first server"
    assert set(releases().values()) == {"0.1.0"}, releases()
    for server in servers:
        server.override_service()
    if CONTROLLER:
        first.shell(from_guide("annotate"))


def move(version, *plans):
    expected = releases()
    for plan in plans:
        apply_release(plan, version)
        expected.update(dict.fromkeys(PLANS[plan], version))
        assert releases() == expected
    assert wait_for("the pods", containers, 60) == seen["containers"], "a pod was restarted"
    for machine in machines.values():
        assert "from=pod" not in machine.shell("cat /etc/skiff.yaml"), "the pod's environment was saved"


def servers_and_then_agents_are_upgraded():
    move("0.1.1", "skiff-servers", "skiff-agents")


def agents_and_then_servers_go_back():
    move("0.1.0", "skiff-agents", "skiff-servers")


def a_failed_rollback_keeps_the_binary_from_before():
    agent = machines["agent"]
    agent.fail_with_new_binary()
    agent.shell(f"{INSTALLED}.previous install 2>&1 | grep 'rolled back'")
    agent.override_service()
    assert agent.shell(f"tail -c 5 {INSTALLED}.previous") == "0.1.1", "the binary from before is lost"


def the_binary_from_before_can_be_installed_by_hand():
    machines["agent"].shell(f"{INSTALLED}.previous install")
    assert releases()["agent"] == "0.1.1", releases()


def the_upgrade_outlives_its_pod_and_excludes_others():
    agent = machines["agent"]
    # The kubelet runs until it has removed the pod.
    agent.override_service('ExecStop=sh -c "until test -e /run/proceed; do sleep 0.1; done"')
    create_pod("agent", "0.1.0", terminationGracePeriodSeconds=1)
    wait_for("the stop", lambda: "deactivating" in agent.shell("systemctl is-active skiff || true"), 60)
    kubectl("delete pod upgrade")
    phase, log = run_pod("agent", "0.1.1")  # still installed, but about to be replaced
    assert phase == "Failed" and "in progress" in log, log
    for command in "skiff install", f"{INSTALLED}.previous install", "skiff uninstall --yes":
        agent.shell(f"{command} 2>&1 | grep 'in progress'")
    agent.shell("touch /run/proceed")
    wait_for("the end", lambda: not agent.shell("systemctl list-units --no-legend 'skiff-upgrade-*'"), 120)
    assert releases()["agent"] == "0.1.0", releases()
    assert agent.shell(f"echo {INSTALLED}.*") == f"{INSTALLED}.previous\n", "temporary files are left"


def another_kind_of_installation_is_refused():
    machines["agent"].shell("rm /etc/systemd/system/skiff.service")
    phase, log = run_pod("agent", "0.1.1")
    assert phase == "Failed" and "in the way that it was installed" in log, log


STEPS = [
    a_cluster_runs_pods,
    the_installed_release_changes_nothing,
    a_pod_without_the_processes_of_the_host_is_refused,
    a_failed_upgrade_is_rolled_back,
    servers_and_then_agents_are_upgraded,
    agents_and_then_servers_go_back,
    a_failed_rollback_keeps_the_binary_from_before,
    the_binary_from_before_can_be_installed_by_hand,
    the_upgrade_outlives_its_pod_and_excludes_others,
    another_kind_of_installation_is_refused,
]
sys.exit(harness.run_steps("fleet_upgrade", STEPS, cluster))
