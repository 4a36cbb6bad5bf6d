"""Runs fuzz targets under libFuzzer, AddressSanitizer and UBSan, each until its coverage levels off."""
import argparse
import hashlib
import math
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
BUILD = HERE.parents[1] / "build-fuzz"
FIRST_ROUND_SECONDS, MIN_INPUTS, MAX_KEPT_BYTES = 5, 50_000, 16 * 1024
TARGETS = sorted(path.stem.removeprefix("fuzz_") for path in HERE.glob("fuzz_*.cpp") if path.stem != "fuzz_main")
# The targets that neither an anonymous peer nor a tenant reaches, by the source of their input.
NOT_EXPOSED = {
    "an administrator": ["age", "kubectl", "s3", "scheduler"],
    "a server or its datastore": ["etcd", "history_block", "raft", "seal", "snapshot", "tunnel"],
    "a program on the node": ["cni", "shim"],
}
EXPOSED = [name for name in TARGETS if not any(name in names for names in NOT_EXPOSED.values())]
# The short string literals in these folders of src are a target's dictionary.
KEYWORDS = {
    "api": ["controlplane/apiserver/handlers"],
    "cel": ["api/cel"],
    "crd": ["api/crd", "api/cel", "api/formats"],
    "jwt": ["controlplane/apiserver/authn", "api/cel"],
    "patch": ["api/patch"],
}


def write_dictionary(folders, path):
    sources = [file for folder in folders for file in (HERE.parents[1] / "src" / folder).glob("*.cpp")]
    words = {word for file in sources for word in re.findall(r'"[\w$./+-]{2,40}"', file.read_text(), re.ASCII)}
    path.write_text("\n".join(sorted(words)) + "\n")
    return path


def unpack_kept_inputs(name, corpus):
    """corpus.hpp describes the format."""
    for path in HERE.glob(f"*/{name}.txt"):
        for line in path.read_text().splitlines():
            if not line.startswith("#"):
                data = urllib.parse.unquote_to_bytes(line)
                (corpus / hashlib.sha1(data).hexdigest()).write_bytes(data)


def keep(name, run, corpus):
    """Keeps the inputs that add the most edges per byte."""
    with tempfile.TemporaryDirectory() as seeds, tempfile.NamedTemporaryFile("r") as control:
        # For each input, the control file lists the edges that neither the seeds nor shorter inputs reach.
        run(seeds, corpus, "-merge=1", f"-merge_control_file={control.name}")
        _, seed_count, *lines = pathlib.Path(control.name).read_text().splitlines()
    plain = bytes(byte for byte in range(0x20, 0x7F) if byte not in b"%#")
    ranked = []
    for _, index, *edges in (line.split() for line in lines if line.startswith("COV ")):
        if edges and int(index) >= int(seed_count):
            line = urllib.parse.quote(pathlib.Path(lines[int(index)]).read_bytes(), plain) + "\n"
            ranked.append((len(line) / len(edges), line))
    kept = []
    for _, line in sorted(ranked):
        if sum(map(len, kept)) + len(line) <= MAX_KEPT_BYTES:
            kept.append(line)
    (HERE / "corpus" / f"{name}.txt").write_text("# Written by ./dev fuzz.\n" + "".join(sorted(kept)))


def children_cpu_seconds():
    times = os.times()
    return times.children_user + times.children_system


def fuzz_until_level(run, corpus, options):
    """Each round doubles the time. Coverage has leveled off if a round adds less than 0.5%.

    An exposed target continues until it has had its time on a CPU, so that a busy machine does not shorten its run."""
    seconds, inputs, edges, level = 0, 0, 0, False
    while seconds < options.seconds and not level:
        left = options.seconds - seconds
        duration = left if options.exposed else min(left, seconds or FIRST_ROUND_SECONDS)
        began = children_cpu_seconds()
        output = run(corpus, f"-max_total_time={duration}")
        if options.exposed:
            duration = max(1, math.ceil(children_cpu_seconds() - began))
        tried, reached = map(int, re.search(r"^#(\d+)\s+DONE +cov: (\d+)", output, re.M).groups())
        has_doubled = not options.exposed and duration == seconds
        level = has_doubled and inputs + tried >= MIN_INPUTS and reached < edges * 1.005
        seconds, inputs, edges = seconds + duration, inputs + tried, reached
    return f"{edges} edges, {inputs} inputs, {seconds} s, {'leveled off' if level else 'out of time'}"


def fuzz(name, options):
    """Returns False if the target failed."""
    program, corpus = BUILD / "tests" / "fuzz" / f"fuzz_{name}", BUILD / "fuzz" / name
    # The program changes only with the sources that it contains.
    passed, digest = corpus.with_suffix(".passed"), hashlib.sha256(program.read_bytes()).hexdigest()
    if options.exposed and not options.keep and passed.exists():
        last_digest, seconds, result = passed.read_text().split(" ", 2)
        if last_digest == digest and int(seconds) >= options.seconds:
            print(f"{name}: {result} (an earlier run)", flush=True)
            return True
    corpus.mkdir(parents=True, exist_ok=True)
    unpack_kept_inputs(name, corpus)
    log = corpus.with_suffix(".log")
    flags = [
        f"-artifact_prefix={corpus}-",
        "-max_len=4096",
        "-len_control=100",
        "-timeout=120",
        "-detect_leaks=0",
        "-reload=0",
        "-print_funcs=0",
        "-entropic_scale_per_exec_time=1",
    ]
    if name in KEYWORDS:
        flags.append(f"-dict={write_dictionary(KEYWORDS[name], corpus.with_suffix('.dict'))}")

    def run(*arguments):
        with open(log, "w") as errors:
            subprocess.run([program, *arguments, *flags], stderr=errors, check=True)
        return log.read_text(errors="replace")

    try:
        result = fuzz_until_level(run, corpus, options)
        print(f"{name}: {result}", flush=True)
        if options.exposed:
            passed.with_suffix(".new").write_text(f"{digest} {options.seconds} {result}")
            passed.with_suffix(".new").replace(passed)
        if options.keep:
            keep(name, run, corpus)
    except subprocess.CalledProcessError:
        passed.unlink(missing_ok=True)
        print(f"{name}: FAILED; see {log}", flush=True)
        return False
    return True


def main():
    parser = argparse.ArgumentParser(prog="./dev fuzz", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"default: all of {', '.join(TARGETS)}")
    parser.add_argument("--seconds", type=int, default=600, help="maximum time for each target (default: 600)")
    parser.add_argument(
        "--exposed",
        action="store_true",
        help="use all of --seconds as CPU time, even if coverage levels off, and skip the targets that have had them since their "
        "sources changed; NAME then defaults to those that an anonymous peer or a tenant reaches",
    )
    parser.add_argument("--list", action="store_true", help="only print the selected targets")
    parser.add_argument("--keep", action="store_true", help="rewrite tests/fuzz/corpus from the inputs found")
    options = parser.parse_args()
    names = options.names or (EXPOSED if options.exposed else TARGETS)
    if unknown := set(names) - set(TARGETS):
        parser.error(f"unknown fuzz target: {', '.join(sorted(unknown))}")
    if options.list:
        sys.exit(print(*names, sep="\n"))
    os.environ["SKIFF_SANITIZER_REPORTS"] = os.devnull  # they are in each target's log
    # Faster. Replay a crash to see the stacks of allocations.
    os.environ.setdefault("ASAN_OPTIONS", "malloc_context_size=0:quarantine_size_mb=16")
    sys.exit(0 if all([fuzz(name, options) for name in names]) else 1)


if __name__ == "__main__":
    main()
