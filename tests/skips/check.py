#!/usr/bin/env python3
"""check.py RESULTS.xml: lists the skips in ctest's JUnit report and fails if allowed.txt does not cover one of them.

It also repeats the failures, which would otherwise be in the middle of a long log."""
import pathlib
import re
import sys
from xml.etree import ElementTree

LINES = pathlib.Path(__file__).with_name("allowed.txt").read_text().splitlines()
ALLOWED = [line.split(None, 1) for line in LINES if line and not line.startswith("#")]
MARKERS = [
    r"^ *SKIP\b:? *(.*)",  # harness.skip() and harness.skip_case()
    r": SKIPPED:\n(?:explicitly with messages?:\n((?:  .*\n)+))?",  # Catch2
    r"^(.*\bnot tried\b.*)",
    r"(test output was removed.*)",  # ctest truncated the output, which could hide a skip
]


def skip_reasons(test):
    output = test.findtext("system-out", "")
    reasons = [" ".join(found.split()) for marker in MARKERS for found in re.findall(marker, output, re.M)]
    return reasons or ([] if test.get("status") in ("run", "fail") else [""])


def failure_excerpt(test):
    """Returns the output from the first failed check on, or its end."""
    lines = test.findtext("system-out", "").splitlines()
    first = next((i for i, line in enumerate(lines) if re.search(r"\bFAIL(ED)?\b", line)), -20)
    return "\n".join(line[:400] for line in lines[first:][:20])


def main(report):
    unexpected = 0
    for test in ElementTree.parse(report).iter("testcase"):
        name = test.get("name")
        if test.get("status") == "fail":
            print(f"failure in {name}:\n{failure_excerpt(test)}")
        for reason in sorted(set(skip_reasons(test))):
            allowed = any(re.fullmatch(names, name) and reason.startswith(start) for names, start in ALLOWED)
            unexpected += not allowed
            print(f"{'allowed' if allowed else 'UNEXPECTED'} skip in {name}: {reason or 'no reason given'}")
    if unexpected:
        sys.exit(
            f"failed to run all tests: {unexpected} skips are not in tests/skips/allowed.txt; provide what they need"
        )


if __name__ == "__main__":
    main(sys.argv[1])
