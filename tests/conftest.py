"""Selects, orders and reports the tests. See "Testing" in CONTRIBUTING.md."""
import collections

import pytest

from common import SANITIZER
from sandbox_plugin import group_of, pytest_runtest_makereport, pytest_runtest_protocol  # noqa: F401


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="also run the tests that are marked `full`")


def pytest_collection_modifyitems(config, items):
    groups = collections.defaultdict(list)
    for item in items:
        if item.get_closest_marker("full") and not config.option.full:
            config.hook.pytest_deselected(items=[item])
        else:
            groups[group_of(item) or item.nodeid].append(item)
    items[:] = [item for group in groups.values() for item in group]


def pytest_terminal_summary(terminalreporter):
    cpu, wall = collections.Counter(), collections.Counter()
    for report in (r for reports in terminalreporter.stats.values() for r in reports if isinstance(r, pytest.TestReport)):
        name = report.nodeid.split("::")[0]
        cpu[name] += dict(report.user_properties).get("cpu_seconds", 0)
        wall[name] += report.duration
    for name, seconds in cpu.most_common():
        terminalreporter.line(f"{seconds:6.1f} s CPU {wall[name]:5.0f} s elapsed  {name}")
