"""A pytest plugin that runs end-to-end tests in sandboxes (sandbox.py).

The tests of a module share one sandbox, and so the fixtures of module scope. A class, a test that is marked `isolated`, and
the test after a failed one each get a new sandbox, in which all fixtures are set up again."""
import contextlib
import gc
import multiprocessing.connection
import os
import signal
import traceback

import pytest
from _pytest.runner import runtestprotocol

import sandbox
import tools
from common import ROOT
from slowdown import scaled

_current = None  # the process ID of the open sandbox, and the connection to it


def group_of(item):
    """Tests with the same result share a sandbox. It is None for a test that needs none."""
    if item is None or not item.path.is_relative_to(ROOT / "tests/e2e"):
        return None
    return item.nodeid if item.get_closest_marker("isolated") else item.parent.nodeid


def _tear_down(item):
    """Ends all fixtures, and returns the report."""
    call = pytest.CallInfo.from_call(lambda: item.session._setupstate.teardown_exact(None), "teardown")
    return pytest.TestReport.from_item_and_call(item, call)


def _serve(session, connection):
    sandbox.call("prctl", sandbox.PR_SET_PDEATHSIG, signal.SIGTERM)
    if os.geteuid() != 0:
        with contextlib.suppress(AssertionError, OSError):  # a test that needs it reports the failure
            tools.kubectl()  # a user namespace cannot return to the host's network to download it
    sandbox.enter()
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the test exceeded its time limit"))
    config, is_last = session.config, False
    while not is_last:
        item, following = (None if index is None else session.items[index] for index in connection.recv())
        limit = item.get_closest_marker("time_limit")
        signal.setitimer(signal.ITIMER_REAL, scaled(limit.args[0] if limit else 900), scaled(120))
        reports = runtestprotocol(item, log=False, nextitem=following)
        if following and any(report.failed for report in reports):
            following = None
            reports.append(_tear_down(item))
        signal.alarm(0)
        is_last = following is None
        reports = [config.hook.pytest_report_to_serializable(config=config, report=report) for report in reports]
        connection.send((reports, is_last))


def _open(session):
    ours, theirs = multiprocessing.connection.Pipe()
    gc.freeze()  # a collection in the child would copy the whole heap
    pid = os.fork()
    if pid == 0:
        try:
            ours.close()
            _serve(session, theirs)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(0)
    theirs.close()
    return pid, ours


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    global _current
    config, items = item.config, item.session.items

    def is_sandboxed(one):
        return group_of(one) is not None and not one.get_closest_marker("skip")

    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    if is_sandboxed(item):
        pid, connection = _current = _current or _open(item.session)
        continues = is_sandboxed(nextitem) and group_of(nextitem) == group_of(item)
        try:
            connection.send((items.index(item), items.index(nextitem) if continues else None))
            reports, is_last = connection.recv()
            reports = [config.hook.pytest_report_from_serializable(config=config, data=data) for data in reports]
        except (EOFError, ConnectionError):
            message = "the test's process crashed or its sandbox failed to start; any traceback is on stderr above"
            reports = [pytest.TestReport(item.nodeid, item.location, {}, "failed", message, "call")]
            is_last = True
        if is_last:
            _current = None
            usage = os.wait4(pid, 0)[2]
            reports[-1].user_properties.append(("cpu_seconds", usage.ru_utime + usage.ru_stime))
    else:
        reports = runtestprotocol(item, log=False)
    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    report = (yield).get_result()
    if report.failed:
        report.sections.extend(sandbox.log_tails())
