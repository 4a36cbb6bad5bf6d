#!/usr/bin/env python3
"""Network benchmarks: pods against a bare veth, Ingress against haproxy, DNS against dnsmasq. The
clients share CPUs with the system under test."""
import json
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
from common import sh
from manifests import demo_pod, service
from nodes import Server

SECONDS = 3
NAME = "web.default.svc.cluster.local"


def leave_running(line):
    subprocess.Popen(line.split(), stdout=subprocess.DEVNULL)
    time.sleep(0.5)


def print_result(what, ours, peer, theirs, unit):
    print(f"{what:<26} {ours:9.0f} {unit:<7} {peer:<12} {theirs:9.0f}   {ours / theirs:.2f}x", flush=True)


def start_pod(name):
    server.api.create(demo_pod(name))
    return server.pod_network(server.api.wait_ready(name))


def throughput(web, client, cluster_ip):
    def rate(to):
        return json.loads(client.sh(f"iperf3 -J -t {SECONDS} -c {to}"))["end"]["sum_received"]["bits_per_second"] / 8e6

    with web.entered():
        leave_running("iperf3 -s")
    web.connect("bare", "10.77.0.1/24", client, "bare", "10.77.0.2/24")
    bare = rate("10.77.0.1")
    print_result("pod to pod", rate(web.ip), "a bare veth", bare, "MB/s")
    print_result("through a Service", rate(cluster_ip), "a bare veth", bare, "MB/s")


def ingress(address):
    def rate(port):
        report = sh(f"wrk -t1 -c64 -d{SECONDS} http://127.0.0.1:{port}/")
        assert "Non-2xx" not in report, report
        return float(re.search(r"Requests/sec: +(\S+)", report)[1])

    server.kubectl("create", "ingress", "web", "--rule=/*=web:8080")
    config = server.write(
        "haproxy.cfg",
        "listen web\n mode http\n timeout connect 5s\n timeout client 5s\n timeout server 5s\n option forwardfor\n"
        f" bind 127.0.0.1:81\n server web {address}:8080\n",
    )
    leave_running(f"haproxy -f {config}")
    print_result("requests to an Ingress", rate(80), "haproxy", rate(81), "/s")


def names():
    def rate(address):
        return float(
            re.search(r"Queries per second: +(\S+)", sh(f"dnsperf -s {address} -d {questions} -l {SECONDS}"))[1]
        )

    questions = server.write("questions", f"{NAME} A\n" * 1000)
    leave_running(
        f"dnsmasq -k -C /dev/null --pid-file --no-resolv --bind-interfaces --listen-address 127.0.0.1 --host-record {NAME},10.43.0.2"
    )
    print_result("answers of DNS", rate("10.43.0.10"), "dnsmasq", rate("127.0.0.1"), "/s")


sandbox.enter(host_disk=True)
with sandbox.script():
    server = Server("--ingress-log", "none").start_node()
    web, client = start_pod("web"), start_pod("client")
    ports = [{"name": "http", "port": 8080}, {"name": "iperf", "port": 5201, "targetPort": 5201}]
    throughput(web, client, server.api.create(service("web", "web", ports))["spec"]["clusterIP"])
    ingress(web.ip)
    names()
