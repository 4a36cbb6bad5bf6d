"""What home and edge workloads expect of a node, on a host with IPv6 turned off."""
import os
import select
import socket
import struct
import subprocess

import pytest

import tools
from common import TIMEOUT, sh, wait_for
from images import entry, host_libraries, layer, link
from manifests import BUSYBOX, busybox_pod, manifest
from networks import Network
from nodes import Server
from pods import PRIVILEGED, container, host_path, mounted, pod_with, start_pods, wait_log, wait_output

MDNS_RESPONDER = """
from socket import *
s = socket(AF_INET, SOCK_DGRAM)
s.bind(("", 5353))
s.setsockopt(IPPROTO_IP, IP_ADD_MEMBERSHIP, inet_aton("224.0.0.251") + inet_aton("192.0.2.1"))
s.setsockopt(IPPROTO_IP, IP_MULTICAST_IF, inet_aton("192.0.2.1"))
s.sendto(b"answer to " + s.recv(99), ("224.0.0.251", 5353))
"""


@pytest.fixture(scope="module")
def lan():
    sh("sysctl -w net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1")
    lan = Network.create()
    Network().connect("lan", "192.0.2.1/24", lan, "eth0", "192.0.2.2/24")
    lan.sh("ip route add default dev eth0")
    return lan


@pytest.fixture(scope="module")
def server(lan):
    return Server().start_node()


@pytest.fixture
def web(api):
    pod = start_pods(api, busybox_pod("web", "httpd -p 8000 -h /www; echo ready; exec sleep 1000"))
    wait_log(api, "web", "ready\n")
    return pod


def test_device_is_mounted_by_its_link(server, tmp_path):
    (tmp_path / "by-id").symlink_to("/dev/zero")
    mounts = {"/dev/ttyUSB0": host_path(tmp_path / "by-id", type="CharDevice")}
    assert server.run_script(BUSYBOX, "head -c 4 /dev/ttyUSB0 | wc -c", mounts, securityContext=PRIVILEGED) == "4"


def test_init_container_sets_a_sysctl(server):
    path = "/proc/sys/net/ipv4/ip_default_ttl"
    init = container("init", f"echo 77 > {path}", securityContext=PRIVILEGED)
    assert server.run_script(BUSYBOX, f"cat {path}", spec={"initContainers": [init]}) == "77"


def test_pod_enters_the_mounts_of_the_host(server):
    script = f"busybox nsenter -t {os.getpid()} -m /bin/cat {server.write('file', 'outside')}"
    assert server.run_script(BUSYBOX, script, spec={"hostPID": True}, securityContext=PRIVILEGED) == "outside"


def test_memory_volume_fills_up(server):
    mounts = {"/m": {"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}}
    assert "No space left" in server.run_script(BUSYBOX, "dd if=/dev/zero of=/m/f bs=1M count=2; rm /m/f", mounts)


def test_image_can_declare_unusual_volumes(server):
    volumes = {path: {} for path in ("/data/", "/data", "/data/sub", "/data/absent", "/alias", "relative", "[/a,")}
    image = server.load(layer(entry("data/sub/file", b"kept"), link("alias", "data")), Volumes=volumes)
    assert server.run_script(image, "echo > /data/sub/new > /data/absent/new && cat /data/sub/file") == "kept"


def test_container_restarts_after_its_sub_path_changed(api):
    api.create(manifest("ConfigMap", "c", data={"f": "old"}))
    mounts = {"volumeMounts": [mounted("/f", subPath="f"), mounted()]}
    start_pods(api, pod_with("sub", {"configMap": {"name": "c"}}, "until test -e /tmp/end; do sleep 0.2; done", mounts))
    api.patch("configmap", "c", {"data": {"f": "new"}})
    wait_output(api, "sub", "cat /f /v/f", "oldnew")
    api.sh("sub", "echo > /tmp/end", ok=False)
    wait_output(api, "sub", "cat /f", "new")


def test_pods_with_hanging_hooks_can_be_deleted(api, tmp_path):
    def hanging(name, hook):
        fields = {"lifecycle": {hook: {"exec": {"command": ["sh", "-c", "echo > /v/hook; sleep 1000"]}}}}
        return pod_with(name, host_path(tmp_path), container=fields, terminationGracePeriodSeconds=1)

    api.create(hanging("starting", "postStart"))
    start_pods(api, hanging("stopping", "preStop"))
    wait_for("the postStart hook", (tmp_path / "hook").exists)
    api.delete("pod", "starting", "stopping")


def test_port_forward_survives_a_reset(server, api, web):
    command = [tools.kubectl(), "--kubeconfig", server.kubeconfig, "port-forward", "-n", api.namespace, "web", "8000"]
    forward = subprocess.Popen(command, stdout=subprocess.PIPE)
    forward.stdout.readline()
    for _ in range(3):
        with socket.create_connection(("127.0.0.1", 8000), TIMEOUT) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            assert client.recv(1) == b"H"
    forward.terminate()


def test_endpoints_can_precede_their_service(api, web):
    ports = [{"port": 8000}]
    api.create(
        manifest("Endpoints", "early", subsets=[{"addresses": [{"ip": web["status"]["podIP"]}], "ports": ports}])
    )
    api.create_namespace("later")  # the controllers have now received the Endpoints alone
    api.create(manifest("Service", "early", spec={"clusterIP": "10.43.0.99", "ports": ports}))
    wait_for("the Service", lambda: "hello" in sh("curl -sm 2 10.43.0.99:8000 || true"), 30)


def test_host_network_pod_exchanges_mdns_packets_with_the_lan(server, api, lan):
    python = {"image": server.load(host_libraries()), "command": ["/usr/bin/python3", "-c", MDNS_RESPONDER]}
    spec = {"hostNetwork": True, "restartPolicy": "Never"}
    api.create(pod_with("mdns", host_path("/usr"), container=python, mount={"path": "/usr", "readOnly": True}, **spec))
    device = lan.socket(socket.AF_INET, socket.SOCK_DGRAM)
    device.bind(("", 5353))
    device.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("224.0.0.251") + bytes(4))
    device.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)

    def answered():
        device.sendto(b"query", ("224.0.0.251", 5353))
        return select.select([device], [], [], 0.2)[0]

    wait_for("an answer", answered)
    assert device.recvfrom(99) == (b"answer to query", ("192.0.2.1", 5353))


def test_conntrack_accepts_packets_outside_the_window(server):
    """Otherwise, they would reset connections."""
    wait_for("the sysctl", lambda: sh("sysctl -n net.netfilter.nf_conntrack_tcp_be_liberal") == "1\n")


def test_name_is_added_to_the_certificate(server):
    server.restart("--tls-san", "later.test").kubectl("get", "nodes", "--tls-server-name=later.test")
