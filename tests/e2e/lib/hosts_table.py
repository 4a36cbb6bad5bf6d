#!/usr/bin/env python3
"""./dev hosts [ROW...]: runs the host matrix, and prints one table. host_matrix.py has the rule.

The dimensions are "files" (file systems, resolvers and networks), "kernels" and "engines". Any other word selects the
rows whose name contains it, such as xfs, selinux or podman. Further options go to pytest, after --.
The first run builds Debian systems in build/tools/newcomer, which take 5 GB. The kernels run in QEMU, without KVM."""
import argparse
import collections
import os
import re
import subprocess
import sys
import tempfile
from xml.etree import ElementTree

import pytest

from common import ROOT

MODULES = {"files": "test_hosts.py", "kernels": "test_host_kernels.py", "engines": "test_host_engines.py"}
COLUMNS = "root", "rootless", "server", ""
only_in_matrix = pytest.mark.skipif("SKIFF_E2E_HOSTS" not in os.environ, reason="needs another Debian: ./dev hosts")


def cell_of(test):
    """Returns the row and the column for a test's name, such as test_file_system[xfs-root]."""
    function, _, parameters = test.removeprefix("test_").removesuffix("]").partition("[")
    row, column = re.fullmatch(r"(.*?)-?\b(root|rootless|server|)", parameters).groups()
    return f"{function}: {row}".removesuffix(": ").replace("_", " "), column


def read_results(report):
    rows = collections.defaultdict(dict)
    for case in ElementTree.parse(report).iter("testcase"):
        row, column = cell_of(case.get("name"))
        kinds = {child.tag for child in case}
        result = "FAIL" if kinds & {"failure", "error"} else "skipped" if "skipped" in kinds else "ok"
        if rows[row].get(column) != "FAIL":  # a failed clean-up is a second entry
            rows[row][column] = result
    return rows


def format_table(rows):
    columns = [column for column in COLUMNS if any(column in cells for cells in rows.values())]
    lines = [["host", *(column or "other" for column in columns)]]
    lines += [[row, *(cells.get(column, "-") for column in columns)] for row, cells in rows.items()]
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "\n".join("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines)


def main(arguments):
    end = arguments.index("--") if "--" in arguments else len(arguments)
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="./dev hosts", description=__doc__, formatter_class=formatter)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    words = parser.parse_args(arguments[:end]).rows
    if os.geteuid() != 0:
        return "./dev hosts needs root"
    modules = [ROOT / "tests/e2e/cli" / MODULES[name] for name in [w for w in words if w in MODULES] or MODULES]
    selection = " or ".join(word for word in words if word not in MODULES)
    with tempfile.NamedTemporaryFile() as report:
        command = [sys.executable, "-m", "pytest", "-c", ROOT / "pyproject.toml", *modules, "--full", "--verbose"]
        command += ["-k", selection, f"--junit-xml={report.name}", *arguments[end + 1 :]]
        status = subprocess.run(command, env=os.environ | {"SKIFF_E2E_HOSTS": "1"}).returncode
        rows = read_results(report.name) if os.path.getsize(report.name) else {}
    if rows:
        print(f"\n{format_table(rows)}")
    return status or int(any("skipped" in cells.values() for cells in rows.values()))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
