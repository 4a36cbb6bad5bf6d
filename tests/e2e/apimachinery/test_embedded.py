"""Builds an external program that embeds the control plane against the installed SDK, and runs it."""
import re

import pytest

import sdk
from common import run


@pytest.mark.full
@pytest.mark.release_build
def test_an_embedded_control_plane_schedules_pods():
    assert re.fullmatch(r"(web-\S+ runs on sim-[02]\n){6}", run(sdk.build_example("embedded")).stdout)
