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
import sys

import harness
from harness import check, text_of, wait_for
from machines import SKIFF, systemctl
from node_network import CLONE_NEWNET, DUAL_STACK, EXTERNAL, NODE, Namespace, libc, sh
from private_host import HOME, PrivateHost

harness.enter_namespace()

FOLDERS = "cli process membership agent server commands features".split()
SOURCES = {
    str(path.relative_to(harness.ROOT)): path.read_text()
    for folder in [*(f"src/{name}" for name in FOLDERS), *(f"include/skiff/{name}" for name in FOLDERS)]
    for path in (harness.ROOT / folder).rglob("*.?pp")
}
with open(SKIFF, "rb") as program:  # the mounts may hide it
    host = PrivateHost()
    (HOME / "bin").mkdir()
    (HOME / "bin/skiff").write_bytes(program.read())
(HOME / "bin/systemctl").write_text(systemctl(HOME))
for program in (HOME / "bin").iterdir():
    program.chmod(0o755)
os.environ.update(PATH=f"{HOME}/bin:{os.environ['PATH']}", HOME=str(HOME), KUBECACHEDIR=str(HOME / "cache"))
with Namespace().entered():
    assert libc.unshare(CLONE_NEWNET) == 0, "unshare"
    neighbor = Namespace()
before = {}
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


class Teardown:
    def tail(self, lines=40):
        return "\n".join(text_of(HOME / "log").splitlines()[-lines:])

    def remove(self):
        def ended():
            for pid in host.processes():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not host.processes()

        wait_for("the end of the host's processes", ended)
        host.remove()


def skiff(*args, ok=True, **more):
    more.setdefault("stdin", None if "input" in more else subprocess.DEVNULL)
    done = subprocess.run(["skiff", *map(str, args)], capture_output=True, text=True, timeout=120, **more)
    assert not ok or done.returncode == 0, f"skiff {args}: {done.stdout}{done.stderr}"
    return done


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
        return harness.http_get(address, port, timeout=1)[0] == 200


def use(data, ports):
    kubectl = ["kubectl", "--kubeconfig", f"{data}/kubeconfig"]
    wait_for(
        "the default ServiceAccount",
        lambda: skiff(*kubectl, "get", "serviceaccount", "default", ok=False).returncode == 0,
    )
    skiff(*kubectl, "create", "-f", "-", input=WORKLOAD)
    for port in ports:
        wait_for(f"port {port}", lambda: answers(NODE, port), 60)


def differences():
    now = host.state()
    return [
        f"{sign} {kind}: {line}"
        for kind in before
        for sign, lines in (("+", now[kind] - before[kind]), ("-", before[kind] - now[kind]))
        for line in sorted(lines)
    ]


def check_host_is_as_before():
    found = differences()
    assert not found, "the host has changed:\n" + "\n".join(found[:40])


def localnet():
    return text_of("/proc/sys/net/ipv4/conf/all/route_localnet") == "1\n"


def check_loopback_is_closed():
    with socket.create_server(("127.0.0.1", 9999)), neighbor.socket() as client:
        client.settimeout(0.3)
        assert client.connect_ex(("127.0.0.1", 9999)) != 0, "a neighbor connected to the host's 127.0.0.1"


def start_by_hand(*flags):
    with open(HOME / "log", "ab") as log:
        return subprocess.Popen(
            ["skiff", "server", "--data-dir", DISK, "--node-name", "node", *flags], stdout=log, stderr=log
        )


def a_host_with_settings_of_its_own():
    sh(
        "mkdir -p /run/systemd/system /etc/systemd/system; rm -rf /etc/skiff* /etc/systemd/system/skiff.service /usr/local/bin/skiff*"
    )
    sh(
        f"ip link add uplink type veth peer name eth0 netns /proc/{os.getpid()}/fd/{neighbor.fd}"
        f" && ip link set uplink addrgenmode none && ip addr add {NODE}/24 dev uplink && ip link set uplink up"
    )
    neighbor.sh(
        f"ip addr add {EXTERNAL}/24 dev eth0 && ip link set eth0 up && echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet"
        f" && ip route add 127.0.0.1 via {NODE}"
    )
    sh(
        f"ip route add default via {EXTERNAL} && ip link add skiff-vpn type bridge && ip link add skfirewall type veth peer name skfirewall2"
        " && ip addr add 192.0.2.1/32 dev lo scope host && iptables -P FORWARD DROP && nft add table ip skiff-mine"
    )
    # Turning forwarding on or off overwrites these.
    sh(
        "cd /proc/sys/net && echo 0 > ipv4/conf/all/accept_redirects && echo 1 > ipv4/conf/skiff-vpn/forwarding"
        " && echo 1 > ipv6/conf/skiff-vpn/forwarding && echo 0 > ipv4/conf/all/rp_filter && echo 0 > ipv4/conf/uplink/rp_filter"
    )
    wait_for(
        "the uplink",
        lambda: "linkdown" not in sh("ip route show table all; ip -6 route show table all")
        and "state UP" in sh("ip link show uplink"),
    )
    before.update(host.state())


