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
import harness  # noqa: E402

harness.fetch_kubectl()
harness.enter_namespace()

SECONDS = 3
NAME = "web.default.svc.cluster.local"
cluster = harness.Cluster(flags=["--ingress-log", "none"])
started = []


def output_of(line):
    return subprocess.run(line.split(), check=True, capture_output=True, text=True, timeout=60).stdout


def leave_running(line):
    started.append(subprocess.Popen(line.split(), stdout=subprocess.DEVNULL))
    time.sleep(0.5)


def print_result(what, ours, peer, theirs, unit):
    print(f"{what:<26} {ours:9.0f} {unit:<7} {peer:<12} {theirs:9.0f}   {ours / theirs:.2f}x", flush=True)


def start_pod(name):
    """Its address, and a process in its network namespace."""
    before = set(cluster.shims())
    cluster.kubectl("run", name, "--image=skiff/demo")
    cluster.kubectl("wait", "--for=condition=Ready", f"pod/{name}")
    (shim,) = set(cluster.shims()) - before
    return cluster.json("get", "pod", name)["status"]["podIP"], harness.children_of(shim)[-1]


def throughput(web, client, address):
    def rate(to):
        return (
            json.loads(output_of(f"nsenter -n -t {client} iperf3 -J -t {SECONDS} -c {to}"))["end"]["sum_received"][
                "bits_per_second"
            ]
            / 8e6
        )

    leave_running(f"nsenter -n -t {web} iperf3 -s")
    output_of(f"ip link add bare netns {web} type veth peer name bare netns {client}")
    for number, pid in enumerate((web, client), 1):
        output_of(f"nsenter -n -t {pid} ip addr add 10.77.0.{number}/24 dev bare")
        output_of(f"nsenter -n -t {pid} ip link set bare up")
    bare = rate("10.77.0.1")
    print_result("pod to pod", rate(address), "a bare veth", bare, "MB/s")
    print_result(
        "through a Service",
        rate(cluster.json("get", "service", "web")["spec"]["clusterIP"]),
        "a bare veth",
        bare,
        "MB/s",
    )


def ingress(address):
    def rate(port):
        report = output_of(f"wrk -t1 -c64 -d{SECONDS} http://127.0.0.1:{port}/")
        assert "Non-2xx" not in report, report
        return float(re.search(r"Requests/sec: +(\S+)", report)[1])

    cluster.kubectl("create", "ingress", "web", "--rule=/*=web:8080")
    config = cluster.data / "haproxy.cfg"
    config.write_text(
        "listen web\n mode http\n timeout connect 5s\n timeout client 5s\n timeout server 5s\n option forwardfor\n"
        f" bind 127.0.0.1:81\n server web {address}:8080\n"
    )
    leave_running(f"haproxy -f {config}")
    print_result("requests to an Ingress", rate(80), "haproxy", rate(81), "/s")


def names():
    def rate(server):
        return float(
            re.search(r"Queries per second: +(\S+)", output_of(f"dnsperf -s {server} -d {questions} -l {SECONDS}"))[1]
        )

    questions = cluster.data / "questions"
    questions.write_text(f"{NAME} A\n" * 1000)
    leave_running(
        f"dnsmasq -k -C /dev/null --pid-file --no-resolv --bind-interfaces --listen-address 127.0.0.1 --host-record {NAME},10.43.0.2"
    )
    print_result("answers of DNS", rate("10.43.0.10"), "dnsmasq", rate("127.0.0.1"), "/s")


def main():
    cluster.start()
    (address, web), (_, client) = start_pod("web"), start_pod("client")
    cluster.kubectl("create", "service", "clusterip", "web", "--tcp=8080,5201")
    cluster.kubectl("label", "pod", "web", "app=web")
    throughput(web, client, address)
    ingress(address)
    names()


try:
    main()
finally:
    for process in started:
        process.kill()
    cluster.remove()
