#!/usr/bin/env python3
"""./dev bench stalls [--every-kind] [REGEX]: inflates every field of the API whose name matches, such as Pod.spec.tolerations,
and prints the longest event loop iterations. Fails if the server exits, hangs or logs an exception."""
import argparse
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import harness
from inflate import Inflater

AIM_SECONDS = 0.1

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("regex", nargs="?", default="")
parser.add_argument("--every-kind", action="store_true", help="repeat shared types, such as PodSpec, in every kind")
parser.add_argument("--types", default="array,object,string,integer,number", help="the OpenAPI types to inflate")
parser.add_argument("--verbose", action="store_true", help="print every field")
options = parser.parse_args()
harness.fetch_kubectl()
harness.enter_namespace()
results = []


def report(case, status, seconds):
    results.append((seconds, case.name, status))
    if options.verbose or seconds > AIM_SECONDS or isinstance(status, str):
        print(f"{seconds * 1000:6.0f} ms  {case.name}  {status}", flush=True)


def selected(case):
    kind = inflater.schemas.resolve(case.schemas[-1])[1].get("type", "object")
    return re.search(options.regex, case.name) and kind in options.types.split(",")


inflater = Inflater()
try:
    inflater.run(list(filter(selected, inflater.cases(options.every_kind))), report)
finally:
    inflater.cluster.remove()
failed = sum(isinstance(status, str) for _, _, status in results)
print(f"{len(results)} fields: {sum(status in (200, 201) for _, _, status in results)} accepted, {failed} failures, "
      f"{sum(seconds > AIM_SECONDS for seconds, _, _ in results)} stalls over {AIM_SECONDS * 1000:.0f} ms")
seconds, name, _ = max(results, key=lambda result: result[0])
print(f"longest turn: {seconds * 1000:.0f} ms ({name})")
sys.exit(1 if failed else 0)
