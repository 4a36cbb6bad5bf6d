#!/usr/bin/env python3
"""Runs the checks of a release on the binaries in build/package, which ./dev package all has made from these sources, and
prints one table. A check that has passed is repeated only if its binaries or its tests have changed. Checks that mostly wait
overlap with the others. The table is also written to build/package/CHECKS.txt, and the logs are in build/release-check."""
import argparse
import concurrent.futures
import enum
import gzip
import hashlib
import json
import os
import pathlib
import platform
import re
import signal
import subprocess
import sys
import time
import typing

import libraries
import make
import sbom

ROOT = make.ROOT
PACKAGE, STATE = ROOT / "build/package", ROOT / "build/release-check"
HOST = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
PATCH = ["libraries", "upgrade", "unit", "tests", "documents"]
# Git pathspecs of the files that results depend on.
EVERYTHING = ["."]
CODE = [".", ":!docs", ":!mkdocs.yml", ":!*.md"]
HARNESS = ["dev", "third_party/packages.txt", "configs", "pyproject.toml", "tests/conftest.py", "tests/e2e/conftest.py"]
HARNESS += ["scripts", "tests/e2e/run", "tests/e2e/lib"]
READS_A_PAGE = re.compile(r'(?<!")"(docs["/]|[A-Z]+\.md")')  # a string, but not a docstring


class Load(enum.Enum):
    WAITS = enum.auto()
    ONE_CPU = enum.auto()
    ALL_CPUS = enum.auto()


class Check(typing.NamedTuple):
    arguments: list  # of ./dev; a path is a file that the result depends on
    load: Load
    files: list
    # The variables that select the binaries under test, and their architectures.
    binaries: dict = {"SKIFF": HOST}
    option: str = ""  # that gives the argument which may be None


def document_tests():
    """Returns a regular expression for the names of the tests that check a page, or run its commands."""
    modules = sorted(path for path in ROOT.glob("tests/e2e/*/test_*.py") if READS_A_PAGE.search(path.read_text()))
    return rf"tidy\.|e2e\.({'|'.join(path.stem.removeprefix('test_') for path in modules)})\b"


def checks(previous, e2e_test=None, images=None):
    """They start in this order, as far as startable() allows."""
    documents, full = document_tests(), ["--full", "--strict-skips"]
    history, arm = [*HARNESS, "tests/e2e/cluster/go"], [*HARNESS, "packaging/sysroot.py"]
    conformance = ["conformance", e2e_test, *(["--images", str(images)] if images else [])]
    return {
        "upgrade": Check(["upgrade-test", previous], Load.WAITS, [*history, "tests/upgrade"], option="--previous"),
        "soak": Check(["soak", "1h"], Load.WAITS, [*HARNESS, "tests/soak"]),
        "linearizability": Check(["linearizability"], Load.WAITS, [*history, "tests/e2e/*/test_linearizability.py"]),
        "conformance": Check(conformance, Load.WAITS, [*HARNESS, "tests/upstream/conformance.py"], option="--e2e-test"),
        "tests": Check(["test", rf"^(?!unit\.|{documents})", *full], Load.ALL_CPUS, CODE),
        "documents": Check(["test", f"^({documents})", *full], Load.ALL_CPUS, EVERYTHING),
        "unit": Check(["release-unit-tests"], Load.ALL_CPUS, [*CODE, ":!tests/e2e/*/test_*.py"]),
        "systemd": Check(["vm", "systemd"], Load.ONE_CPU, [*HARNESS, "packaging", "docs/guides/hardened-*.md"]),
        "arm64": Check(["vm", "arm64"], Load.ONE_CPU, arm, {"SKIFF_ARM64": "arm64"}),
        "armv7": Check(["vm", "armv7"], Load.ONE_CPU, arm, {"SKIFF": HOST, "SKIFF_ARMV7": "armv7"}),
        "asan": Check(["asan", "."], Load.ALL_CPUS, CODE, {}),
        "tsan": Check(["tsan", "."], Load.ALL_CPUS, CODE, {}),
    }


