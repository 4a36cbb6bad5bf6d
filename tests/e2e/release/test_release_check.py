"""./dev release-check runs each check on the packaged binary, and resumes. Here, a script that records its arguments takes the
place of the checks, which take hours and are commands of their own."""
import re
import shutil
import sys

import pytest

import releases
import sandbox
from common import ROOT, SKIFF, run

pytestmark = [pytest.mark.full, pytest.mark.release_build]
DEV = """#!/bin/sh
echo "$* ${SKIFF:+$(cmp $SKIFF build/package/skiff-linux-*64 && test -s $SKIFF.debug && echo packaged)}" >> build/calls
test ! -e build/during-$1 || sh build/during-$1
"""
PACKAGED_AT = "1700000000 +0000"


def commit(checkout, date):
    identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
    run("env", f"GIT_COMMITTER_DATE={date}", "git", *identity, "commit", "--allow-empty", "-m", "test", cwd=checkout)


@pytest.fixture(scope="module")
def package():
    directory = sandbox.directory() / "package"
    releases.package(SKIFF, directory)
    return directory


@pytest.fixture
def checkout(package, tmp_path):
    for name in "packaging", "CMakeLists.txt":
        run("cp", "-r", ROOT / name, tmp_path)
    (tmp_path / "dev").write_text(DEV)
    (tmp_path / "dev").chmod(0o755)
    run("sh", "-c", "git init && git add dev", cwd=tmp_path)
    commit(tmp_path, PACKAGED_AT)
    shutil.copytree(package, tmp_path / "build/package")
    return tmp_path


def check(checkout, *arguments):
    """Returns the process, the verdicts by name, and the commands that ran."""
    calls = checkout / "build/calls"
    calls.write_text("")
    done = run(sys.executable, checkout / "packaging/check.py", *arguments, ok=False)
    return done, dict(re.findall(r"(?m)^(\S+) +(passed|FAILED|not run)", done.stdout)), calls.read_text().splitlines()


def test_only_what_has_not_passed_is_repeated(checkout):
    (checkout / "build/during-soak").write_text("false")
    done, verdicts, calls = check(checkout, "tests", "soak")
    assert calls == ["test --full --strict-skips packaged", "soak 1h packaged"]
    assert done.returncode == 1
    assert [verdicts[name] for name in ("tests", "soak", "systemd")] == ["passed", "FAILED", "not run"]

    (checkout / "build/during-soak").unlink()
    done, verdicts, calls = check(checkout, "tests", "soak")
    assert (done.returncode, calls, verdicts["soak"]) == (0, ["soak 1h packaged"], "passed")


def test_a_result_holds_only_for_its_commit_and_binaries(checkout):
    previous = checkout / "previous"
    for content, expected_runs in ("one", 1), ("one", 0), ("two", 1):
        previous.write_text(content)
        assert len(check(checkout, "upgrade", "--previous", previous)[2]) == expected_runs
    commit(checkout, PACKAGED_AT)
    assert len(check(checkout, "upgrade", "--previous", previous)[2]) == 1


def test_two_runs_at_once_keep_both_results(checkout):
    (checkout / "build/during-soak").write_text(f"{sys.executable} packaging/check.py tests")
    assert len(check(checkout, "soak")[2]) == 2
    done, _, calls = check(checkout, "tests", "soak")
    assert (done.returncode, calls) == (0, [])


def test_a_check_does_not_count_if_the_commit_changes_meanwhile(checkout):
    commit(checkout, PACKAGED_AT)
    (checkout / "build/during-soak").write_text("git checkout HEAD^")
    done, verdicts, _ = check(checkout, "soak")
    assert done.returncode == 1 and "moved to another commit" in done.stderr and verdicts == {}


def test_a_check_without_its_binary_or_debians_index_does_not_pass(checkout):
    done, verdicts, calls = check(checkout, "armv7")
    assert (done.returncode, verdicts["armv7"], calls) == (1, "not run", [])
    assert "no package for armv7" in done.stdout
    done, verdicts, _ = check(checkout, "libraries")  # the sandbox has no network
    assert (done.returncode, verdicts["libraries"]) == (1, "FAILED")


@pytest.mark.parametrize(
    "change, error",
    [
        (lambda checkout: commit(checkout, "1700000001 +0000"), "from another commit"),
        (lambda checkout: (checkout / "dev").write_text(DEV + "\n"), "the checkout has changes"),
        (lambda checkout: (checkout / "build/package/install.sh").write_text(""), "failed to verify"),
    ],
    ids=["commit", "checkout", "package"],
)
def test_packages_that_do_not_match_are_refused(checkout, change, error):
    change(checkout)
    done, _, calls = check(checkout, "soak")
    assert done.returncode == 1 and error in done.stderr and calls == []
