#!/usr/bin/env python3
"""./dev bench stalls [--every-kind] [REGEX]: inflates every field of the API whose name matches, such as Pod.spec.tolerations,
and prints the longest stalls. Fails if the server exits, hangs or logs an exception.

A stall is the CPU time that the event loop uses while another client's GET is unanswered, so it spans one or more turns of the loop.
Other processes still inflate it, through the caches, so the longest ones are measured again on a new server. All fields take
about 7 CPU-minutes."""
import argparse
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
from inflate import Inflater

AIM_SECONDS = 0.1
MAX_REPEATS = 40

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("regex", nargs="?", default="")
parser.add_argument("--every-kind", action="store_true", help="repeat shared types, such as PodSpec, in every kind")
parser.add_argument("--types", default="array,object,string,integer,number", help="the OpenAPI types to inflate")
parser.add_argument("--verbose", action="store_true", help="print every field")
options = parser.parse_args()
sandbox.enter(host_disk=True)
results = {}  # the lowest measurement of each case, and its status
failures = []


def report(case, status, seconds):
    results[case.name] = min(seconds, results.get(case.name, [seconds])[0]), status
    if isinstance(status, str):
        failures.append(case.name)
    if options.verbose or seconds > AIM_SECONDS or isinstance(status, str):
        print(f"{seconds * 1000:6.0f} ms  {case.name}  {status}", flush=True)


def selected(case):
    kind = inflater.schemas.resolve(case.schemas[-1])[1].get("type", "object")
    return re.search(options.regex, case.name) and kind in options.types.split(",")


def longest():
    return max(results, key=lambda name: results[name][0])


def repeat_longest(cases):
    """Measures the longest stall again, until it is one that was measured twice."""
    repeated = set()
    while (name := longest()) not in repeated and results[name][0] > AIM_SECONDS and len(repeated) < MAX_REPEATS:
        if not repeated:
            print(
                f"longest turn of the first pass: {results[name][0] * 1000:.0f} ms ({name}); repeating the longest",
                flush=True,
            )
            inflater.replace_server()
        repeated.add(name)
        inflater.run([cases[name]], report)


with sandbox.script():
    inflater = Inflater()
    chosen = {case.name: case for case in inflater.cases(options.every_kind) if selected(case)}
    if not chosen:
        sys.exit(f"no field matches {options.regex}")
    inflater.run(chosen.values(), report)
    repeat_longest(chosen)
print(
    f"{len(results)} fields: {sum(status in (200, 201) for _, status in results.values())} accepted, {len(failures)} failures, "
    f"{sum(seconds > AIM_SECONDS for seconds, _ in results.values())} stalls over {AIM_SECONDS * 1000:.0f} ms"
)
print(f"longest turn: {results[longest()][0] * 1000:.0f} ms ({longest()})")
sys.exit(1 if failures else 0)