def startable(load, running, cpus):
    """Whether a check with this Load may start beside the `running` ones. With more at once, tests time out."""
    if load is Load.WAITS:
        return running.count(Load.WAITS) < max(1, cpus // 2)
    used = {Load.WAITS: 0, Load.ONE_CPU: 1, Load.ALL_CPUS: cpus}
    return sum(used[each] for each in [load, *running]) <= cpus


def run_all(loads, run, cpus):
    """Calls run(name) for each name in `loads`, in threads, as early as startable() allows."""
    pending, running = dict(loads), {}
    with concurrent.futures.ThreadPoolExecutor(len(loads) or 1) as pool:
        while pending or running:
            for name, load in list(pending.items()):
                if startable(load, list(running.values()), cpus):
                    running[pool.submit(run, name)] = pending.pop(name)
            for ended in concurrent.futures.wait(running, return_when="FIRST_COMPLETED").done:
                del running[ended]
                ended.result()


def replace(path, content, mode=0o644):
    """Atomically, and only if it differs, because another run may be using the file."""
    if path.exists() and path.read_bytes() == content:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f"{path.name}.{os.getpid()}")
    temporary.write_bytes(content)
    temporary.chmod(mode)
    temporary.replace(path)


def unpack():
    """Returns the packaged binaries by architecture. Each has its symbols beside it, as in a build directory."""
    if subprocess.run("cd build/package && sha256sum --check --quiet --strict SHA256SUMS", shell=True).returncode:
        sys.exit("failed to verify build/package; run ./dev package all")
    binaries, sources = {}, make.digest_of_files(make.SOURCES)
    for architecture in make.ARCHITECTURES.values():
        for path in PACKAGE.glob(f"skiff-*-linux-{architecture}.spdx.json"):
            # The unit tests and the sanitizers are built from the checkout.
            if not sbom.is_built_from(path.read_bytes(), sources):
                sys.exit(f"failed to check {architecture}: its package is from other sources; run ./dev package all")
            binary = binaries[architecture] = STATE / architecture / "skiff"
            replace(binary, (PACKAGE / f"skiff-linux-{architecture}").read_bytes(), 0o755)
            symbols = gzip.decompress((PACKAGE / f"skiff-linux-{architecture}.debug.gz").read_bytes())
            replace(binary.with_suffix(".debug"), symbols)
    return binaries


def digest_of(path):
    if not path.exists():
        raise FileNotFoundError(f"no file {path}")
    return hashlib.sha256(path.read_bytes()).hexdigest()


def record_path(name, check, binaries):
    """Returns the file for a result with the current inputs. Raises FileNotFoundError if the check cannot run."""
    if missing := set(check.binaries.values()) - set(binaries):
        raise FileNotFoundError(f"no package for {', '.join(sorted(missing))}")
    if None in check.arguments:
        raise FileNotFoundError(f"needs {check.option}")
    inputs = [digest_of(each) if isinstance(each, pathlib.Path) else each for each in check.arguments]
    inputs += [make.digest_of_files(check.files), *(digest_of(binaries[each]) for each in check.binaries.values())]
    return STATE / f"{name}-{hashlib.sha256(json.dumps(inputs).encode()).hexdigest()}.json"


def run(name, check, binaries):
    """Records the result, unless the check's inputs change meanwhile."""
    record = record_path(name, check, binaries)
    environment = {key: value for key, value in os.environ.items() if key != "SKIFF"}
    environment |= {variable: str(binaries[architecture]) for variable, architecture in check.binaries.items()}
    # A check that waits must not be delayed by the others: skiff status would report its event loop.
    command = [*(["nice", "-n", "-10"] if check.load is Load.WAITS else []), ROOT / "dev", *check.arguments]
    print(f"{time.strftime('%H:%M')} running {name}\n", end="", flush=True)  # one write, among threads
    started = time.monotonic()
    with open(STATE / f"{name}.log", "w") as log:
        code = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    if record_path(name, check, binaries) != record:
        print(f"{name} does not count: its binaries or tests changed while it ran", file=sys.stderr)
        return
    tested = [f"{each} {digest_of(binaries[each])[:12]}" for each in check.binaries.values()]
    subject = ", ".join(tested) or f"sources {make.digest_of_files(make.SOURCES)[:12]}"
    result = {"passed": code == 0, "seconds": round(time.monotonic() - started), "subject": subject}
    replace(record, json.dumps(result).encode())


