"""Multiplies the tests' timeouts by SKIFF_E2E_SLOWDOWN, for sanitizer builds and overloaded machines.

wait_for() applies FACTOR itself. Importing this module applies it to all subprocess and socket timeouts."""
import functools
import json
import os
import re
import socket
import subprocess
import time

FACTOR = float(os.environ.get("SKIFF_E2E_SLOWDOWN", "1"))
WAIT = {"SKIFF_WAIT": f"{round(60 * FACTOR)}s"}  # for the environment of commands that start local clusters


def scaled(seconds):
    return seconds * FACTOR if isinstance(seconds, (int, float)) else seconds


@functools.cache
def cpu_factor():
    """Multiplies a limit on CPU time, on a host that is slower than the 2 GHz Xeon for which the limits were chosen."""
    began = time.thread_time()
    for _ in range(5):
        json.loads(json.dumps([{"name": f"k{i}"} for i in range(20_000)]))
    return max(1, (time.thread_time() - began) / 0.26)


class Popen(subprocess.Popen):
    def __init__(self, args, *rest, **options):
        if isinstance(args, list) and "kubectl" in str(args[:2]) and {"wait", "rollout", "delete", "drain"} & set(args):
            args = [
                re.sub(r"^--timeout=(\d+)", lambda found: f"--timeout={round(scaled(int(found[1])))}", str(word))
                for word in args
            ]
        super().__init__(args, *rest, **options)

    def _wait(self, timeout):
        return super()._wait(scaled(timeout))

    def communicate(self, input=None, timeout=None):
        return super().communicate(input, scaled(timeout))


if FACTOR != 1:
    os.environ.update(WAIT)
    subprocess.Popen = Popen
    connect = socket.create_connection
    socket.create_connection = lambda address, timeout=None, *rest, **options: connect(
        address, scaled(timeout), *rest, **options
    )
