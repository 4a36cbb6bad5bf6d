"""Checks which targets run.py runs again, with shell scripts in place of the targets."""
import argparse
import pathlib
import tempfile

import run


def write_target(version, status=0):
    program = run.BUILD / "tests/fuzz/fuzz_tls"
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(f'#!/bin/sh\n# {version}\necho >>{run.BUILD}/ran\necho "#9 DONE cov: 5" >&2\nexit {status}\n')
    program.chmod(0o755)


def runs(seconds=20, exposed=True):
    """Returns how often the target was started."""
    (run.BUILD / "ran").unlink(missing_ok=True)
    run.fuzz("tls", argparse.Namespace(seconds=seconds, exposed=exposed, keep=False))
    return len((run.BUILD / "ran").read_text()) if (run.BUILD / "ran").exists() else 0


assert all(name in run.TARGETS for names in run.NOT_EXPOSED.values() for name in names)
with tempfile.TemporaryDirectory() as directory:
    run.BUILD = pathlib.Path(directory)
    write_target("a")
    assert runs(exposed=False) and runs(10), "a run that may end early does not count"
    assert runs(), "a shorter run does not count"
    assert not runs() and not runs(10), "a run is not repeated"
    write_target("b")
    assert runs(), "unless the target has changed"
    assert runs(30) > 1, "time in which the target has no CPU does not count"
    write_target("c", status=1)
    assert runs() and runs(), "or has failed"
