#!/usr/bin/env python3
"""failures_test.py PROGRAM: the figures are repeatable, and each kind of deviation from a budget fails the check."""
import pathlib
import subprocess
import sys
import tempfile


def run(command, path):
    return subprocess.run([sys.argv[1], command, path], stdout=subprocess.PIPE, text=True)


def expect(condition, result):
    if not condition:
        sys.exit(f"unexpected result of {result.args}: status {result.returncode}\n{result.stdout}")


with tempfile.TemporaryDirectory() as directory:
    path = pathlib.Path(directory) / "budgets.txt"
    recorded = run("record", path)
    expect(recorded.returncode == 0, recorded)
    repeated = run("check", path)
    expect(repeated.returncode == 0, repeated)

    rows = (line.split() for line in path.read_text().splitlines() if not line.startswith("#"))
    budgets = {name: [float(allocations), float(size)] for name, allocations, size in rows}
    budgets["get-pod"][0] /= 1.05
    budgets["create-pod"][1] /= 1.05
    budgets["update-pod"][0] *= 2
    budgets["renamed"] = budgets.pop("apply-pod")
    path.write_text("".join(f"{name} {allocations} {size}\n" for name, (allocations, size) in budgets.items()))
    failed = run("check", path)
    problems = dict(line.split(": ", 1) for line in failed.stdout.splitlines() if ": " in line)
    wanted = {
        "get-pod": "allocations, +5%",
        "create-pod": "bytes, +5%",
        "update-pod": "lower the budget",
        "apply-pod": "has no budget",
        "renamed": "is not measured",
    }
    expect(failed.returncode == 1 and problems.keys() == wanted.keys(), failed)
    expect(all(text in problems[name] for name, text in wanted.items()), failed)
