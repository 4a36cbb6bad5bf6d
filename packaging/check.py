#!/usr/bin/env python3
"""Runs every check of a release on the binaries in build/package, which ./dev package all has made from this commit, and
prints one table. That takes many hours. A check that has passed for the same commit and binaries is not repeated, so an
interrupted run can be resumed, and different checks can run at once. The logs are in build/release-check."""
import argparse
import gzip
import hashlib
import json
import os
import pathlib
import platform
import signal
import subprocess
import sys
import tarfile
import time
import typing

import libraries
import make

ROOT = make.ROOT
PACKAGE, STATE = ROOT / "build/package", ROOT / "build/release-check"
HOST = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())


class Check(typing.NamedTuple):
    arguments: list  # of ./dev; a path is a file that the result depends on
    # The variables that select the binaries under test, and their architectures.
    binaries: dict = {"SKIFF": HOST}


def checks(previous):
    """The short ones come first."""
    return {
        "upgrade": Check(["upgrade-test", previous]),
        "upgrade-etcd": Check(["upgrade-test", previous, "--etcd"]),
        "arm64": Check(["vm", "arm64"], {"SKIFF_ARM64": "arm64"}),
        "armv7": Check(["vm", "armv7"], {"SKIFF": HOST, "SKIFF_ARMV7": "armv7"}),
        "tests": Check(["test", "--full", "--strict-skips"]),
        "linearizability": Check(["linearizability"]),
        "systemd": Check(["vm", "systemd"]),
        "soak": Check(["soak", "1h"]),
        "asan": Check(["asan", "."], {}),
        "tsan": Check(["tsan", "."], {}),
    }


def replace(path, content, mode=0o644):
    """Atomically, and only if it differs, because another run may be using the file."""
    if path.exists() and path.read_bytes() == content:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f"{path.name}.{os.getpid()}")
    temporary.write_bytes(content)
    temporary.chmod(mode)
    temporary.replace(path)


def clean_commit():
    """Returns HEAD, and exits if the checkout differs from it."""
    if make.git("status", "--porcelain", "--untracked-files=no"):
        sys.exit("failed to check the release: the checkout has changes; commit them and run ./dev package all")
    return make.git("rev-parse", "HEAD")[0]


def unpack():
    """Returns the packaged binaries by architecture. Each has its symbols beside it, as in a build directory."""
    if subprocess.run("cd build/package && sha256sum --check --quiet --strict SHA256SUMS", shell=True).returncode:
        sys.exit("failed to verify build/package; run ./dev package all")
    binaries = {}
    for architecture in make.ARCHITECTURES.values():
        for path in PACKAGE.glob(f"skiff-*-linux-{architecture}.tar.gz"):
            with tarfile.open(path) as archive:
                if archive.next().mtime != make.epoch():
                    sys.exit(f"failed to check {path.name}: it is from another commit; run ./dev package all")
            binary = binaries[architecture] = STATE / architecture / "skiff"
            replace(binary, (PACKAGE / f"skiff-linux-{architecture}").read_bytes(), 0o755)
            symbols = gzip.decompress((PACKAGE / f"skiff-linux-{architecture}.debug.gz").read_bytes())
            replace(binary.with_suffix(".debug"), symbols)
    return binaries


def inputs_digest(check, commit, binaries):
    """Returns what a result is valid for. Raises FileNotFoundError if the check cannot run."""
    if missing := set(check.binaries.values()) - set(binaries):
        raise FileNotFoundError(f"no package for {', '.join(sorted(missing))}")
    files = [binaries[each] for each in check.binaries.values()]
    files += [each for each in check.arguments if isinstance(each, pathlib.Path)]
    digest = hashlib.sha256(commit.encode())
    for path in files:
        if not path.exists():
            raise FileNotFoundError(f"no file {path}")
        digest.update(path.read_bytes())
    return digest.hexdigest()


def run(name, check, binaries):
    environment = {key: value for key, value in os.environ.items() if key != "SKIFF"}
    environment |= {variable: str(binaries[architecture]) for variable, architecture in check.binaries.items()}
    print(f"{time.strftime('%H:%M')} running {name}", flush=True)
    started = time.monotonic()
    with open(STATE / f"{name}.log", "w") as log:
        command = [ROOT / "dev", *check.arguments]
        code = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    return {"passed": code == 0, "seconds": round(time.monotonic() - started)}


def library_row(binaries):
    """Never taken from an earlier run, because Debian may have published an update since."""
    pending = set()
    try:
        for architecture, binary in binaries.items():
            found = libraries.pending_updates(libraries.embedded(binary.read_bytes()), make.debian_name(architecture))
            pending |= {library["package"] for library, *_ in found}
    except SystemExit as error:
        return "FAILED", str(error).splitlines()[0]
    return ("FAILED", f"Debian has updated {', '.join(sorted(pending))}") if pending else ("passed", "")


def main():
    parser = argparse.ArgumentParser(prog="./dev release-check", description=__doc__)
    names = ["libraries", *checks(None)]
    parser.add_argument("only", nargs="*", metavar="CHECK", help=f"run only these of: {', '.join(names)}")
    parser.add_argument(
        "--previous",
        type=pathlib.Path,
        default=ROOT / "build/skiff",
        metavar="BINARY",
        help="the release to upgrade from and roll back to (default build/skiff, for the first release)",
    )
    options = parser.parse_args()
    if unknown := set(options.only) - set(names):
        parser.error(f"there is no check {', '.join(sorted(unknown))}")
    previous = options.previous.resolve()
    os.chdir(ROOT)
    commit, binaries, selected = clean_commit(), unpack(), options.only or names
    rows = {"libraries": library_row(binaries) if "libraries" in selected else ("not run", "")}
    for name, check in checks(previous).items():
        try:
            inputs = inputs_digest(check, commit, binaries)
        except FileNotFoundError as error:
            rows[name] = "not run", str(error)
            continue
        record = STATE / f"{name}-{inputs}.json"
        result = json.loads(record.read_text()) if record.exists() else None
        if name in selected and not (result and result["passed"]):
            result = run(name, check, binaries)
            if clean_commit() != commit:
                sys.exit(f"failed to check the release: the checkout moved to another commit during {name}")
            replace(record, json.dumps(result).encode())
        if not result:
            rows[name] = "not run", ""
        elif result["passed"]:
            rows[name] = "passed", f"{result['seconds'] / 60:.0f} min"
        else:
            rows[name] = "FAILED", f"see {STATE.relative_to(ROOT)}/{name}.log"
    print(f"\nskiff {make.project_version()}, commit {commit[:9]}")
    for name, (verdict, detail) in rows.items():
        print(f"{name:16} {verdict:8} {detail}".rstrip())
    return any(rows[name][0] != "passed" for name in selected)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # an interrupted check must not be recorded as failed
    sys.exit(main())
