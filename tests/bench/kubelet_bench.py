#!/usr/bin/python3
"""Black-box node benchmarks: exec, pod startup, agent memory, logs and port-forward."""
import base64
import json
import os
import pathlib
import re
import subprocess
import sys
import time
from statistics import median

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
import tools
from api import is_ready
from cluster_bench import rss_mb
from clusters import PODS, Cluster
from common import run, wait_for
from manifests import BUSYBOX, busybox_pod

SIZE = 300  # MB of logs, and through port-forward
sandbox.enter(host_disk=True)
a, b = cluster = Cluster(servers="a", agents="b")
api = a.api


def print_result(what, value, unit, goal):
    print(f"{what:<44} {value:8.1f} {unit:<5} (goal {goal})", flush=True)


def create(name, script="sleep 100000"):
    api.create(busybox_pod(name, script, nodeName="a"))


def start():
    cluster.start(*a.kubelet_config(containerLogMaxSize="1Gi", maxPods=250)).wait_for_nodes()
    a.load(name=BUSYBOX)
    create("box", "cd /tmp; httpd -p 8000 -h /tmp; sleep 100000")
    api.wait_ready("box")


def exec_once():
    """From an open connection to the end of a command that does nothing."""
    sock = api.connect().sock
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
    connection = api.connect()
    connection.request("GET", api.path("pod", watch=True, fieldSelector=f"metadata.name={name}"))
    pods = (json.loads(line)["object"] for line in connection.getresponse())
    create(name)
    next(pods)  # it is bound from the start
    bound = time.monotonic()
    next(filter(is_ready, pods))
    return (time.monotonic() - bound) * 1000


def a_hundred_pods():
    began = time.monotonic()
    for i in range(100):
        create(f"many-{i}")
    wait_for("100 pods", lambda: all(map(is_ready, api.list("pod"))), pause=0.05)
    took = time.monotonic() - began
    api.delete("pod", *api.names("pod", fieldSelector="metadata.name!=box"))
    return took


def speed(*args):
    """MB/s that curl sees."""
    done = run("curl", "-sS", "-o", "/dev/null", "-w", "%{speed_download} %{size_download}", *args)
    rate, size = map(float, done.stdout.split())
    assert size >= SIZE * 1e6, f"only {size:.0f} bytes came"
    return rate / 1e6


def logs():
    lines = "busybox yes 'a line of a log, as long as many are, with some words in it' | busybox head -c 3000000 > /tmp/lines"
    create("talks", f"{lines}; for i in $(seq {SIZE // 3 + 1}); do cat /tmp/lines; done; echo; echo over; sleep 100000")
    api.wait_ready("talks")
    wait_for("its log", lambda: "over" in api.logs("talks", tailLines=1))
    pki = a.data / "pki"
    login = "--cacert", pki / "ca.crt", "--cert", pki / "admin.crt", "--key", pki / "admin.key"
    return speed(*login, f"{api.url}{PODS}/talks/log")


def forwarded():
    api.sh("box", f"busybox head -c {SIZE}000000 /dev/zero > /tmp/big")
    address = api.get("pod", "box")["status"]["podIP"]
    command = tools.kubectl(), "--kubeconfig", a.kubeconfig, "port-forward", "box", ":8000"
    with a.network.entered():
        forward = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        sandbox.cleanup.callback(forward.terminate)
        port = re.search(r"127.0.0.1:(\d+)", forward.stdout.readline())[1]
        return speed(f"http://{address}:8000/big"), speed(f"http://127.0.0.1:{port}/big")


with sandbox.script():
    start()
    print_result("exec round trip", median([exec_once() for _ in range(30)]), "ms", 30)
    print_result("bound to Ready, cached image", median([bound_to_ready(f"one-{i}") for i in range(15)]), "ms", 100)
    print_result("100 pods Ready", a_hundred_pods(), "s", 5)
    print_result("logs through the API server", logs(), "MB/s", 500)
    direct, through = forwarded()
    print_result(f"port-forward, of {direct:.0f} MB/s without it", through, "MB/s", f"{direct / 2:.0f}")
    time.sleep(20)
    print_result("an idle agent", rss_mb(b.process.pid), "MB", 15)
