"""The controllers and the kubelet reach the states that upstream's did. tests/upstream/scenario_diff.py has recorded them.

Each step waits for the recorded state, and for no fixed time. The samples have only scenarios in which no timer or race decides
the outcome: no liveness probes, deadlines or short grace periods. Events are not compared, since a restart can lose them."""
import functools
import pathlib

import pytest

import scenarios
from common import TIMEOUT
from scenario_clusters import ControlPlane, PodNode
from slowdown import scaled


@pytest.mark.isolated
@pytest.mark.parametrize("sample, cluster", [("controllers", ControlPlane), ("lifecycles", PodNode)])
def test_same_states(sample, cluster):
    recorded = scenarios.load(pathlib.Path(scenarios.__file__).with_name(f"scenario_{sample}.jsonl"))
    results = cluster().run(functools.partial(scenarios.replay, timeout=scaled(TIMEOUT), settle=False), recorded, 0.05)
    for scenario, differences in zip(recorded, results):
        assert not [one for one in differences if one.category in ("state", "message")], scenario["name"]