class Row(typing.NamedTuple):
    verdict: str
    detail: str = ""


def recorded_row(name, check, binaries):
    try:
        record = record_path(name, check, binaries)
    except FileNotFoundError as error:
        return Row("not run", str(error))
    if not record.exists():
        earlier = [json.loads(path.read_text()) for path in sorted(STATE.glob(f"{name}-*.json"), key=os.path.getmtime)]
        passed = [result["subject"] for result in earlier if result["passed"] and "subject" in result]
        return Row("not run", f"last passed for {passed[-1]}" if passed else "")
    result = json.loads(record.read_text())
    if not result["passed"]:
        return Row("FAILED", f"see {STATE.relative_to(ROOT)}/{name}.log")
    return Row("passed", f"{result['seconds'] / 60:.0f} min, {result['subject']}")


def is_due(name, check, binaries):
    try:
        record = record_path(name, check, binaries)
    except FileNotFoundError:
        return False
    return not (record.exists() and json.loads(record.read_text())["passed"])


def library_row(binaries):
    """Never taken from an earlier run, because Debian may have published an update since."""
    pending = set()
    try:
        for architecture, binary in binaries.items():
            found = libraries.pending_updates(libraries.embedded(binary.read_bytes()), make.debian_name(architecture))
            pending |= {library["package"] for library, *_ in found}
    except SystemExit as error:
        return Row("FAILED", str(error).splitlines()[0])
    return Row("FAILED", f"Debian has updated {', '.join(sorted(pending))}") if pending else Row("passed")


def main():
    parser = argparse.ArgumentParser(prog="./dev release-check", description=__doc__)
    names = ["libraries", *checks(None)]
    parser.add_argument("only", nargs="*", metavar="CHECK", help=f"run only these of: {', '.join(names)}")
    parser.add_argument("--patch", action="store_true", help=f"run those and the checks of a patch: {', '.join(PATCH)}")
    for option, metavar, text in (
        ("--previous", "BINARY", "the release to upgrade from and roll back to"),
        ("--e2e-test", "PROGRAM", "e2e.test of a Kubernetes release, for the check conformance"),
        ("--images", "DIR", "its images as archives of `docker save`, instead of pulling them"),
    ):
        parser.add_argument(option, type=lambda path: pathlib.Path(path).resolve(), metavar=metavar, help=text)
    options = parser.parse_args()
    if unknown := set(options.only) - set(names):
        parser.error(f"there is no check {', '.join(sorted(unknown))}")
    selected = options.only + (PATCH if options.patch else []) or names
    if "upgrade" in selected and not (options.previous and options.previous.is_file()):
        parser.error("the check upgrade needs --previous, with the binary of the previous release")
    if "conformance" in selected and not (options.e2e_test and options.e2e_test.is_file()):
        parser.error("the check conformance needs --e2e-test, with the program e2e.test of a Kubernetes release")
    os.chdir(ROOT)
    binaries, known = unpack(), checks(options.previous, options.e2e_test, options.images)
    rows = {"libraries": library_row(binaries) if "libraries" in selected else Row("not run")}
    due = {name: check.load for name, check in known.items() if name in selected and is_due(name, check, binaries)}
    run_all(due, lambda name: run(name, known[name], binaries), len(os.sched_getaffinity(0)))
    rows |= {name: recorded_row(name, check, binaries) for name, check in known.items()}
    changes = " with uncommitted changes" if make.git("status", "--porcelain", "--untracked-files=no") else ""
    table = f"skiff {make.project_version()}, commit {make.git('rev-parse', 'HEAD')[0][:9]}{changes}\n"
    table += "".join(f"{name:16} {row.verdict:8} {row.detail}".rstrip() + "\n" for name, row in rows.items())
    replace(PACKAGE / make.CHECKS, table.encode())
    print("\n" + table, end="")
    return any(rows[name].verdict != "passed" for name in selected)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # an interrupted check must not be recorded as failed
    sys.exit(main())
