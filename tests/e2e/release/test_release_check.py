"""./dev release-check runs each check on the packaged binary, keeps results while their binaries and tests are unchanged, and
overlaps checks. Here, a script that records its arguments takes the place of the checks, which take hours and are commands
of their own."""
import concurrent.futures
import pathlib
import re
import shutil
import sys
import threading

import pytest

import check as release_check
import sandbox
from check import Load
from common import ROOT, SKIFF, TIMEOUT, run

pytestmark = [pytest.mark.full, pytest.mark.release_build]
DEV = """#!/bin/sh
test -z "$SKIFF" || { cmp $SKIFF build/package/skiff-linux-*64 && test -s $SKIFF.debug; } || exit 1
printf '%s\\n' "$* ${SKIFF:+packaged}" >> build/calls
test ! -e build/during-$1 || sh build/during-$1
"""
FILES = {
    "dev": DEV,
    "previous": "",
    "README.md": "",
    "docs/guides/hardened-installation.md": "",
    "src/main.cpp": "",
    "tests/unit/a_test.cpp": "",
    "tests/soak/soak.py": "",
    "tests/upgrade/rolling.py": "",
    "tests/e2e/lib/api.py": "",
    "tests/e2e/cli/test_plain.py": '"""docs/guide.md is only named."""',
    "tests/e2e/cli/test_guide.py": 'ROOT / "docs/guide.md"',
}
ON_THIS_HOST = {"upgrade", "soak", "linearizability", "tests", "documents", "unit", "systemd", "asan", "tsan"}


def commit(checkout):
    run("git", "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-am", "test", cwd=checkout)


def package(checkout):
    """The binary is only the part that packaging reads, because the real one takes seconds to compress and to hash."""
    content = pathlib.Path(SKIFF).read_bytes()
    listed = re.search(rb'\{"distribution": [^\0]*\0', content)[0]
    binary = checkout / "build/skiff"
    binary.write_bytes(content[:64] + listed + (binary.read_bytes() if binary.exists() else b""))
    binary.with_suffix(".debug").write_text("skiff_page_asset0")
    run(sys.executable, checkout / "packaging/make.py", binary, checkout / "build/package", "--allow-outdated")


@pytest.fixture(scope="module")
def packaged():
    checkout = sandbox.directory()
    run("cp", "-r", *(ROOT / name for name in "packaging CMakeLists.txt LICENSE configs".split()), checkout)
    for name, text in {**FILES, "web/package-lock.json": '{"packages": {}}', "build/calls": ""}.items():
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(text)
    (checkout / "dev").chmod(0o755)
    run("sh", "-c", "git init && git add . ':!build' ':!previous' ':!*.pyc'", cwd=checkout)
    commit(checkout)
    package(checkout)
    return checkout


@pytest.fixture
def checkout(packaged, tmp_path):
    return shutil.copytree(packaged, tmp_path / "checkout")


def check(checkout, *arguments):
    """Returns the process, the verdicts by name, and the commands that ran."""
    calls = checkout / "build/calls"
    calls.write_text("")
    command = [sys.executable, checkout / "packaging/check.py", "--previous", checkout / "previous", *arguments]
    done = run(*command, ok=False)
    return done, dict(re.findall(r"(?m)^(\S+) +(passed|FAILED|not run)", done.stdout)), calls.read_text().splitlines()


def started(checkout, *arguments):
    return set(re.findall(r"(?m) running (\S+)$", check(checkout, *arguments)[0].stdout))


def test_only_what_has_not_passed_is_repeated(checkout):
    (checkout / "build/during-soak").write_text("false")
    done, verdicts, calls = check(checkout, "systemd", "soak")
    assert sorted(calls) == ["soak 1h packaged", "vm systemd packaged"]
    assert done.returncode == 1
    assert [verdicts[name] for name in ("systemd", "soak", "tests")] == ["passed", "FAILED", "not run"]

    (checkout / "build/during-soak").unlink()
    done, verdicts, calls = check(checkout, "systemd", "soak")
    assert (done.returncode, calls, verdicts["soak"]) == (0, ["soak 1h packaged"], "passed")


