#!/usr/bin/env python3
"""Builds an external program that embeds the control plane against the installed SDK, and runs
it."""
import pathlib
import re
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[3]


def run(*words):
    done = subprocess.run([str(w) for w in words], capture_output=True, text=True)
    assert done.returncode == 0, f"{words}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


with tempfile.TemporaryDirectory(prefix="skiff-sdk-") as home:
    run("cmake", "--install", ROOT / "build", "--component", "sdk", "--prefix", f"{home}/sdk")
    run(
        "cmake",
        "-G",
        "Ninja",
        "-S",
        ROOT / "configs/examples/embedded",
        "-B",
        f"{home}/build",
        f"-DCMAKE_PREFIX_PATH={home}/sdk",
    )
    run("cmake", "--build", f"{home}/build")
    told = run(f"{home}/build/embedded").splitlines()
    assert len(told) == 6 and all(re.fullmatch(r"web-\S+ runs on sim-[02]", line) for line in told), told
print("ok")
