"""The Debian package and install.sh roll a failed upgrade back, and the CI action starts a cluster. dpkg is real; systemd is a
stand-in here, and real in ./dev vm systemd."""
import re
import shlex
import sys

import harness
import releases
from harness import ROOT, check, wait_for
from machines import SKIFF, Machine, make_bridge

harness.fetch_kubectl()
harness.enter_namespace()
make_bridge()
machine = Machine("box", 1)
home = machine.home
PACKAGED = "/usr/lib/skiff/skiff"
INSTALLED = "/usr/local/bin/skiff"
# dpkg gets a root that holds only the machine's overlays. In the real one, it would remove what no package in its empty
# database owns, such as the symlink /lib.
DPKG = "dpkg --admindir $HOME/dpkg --instdir $HOME/root --force-script-chrootless --log /dev/null"
KUBECTL = "kubectl --kubeconfig /var/lib/skiff/kubeconfig"


def fails(command):
    return machine.shell(f"if {command} 2>&1; then exit 1; fi")


def pod():
    """Its container, restarts and readiness."""
    fields = "{.containerID} {.restartCount} {.ready}"
    return machine.shell(f"{KUBECTL} get pods -o jsonpath='{{range ..containerStatuses[*]}}{fields}{{end}}' || true")


def runs(program, version):
    machine.shell(f"cmp {version} {program}; test /proc/$(cat pid)/exe -ef {program}")


def prepare():
    releases.package(SKIFF, home / "release")
    machine.shell(
        """mkdir -p dpkg usr/upper usr/work root/etc root/lib root/usr
        mount -t overlay overlay -o lowerdir=/usr,upperdir=$HOME/usr/upper,workdir=$HOME/usr/work /usr
        for name in etc lib usr; do mount --bind /$name $HOME/root/$name; done
        mv bin/skiff first
        for name in newer broken; do { cat first; echo $name; } >$name; chmod +x $name; done
        dpkg-deb --raw-extract release/*.deb tree
        for name in newer broken; do cp $name tree/usr/bin/skiff; dpkg-deb -Znone --build tree $name.deb; done"""
    )


def a_package_upgrade_keeps_pods():
    machine.shell(f"{DPKG} -i release/*.deb; test ! -e pid; systemctl restart skiff")
    wait_for("the server", lambda: "created" in machine.shell(f"{KUBECTL} run web --image=skiff/demo || true"))
    wait_for("the pod", lambda: pod().endswith(" 0 true"))
    before = pod()
    machine.shell(f"{DPKG} -i newer.deb")
    runs(PACKAGED, "newer")
    wait_for("the same pod", lambda: pod() == before)
    machine.shell(f"test ! -e {INSTALLED} -a ! -e /etc/skiff.installed -a ! -e /etc/systemd/system/skiff.service")


def a_failed_package_upgrade_is_rolled_back():
    before = pod()
    output = fails(f"{DPKG} -i broken.deb")
    assert "rolled back to the previous version" in output
    runs(PACKAGED, "newer")
    assert "half-configured" in machine.shell(f"{DPKG} --status skiff"), "dpkg does not show the failure"
    machine.shell("cmp broken /usr/bin/skiff")
    wait_for("the same pod", lambda: pod() == before)


def an_interrupted_package_upgrade_is_rolled_back_at_the_next_start():
    # The installer is killed when it starts the new version.
    (home / "killing").mkdir()
    (home / "killing/systemctl").write_text(
        f'#!/bin/sh\n[ "$1" = restart ] || exec {home}/bin/systemctl "$@"\nkill -KILL "$(cat {home}/installer)"\n'
    )
    machine.shell("chmod +x killing/systemctl")
    fails("PATH=$HOME/killing:$PATH sh -c 'echo $$ >installer; exec dpkg/info/skiff.postinst configure'")
    machine.shell(f"cmp broken {PACKAGED}; systemctl restart skiff; cmp newer {PACKAGED}")
    wait_for("the pod", lambda: pod().endswith(" 0 true"))


def another_package_repairs_it_and_removal_leaves_no_binary():
    machine.shell(f"{DPKG} -i release/*.deb")
    runs(PACKAGED, "first")
    machine.shell(f"{DPKG} -r skiff; test ! -e /usr/lib/skiff -a ! -e pid")


def publish(version):
    """Signs a release with this binary, and returns the command that installs it."""
    machine.shell(f"cp {version} release/$(cd release; ls skiff-linux-?????); cd release; sha256sum skiff* >SHA256SUMS")
    releases.sign(home / "release", home / "key")
    return "sh release/install.sh --key key.pub file://$HOME/release"


def the_install_script_upgrades_and_rolls_back_a_service():
    releases.new_key(home / "key")
    machine.shell("./first install")
    wait_for("the pod", lambda: pod().endswith(" 0 true"))
    before = pod()
    machine.shell("SKIFF_NODE_LABEL=a=b " + publish("newer"))
    runs(INSTALLED, "newer")
    assert "a=b" not in machine.shell("cat /etc/skiff.yaml"), "the shell's variables became settings"
    output = fails(publish("broken"))
    assert "rolled back to the previous version" in output and "Installed" not in output, output
    runs(INSTALLED, "newer")
    wait_for("the same pod", lambda: before.endswith(" 0 true") and pod() == before)
    machine.shell("skiff uninstall --yes")


def the_action_starts_a_cluster():
    """Runs the action's step with the variables that a runner sets."""
    publish("first")
    text = (ROOT / "packaging/action/action.yml").read_text()
    inputs = {
        "url": f"file://{home}/release",
        "key": (home / "key.pub").read_text(),
        "flags": "job\n--manifests deploy",
    }
    variables = re.findall(r"^ +(\w+): \$\{\{ inputs\.(\w+) \}\}$", text, re.M)
    machine.shell(
        "export "
        + " ".join(f"{name}={shlex.quote(inputs[key])}" for name, key in variables)
        + f" GITHUB_ACTION_PATH={ROOT}/packaging/action GITHUB_ENV=$HOME/env RUNNER_TEMP=$HOME\n"
        + "mkdir deploy; cp configs/examples/web.yaml deploy\n"
        + re.search(r"^ +run: '(.*)'$", text, re.M)[1]
    )
    wait_for("the manifests", lambda: "web" in machine.shell("export $(cat env); kubectl get deployments -o name"))
    machine.shell("skiff down job")


class Host:
    tail = machine.tail

    def remove(self):
        try:
            machine.shell(
                'systemctl stop skiff; "$HOME"/first down --all || true; "$HOME"/first uninstall --yes || true'
            )
        finally:
            machine.remove()


STEPS = [
    prepare,
    a_package_upgrade_keeps_pods,
    a_failed_package_upgrade_is_rolled_back,
    an_interrupted_package_upgrade_is_rolled_back_at_the_next_start,
    another_package_repairs_it_and_removal_leaves_no_binary,
    the_install_script_upgrades_and_rolls_back_a_service,
    the_action_starts_a_cluster,
]
sys.exit(harness.run_steps("installers", STEPS, Host()))