def test_a_commit_repeats_only_the_checks_whose_files_it_changes(checkout):
    assert started(checkout, *ON_THIS_HOST) == ON_THIS_HOST
    of_all_code = {"tests", "documents", "asan", "tsan"}
    for name, expected in {
        "README.md": {"documents"},
        "docs/guides/hardened-installation.md": {"documents", "systemd"},
        "tests/e2e/cli/test_plain.py": of_all_code,
        "tests/unit/a_test.cpp": {*of_all_code, "unit"},
        "tests/soak/soak.py": {*of_all_code, "unit", "soak"},
        "tests/upgrade/rolling.py": {*of_all_code, "unit", "upgrade"},
        "tests/e2e/lib/api.py": ON_THIS_HOST,
    }.items():
        (checkout / name).write_text("changed")
        commit(checkout)
        assert started(checkout, *ON_THIS_HOST) == expected, name


def test_a_result_holds_only_for_its_binaries(checkout):
    done = check(checkout, "upgrade", "soak", "asan")[0]
    tested = re.search(r"soak +passed +0 min, (.*)", done.stdout)[1]
    assert tested.split()[1] in run("sha256sum", checkout / "build/skiff").stdout
    (checkout / "previous").write_text("another")
    assert started(checkout, "upgrade", "soak", "asan") == {"upgrade"}
    package(checkout)
    assert started(checkout, "upgrade", "asan") == {"upgrade"}
    done, verdicts, _ = check(checkout, "upgrade")
    assert verdicts["soak"] == "not run" and f"last passed for {tested}" in done.stdout


def test_a_patch_needs_the_libraries_the_upgrade_and_every_test_once(checkout):
    done, verdicts, calls = check(checkout, "--patch")
    assert {name for name, verdict in verdicts.items() if verdict != "not run"} == set(release_check.PATCH)
    assert (done.returncode, verdicts["libraries"]) == (1, "FAILED")  # the sandbox has no network
    patterns = [call.split()[1] for call in calls if re.fullmatch(r"test \S+ --full --strict-skips packaged", call)]
    assert len(calls) == 4 and len(patterns) == 2 and "release-unit-tests packaged" in calls
    tests, documents = patterns
    for name in "e2e.plain", "e2e.guide_book.test_a", "sim.seeds", "integration.etcd":
        assert re.search(tests, name) and not re.search(documents, name), name
    for name in "e2e.guide", "e2e.guide.test_a", "tidy.documents":
        assert re.search(documents, name) and not re.search(tests, name), name
    assert not re.search(f"{tests}|{documents}", "unit.store")


def test_conformance_runs_the_given_suite_once(checkout):
    done, _, calls = check(checkout, "conformance")
    assert (done.returncode, calls) == (2, []) and "needs --e2e-test" in done.stderr
    suite = checkout / "build/e2e.test"
    suite.write_text("1.36")
    arguments = "conformance", "--e2e-test", suite, "--images", checkout
    _, verdicts, calls = check(checkout, *arguments)
    assert (verdicts["conformance"], calls) == ("passed", [f"conformance {suite} --images {checkout} packaged"])
    assert started(checkout, *arguments) == set()
    suite.write_text("1.37")
    assert started(checkout, *arguments) == {"conformance"}


def test_the_table_is_a_file_of_the_release_until_it_is_packaged_again(checkout):
    table = checkout / "build/package/CHECKS.txt"
    printed = check(checkout, "soak")[0].stdout
    assert printed.endswith(table.read_text()) and re.search(r"(?m)^soak +passed", table.read_text())
    package(checkout)
    assert not table.exists()


def test_only_the_test_under_systemd_reads_a_page_outside_a_test_module():
    """Otherwise, a change of that page would not repeat the check."""
    paths = [path for folder in ("e2e", "soak", "upgrade") for path in ROOT.glob(f"tests/{folder}/**/*.py")]
    readers = [path.name for path in paths if release_check.READS_A_PAGE.search(path.read_text())]
    assert [name for name in readers if not name.startswith("test_")] == ["vm_systemd.py"]


