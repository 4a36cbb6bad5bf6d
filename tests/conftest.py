"""Selects, orders and reports the tests. See "Testing" in CONTRIBUTING.md."""
import collections
import os
import pathlib
import re

import pytest

import sandbox
import sandbox_plugin
from common import BUILD, ROOT, SANITIZER, run

ALLOWED_SKIPS = re.findall(r"^([^#\s]\S*) +(.*)", (ROOT / "tests/skips/allowed.txt").read_text(), re.M)


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="also run the tests that are marked `full`")
    parser.addoption("--match", default="", metavar="REGEX", help="select by name: unit.store, e2e.up.test_NAME")
    parser.addoption("--strict-skips", action="store_true", help="fail for a skip that skips/allowed.txt does not list")
    parser.addoption("--upstream", type=pathlib.Path, metavar="DIR", help="test kube-apiserver and etcd from DIR")
    parser.addoption("--rlimit", action="store_true", help="e2e.memory_limit: use RLIMIT_DATA instead of a cgroup")
    parser.addoption("--record", action="store_true", help="write the recordings that a test compares with")
    parser.addoption("--upgrade-controller", metavar="DIR", help="for e2e.fleet_upgrade: the built controller")
    parser.addoption("--views", metavar="FILE", help="e2e.container_parity: another recording of container_diff.py")
    parser.addoption("--image-seeds", default="1,8", metavar="FIRST,COUNT", help="e2e.image_parity: images to generate")
    parser.addoption("--reverse", action="store_true", help="run each module backwards, to find dependent tests")
    parser.addoption("--raft", type=int, default=0, metavar="N", help="e2e.linearizability: N random faults with Raft")
    parser.addoption("--etcd", type=int, default=0, metavar="N", help="e2e.linearizability: N random faults with etcd")
    parser.addoption("--damage-seed", type=int, default=0, metavar="N", help="other random faults of files")
    parser.addoption("--faults", type=int, default=0, metavar="N", help="e2e.fault_sweeps: N faults of stopped servers")
    parser.addoption("--boots", type=int, default=0, metavar="N", help="e2e.fault_sweeps: N boots after power cuts")
    parser.addoption("--old-binary", type=os.path.abspath, metavar="FILE", help="e2e.fault_sweeps: an earlier release")
    parser.addoption("--every-fsync", action="store_true", help="e2e.first_start_power_cuts: cut at each fsync")


def pytest_configure(config):
    config.pluginmanager.register(sandbox_plugin)
    try:
        re.compile(config.option.match)
    except re.error as error:
        raise pytest.UsageError(f"{config.option.match} is not a regular expression: {error}") from None


def suite_of(nodeid):
    """Returns a name such as unit.store or e2e.up."""
    program = re.search(r"::test_program\[(.*)\]", nodeid)
    return program[1] if program else re.sub(r"tests/(\w+)/(?:\w+/)?test_(\w+)\.py.*", r"\1.\2", nodeid)


def pytest_ignore_collect(collection_path, config):
    """Importing the end-to-end tests takes longer than most unit tests."""
    if re.fullmatch(r"\^?(unit|sim|link|lint|tidy|scripts|fuzz|integration)\b[^|]*", config.option.match):
        return collection_path.name == "e2e" or None


def pytest_collection_modifyitems(config, items):
    is_root = os.geteuid() == 0
    probe = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", *([] if is_root else ["-r"])]
    has_namespaces = run(*probe, "sh", "-c", "mount -t sysfs sysfs /sys && ip link set lo up", ok=False).returncode == 0
    groups, deselected = collections.defaultdict(list), []
    for item in items:
        marks, group = {mark.name for mark in item.iter_markers()}, sandbox_plugin.group_of(item)
        names = [suite_of(item.nodeid), f"{suite_of(item.nodeid)}.{item.name}"]
        if (
            not any(re.search(config.option.match, name) for name in names)
            or ("full" in marks and not config.option.full)
            or ("release_build" in marks and SANITIZER)
        ):
            deselected.append(item)
            continue
        if group and not has_namespaces:
            item.add_marker(pytest.mark.skip("needs network, mount and PID namespaces"))
        elif group and not is_root and ("api_server" not in item.fixturenames or "full" in marks):
            item.add_marker(pytest.mark.skip("needs root"))
        groups[group or item.nodeid].append(item)
    config.hook.pytest_deselected(items=deselected)

    def is_short(group):
        return not any(item.get_closest_marker("long") or item.get_closest_marker("full") for item in group)

    step = -1 if config.option.reverse else 1
    items[:] = [item for group in sorted(groups.values(), key=is_short) for item in group[::step]]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config, log):
    from xdist.scheduler import LoadScopeScheduling

    class BySuite(LoadScopeScheduling):
        """Keeps a suite on one worker, and queues no more than the one further test that a worker needs to proceed."""

        def _split_scope(self, nodeid):
            return suite_of(nodeid)

        def _assign_work_unit(self, node):
            if not any(self.assigned_work.values()):  # xdist 3.6 has sorted the suites by their size
                for suite in dict.fromkeys(map(suite_of, self.collection)):
                    if suite in self.workqueue:
                        self.workqueue.move_to_end(suite)
            super()._assign_work_unit(node)

        def _reschedule(self, node):
            if self._pending_of(self.assigned_work[node]) <= 1:
                super()._reschedule(node)

    return BySuite(config, log)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.skipped and item.config.option.strict_skips:
        allowed = tuple(start for suites, start in ALLOWED_SKIPS if re.fullmatch(suites, suite_of(item.nodeid)))
        if unexpected := [reason for reason in skip_reasons(report) if not reason.startswith(allowed)]:
            report.outcome, report.longrepr = "failed", f"unexpected skip: {'; '.join(unexpected)}"


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report():
    """The tests of a module that is skipped as a whole would be neither counted nor listed as left out."""
    report = (yield).get_result()
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"skip the tests, not their module: {report.longrepr[2]}"


def skip_reasons(report):
    return report.longrepr[2].removeprefix("Skipped: ").split("\n")


def pytest_terminal_summary(terminalreporter, exitstatus, config):
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        tier = "" if config.option.full else "; the slow tests need --full"
        terminalreporter.line(f"no test matches; names are like unit.store or e2e.up{tier}", red=True)
    cpu, elapsed, skipped = collections.Counter(), collections.Counter(), collections.defaultdict(set)
    for report in (report for reports in terminalreporter.stats.values() for report in reports):
        if isinstance(report, pytest.TestReport):
            suite = suite_of(report.nodeid)
            elapsed[suite] += report.duration
            cpu[suite] += dict(report.user_properties).get("cpu_seconds", 0) if report.when == "teardown" else 0
            for reason in skip_reasons(report) if report.skipped else ():
                skipped[reason].add(suite)
    lines = [f"{seconds:6.1f} s CPU {elapsed[suite]:5.0f} s elapsed  {suite}" for suite, seconds in cpu.most_common()]
    terminalreporter.line("\n".join(lines[:15]))
    if lines[15:]:
        (BUILD / "test-times.txt").write_text("\n".join(lines) + "\n")
        terminalreporter.line(f"{cpu.total():6.1f} s CPU in all; see {BUILD}/test-times.txt")
    if os.geteuid() == 0 and any(cpu[suite] for suite in cpu if "e2e." in suite) and not sandbox.has_loop_device():
        terminalreporter.line("no loop device is available, so pods depend on the host's free disk space", yellow=True)
    for reason, suites in sorted(skipped.items()):
        terminalreporter.line(f"left out ({reason}): {', '.join(sorted(suites))}", yellow=True)
