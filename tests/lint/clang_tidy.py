"""Runs clang-tidy on single files, with the flags and the precompiled headers of a finished build.

The files that one translation unit of the build contains are checked together, without its other files. A check that
has passed is recorded in the user's cache directory, and is repeated only if one of its inputs changes."""
import functools
import hashlib
import json
import os
import pathlib
import shlex
import subprocess
import tempfile
from typing import Iterator, NamedTuple

from linters import ROOT, findings

PROGRAM = "clang-tidy-22"


class Unit(NamedTuple):
    source: pathlib.Path
    flags: list[str]
    inputs: list[pathlib.Path]  # the source, and every file that it includes


def units(build: pathlib.Path) -> Iterator[Unit]:
    inputs = {}
    for record in subprocess.check_output(["ninja", "-t", "deps"], cwd=build, text=True).strip().split("\n\n"):
        target, *lines = record.splitlines()
        inputs[target.partition(": #deps")[0]] = lines
    for entry in json.loads((build / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"])
        end = words.index("-o")
        lines = inputs.get(os.path.relpath(pathlib.Path(entry["directory"], words[end + 1]), build), [])
        if "-emit-pch" not in words:
            paths = [pathlib.Path(os.path.normpath(build / line.strip())) for line in lines]
            yield Unit(pathlib.Path(entry["file"]), words[1:end], paths)


@functools.cache
def digest(path: pathlib.Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def record_of(root: pathlib.Path, unit: Unit, files: list[pathlib.Path]) -> pathlib.Path:
    """Returns the file that exists if this check has passed, in any checkout."""
    program = subprocess.check_output([PROGRAM, "--version"], text=True)
    inputs = [ROOT / ".clang-tidy", pathlib.Path(__file__), *(path for path in unit.inputs if path.suffix != ".pch")]
    key = "\n".join([program, *unit.flags, *map(str, files), *map(digest, inputs)]).replace(str(root), "")
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
    return cache / "skiff-clang-tidy" / hashlib.sha256(key.encode()).hexdigest()


def check_together(build: pathlib.Path, unit: Unit, files: list[pathlib.Path]) -> str:
    with tempfile.NamedTemporaryFile("w", suffix=unit.source.suffix) as source:
        source.writelines(f'#include "{path}"\n' for path in files)
        source.flush()
        only = json.dumps([{"name": str(path)} for path in files])
        options = [f"--config-file={ROOT}/.clang-tidy", "--header-filter=.*", f"--line-filter={only}"]
        # The compiler has reported its own warnings, for the whole unit.
        return findings(build, PROGRAM, *options, "--warnings-as-errors=*", source.name, "--", *unit.flags, "-w")


def check(root: pathlib.Path, build: pathlib.Path, names: list[str]) -> str:
    found, left = "", {root / name for name in names}
    for unit in sorted(units(build), key=lambda unit: left.isdisjoint(p for p in unit.inputs if is_source(p))):
        files = [path for path in dict.fromkeys(unit.inputs) if path in left]
        left -= set(files)
        if not files or (record := record_of(root, unit, files)).exists():
            continue
        if problems := check_together(build, unit, files):
            found += problems
        else:
            record.parent.mkdir(parents=True, exist_ok=True)
            record.touch()
    return found + "".join(f"{path}: not checked, because the build does not compile it\n" for path in sorted(left))


def is_source(path: pathlib.Path) -> bool:
    return path.suffix in (".cpp", ".c")
