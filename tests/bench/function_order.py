"""./dev function-order: rewrites cmake/function_order.txt.xz with the functions that the ordinary build and the
packaged amd64 binary call. See docs/decisions/0138-function-order.md."""
import concurrent.futures
import json
import lzma
import os
import pathlib
import subprocess
import sys
import tempfile

import check

ROOT = pathlib.Path(__file__).resolve().parents[2]
ORDER = ROOT / "cmake/function_order.txt.xz"
PACKAGED = ROOT / "build/package/skiff-linux-amd64"
Recording = list[list[str]]  # the functions of each kind of work


def record(binary: pathlib.Path) -> Recording:
    with tempfile.NamedTemporaryFile() as file:
        command = sys.executable, ROOT / "tests/bench/record_function_order.py", file.name
        if subprocess.call(command, env=os.environ | {"SKIFF": str(binary)}) != 0:
            sys.exit(f"failed to record the functions of {binary}")
        recording: Recording = json.load(file)
        return recording


def merge(recordings: list[Recording]) -> list[str]:
    """Each function has the place of the first kind of work in which any binary calls it."""
    return list(dict.fromkeys(name for work in zip(*recordings) for name in sorted(set().union(*work))))


def main() -> None:
    binaries = [ROOT / "build/skiff"]
    if PACKAGED.exists():
        binaries.append(check.unpack()["amd64"])
    else:
        print(f"There is no {PACKAGED}, so the list will lack the functions that only a release has.")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        order = merge(list(pool.map(record, binaries)))
    ORDER.write_bytes(lzma.compress("".join(f"{name}\n" for name in order).encode()))
    print(f"Wrote {len(order)} functions to {ORDER}. Build again to use them.")


if __name__ == "__main__":
    main()
