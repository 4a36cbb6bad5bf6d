"""What home and edge workloads expect of a node, on a host with IPv6 turned off."""
import os
import select
import socket
import struct
import subprocess
import sys

import harness
from harness import check, wait_for
from image_lab import ImageLab, entry, layer, link
from node_network import sh
from topology import Host

harness.fetch_kubectl()
harness.enter_namespace()
node, lan = ImageLab(), Host()
IMAGE = "local/busybox:1"
PRIVILEGED = {"privileged": True}


def start_pod(name, *args, **spec):
    node.apply(harness.busybox_pod(name, *args, **spec))
    node.wait_until_ready(name)


def output_of(pod, script):
    return node.kubectl("exec", pod, "--", "sh", "-c", script, ok=False).stdout.strip()


def start():
    sh("sysctl -w net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1")
    lan.sh("ip link add eth0 type veth peer name lan netns " + os.environ["SKIFF_E2E_NETNS"])
    lan.sh("ip addr add 192.0.2.2/24 dev eth0 && ip link set eth0 up && ip route add default dev eth0")
    sh("ip addr add 192.0.2.1/24 dev lan && ip link set lan up")
    node.start()
    node.wait_for_service_account()
    node.load(name=IMAGE)


def a_device_by_its_link():
    (node.data / "by-id").symlink_to("/dev/zero")
    mounts = {"/dev/ttyUSB0": {"hostPath": {"path": str(node.data / "by-id"), "type": "CharDevice"}}}
    node.expect("4", IMAGE, "busybox head -c 4 /dev/ttyUSB0 | wc -c", mounts, securityContext=PRIVILEGED)


def an_init_container_sets_a_sysctl():
    path = "/proc/sys/net/ipv4/ip_default_ttl"
    init = {"name": "init", "image": IMAGE, "command": ["sh", "-c", f"echo 77 > {path}"], "securityContext": PRIVILEGED}
    node.expect("77", IMAGE, f"cat {path}", spec={"initContainers": [init]})


def a_pod_enters_the_mounts_of_the_host():
    script = f"busybox nsenter -t {os.getpid()} -m /bin/ls {node.kubeconfig}"
    node.expect(str(node.kubeconfig), IMAGE, script, spec={"hostPID": True}, securityContext=PRIVILEGED)


def a_memory_volume_fills_up():
    mounts = {"/m": {"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}}
    output = node.run(IMAGE, "busybox dd if=/dev/zero of=/m/f bs=1M count=2; busybox rm /m/f", mounts)
    assert "No space left" in output


def an_image_declares_unusual_volumes():
    files = layer(entry("data/sub/file", b"kept"), link("alias", "data"))
    image = node.load(
        files, Volumes={path: {} for path in ("/data/", "/data", "/data/sub", "/alias", "relative", "[/a,")}
    )
    node.expect("kept", image, "echo > /data/sub/new && cat /data/sub/file")


def a_container_restarts_after_its_sub_path_changed():
    def write(text):
        node.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"f": text}})

    write("old")
    mounts = [{"name": "c", "mountPath": "/f", "subPath": "f"}, {"name": "c", "mountPath": "/all"}]
    script = "until test -e /tmp/end; do sleep 0.2; done"
    start_pod("sub", script, {"volumeMounts": mounts}, volumes=[{"name": "c", "configMap": {"name": "c"}}])
    write("new")
    wait_for("the volume's update", lambda: output_of("sub", "cat /f /all/f") == "oldnew", 90)
    output_of("sub", "echo > /tmp/end")
    wait_for("the restart", lambda: output_of("sub", "cat /f") == "new", 60)


def pods_with_hanging_hooks_can_be_deleted():
    hook = {"exec": {"command": ["sleep", "1000"]}}
    start_pod("stopping", container={"lifecycle": {"preStop": hook}}, terminationGracePeriodSeconds=1)
    hook = {"exec": {"command": ["sh", "-c", "echo > /host/hook; sleep 1000"]}}
    (node.data / "shared").mkdir()
    container = {"lifecycle": {"postStart": hook}, "volumeMounts": [{"name": "h", "mountPath": "/host"}]}
    volumes = [{"name": "h", "hostPath": {"path": str(node.data / "shared")}}]
    node.apply(harness.busybox_pod("starting", container=container, volumes=volumes, terminationGracePeriodSeconds=1))
    wait_for("the hook", (node.data / "shared/hook").exists, 60)
    node.kubectl("delete", "pods", "starting", "stopping", "--timeout=60s")


