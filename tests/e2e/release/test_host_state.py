"""The host before and after: whatever a node changes, skiff uninstall undoes, and it removes nothing else."""
import contextlib
import os
import pathlib
import pty
import re
import shutil
import signal
import socket
import subprocess

import pytest

import sandbox
from api import Api
from common import ROOT, SKIFF, http_get, run, sh, text_of, wait_for
from machines import UNIT, systemctl
from networks import DUAL_STACK, EXTERNAL, NODE, Network
from private_host import HOME, PrivateHost

DISK = pathlib.Path("/var/lib/disk")
WORKLOAD = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: canary}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: skiff/demo
    ports: [{containerPort: 8080, hostPort: 8081}]
    resources: {limits: {cpu: "1"}}
    volumeMounts: [{name: data, mountPath: /data}, {name: memory, mountPath: /memory}, {name: login, mountPath: /login, subPath: password}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: memory, emptyDir: {medium: Memory}}, {name: login, secret: {secretName: login}}]
---
{apiVersion: v1, kind: Pod, metadata: {name: on-host}, spec: {hostNetwork: true, containers: [{name: web, image: skiff/demo}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8082, targetPort: 8080, nodePort: 30080}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {defaultBackend: {service: {name: web, port: {number: 8082}}}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web}, spec: {podSelector: {}, ingress: [{ports: [{port: 8080}]}]}}
---
apiVersion: v1
kind: Node
metadata: {name: distant}
spec: {podCIDRs: [10.42.7.0/24, "fd00:42:0:7::/64"], podCIDR: 10.42.7.0/24, unschedulable: true}
status: {addresses: [{type: InternalIP, address: 203.0.113.7}]}
"""
# Turning forwarding on or off overwrites the sysctls.
OWN_SETTINGS = f"""set -e
ip route add default via {EXTERNAL}
ip link add skiff-vpn type bridge; ip link add vethskfirewall type veth peer name veth0123abc
ip addr add 192.0.2.1/32 dev lo scope host
iptables -P FORWARD DROP; nft add table ip skiff-mine
cd /proc/sys/net
echo 0 | tee ipv4/conf/all/accept_redirects ipv4/conf/all/rp_filter ipv4/conf/uplink/rp_filter
echo 1 | tee ipv4/conf/skiff-vpn/forwarding ipv6/conf/skiff-vpn/forwarding
"""


@pytest.fixture(scope="module")
def neighbor():
    """It routes 127.0.0.1 to the host."""
    neighbor = Network.create()
    sh(f"ip link add uplink type veth peer name eth0 netns {neighbor.name} && ip link set uplink addrgenmode none")
    Network().add_address("uplink", f"{NODE}/24")
    neighbor.add_address("eth0", f"{EXTERNAL}/24")
    neighbor.sh("ip address flush dev lo && ip link set lo down")
    neighbor.sh(f"echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet && ip route add 127.0.0.1 via {NODE}")
    return neighbor


@pytest.fixture(scope="module")
def host(neighbor):
    program = pathlib.Path(SKIFF).read_bytes()  # the mounts may hide it
    host = PrivateHost()
    (HOME / "skiff").write_bytes(program)
    (HOME / "systemctl").write_text(systemctl(HOME))
    run("chmod", "+x", HOME / "skiff", HOME / "systemctl")
    os.environ.update(PATH=f"{HOME}:{os.environ['PATH']}", HOME=str(HOME))
    del os.environ["TMPDIR"]  # so that temporary files are compared
    sandbox.logs.append(HOME / "log")
    sh(OWN_SETTINGS)
    wait_for(
        "the uplink",
        lambda: "linkdown" not in sh("ip route show table all; ip -6 route show table all")
        and "state UP" in sh("ip link show uplink"),
    )
    return host


@pytest.fixture
def foreign_files(host):
    """There is no service manager, and others' files have the names of skiff's. The test must restore the host."""
    sh(f"rm -rf /run/systemd /etc/skiff* {UNIT}; mkdir -p {DISK}/logs {DISK}/photos")
    sh(f"echo mine > {DISK}/logs/mine && echo 'node-name: mine' > /etc/skiff.yaml")
    shutil.copy(HOME / "systemctl", "/usr/local/bin/skiff")
    before = host.state()
    yield
    assert not differences(before, host.state())


def differences(before, now):
    """Returns the added and the removed lines, for each kind of state that has changed."""
    return {kind: (now[kind] - before[kind], before[kind] - now[kind]) for kind in before if now[kind] != before[kind]}


def uninstall(data, *flags, ok=True):
    return run("skiff", "uninstall", "--data-dir", data, *flags, ok=ok)


def uninstall_on_a_terminal(answer):
    user, terminal = pty.openpty()
    os.write(user, answer)
    done = subprocess.run(
        ["skiff", "uninstall"], stdin=terminal, stderr=terminal, stdout=subprocess.PIPE, text=True, timeout=120
    )
    os.close(terminal)
    done.stderr = ""
    with contextlib.suppress(OSError):  # at the end of the output
        while True:
            done.stderr += os.read(user, 4096).decode()
    return done


def answers(address, port):
    with contextlib.suppress(OSError):
        return http_get(address, port, timeout=1)[0] == 200


def use(data, ports):
    wait_for("the kubeconfig", lambda: text_of(f"{data}/kubeconfig"))
    api = Api.from_kubeconfig(f"{data}/kubeconfig")
    api.wait("serviceaccount", "default")
    api.wait_condition("node", "node")
    api.create(WORKLOAD)
    for port in ports:
        wait_for(f"port {port}", lambda: answers(NODE, port))


def localnet():
    return text_of("/proc/sys/net/ipv4/conf/all/route_localnet") == "1\n"


def check_loopback_is_closed(neighbor):
    with socket.create_server(("127.0.0.1", 9999)), neighbor.socket() as client:
        client.settimeout(0.3)
        assert client.connect_ex(("127.0.0.1", 9999)) != 0, "a neighbor connected to the host's 127.0.0.1"


@contextlib.contextmanager
def started_by_hand(*flags):
    command = ["skiff", "server", "--data-dir", DISK, "--node-name", "node", "--disable", "ingress", *flags]
    with open(HOME / "log", "ab") as log:
        server = subprocess.Popen(command, stdout=log, stderr=log)
    yield
    server.kill()
    server.wait()


def check_a_stopped_node_does_not_depend_on_its_rules(neighbor):
    sh("systemctl stop skiff && nft delete table ip skiff-proxy")
    check_loopback_is_closed(neighbor)
    sh("systemctl restart skiff")
    wait_for("the node port", lambda: answers("127.0.0.1", 30080))


def check_a_terminal_is_asked_before_data_is_deleted():
    done = uninstall_on_a_terminal(b"\n")
    assert done.returncode == 1 and "/var/lib/skiff? [y/N]" in done.stderr and "state.db" in done.stdout, done
    sh("systemctl is-active skiff")


def test_uninstall_after_a_crash_undoes_every_change_of_the_service(host, neighbor):
    sh(f"mkdir -p /run/systemd/system /etc/systemd/system; rm -rf /etc/skiff* {UNIT} /usr/local/bin/skiff*")
    before = host.state()
    run("skiff", "install", "--", "--node-name", "node", "--node-ip", NODE, *DUAL_STACK)
    use("/var/lib/skiff", ports=(30080, 8081, 8082, 80))
    wait_for("the tunnel", lambda: "veth-skiff-vx" in sh("ip route"))
    assert set(differences(before, host.state())) >= set(before) - {"profiles"}
    assert localnet() and answers("127.0.0.1", 30080)
    check_loopback_is_closed(neighbor)
    check_a_stopped_node_does_not_depend_on_its_rules(neighbor)
    check_a_terminal_is_asked_before_data_is_deleted()

    os.kill(int(text_of(HOME / "pid")), signal.SIGKILL)
    done = uninstall_on_a_terminal(b"y\n")
    assert done.returncode == 0, done
    check_loopback_is_closed(neighbor)
    assert not differences(before, host.state())
    assert all(name in done.stdout for name in ("/usr/local/bin/skiff", "skiff0", "10.43.0.10", "ip_forward")), done


def test_a_directory_that_skiff_never_used_is_kept(foreign_files):
    uninstall(DISK)


def test_files_that_skiff_would_clean_up_are_refused(foreign_files):
    for name in ("images/layers/map.png", "kubelet/pods/other/file"):
        mine = HOME / "shared" / name
        mine.parent.mkdir(parents=True)
        mine.write_text("mine")
        done = run("skiff", "server", "--data-dir", HOME / "shared", ok=False)
        uninstall(HOME / "shared")
        assert done.returncode == 1 and "did not create" in done.stderr and mine.exists(), done.stderr
        shutil.rmtree(HOME / "shared")


def test_uninstall_of_a_manually_started_node_keeps_foreign_files(foreign_files, neighbor):
    with started_by_hand():
        use(DISK, ports=[30080])
        wait_for("route_localnet", localnet)
    with started_by_hand("--proxy-mode", "userspace"):  # a proxy without rules turns route_localnet off
        wait_for("the proxy", lambda: "veth-skiff-svc" in sh("ip link") and "skiff-proxy" not in sh("nft list tables"))
        check_loopback_is_closed(neighbor)
        assert "manually started" in uninstall(DISK, ok=False).stderr
        run("skiff", "uninstall")  # of the default directory, which has no node
        assert "skiff0" in sh("ip link")

    (DISK / "state.db.backup").write_text("mine")
    (DISK / "storage.new").mkdir()
    uninstall(DISK, "--keep-data")
    assert (DISK / "state.db").exists() and not localnet() and "skiff0" not in sh("ip link")
    assert "logs, photos, state.db.backup, storage.new" in uninstall(DISK).stdout
    (DISK / "state.db.backup").unlink()
    (DISK / "storage.new").rmdir()
    assert DISK.stat().st_mode & 0o77 == 0, "a directory that skiff shared with its owner was opened to others"
    DISK.chmod(0o755)


def test_uninstall_removes_the_cgroup_mounts_of_a_host_without_any(foreign_files):
    """As under `ip netns exec`, which hides /sys/fs/cgroup."""
    script = f"""
        umount --recursive --lazy /sys/fs/cgroup
        skiff server --data-dir {HOME}/hidden --node-name node --disable proxy,dns,network,ingress 2> {HOME}/hidden.log &
        until grep -q 'skiff is ready' {HOME}/hidden.log; do kill -0 $!; sleep 0.1; done
        kill $!; wait $!
        grep -q ' /run/skiff/cgroup/' /proc/self/mountinfo
        skiff uninstall --yes --data-dir {HOME}/hidden
        if grep ' /run/skiff' /proc/self/mountinfo; then exit 1; fi
    """
    sandbox.logs.append(HOME / "hidden.log")
    run("unshare", "--mount", "sh", "-ec", script)


@pytest.mark.isolated  # the host's mounts may hide the checkout
def test_uninstall_knows_every_entry_of_the_data_directory():
    table = (ROOT / "src/program/daemon/data_ownership.cpp").read_text().split("kDataEntries[] = {")[1].split("}")[0]
    known, used = set(re.findall(r'"([^"]+)"', table)), set()
    for folder in "program", "features":
        for path in *ROOT.glob(f"src/{folder}/**/*.?pp"), *ROOT.glob(f"include/skiff/{folder}/**/*.?pp"):
            used.update(re.findall(r'data_dir_? \+\s+"/([\w.-]+)', path.read_text()))
    assert len(used) > 20 and used <= known, f"add {used - known} to kDataEntries in data_ownership.cpp"
