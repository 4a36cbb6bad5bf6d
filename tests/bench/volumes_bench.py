"""./dev bench volumes: `skiff save`, `reset`, `clone` and `down` of a rootless cluster whose volume has one large file
and many small ones, beside `cp -a` with a flush and `rm -r` of that volume. A reset and a clone include the start of
the cluster and of its pod, which the first column shows alone."""
import argparse
import collections
import os
import pathlib
import statistics
import time
from collections.abc import Callable

import sandbox
from common import run
from local_clusters import LocalUser
from pods import claim_and_pod, start_pods

PEERS = {"down": "rm -r"}  # the others have cp -a


def seconds(work: Callable[[], object]) -> float:
    os.sync()
    start = time.monotonic()
    work()
    return time.monotonic() - start


def fill(volume: pathlib.Path, owner: int, options: argparse.Namespace) -> None:
    with open(volume / "large", "wb") as file:
        for _ in range(options.megabytes):
            file.write(os.urandom(1_000_000))
    for n in range(options.files):
        directory = volume / str(n // options.per_directory)
        directory.mkdir(exist_ok=True)
        (directory / str(n)).write_text(f"{n}\n")
    run("chown", "-R", f"{owner}:{owner}", volume)


def time_commands(user: LocalUser, options: argparse.Namespace | None) -> dict[str, float]:
    """Without `options`, the volume is empty."""
    user.skiff("up one")
    user.load()
    api, (claim, pod) = user.api("one"), claim_and_pod("data")
    api.create(claim)
    start_pods(api, pod)
    (volume,) = user.clusters.glob("one/node-1/storage/pvc-*")
    if options:
        fill(volume, user.subuid + 69, options)

    def skiff(line: str) -> float:
        return seconds(lambda: user.skiff(line, timeout=900))

    copy = user.home / "copy"
    out = {"cp -a": seconds(lambda: (run("cp", "-a", volume, copy, timeout=900), run("sync", "-f", copy)))}
    out["first save"] = skiff("save one")
    out["unchanged save"] = skiff("save one")
    out["reset"] = skiff("reset one")
    for path in list(volume.glob("*/*"))[::100]:
        path.write_text("changed\n")
    out["reset, 1% of the files changed"] = skiff("reset one")
    out["clone"] = skiff("clone one two")
    out["down"] = skiff("down two")
    out["rm -r"] = seconds(lambda: run("rm", "-r", copy, timeout=900))
    user.skiff("down one", timeout=900)
    return out


def measure(options: argparse.Namespace) -> None:
    user = LocalUser(23006, 8_000_000)
    empty, times = time_commands(user, None), collections.defaultdict(list)
    for _ in range(options.runs):
        for name, value in time_commands(user, options).items():
            times[name].append(value)
    print("| Command | Empty volume, s | Full volume, s | Peer, s | Ratio |\n| --- | --- | --- | --- | --- |")
    for name in (name for name in times if name not in ("cp -a", "rm -r")):
        own, peer = times[name], times[PEERS.get(name, "cp -a")]
        ratio = statistics.median(theirs / ours for theirs, ours in zip(peer, own))
        figures = f"{empty[name]:.2f} | {statistics.median(own):.2f} | {statistics.median(peer):.2f}"
        print(f"| {name} | {figures} | {ratio:.1f} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=500, help="of the large file (default 500)")
    parser.add_argument("--files", type=int, default=20_000, help="the small ones (default 20,000)")
    parser.add_argument("--per-directory", type=int, default=20_000, help="small files in each (default 20,000)")
    parser.add_argument("--runs", type=int, default=3, help="the table has their medians (default 3)")
    arguments = parser.parse_args()
    sandbox.enter(host_disk=True)
    with sandbox.script():
        measure(arguments)
