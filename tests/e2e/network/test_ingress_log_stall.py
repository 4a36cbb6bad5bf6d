"""The Ingress answers while its access log cannot be written. A full pipe stands for a stalled disk."""
import contextlib
import os
import re

from common import wait_equal, wait_for
from ingress_fixtures import ingress, status
from nodes import Server

REQUESTS = 800  # of 6 KiB each in the log, which is more than the proxy queues


def test_requests_do_not_wait_and_dropped_lines_are_counted(tmp_path):
    os.mkfifo(tmp_path / "log")
    pipe, written = os.open(tmp_path / "log", os.O_RDONLY | os.O_NONBLOCK), bytearray()
    server = Server("--ingress-log", tmp_path / "log").start_node()
    server.api.create(ingress("any"))
    wait_for("the proxy", lambda: status("unknown") == 404)
    long = "a" * 2000
    for _ in range(REQUESTS):
        assert status("unknown", "/counted" + long, {"User-Agent": long, "Referer": long}) == 404

    def dropped():
        return sum(map(int, re.findall(r"dropped_lines\W+(\d+)", server.log())))

    def accounted():
        with contextlib.suppress(BlockingIOError):
            while data := os.read(pipe, 1 << 16):
                written.extend(data)
        return written.count(b"/counted") + dropped()

    wait_equal(accounted, REQUESTS)
    assert 0 < dropped() < REQUESTS / 2
