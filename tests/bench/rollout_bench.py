#!/usr/bin/env python3
"""./dev bench rollout: how long cluster DNS, a server's kubelet, and the API for a kubelet take to answer, when the server is
idle and during a rolling update on simulated nodes."""
import argparse
import socket
import time

from envelope_bench import TOKEN, Envelope, Prober, api, percentile_ms  # extends sys.path
import sandbox
from api import Api
from networks import CLUSTER_DNS, add_uplink, dns_query

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
IDLE_SECONDS = 10
kubelet, node = Api("https://127.0.0.1:10250", token=TOKEN), Api(token="node")


def look_up():
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        client.sendto(dns_query(), (CLUSTER_DNS, 53))
        assert client.recv(512)[6:8] == b"\0\1", "the response has no address"


def renew_lease():
    node.expect(200, "PATCH", LEASES + "/probe", {"spec": {"holderIdentity": str(time.monotonic_ns())}})


PROBES = {
    "A DNS query": look_up,
    "A request to the kubelet": lambda: kubelet.expect(200, "GET", "/pods"),
    "A kubelet's write of its Lease": renew_lease,
}


def p99_ms(server, step):
    probers = [Prober(server.process.pid, probe) for probe in PROBES.values()]
    step()
    for prober in probers:
        prober.stop()
    return [percentile_ms(prober.latencies, 0.99) for prober in probers]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=3000, help="number of pods, 30 to a node (default 3000)")
    pods = parser.parse_args().pods
    sandbox.enter(host_disk=True)
    with sandbox.script():
        add_uplink()
        cluster = Envelope(argparse.Namespace(nodes=pods // 30 + 1, pods=pods, large=pods, memory=8, timeout=1200))
        with open(cluster.server.files / "tokens.csv", "a") as tokens:
            tokens.write("node,system:node:probe,node,system:nodes\n")
        cluster.server.start()
        api.post(LEASES, "probe")
        cluster.create()
        cluster.wait_idle()
        idle, busy = p99_ms(cluster.server, lambda: time.sleep(IDLE_SECONDS)), p99_ms(cluster.server, cluster.update)
    print(f"| 99th percentile | Idle | While {pods:,} pods roll | Ratio |\n| --- | --- | --- | --- |")
    for row, before, during in zip(PROBES, idle, busy):
        print(f"| {row} | {before:.1f} ms | {during:.1f} ms | {during / before:.1f}x |")


if __name__ == "__main__":
    main()