def test_a_check_that_waits_overlaps_with_the_tests(checkout):
    """Each of the two ends only once the other has started."""
    run("mkfifo", checkout / "build/pipe")
    (checkout / "build/during-soak").write_text(f"timeout {TIMEOUT} sh -c ': > build/pipe'")
    (checkout / "build/during-test").write_text(f"timeout {TIMEOUT} cat build/pipe")
    assert check(checkout, "soak", "tests")[0].returncode == 0


def schedule(loads, cpus, monkeypatch):
    """Ends the checks in the order of their starts, and returns the set that ran before each end."""
    ends, states = {name: threading.Event() for name in loads}, []
    running, submit, wait = [], concurrent.futures.ThreadPoolExecutor.submit, concurrent.futures.wait

    def record_start(pool, function, name):
        running.append(name)
        return submit(pool, function, name)

    def end_one(*args, **options):
        states.append(set(running))
        ends[running.pop(0)].set()
        return wait(*args, **options)

    monkeypatch.setattr(concurrent.futures.ThreadPoolExecutor, "submit", record_start)
    monkeypatch.setattr(concurrent.futures, "wait", end_one)
    release_check.run_all(loads, lambda name: ends[name].wait(TIMEOUT), cpus)
    return states


@pytest.mark.parametrize("cpus", [1, 2, 4])
def test_checks_overlap_without_overloading_the_machine(cpus, monkeypatch):
    loads = {name: each.load for name, each in release_check.checks(None).items()}
    states = schedule(loads, cpus, monkeypatch)
    assert set().union(*states) == loads.keys() and len(states) == len(loads)
    counts = [{load: sum(loads[name] is load for name in state) for load in Load} for state in states]
    most = {load: max(count[load] for count in counts) for load in Load}
    assert most == {Load.WAITS: max(1, cpus // 2), Load.ONE_CPU: min(cpus, 3), Load.ALL_CPUS: 1}
    assert not any(count[Load.ALL_CPUS] and count[Load.ONE_CPU] for count in counts)
    assert states[0] >= {"upgrade", "tests"}


def test_two_runs_at_once_keep_both_results(checkout):
    (checkout / "build/during-soak").write_text(f"{sys.executable} packaging/check.py tests")
    assert len(check(checkout, "soak")[2]) == 2
    done, _, calls = check(checkout, "tests", "soak")
    assert (done.returncode, calls) == (0, [])


@pytest.mark.parametrize("changed, verdict", [("tests/soak/soak.py", "not run"), ("README.md", "passed")])
def test_a_check_does_not_count_if_its_tests_change_meanwhile(checkout, changed, verdict):
    (checkout / "build/during-soak").write_text(f"echo changed > {changed}")
    done, verdicts, _ = check(checkout, "soak")
    assert (done.returncode == 0, verdicts["soak"]) == (verdict == "passed", verdict)
    assert "with uncommitted changes" in done.stdout
    run("git", "checkout", changed, cwd=checkout)
    assert check(checkout, "asan")[1]["soak"] == verdict


def test_a_check_without_its_binary_does_not_pass(checkout):
    done, verdicts, calls = check(checkout, "armv7")
    assert (done.returncode, verdicts["armv7"], calls) == (1, "not run", [])
    assert "no package for armv7" in done.stdout
    (checkout / "previous").unlink()
    done, _, calls = check(checkout, "--patch")
    assert (done.returncode, calls) == (2, []) and "needs --previous" in done.stderr


@pytest.mark.parametrize(
    "changed, error", [("src/main.cpp", "from other sources"), ("build/package/install.sh", "failed to verify")]
)
def test_packages_that_do_not_match_are_refused(checkout, changed, error):
    (checkout / changed).write_text("changed")
    done, _, calls = check(checkout, "soak")
    assert done.returncode == 1 and error in done.stderr and calls == []
