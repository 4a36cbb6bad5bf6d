"""Each linter reports a fault in a file, and the right files are selected."""
import json
import shutil

import pytest

import clang_tidy
import linters
import sources
from common import run

MOVED = "#include <utility>\nstruct A { A(); A(A&&); void f(); };\ninline void %s(A a) { A b(std::move(a)); %s.f(); }\n"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    "linter, name, text, finding",
    [
        (linters.clang_format, "a.cpp", "int  a;\n", "clang-formatted"),
        (linters.black, "a.py", "a  = 1\n", "would reformat"),
        (linters.flake8, "tests/test_a.py", "a = lambda: 1\n", "E731"),
        (linters.flake8_errors, "a.py", "import os\n", "F401"),
        (linters.mypy, "packaging/a.py", "def f(a):\n    return a\n", "no-untyped-def"),
        (linters.eslint, "web/test/a.tsx", "export const a: any = <p />;\n", "no-explicit-any"),
        (linters.shellcheck, "a.sh", "#!/bin/sh\nrm $1\n", "SC2086"),
        (linters.go_vet, "a.go", "package a\n\nfunc F(a int) { a = a }\n", "self-assignment"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_fault_is_reported(tmp_path, linter, name, text, finding):
    if linter is linters.go_vet and not shutil.which("go"):
        pytest.skip("needs Go")
    write(tmp_path, {name: text, "go.mod": "module a\n"})
    assert finding in linter(tmp_path, [name])


def test_tests_need_no_annotations(tmp_path):
    write(tmp_path, {"tests/e2e/lib/a.py": "def f(a):\n    return a\n"})
    assert linters.mypy(tmp_path, ["tests/e2e/lib/a.py"]) == ""


def test_clang_tidy_checks_only_the_named_files_and_notices_a_change(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    command = "clang++-22 -std=c++23 -o old.o -c old.cpp"
    entry = {"directory": str(tmp_path), "command": command, "file": str(tmp_path / "old.cpp")}
    files = {
        "old.cpp": '#include "new.hpp"\nvoid old(A a) { A b(std::move(a)); a.f(); }\n',
        "new.hpp": MOVED % ("good", "b"),
        "unused.cpp": "",
        "compile_commands.json": json.dumps([entry]),
        "build.ninja": f"rule cc\n command = {command} -MD\n depfile = old.d\n deps = gcc\nbuild old.o: cc old.cpp\n",
    }
    write(tmp_path, files)
    run("ninja", cwd=tmp_path)
    assert clang_tidy.check(tmp_path, tmp_path, ["new.hpp"]) == ""
    assert "does not compile it" in clang_tidy.check(tmp_path, tmp_path, ["new.hpp", "unused.cpp"])

    write(tmp_path, {"new.hpp": MOVED % ("bad", "a")})
    clang_tidy.digest.cache_clear()
    for _ in range(2):  # a failure is not recorded
        assert "bugprone-use-after-move" in clang_tidy.check(tmp_path, tmp_path, ["new.hpp"])


def test_only_files_after_the_baseline_are_new(tmp_path):
    def git(*arguments):
        run("git", "-c", "user.name=a", "-c", "user.email=a@example.org", *arguments, cwd=tmp_path)

    write(tmp_path, {name: f"# {name}\n" * 9 for name in ("same.py", "edited.py", "moved.py", "deleted.py")})
    git("init")
    git("add", ".")
    git("commit", "--no-gpg-sign", "-m", "baseline")
    write(tmp_path, {"edited.py": "a = 1\n", "added.py": "b = 2\n", "tool": "#!/usr/bin/env bash\n"})
    git("mv", "moved.py", "elsewhere.py")
    git("rm", "deleted.py")
    git("add", "added.py")

    created = sources.created(tmp_path, "HEAD")
    assert created == ["added.py", "tool"]
    assert sources.with_suffix(tmp_path, created, (".sh",)) == ["tool"]
    assert sources.changed(tmp_path, "HEAD") == ["added.py", "edited.py", "elsewhere.py", "tool"]
