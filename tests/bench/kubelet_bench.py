#!/usr/bin/env python3
"""Black-box node benchmarks: exec, pod startup, agent memory, logs and port-forward."""
import base64
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import harness  # noqa: E402
from harness import wait_for  # noqa: E402

harness.fetch_kubectl()
harness.enter_namespace()
from multinode import TestCluster  # noqa: E402

PODS = "/api/v1/namespaces/default/pods"
SIZE = 300  # MB of logs, and through port-forward
KUBELET = "{kind: KubeletConfiguration, containerLogMaxSize: 1Gi, maxPods: 250}"
testbed = TestCluster(agents="b")
a, b = testbed.servers["a"], testbed.servers["b"]


def print_result(what, value, unit, goal):
    print(f"{what:<44} {value:8.1f} {unit:<5} (goal {goal})", flush=True)


def pod(name, script, **more):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"bench": "yes"}},
        "spec": {
            "nodeName": "a",
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "box", "image": "local/busybox:1", "command": ["sh", "-c", script]}],
            **more,
        },
    }


def create(document):
    status, _, body = a.request("POST", PODS, document)
    assert status == 201, body


def is_ready(one):
    return any(c["type"] == "Ready" and c["status"] == "True" for c in one["status"].get("conditions", []))


def ready_count(selector="bench=yes"):
    return sum(map(is_ready, json.loads(a.get(f"{PODS}?labelSelector={selector}")[1])["items"]))


def median(values):
    return sorted(values)[len(values) // 2]


def start():
    (testbed.directory / "kubelet.yaml").write_text(KUBELET)
    a.start("--kubelet-config", str(testbed.directory / "kubelet.yaml"))
    token = testbed.command("token", "create", "--agent").stdout.strip()
    b.begin("--server", f"https://{a.ip}:6443", "--token", token)
    wait_for("two nodes", lambda: a.kubectl("get", "nodes", "--no-headers").stdout.count(" Ready ") == 2, 40)
    archive = testbed.directory / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    testbed.command("image", "import", str(archive))
    create(pod("box", "cd /tmp; httpd -p 8000 -h /tmp; sleep 100000"))
    wait_for("a pod", lambda: ready_count() == 1)


def exec_once():
    """From an open connection to the end of a command that does nothing."""
    sock = testbed.tls().wrap_socket(socket.create_connection((a.ip, 6443)), server_hostname=a.ip)
    began = time.monotonic()
    sock.sendall(
        (
            f"GET {PODS}/box/exec?stdout=1&stderr=1&command=true HTTP/1.1\r\nHost: {a.ip}\r\nConnection: Upgrade\r\n"
            f"Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: v5.channel.k8s.io\r\n"
            f"Sec-WebSocket-Key: {base64.b64encode(os.urandom(16)).decode()}\r\n\r\n"
        ).encode()
    )
    output = b""
    while b"Success" not in output:
        piece = sock.recv(4096)
        assert piece, f"exec ended with {output!r}"
        output += piece
    sock.close()
    return (time.monotonic() - began) * 1000


def bound_to_ready(name):
    """As a watcher sees it."""
    connection = a.connect(30)
    connection.request("GET", f"{PODS}?watch=1&fieldSelector=metadata.name%3D{name}")
    events = connection.getresponse()
    create(pod(name, "sleep 100000"))
    bound = None
    while True:
        one = json.loads(events.readline())["object"]
        if bound is None and one["spec"].get("nodeName"):
            bound = time.monotonic()
        if is_ready(one):
            connection.close()
            return (time.monotonic() - bound) * 1000


def a_hundred_pods():
    began = time.monotonic()
    for i in range(100):
        create(pod(f"many-{i}", "sleep 100000"))
    wait_for("100 pods", lambda: ready_count() >= 100 + 1, 60, 0.05)
    took = time.monotonic() - began
    a.kubectl("delete", "pods", "-l", "bench=yes", "--field-selector=metadata.name!=box", "--timeout=50s")
    return took


def speed(*args):
    """MB/s that curl sees."""
    done = subprocess.run(
        ["curl", "-sS", "-o", "/dev/null", "-w", "%{speed_download} %{size_download}", *args],
        capture_output=True,
        text=True,
    )
    rate, size = map(float, done.stdout.split())
    assert size >= SIZE * 1e6, f"only {size:.0f} bytes came: {done.stderr}"
    return rate / 1e6


def logs():
    lines = "busybox yes 'a line of a log, as long as many are, with some words in it' | busybox head -c 3000000 > /tmp/lines"
    create(
        pod(
            "talks",
            f"{lines}; i=0; while [ $i -lt {SIZE // 3 + 1} ]; do cat /tmp/lines; i=$((i+1)); done; echo; echo over;"
            " sleep 100000",
        )
    )
    pod_logs = f"{PODS}/talks/log"
    wait_for("its log", lambda: "over" in a.get(pod_logs + "?tailLines=1")[1], 60, 0.05)
    pki = a.data / "pki"
    login = ["--cacert", str(pki / "ca.crt"), "--cert", str(pki / "admin.crt"), "--key", str(pki / "admin.key")]
    return speed(*login, f"https://{a.ip}:6443{pod_logs}")


def forwarded():
    a.kubectl("exec", "box", "--", "sh", "-c", f"busybox head -c {SIZE}000000 /dev/zero > /tmp/big")
    address = json.loads(a.get(PODS + "/box")[1])["status"]["podIP"]
    inside = ["ip", "netns", "exec", a.space]
    forward = subprocess.Popen(
        [
            *inside,
            str(harness.tools_dir() / "kubectl"),
            "--kubeconfig",
            str(a.data / "kubeconfig"),
            "port-forward",
            "box",
            ":8000",
        ],
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        port = re.search(r"127.0.0.1:(\d+)", forward.stdout.readline())[1]
        rates = []
        for url in (f"http://{address}:8000/big", f"http://127.0.0.1:{port}/big"):
            done = subprocess.run(
                [*inside, "curl", "-sS", "-o", "/dev/null", "-w", "%{speed_download}", url],
                capture_output=True,
                text=True,
            )
            rates.append(float(done.stdout) / 1e6)
        return rates
    finally:
        forward.terminate()
        forward.wait()


def main():
    start()
    print_result("exec round trip", median([exec_once() for _ in range(30)]), "ms", 30)
    print_result("bound to Ready, cached image", median([bound_to_ready(f"one-{i}") for i in range(15)]), "ms", 100)
    print_result("100 pods Ready", a_hundred_pods(), "s", 5)
    print_result("logs through the API server", logs(), "MB/s", 500)
    direct, through = forwarded()
    print_result(f"port-forward, of {direct:.0f} MB/s without it", through, "MB/s", f"{direct / 2:.0f}")
    time.sleep(20)
    agent = int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{b.process.pid}/status").read_text())[1]) / 1024
    print_result("an idle agent", agent, "MB", 15)


try:
    main()
finally:
    testbed.remove()
