"""Runs fuzz targets under libFuzzer, AddressSanitizer and UBSan, each until its coverage levels off."""
import argparse
import os
import pathlib
import re
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
BUILD = HERE.parents[1] / "build-asan"
TARGETS = sorted(path.stem.removeprefix("fuzz_") for path in HERE.glob("fuzz_*.cpp") if path.stem != "fuzz_main")
# The parsers that are reachable without credentials, and the stream protocols.
EXPOSED = [
    *("tls", "http", "http2", "jwt", "csr", "skiff_api"),
    *("ingress", "ingress_policy", "h2c", "dns", "dns_server"),
    *("spdy", "streams", "tunnel", "raft", "shim", "kubelet"),
]
# The short string literals in these folders of src are a target's dictionary.
KEYWORDS = {
    "api": ["apiserver/handlers"],
    "cel": ["api/cel"],
    "crd": ["api/crd", "api/cel", "api/formats"],
    "jwt": ["apiserver/authn", "api/cel"],
    "patch": ["api/patch"],
}


def write_dictionary(folders, path):
    sources = [file for folder in folders for file in (HERE.parents[1] / "src" / folder).glob("*.cpp")]
    words = {word for file in sources for word in re.findall(r'"[\w$./+-]{2,40}"', file.read_text(), re.ASCII)}
    path.write_text("\n".join(sorted(words)) + "\n")
    return path


def fuzz(name, options):
    """Returns False if the target failed."""
    program = BUILD / "tests" / "fuzz" / f"fuzz_{name}"
    corpus = BUILD / "fuzz" / name
    corpus.mkdir(parents=True, exist_ok=True)
    log = corpus.with_suffix(".log")
    flags = [
        f"-artifact_prefix={corpus}-",
        "-max_len=4096",
        "-len_control=100",
        "-timeout=120",
        "-detect_leaks=0",
        "-reload=0",
        "-entropic_scale_per_exec_time=1",
    ]
    if name in KEYWORDS:
        flags.append(f"-dict={write_dictionary(KEYWORDS[name], corpus.with_suffix('.dict'))}")
    mode = "full" if options.exposed else "run"
    with open(log, "w") as errors:
        done = subprocess.run(
            [program, mode, corpus, str(options.seconds), *flags], stdout=subprocess.PIPE, stderr=errors, text=True
        )
    print(f"{name}: {done.stdout.strip() if done.returncode == 0 else f'FAILED; see {log}'}", flush=True)
    if done.returncode == 0 and options.keep:
        subprocess.run([program, "keep", corpus], check=True)
    return done.returncode == 0


def main():
    parser = argparse.ArgumentParser(prog="./dev fuzz", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"default: all of {', '.join(TARGETS)}")
    parser.add_argument("--seconds", type=int, default=600, help="maximum CPU time for each target (default: 600)")
    parser.add_argument(
        "--exposed",
        action="store_true",
        help=f"use all of --seconds, even if coverage levels off; NAME then defaults to {', '.join(EXPOSED)}",
    )
    parser.add_argument("--keep", action="store_true", help="rewrite tests/fuzz/corpus from the inputs found")
    options = parser.parse_args()
    names = options.names or (EXPOSED if options.exposed else TARGETS)
    if unknown := set(names) - set(TARGETS):
        parser.error(f"unknown fuzz target: {', '.join(sorted(unknown))}")
    os.environ["SKIFF_SANITIZER_REPORTS"] = os.devnull  # they are in each target's log
    # Faster. Replay a crash to see the stacks of allocations.
    os.environ.setdefault("ASAN_OPTIONS", "malloc_context_size=0:quarantine_size_mb=16")
    sys.exit(0 if all([fuzz(name, options) for name in names]) else 1)


if __name__ == "__main__":
    main()