def a_port_forward_survives_a_reset():
    start_pod("web", "httpd -f -p 8000 -h /www")
    wait_for("httpd", lambda: output_of("web", "wget -qO- 127.0.0.1:8000"))
    command = [harness.tools_dir() / "kubectl", "--kubeconfig", node.kubeconfig, "port-forward", "web", "8000"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as forward:
        try:
            forward.stdout.readline()
            for _ in range(3):
                with socket.create_connection(("127.0.0.1", 8000), 30) as client:
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    client.sendall(b"GET / HTTP/1.0\r\n\r\n")
                    assert client.recv(1) == b"H", "no response"
        finally:
            forward.terminate()


def endpoints_precede_their_service():
    common = {"apiVersion": "v1", "metadata": {"name": "early"}}
    ports, address = [{"port": 8000}], node.get_pod("web")["status"]["podIP"]
    node.apply({**common, "kind": "Endpoints", "subsets": [{"addresses": [{"ip": address}], "ports": ports}]})
    node.apply({**common, "kind": "Service", "spec": {"clusterIP": "10.43.0.99", "ports": ports}})
    wait_for("the Service", lambda: "hello" in sh("curl -sm 2 10.43.0.99:8000 || true"))


def a_host_network_pod_exchanges_mdns_packets_with_the_lan():
    program = """
from socket import *
s = socket(AF_INET, SOCK_DGRAM)
s.bind(("", 5353))
s.setsockopt(IPPROTO_IP, IP_ADD_MEMBERSHIP, inet_aton("224.0.0.251") + inet_aton("192.0.2.1"))
s.setsockopt(IPPROTO_IP, IP_MULTICAST_IF, inet_aton("192.0.2.1"))
s.sendto(b"answer to " + s.recv(99), ("224.0.0.251", 5353))
"""
    container = {
        "image": node.load(layer(link("lib", "usr/lib"), link("lib64", "usr/lib64"))),
        "command": ["/usr/bin/python3", "-c", program],
        "volumeMounts": [{"name": "usr", "mountPath": "/usr", "readOnly": True}],
    }
    spec = {"hostNetwork": True, "restartPolicy": "Never", "volumes": [{"name": "usr", "hostPath": {"path": "/usr"}}]}
    node.apply(harness.busybox_pod("mdns", container=container, **spec))
    with lan.entered(), socket.socket(type=socket.SOCK_DGRAM) as device:
        device.bind(("", 5353))
        device.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("224.0.0.251") + bytes(4))
        device.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)

        def answered():
            device.sendto(b"query", ("224.0.0.251", 5353))
            return select.select([device], [], [], 0.2)[0]

        wait_for("an answer", answered, 60)
        assert device.recvfrom(99) == (b"answer to query", ("192.0.2.1", 5353)), "the answer was changed"


def conntrack_accepts_packets_outside_the_window():
    assert sh("sysctl -n net.netfilter.nf_conntrack_tcp_be_liberal") == "1\n", "they would reset connections"


def a_name_is_added_to_the_certificate():
    node.stop()
    node.flags += ["--tls-san", "later.test"]
    node.start()
    node.kubectl("get", "nodes", "--tls-server-name=later.test")


STEPS = [
    start,
    a_device_by_its_link,
    an_init_container_sets_a_sysctl,
    a_pod_enters_the_mounts_of_the_host,
    a_memory_volume_fills_up,
    an_image_declares_unusual_volumes,
    a_container_restarts_after_its_sub_path_changed,
    pods_with_hanging_hooks_can_be_deleted,
    a_port_forward_survives_a_reset,
    endpoints_precede_their_service,
    a_host_network_pod_exchanges_mdns_packets_with_the_lan,
    conntrack_accepts_packets_outside_the_window,
    a_name_is_added_to_the_certificate,
]
sys.exit(harness.run_steps("workload_patterns", STEPS, node))
