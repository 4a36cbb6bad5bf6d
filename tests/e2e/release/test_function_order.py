"""The functions that a running node calls are side by side in the binary (docs/decisions/0138-function-order.md)."""
import lzma
import platform
import time

import pytest

import function_trace
from common import ROOT, SKIFF, build_output, run
from nodes import Server

pytestmark = pytest.mark.release_build
REMEDY = "run ./dev function-order, and build again"


@pytest.fixture(scope="module")
def listed() -> list[str]:
    """Only skiff's own functions, because those of the libraries differ between releases of Debian."""
    names = lzma.decompress((ROOT / "cmake/function_order.txt.xz").read_bytes()).decode().split()
    return [name for name in names if name.startswith(("_ZN5skiff", "_ZNK5skiff"))]


@pytest.fixture(scope="module")
def addresses() -> dict[str, int]:
    """Of the ordinary build. A release inlines more."""
    lines = run("nm", "--no-sort", "--defined-only", build_output(ROOT / "build/skiff.debug")).stdout.splitlines()
    return {name: int(address, 16) for address, kind, name in map(str.split, lines) if kind in "tTW"}


def test_the_list_is_not_stale(listed: list[str], addresses: dict[str, int]) -> None:
    missing = [name for name in listed if name not in addresses]
    assert len(listed) > 1000
    assert len(missing) <= len(listed) // 20, f"{len(missing)} listed functions are gone; {REMEDY}"


def test_the_linker_follows_the_list(listed: list[str], addresses: dict[str, int]) -> None:
    """Without the order, the first thousand functions are spread over about 150 blocks of 64 KiB."""
    blocks = {addresses[name] >> 16 for name in listed[:1000] if name in addresses}
    assert 0 < len(blocks) <= 40


@pytest.mark.full
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the tracer is for amd64")
def test_an_idle_server_calls_functions_in_few_blocks(server: Server) -> None:
    """Also for a release, whose functions are in over 100 blocks if only the ordinary build was recorded."""
    functions = function_trace.functions(build_output(SKIFF + ".debug"))
    time.sleep(15)
    with function_trace.trace(functions, [server.process.pid]) as called:
        time.sleep(35)
    address_of = {name: address for address, name in functions.items()}
    blocks = {address_of[name] >> 16 for name in called}
    assert len(called) > 1000
    assert len(blocks) <= 70, REMEDY
