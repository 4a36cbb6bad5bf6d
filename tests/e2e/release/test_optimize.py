"""packaging/optimize.py records a new profile only for a new binary. The compiler and the workloads are stand-ins."""
import os
import pathlib
import sys

import optimize


def test_a_binary_that_was_only_linked_again_keeps_its_profile(tmp_path, monkeypatch):
    builds = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["optimize.py"])
    monkeypatch.setattr(optimize, "BUILD", tmp_path)
    monkeypatch.setattr(optimize, "build", builds.append)
    monkeypatch.setattr(optimize, "run", lambda *command, **options: optimize.MERGED.touch())

    def recordings_after_linking(content):
        pathlib.Path("skiff").write_bytes(content)
        os.utime("skiff", (2**32, 2**32))
        optimize.main()
        return builds.count(optimize.GENERATE)

    assert [recordings_after_linking(content) for content in (b"first", b"first", b"second")] == [1, 1, 2]
