#!/usr/bin/env python3
"""A process can exit before the shim has seen its launch complete. A CPU limit makes that likely."""
import concurrent.futures

import harness
from harness import Cluster, busybox_pod, check

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
LIMITED = {"resources": {"limits": {"cpu": "50m"}}}


def every_exec_ends():
    cluster.start()
    cluster.import_busybox()
    cluster.apply(busybox_pod("box", container=LIMITED))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/box", "--timeout=90s")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        outputs = list(pool.map(lambda n: cluster.kubectl("exec", "box", "--", "echo", str(n), seconds=60).stdout, range(64)))
    check(outputs == [f"{n}\n" for n in range(64)], str(outputs))


def every_container_of_a_shared_pid_namespace_ends():
    pod = busybox_pod("shared", "true", container=LIMITED, shareProcessNamespace=True, restartPolicy="Never")
    pod["spec"]["containers"] = [{**pod["spec"]["containers"][0], "name": f"c{n}"} for n in range(24)]
    cluster.apply(pod)
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/shared", "--timeout=90s")


raise SystemExit(harness.run_steps("short_processes", [every_exec_ends, every_container_of_a_shared_pid_namespace_ends], cluster))
