"""The functions that a running node calls are side by side in the binary (docs/decisions/0138-function-order.md)."""
import lzma

import pytest

from common import ROOT, build_output, run

pytestmark = pytest.mark.release_build
REMEDY = "run ./dev function-order, and build again"


@pytest.fixture(scope="module")
def listed() -> list[str]:
    """Only skiff's own functions, because those of the libraries differ between releases of Debian."""
    names = lzma.decompress((ROOT / "cmake/function_order.txt.xz").read_bytes()).decode().split()
    return [name for name in names if name.startswith(("_ZN5skiff", "_ZNK5skiff"))]


@pytest.fixture(scope="module")
def addresses() -> dict[str, int]:
    """Of the ordinary build, from which the list is recorded. A release inlines more."""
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
