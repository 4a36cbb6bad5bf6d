"""Builds an external program that embeds the control plane against the installed SDK, and runs
it."""
import re
import tempfile

import sdk

with tempfile.TemporaryDirectory(prefix="skiff-sdk-") as home:
    output = sdk.run(sdk.build_example("embedded", home)).splitlines()
    assert len(output) == 6 and all(re.fullmatch(r"web-\S+ runs on sim-[02]", line) for line in output), output
print("ok")
