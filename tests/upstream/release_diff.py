#!/usr/bin/env python3
"""Records what a kube-apiserver serves and how it answers mutated writes, and compares skiff's emulation with that.

`record` starts the kube-apiserver and etcd of a directory, and sends the writes of write_diff.py. `replay`
starts those of `skiff envtest`, as the recorded release. Both run in a network namespace of their own.
The exit status of `replay` is 1 if anything differs. See docs/internals/upstream.md.
"""
import argparse
import gzip
import json
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import api_diff  # noqa: E402
import sandbox  # noqa: E402
import upstream  # noqa: E402
import write_diff  # noqa: E402
from common import SKIFF, run  # noqa: E402

FLAGS = "--service-cluster-ip-range=10.43.0.0/16", "--allow-privileged", "--disable-admission-plugins=ServiceAccount"
SETTLING_SECONDS = 0.1  # until skiff has seen a webhook, policy or quota that acts on later requests


class Echo:
    """In place of a second server: repeats the last answer of the first, and keeps it."""

    def __init__(self, server):
        self.get, self.last, request = server.get, None, server.request

        def remember(*arguments):
            self.last = request(*arguments)
            return self.last

        server.request = remember

    def request(self, *_):
        return self.last


def description_of(server):
    def get(path):
        return server.request("GET", path).body

    return {
        "version": get("/version"),
        "openapi": get("/openapi/v2"),
        "discovery": api_diff.discovery_of(get),
        "roles": api_diff.roles_of(get),
    }


def start(programs):
    upstream.start(programs, *FLAGS, "--advertise-address=192.0.2.1")
    kubeconfig = sandbox.directory() / "kubeconfig"
    kubeconfig.write_text(json.dumps(upstream.KUBECONFIG))
    return write_diff.Server(kubeconfig)


def record(args):
    server = start(args.upstream)
    echo, total = Echo(server), 0
    with gzip.open(args.file, "wt", compresslevel=1) as file:
        print(json.dumps(description_of(server)), file=file, flush=True)
        for round_cases in write_diff.rounds((server, echo), write_diff.manifests(args.folders), args.seed):
            cases = [{**case, "answer": echo.last} for case in round_cases]
            print(json.dumps(cases), file=file, flush=True)
            if (total := total + len(cases)) >= args.count:
                return 0
    return f"kube-apiserver stopped answering after {total} writes"


def settle(case):
    time.sleep(SETTLING_SECONDS if write_diff.LINGERS.search(case["kind"]) else 0)


def replay_round(server, cases):
    """Yields the cases with their differences, by the rules of write_diff.one_round()."""
    known, first = set(), cases[0]
    for case in cases:
        theirs = write_diff.Answer(*case["answer"])
        ours = server.request(case["method"], case["url"], case["body"], write_diff.MEDIA.get(case["verb"], "json"))
        found = [d for d in write_diff.compare(theirs, ours, case["path"]) if d[:2] not in known]
        if not case["path"]:
            known.update(d[:2] for d in found)
        yield (result := {**case, "codes": [theirs.code, ours.code], "differences": found, "ours": ours})
        if write_diff.have_parted(result) if case["path"] else ours.code != 201:
            break
        if "dryRun" not in case["url"] and ours.code < 300:
            settle(case)
    write_diff.remove(server, first["url"].partition("?")[0] + "/" + first["body"]["metadata"]["name"])
    settle(first)


def compare_descriptions(theirs, ours):
    """Returns the number of differences."""
    parts = {
        "Operations": lambda description: api_diff.operations(description["openapi"]),
        "Fields": lambda description: api_diff.fields(description["openapi"]),
        "API versions": lambda description: {(one["groupVersion"],): True for one in description["discovery"]},
        "Discovery": lambda description: api_diff.resources(description["discovery"]),
        "Default roles": lambda description: api_diff.grants(description["roles"]),
    }
    return sum(api_diff.report(title, read(theirs), read(ours)) for title, read in parts.items())


def replay(args):
    with gzip.open(args.file, "rt") as file:
        recorded = json.loads(next(file))
        programs = sandbox.directory()
        run(SKIFF, "envtest", "--emulated-version=1." + recorded["version"]["minor"], programs)
        server, report = start(programs), write_diff.Report(args.log and args.log.open("w"))
        differences = compare_descriptions(recorded, description_of(server))
        server.request("POST", "/api/v1/namespaces", write_diff.NAMESPACE)
        for line in file:
            for case in replay_round(server, json.loads(line)):
                report.add(case)
    return report.print() or int(differences > 0)


def absolute(text):
    return pathlib.Path(text).resolve()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    recording, replaying = commands.add_parser("record"), commands.add_parser("replay")
    for command, action in (recording, record), (replaying, replay):
        command.add_argument("file", type=absolute, help="the recording")
        command.set_defaults(run=action)
    recording.add_argument("upstream", type=absolute, help="the directory of kube-apiserver and etcd")
    recording.add_argument("seed", type=int)
    recording.add_argument("count", type=int, help="the number of writes")
    recording.add_argument("folders", type=absolute, nargs="+", help="are searched for manifests")
    replaying.add_argument("--log", type=absolute, help="a file for one JSON line for each write")
    args = parser.parse_args()
    sandbox.enter()
    with sandbox.script():
        return args.run(args)


if __name__ == "__main__":
    sys.exit(main())
