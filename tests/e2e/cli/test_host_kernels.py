"""The row "kernel and policy" of the host matrix, in an emulated Debian unstable. The tests of a class share one boot,
and each leaves the guest as it found it."""
import contextlib
import json
import re

import pytest

import host_matrix
import images
import sandbox
from hosts_table import only_in_matrix
from manifests import busybox_pod
from vm_unstable import IMAGE, Guest

pytestmark = [pytest.mark.time_limit(3600), pytest.mark.parametrize("who", ["root", "rootless"])]


@pytest.mark.isolated
@pytest.mark.full
def test_this_machine(who):
    host_matrix.publish(images.Registry(sandbox.directory()))
    host_matrix.assert_rule(host_matrix.new_user(who), "http://localhost:5000")


def output_of(guest, who, name, script, **container):
    pod = busybox_pod(name, script, {"image": IMAGE, **container}, restartPolicy="Never")
    guest.sh(who, f"skiff kubectl create -f - <<'END'\n{json.dumps(pod)}\nEND")
    ended = f"skiff kubectl get pod {name} | grep -E 'Completed|Err'"
    guest.sh(who, f"for try in $(seq 120); do {ended} && exit; sleep 1; done; skiff why {name}; exit 1")
    return " ".join(guest.sh(who, f"skiff kubectl logs {name}").split())


@contextlib.contextmanager
def cluster(guest, who, check="skiff check"):
    """Checks the matrix's rule, and that the host and a pod reach a Service. Yields the output of `skiff up`."""
    guest.sh(who, f"curl -fsS http://localhost:5000/v2/; {check}")
    started = guest.sh(who, "skiff up --wait 5m")
    assert output_of(guest, who, "matrix", host_matrix.SCRIPT) == host_matrix.EXPECTED
    guest.sh(
        who,
        f"""skiff kubectl create deployment web --image={IMAGE} -- httpd -f -p 8000 -h /www
        skiff kubectl create service nodeport web --tcp=80:8000 --node-port=30080""",
    )
    guest.until("curl -fsS --max-time 5 http://127.0.0.1:30080 | grep hello")
    assert output_of(guest, who, "client", "wget -qO- http://web") == "busybox says hello"
    yield started
    guest.sh(who, "skiff down --yes")


@contextlib.contextmanager
def changed(guest, change, undo):
    guest.run(change)
    yield
    guest.until(undo)


@contextlib.contextmanager
def server(guest):
    """Pods of a server reach the network namespace "outside", which has no route to them, as 198.51.100.2."""
    start = """ip netns add outside; ip link add out up type veth peer name eth0 netns outside
        ip address add 198.51.100.1/24 dev out; ip -n outside address add 198.51.100.2/24 dev eth0
        ip -n outside link set eth0 up
        mkdir -p /srv/www; echo outside >/srv/www/index.html
        systemd-run --unit outside --collect ip netns exec outside python3 -m http.server -d /srv/www 8000
        systemd-run --unit server --collect skiff server"""
    stop = "systemctl stop server outside; skiff uninstall --yes --data-dir /var/lib/skiff; ip netns delete outside"
    with changed(guest, start, stop):
        guest.environment = "export KUBECONFIG=/var/lib/skiff/kubeconfig\n"
        guest.until("skiff kubectl get serviceaccount default && ip netns exec outside ss -ltn | grep :8000")
        yield
        guest.environment = ""


# Debian's kernel lacks Ubuntu's sysctl for user namespaces. This profile has the same effect on the programs that run
# under it: only those with a profile of their own get a user namespace.
RESTRICTED = """abi <abi/4.0>,
profile restricted flags=(attach_disconnected,mediate_deleted) {
  /** pix, /{,**} rwlkm, capability, network, unix, dbus, signal, ptrace, mount, umount, pivot_root, mqueue,
}"""


def as_on_ubuntu(command, who="you"):
    """Also shows the sysctl. A node could not mount /proc in this mount namespace."""
    sysctl = "mount -t tmpfs tmpfs /proc/sys/kernel; echo 1 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns"
    user = f"setpriv --reuid {who} --regid {who} --init-groups --reset-env"
    return f"cd /; unshare --mount sh -ec '{sysctl}; {user} {command}'"


