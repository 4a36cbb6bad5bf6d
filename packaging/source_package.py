#!/usr/bin/env python3
"""Fetches the source of an installed Debian package: source_package.py PACKAGE DIRECTORY

Prints the folder in DIRECTORY that has it, with Debian's patches, and downloads nothing if that exists. apt verifies
it with the host's keys, and uses a private list directory, so the host is unchanged and root is not needed."""
import pathlib
import re
import subprocess
import sys
import tempfile

import sysroot

APT = pathlib.Path("/etc/apt")


def as_sources(text: str) -> str:
    """Returns apt's configuration of archives, in either format, for source packages in place of binary ones."""
    text = re.sub(r"(?m)^[ \t]*deb-src\s.*$", "", text)
    return re.sub(r"(?m)^[ \t]*deb(?=\s)", "deb-src", re.sub(r"(?mi)^Types:.*$", "Types: deb-src", text))


def fetch(name: str, version: str, target: pathlib.Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        state = pathlib.Path(scratch)
        architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
        options = sysroot.private_apt(architecture, state, sysroot.release())
        (state / "parts").mkdir()
        for file in (*APT.glob("sources.list"), *APT.glob("sources.list.d/*")):
            if file.suffix in (".list", ".sources"):
                (state / "parts" / file.name).write_text(as_sources(file.read_text()))
        options += ["--option=Dir::Etc::SourceList=/dev/null", f"--option=Dir::Etc::SourceParts={state}/parts"]
        # The update fails for archives that have no sources, which only matters if the download does too.
        commands = ["update"], ["source", "--only-source", f"{name}={version}"]
        runs = [subprocess.run(["apt-get", *options, *c], cwd=state, capture_output=True, text=True) for c in commands]
        if runs[-1].returncode != 0:
            errors = "".join(run.stderr for run in runs)
            sys.exit(
                f"{errors}failed to fetch the source of {name} {version}; check the network, or upgrade the package"
            )
        (unpacked,) = state.glob("*/debian")
        try:
            unpacked.parent.rename(target)
        except OSError:
            if not target.exists():  # or the build of another preset was quicker
                raise


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    query = ["dpkg-query", "--show", "--showformat=${source:Package} ${source:Version}\n", sys.argv[1]]
    name, version = subprocess.check_output(query, text=True).split()[:2]
    target = pathlib.Path(sys.argv[2]).resolve() / f"{name}-{version}"
    if not target.exists():
        fetch(name, version, target)
    print(target)


if __name__ == "__main__":
    main()
