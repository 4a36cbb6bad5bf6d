"""Paths, commands and waiting, for all tests that run the binary."""
import http.client
import os
import pathlib
import re
import subprocess
import time

import debian  # noqa: F401 (extends PATH)
from slowdown import scaled

ROOT = pathlib.Path(__file__).resolve().parents[3]
BUILD = ROOT / os.environ.get("SKIFF_BUILD", "build")
SKIFF = os.path.abspath(os.environ.get("SKIFF", BUILD / "skiff"))
# The Kubernetes release that skiff implements, as MAJOR.MINOR.
KUBERNETES = "1." + (ROOT / "include/skiff/api/version.hpp").read_text().split("kDefaultRelease{")[1].split("}")[0]
# "address" or "thread" if the binary is a sanitizer build, for which bounds on memory and CPU time do not hold.
SANITIZER = os.environ.get("SKIFF_SANITIZER")
IN_VM = "SKIFF_E2E_VM" in os.environ
# Whether the kernel can run pods with hostUsers: false.
USER_NAMESPACES = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 3)
# Seconds. Only a failing test waits this long, so it allows for a slow and busy machine.
TIMEOUT = 90
# The output of `skiff status` for a healthy cluster. The warning about the event loop measures wall-clock time, so a busy or
# emulated machine causes it. It is accepted if nothing else is reported.
GREEN = re.compile(r"Nothing needs attention|Warnings:\n! server \S+ blocked its event loop .*\n .*\n(Note: .*\n)*\n")


class NotFound(AssertionError):
    """An API object does not exist."""


# What a condition raises while an object, a field or a file has not been written yet, or if a directory that it reads goes away.
NOT_YET = (NotFound, KeyError, IndexError, FileNotFoundError)


def run(*args, ok=True, timeout=180, **options):
    """subprocess.run() with captured text. With `ok`, the exit code must be 0."""
    args = [str(word) for word in args]
    done = subprocess.run(args, capture_output=True, timeout=timeout, **{"text": True, **options})
    if ok and done.returncode != 0:
        failure = NotFound if "(NotFound)" in str(done.stderr) else AssertionError
        raise failure(f"{' '.join(args)}: exit code {done.returncode}\n{done.stderr[-4000:]}\n{done.stdout[-4000:]}")
    return done


def sh(script, **options):
    """Returns the output of a shell script, which must succeed."""
    return run("sh", "-c", script, **options).stdout


def wait_for(what, probe, seconds=TIMEOUT, pause=None):
    """Returns the first true result of probe(). For API objects, use Api.wait(), which does not poll.

    Without `pause`, the probe is repeated less often the more it costs and the longer the wait has been."""
    __tracebackhide__ = True
    began = time.monotonic()
    while True:
        probed = time.monotonic()
        try:
            if last := probe():
                return last
        except NOT_YET as missing:
            last = missing
        if probed - began > scaled(seconds):
            raise AssertionError(f"{what}: timed out after {scaled(seconds):g} s; last result: {last!r}")
        now = time.monotonic()
        time.sleep(pause or min(max(0.03, 2 * (now - probed), (now - began) / 10), 0.5))


def wait_equal(probe, wanted, **options):
    """Waits until probe() == wanted. A timeout shows the last value."""
    __tracebackhide__ = True

    def is_equal():
        if (value := probe()) != wanted:
            raise NotFound(value)
        return True

    wait_for(repr(wanted), is_equal, **options)


def build_output(path):
    """Returns the path, or skips the test if SKIFF names a binary that comes without this file."""
    if "SKIFF" in os.environ and not os.path.exists(path):
        import pytest  # the benchmarks use this module without it

        pytest.skip(f"needs {os.path.basename(path)}")
    return pathlib.Path(path)


def text_of(path):
    """Returns the contents of the file, or an empty string if it does not exist."""
    try:
        return pathlib.Path(path).read_text()
    except (FileNotFoundError, NotADirectoryError, ProcessLookupError):  # the last for a file in /proc
        return ""


def on_terminal(command, answer, env=None, redirected=False):
    """Runs a command with a terminal as its input. Returns the exit code and what the terminal showed."""
    ours, theirs = os.openpty()
    os.write(ours, answer.encode())
    sink = subprocess.DEVNULL if redirected else theirs
    done = subprocess.run(command, env=env, stdin=theirs, stdout=sink, stderr=sink, timeout=120)
    os.close(theirs)
    output = b""
    try:
        while piece := os.read(ours, 4096):
            output += piece
    except OSError:  # the end of a terminal's output
        pass
    os.close(ours)
    return done.returncode, output.decode()


def metric_value(text, name, *labels):
    """Returns the sum of the series with these labels, or None if there are none."""
    values = [
        float(m[2])
        for m in re.finditer(rf"^{name}(\{{.*\}})? (\S+)", text, re.M)
        if all(x in (m[1] or "") for x in labels)
    ]
    return sum(values) if values else None


def http_get(host, port, path="/", timeout=5):
    """`timeout` is for connecting, which involves only the kernel. The response needs a process to be scheduled."""
    connection = http.client.HTTPConnection(host, port, timeout=timeout)
    try:
        connection.connect()
        connection.sock.settimeout(scaled(max(timeout, TIMEOUT)))
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode(errors="replace")
    finally:
        connection.close()
