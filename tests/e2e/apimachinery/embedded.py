#!/usr/bin/env python3
"""Builds an external program that embeds the control plane against the installed SDK, and runs
it."""
import re
import tempfile

import sdk

with tempfile.TemporaryDirectory(prefix="skiff-sdk-") as home:
    told = sdk.run(sdk.build_example("embedded", home)).splitlines()
    assert len(told) == 6 and all(re.fullmatch(r"web-\S+ runs on sim-[02]", line) for line in told), told
print("ok")
