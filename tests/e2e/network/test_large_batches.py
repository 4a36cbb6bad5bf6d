"""In a user namespace, an nftables batch cannot exceed net.core.wmem_max. Many small Services that together do so are all programmed."""
import json
import pathlib
import subprocess
import sys

import harness
from harness import check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = harness.Cluster(flags=["--disable", "kubelet,network,dns,ingress,controllers,scheduler,servicelb"])
RANGES, RANGE_BYTES = 3800, 40  # source ranges of each Service
SERVICES = 2 * int(pathlib.Path("/proc/sys/net/core/wmem_max").read_text()) // (RANGES * RANGE_BYTES) + 2


def inside(*args, **more):
    return subprocess.run(
        ["nsenter", "-t", str(cluster.process.pid), "-n", *args], capture_output=True, text=True, **more
    )


def kubectl(*args, **more):
    return inside(str(harness.tools_dir() / "kubectl"), "--kubeconfig", str(cluster.kubeconfig), *args, **more)


def all_are_programmed():
    return inside("nft", "-nn", "list", "set", "ip", "skiff-proxy", "refused").stdout.count("198.18.") == SERVICES


def service(n):
    ranges = [f"{11 + n % 100}.{n // 100}.{i // 128}.{i % 128 * 2}/32" for i in range(RANGES)]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": f"s{n}"},
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}], "loadBalancerSourceRanges": ranges},
    }


def rebuild():
    script = 'ip link set lo up && exec "$@"'
    cluster.process = subprocess.Popen(
        [
            "unshare",
            "-Urn",
            "sh",
            "-c",
            script,
            "sh",
            cluster.skiff,
            "server",
            "--data-dir",
            cluster.data,
            *cluster.flags,
        ],
        stdout=cluster.log,
        stderr=cluster.log,
    )
    wait_for("the server", lambda: kubectl("get", "--raw=/readyz").stdout == "ok")
    items = [service(n) for n in range(SERVICES)]
    created = kubectl(
        "create", "--validate=false", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )
    assert created.returncode == 0, created.stderr
    items = [
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": f"s{n}"},
            "status": {"loadBalancer": {"ingress": [{"ip": f"198.18.{n // 256}.{n % 256}"}]}},
        }
        for n in range(SERVICES)
    ]
    applied = kubectl(
        "apply",
        "--validate=false",
        "--server-side",
        "--subresource=status",
        "-f",
        "-",
        input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}),
    )
    assert applied.returncode == 0, applied.stderr
    wait_for("the Services", all_are_programmed, 120, 1)
    inside("nft", "flush", "ruleset", check=True)
    wait_for("the Services after a flush", all_are_programmed, 120, 1)


sys.exit(harness.run_steps("large_batches", [rebuild], cluster))