def the_service_changes_every_kind_of_state():
    skiff("install", "--", "--node-name", "node", "--node-ip", NODE, *DUAL_STACK)
    use("/var/lib/skiff", ports=(30080, 8081, 8082, 80))
    wait_for("the tunnel", lambda: "skiff-vxlan" in sh("ip route"))
    changed = {line.split()[1].rstrip(":") for line in differences()}
    assert changed >= set(before) - {"profiles"}, f"only {changed} changed"
    assert localnet() and answers("127.0.0.1", 30080), "no node port on 127.0.0.1"
    check_loopback_is_closed()


def a_stopped_node_does_not_depend_on_its_rules():
    sh("systemctl stop skiff && nft delete table ip skiff-proxy")
    check_loopback_is_closed()
    sh("systemctl restart skiff")
    wait_for("the node port", lambda: answers("127.0.0.1", 30080))


def a_terminal_is_asked_before_data_is_deleted():
    done = uninstall_on_a_terminal(b"\n")
    assert done.returncode == 1 and "/var/lib/skiff? [y/N]" in done.stderr and "state.db" in done.stdout, done
    sh("systemctl is-active skiff")


def uninstall_after_a_crash_restores_the_host():
    os.kill(int(text_of(HOME / "pid")), signal.SIGKILL)
    done = uninstall_on_a_terminal(b"y\n")
    assert done.returncode == 0, done
    check_loopback_is_closed()
    check_host_is_as_before()
    assert all(name in done.stdout for name in ("/usr/local/bin/skiff", "skiff0", "10.43.0.10", "ip_forward")), done


def a_directory_that_skiff_never_used_is_kept():
    shutil.rmtree("/run/systemd")
    sh(
        f"mkdir -p {DISK}/logs {DISK}/photos && echo mine > {DISK}/logs/mine && echo 'node-name: mine' > /etc/skiff.yaml"
    )
    shutil.copy(HOME / "bin/systemctl", "/usr/local/bin/skiff")
    before.update(host.state())
    skiff("uninstall", "--data-dir", DISK)
    check_host_is_as_before()


def files_that_skiff_would_clean_up_are_refused():
    for name in ("images/layers/map.png", "kubelet/pods/other/file"):
        mine = HOME / "shared" / name
        mine.parent.mkdir(parents=True)
        mine.write_text("mine")
        command = ["skiff", "server", "--data-dir", HOME / "shared"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30)
        skiff("uninstall", "--data-dir", HOME / "shared")
        assert done.returncode == 1 and "did not create" in done.stderr and mine.exists(), done.stderr
        shutil.rmtree(HOME / "shared")


def a_proxy_without_rules_turns_localnet_off():
    server = start_by_hand("--disable", "ingress")
    use(DISK, ports=[30080])
    wait_for("route_localnet", localnet)
    server.kill()
    server.wait()
    server = start_by_hand("--disable", "ingress", "--proxy-mode", "userspace")
    wait_for(
        "the userspace proxy", lambda: "skiff-services" in sh("ip link") and "skiff-proxy" not in sh("nft list tables")
    )
    check_loopback_is_closed()
    assert "manually started" in skiff("uninstall", "--data-dir", DISK, ok=False).stderr, "a running node was removed"
    skiff("uninstall")  # of the default directory, which has no node
    assert "skiff0" in sh("ip link"), "another node's bridge was removed"
    server.kill()
    server.wait()


def uninstall_without_a_service_manager_keeps_foreign_files():
    (DISK / "state.db.backup").write_text("mine")
    (DISK / "storage.new").mkdir()
    skiff("uninstall", "--data-dir", DISK, "--keep-data")
    assert (DISK / "state.db").exists() and not localnet() and "skiff0" not in sh("ip link"), "--keep-data"
    output = skiff("uninstall", "--data-dir", DISK).stdout
    assert "logs, photos, state.db.backup, storage.new" in output
    (DISK / "state.db.backup").unlink()
    (DISK / "storage.new").rmdir()
    assert DISK.stat().st_mode & 0o77 == 0, "a directory that skiff shared with its owner was opened to others"
    DISK.chmod(0o755)
    check_host_is_as_before()


def uninstall_removes_the_cgroup_mounts_of_a_host_without_any():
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
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", script], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr + text_of(HOME / "hidden.log")
    check_host_is_as_before()


def uninstall_knows_every_entry_of_the_data_directory():
    known = set(
        re.findall(r'"([^"]+)"', SOURCES["src/process/data_ownership.cpp"].split("kDataEntries[] = {")[1].split("}")[0])
    )
    used = {name for text in SOURCES.values() for name in re.findall(r'data_dir_? \+\s+"/([\w.-]+)', text)}
    assert len(used) > 20 and used <= known, f"add {used - known} to kDataEntries in data_ownership.cpp"


sys.exit(
    harness.run_steps(
        "host state",
        [
            a_host_with_settings_of_its_own,
            the_service_changes_every_kind_of_state,
            a_stopped_node_does_not_depend_on_its_rules,
            a_terminal_is_asked_before_data_is_deleted,
            uninstall_after_a_crash_restores_the_host,
            a_directory_that_skiff_never_used_is_kept,
            files_that_skiff_would_clean_up_are_refused,
            a_proxy_without_rules_turns_localnet_off,
            uninstall_without_a_service_manager_keeps_foreign_files,
            uninstall_removes_the_cgroup_mounts_of_a_host_without_any,
            uninstall_knows_every_entry_of_the_data_directory,
        ],
        Teardown(),
    )
)
