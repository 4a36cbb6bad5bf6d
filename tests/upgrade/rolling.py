#!/usr/bin/env python3
"""Makes a cluster with OLD_BINARY, moves it to this build, back, and forward again, and then finalizes the upgrade. Clients
write and watch meanwhile, and their history must be linearizable. After each move, Secrets, volumes, images and custom
resources must be usable, and all objects unchanged. Needs root."""
import argparse
import filecmp
import functools
import os
import subprocess
import sys

import sandbox
from common import SKIFF
from local import LocalUpgrade
from servers import ServerUpgrade

SCENARIOS = {
    "server": functools.partial(ServerUpgrade, servers="a"),
    "raft": functools.partial(ServerUpgrade, agents="d"),
    "etcd": functools.partial(ServerUpgrade, agents="d", datastore="etcd"),
    "local": functools.partial(LocalUpgrade, rootless=False),
    "rootless": functools.partial(LocalUpgrade, rootless=True),
}


def main():
    parser = argparse.ArgumentParser(prog="./dev upgrade-test", description=__doc__)
    parser.add_argument("old", metavar="OLD_BINARY", type=os.path.abspath)
    parser.add_argument(
        "scenarios",
        nargs="*",
        metavar="SCENARIO",
        help="server: a single one; raft, etcd: three servers and an agent; local, rootless: a local cluster with a save "
        "(default: all)",
    )
    parser.add_argument(
        "--one-way", action="store_true", help="do not go back; for a build before the previous release"
    )
    options = parser.parse_args()
    if unknown := set(options.scenarios) - SCENARIOS.keys():
        parser.error(f"there is no scenario {', '.join(sorted(unknown))}")
    if not os.access(options.old, os.X_OK):
        parser.error(f"{options.old} is not an executable")
    if filecmp.cmp(options.old, SKIFF, shallow=False):
        parser.error(f"{options.old} and {SKIFF} are the same build")
    if len(options.scenarios) != 1:  # a process has one sandbox
        names = options.scenarios or SCENARIOS
        command = [sys.executable, __file__, *(["--one-way"] if options.one_way else []), options.old]
        failed = [name for name in names if subprocess.call([*command, name])]
        sys.exit(f"failed: {', '.join(failed)}" if failed else 0)
    print(f"{options.scenarios[0]}:")
    sandbox.enter()
    sandbox.run_steps(*SCENARIOS[options.scenarios[0]](options.old, SKIFF).steps(options.one_way))


if __name__ == "__main__":
    main()
