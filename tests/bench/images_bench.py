#!/usr/bin/env python3
"""./dev bench images: pulls and imports an image of real files into an empty skiff and an empty containerd, in turns.

CPU time is that of the daemon, its children and its client. skiff flushes the image to the disk before it answers, and
containerd only the download. `./dev bench node pull` measures up to a Ready pod."""
import argparse
import gzip
import os
import pathlib
import resource
import statistics
import time
from typing import Callable, NamedTuple

import large_image
import sandbox
from common import run, text_of
from containerd import Containerd
from images import Registry, docker_archive
from node_state import process_with
from nodes import Server

LAYERS = pathlib.Path(__file__).resolve().parents[2] / "build/bench/large-image"
ROWS = ["pull", "import-gzip", "import-plain"]


class Cost(NamedTuple):
    seconds: float
    user: float
    kernel: float


def used_so_far(daemon: int) -> Cost:
    fields = text_of(f"/proc/{daemon}/stat").rpartition(")")[2].split()[11:15]
    user, kernel, children_user, children_kernel = (int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in fields)
    clients = resource.getrusage(resource.RUSAGE_CHILDREN)
    return Cost(time.monotonic(), user + children_user + clients.ru_utime, kernel + children_kernel + clients.ru_stime)


def cost_of(daemon: int, action: Callable[[], object]) -> Cost:
    os.sync()
    before = used_so_far(daemon)
    action()
    return Cost(*(end - start for start, end in zip(before, used_so_far(daemon))))


def with_skiff(verb: str, source: str) -> Cost:
    server = Server().start_node()
    sandbox.cleanup.callback(server.remove)
    cost = cost_of(server.process.pid, lambda: server.skiff("image", verb, source))
    server.stop()
    return cost


def with_containerd(verb: str, source: str) -> Cost:
    peer = Containerd()
    daemon = process_with("containerd", "--config", str(peer.directory / "config.toml"))
    flags = ["--plain-http"] if verb == "pull" else []
    return cost_of(daemon, lambda: run("ctr", "--address", peer.socket, "images", verb, *flags, source))


def prepare(row: str, layers: list[bytes], blobs: list[bytes]) -> tuple[str, str]:
    """Returns the command and its argument."""
    scratch = sandbox.directory()
    if row == "pull":
        Registry(scratch).push("large", "1", ["sh"], layers, gzipped=blobs)
        return "pull", large_image.NAME
    gzipped = blobs if row == "import-gzip" else None
    docker_archive(scratch / "image.tar", large_image.NAME, ["sh"], layers=layers, gzipped=gzipped)
    return "import", str(scratch / "image.tar")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=ROWS, help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--layers", type=pathlib.Path, help="a directory of *.gz (default: Go and a JDK)")
    parser.add_argument("--runs", type=int, default=3, help="of which the median is printed (default 3)")
    options = parser.parse_args()
    if not set(options.rows) <= set(ROWS):
        parser.error(f"the rows are {', '.join(ROWS)}")
    if not options.layers:
        large_image.build(LAYERS)
    blobs = [path.read_bytes() for path in sorted((options.layers or LAYERS).glob("*.gz"))]
    layers = [gzip.decompress(blob) for blob in blobs]
    print(f"Layers of {sum(map(len, blobs)) / 1e6:.0f} MB, or {sum(map(len, layers)) / 1e6:.0f} MB unpacked\n")
    sandbox.enter(host_disk=True)
    with sandbox.script():
        print("| Seconds; CPU-s in user space; in the kernel | skiff | containerd | Ratio |\n| --- | --- | --- | --- |")
        for row in options.rows:
            command = prepare(row, layers, blobs)
            runs = [(with_skiff(*command), with_containerd(*command)) for _ in range(options.runs)]
            ours, theirs = ([statistics.median(values) for values in zip(*side)] for side in zip(*runs))
            ratios = [other / own for own, other in zip(ours, theirs)]
            cells = ("; ".join(f"{value:.2f}" for value in values) for values in (ours, theirs, ratios))
            print(f"| {row} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
