"""Runs the formatters and linters. Each function checks files below `root`, and returns the findings as text."""
import os
import pathlib
import subprocess

import programs

ROOT = pathlib.Path(__file__).resolve().parents[2]
CPP = (".cpp", ".hpp", ".c", ".h")


def findings(root: pathlib.Path, *command: str, **variables: str) -> str:
    done = subprocess.run(command, cwd=root, env=os.environ | variables, capture_output=True, text=True)
    return f"{done.stdout}{done.stderr}{command[0]}: exit code {done.returncode}\n" if done.returncode else ""


def clang_format(root: pathlib.Path, names: list[str]) -> str:
    style = f"--style=file:{ROOT}/.clang-format"
    return findings(root, programs.from_pypi("clang-format"), style, "--dry-run", "-Werror", *names)


def black(root: pathlib.Path, names: list[str]) -> str:
    return findings(root, programs.from_pypi("black"), f"--config={ROOT}/pyproject.toml", "--check", "--diff", *names)


def flake8(root: pathlib.Path, names: list[str]) -> str:
    return findings(root, programs.from_pypi("flake8"), f"--config={ROOT}/.flake8", *names)


def flake8_errors(root: pathlib.Path, names: list[str]) -> str:
    """Checks only the rules that the files of the baseline meet."""
    return findings(root, programs.from_pypi("flake8"), "--isolated", "--select=F,E9", *names)


def mypy(root: pathlib.Path, names: list[str]) -> str:
    """Checks the files that are not tests. Scripts import their neighbours, so each folder has a run of its own."""
    folders: dict[str, list[str]] = {}
    for name in names:
        if not is_test(pathlib.PurePath(name)):
            folders.setdefault(os.path.dirname(name), []).append(name)
    # The files of the baseline have no annotations, and new files may call them.
    options = ["--strict", "--allow-untyped-calls", "--follow-imports=silent", "--scripts-are-modules"]
    command = [programs.from_pypi("mypy"), *options, f"--cache-dir={programs.TOOLS}/mypy"]
    return "".join(findings(root, *command, *files) for files in folders.values())


def is_test(path: pathlib.PurePath) -> bool:
    return path.name.startswith("test_") or (path.parts[0] == "tests" and path.parts[1] not in ("lint", "tidy"))


def eslint(root: pathlib.Path, names: list[str]) -> str:
    return findings(root, *programs.eslint(), "--max-warnings=0", *names)


def shellcheck(root: pathlib.Path, names: list[str]) -> str:
    return findings(root, "shellcheck", "--format=gcc", "--external-sources", *names)


def go_vet(root: pathlib.Path, names: list[str]) -> str:
    """Checks the packages of the files, because Go cannot check a part of one."""
    folders = sorted({(root / name).parent for name in names})
    return "".join(findings(folder, "go", "vet", ".", GOTOOLCHAIN="local") for folder in folders)
