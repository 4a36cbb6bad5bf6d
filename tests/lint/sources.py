"""Selects the files that the formatters and linters check."""
import pathlib
import re
import subprocess

# The linters check only files that were created after this commit, release 0.2.0.
BASELINE = "dca4bab7c"
INTERPRETERS = {".py": rb"python3?", ".sh": rb"(ba|da)?sh"}


def git(root: pathlib.Path, *arguments: str) -> list[str]:
    output = subprocess.check_output(["git", *arguments, "-z"], cwd=root, text=True)
    return [name for name in output.split("\0") if (root / name).is_file()]


def has_commit(root: pathlib.Path, commit: str) -> bool:
    return subprocess.run(["git", "cat-file", "-e", commit], cwd=root, capture_output=True).returncode == 0


def untracked(root: pathlib.Path) -> list[str]:
    return git(root, "ls-files", "--others", "--exclude-standard")


def created(root: pathlib.Path, since: str) -> list[str]:
    """Returns the files that were created after the commit `since`. Moving a file does not create one."""
    return git(root, "diff", "--name-only", "--find-renames", "--diff-filter=A", since) + untracked(root)


def changed(root: pathlib.Path, since: str) -> list[str]:
    return git(root, "diff", "--name-only", since) + untracked(root)


def suffix_of(path: pathlib.Path) -> str:
    """Returns the suffix of a file, or for a script without one the suffix of its interpreter's files."""
    if path.suffix:
        return path.suffix
    with path.open("rb") as file:
        line = file.readline(200)
    return next((suffix for suffix, name in INTERPRETERS.items() if re.match(rb"#!.*[/ ]%s\s" % name, line)), "")


def with_suffix(root: pathlib.Path, names: list[str], suffixes: tuple[str, ...]) -> list[str]:
    return [name for name in names if suffix_of(root / name) in suffixes]
