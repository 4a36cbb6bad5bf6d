"""Containers of random pods see what they saw under a kubelet with containerd and runc.

The optional argument is another recording of tests/upstream/container_diff.py."""
import sys

import container_differences
import harness
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
node = ImageLab()


def start():
    container_differences.start(node)


def supported(cases):
    if harness.USER_NAMESPACES:
        return cases
    harness.skip_case("hostUsers needs Linux 6.3")
    return [(pod, view) for pod, view in cases if "hostUsers" not in pod["spec"]]


def same_views():
    container_differences.check_views(node, sys.argv[1] if sys.argv[1:] else container_differences.SAMPLE, supported)


raise SystemExit(harness.run_steps("container_parity", [start, same_views], node))