@only_in_matrix
class TestAppArmor:
    @pytest.fixture(scope="class")
    def guest(self):
        return Guest()

    def test_debian_unstable(self, guest, who):
        with cluster(guest, who, "skiff check | grep 'ok *cgroups: version 2'; skiff check"):
            limits = {"limits": {"memory": "32Mi"}}
            assert output_of(guest, who, "limit", "cat /sys/fs/cgroup/memory.max", resources=limits) == str(32 << 20)

    def test_ubuntu_apparmor(self, guest, who):
        sysctl = "sysctl kernel.apparmor_restrict_unprivileged_unconfined"
        guest.run(f"apparmor_parser --skip-cache --replace <<'END'\n{RESTRICTED}\nEND")
        profiles = guest.run("ls /etc/apparmor.d; grep -v skiff-default /sys/kernel/security/apparmor/profiles | sort")
        prepare = "sudo /usr/local/bin/skiff prepare"  # this system's sudo does not search that directory
        for command in ("check", "up") if who == "rootless" else ():
            refusal = guest.run("! (" + as_on_ubuntu(f"aa-exec -p restricted skiff {command}") + ")")
            assert "AppArmor restricts user namespaces" in refusal and prepare in refusal
        assert "No clusters" in guest.sh(who, "skiff ls")
        assert "/etc/apparmor.d/skiff:" in guest.run(as_on_ubuntu(prepare))
        guest.sh("rootless", "! aa-exec -p restricted unshare --user true")
        guest.launcher = "aa-exec -p restricted" if who == "rootless" else ""
        with changed(guest, f"{sysctl}=1", f"{sysctl}=0"), cluster(guest, who):
            seen = output_of(guest, who, "signal", "cat /proc/self/attr/current; sleep 9 & kill $! && echo signalled")
            assert seen.endswith("signalled") and ("skiff-default" in seen or who == "rootless")
        guest.launcher = ""
        guest.run("skiff prepare --undo")
        assert profiles == guest.run(
            "ls /etc/apparmor.d; grep -v skiff-default /sys/kernel/security/apparmor/profiles | sort"
        )

    def test_firewalld(self, guest, who):
        start = "systemctl start firewalld; firewall-cmd --state; firewall-cmd --get-default-zone | grep public"
        with changed(guest, start, "systemctl stop firewalld"), cluster(guest, who):
            pass

    def test_ufw(self, guest, who):
        start = "ufw --force enable; iptables -S INPUT | grep 'P INPUT DROP'"
        with changed(guest, start, "ufw disable"), cluster(guest, who):
            pass

    def test_wsl_without_fib(self, guest, who):
        modules = "nft_fib_inet nft_fib_ipv4 nft_fib_ipv6"
        guest.until(f"modprobe --remove {modules}")
        block = f"for name in {modules}; do echo install $name /bin/false; done >/etc/modprobe.d/wsl.conf"
        limits = "userspace proxy, which hides clients' addresses, and pods selected by a NetworkPolicy cannot run"
        with changed(guest, block, "rm /etc/modprobe.d/wsl.conf"):
            with cluster(guest, who, "skiff check | grep 'MISS *services: .*NFT_FIB_IPV4'") as started:
                assert limits in started
                assert limits in guest.sh(who, "skiff status || true")
            if who == "root":
                with server(guest):
                    assert output_of(guest, who, "egress", "wget -qO- http://198.51.100.2:8000") == "outside"


@only_in_matrix
class TestSELinux:
    @pytest.fixture(scope="class")
    def guest(self):
        return Guest("security=selinux enforcing=1")

    def test_selinux_enforcing(self, guest, who):
        assert guest.run("getenforce") == "Enforcing\n"
        assert re.match("system_u:system_r:init_t", guest.run("cat /proc/1/attr/current"))
        with cluster(guest, who):
            pass
