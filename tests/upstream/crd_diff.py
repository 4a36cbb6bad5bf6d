#!/usr/bin/env python3
"""Compares how kube-apiserver and skiff treat other people's CRDs.

`record` installs the CRDs of a folder in kube-apiserver, without their conversion webhooks, sends generated creates,
patches, applies and changed schemas, and writes the requests and answers to a file. `replay` sends them to skiff. The
status and the stored object must be equal; exit status 1 otherwise. It also counts answers whose causes, warnings or
table cells differ.
"""
import argparse
import collections
import json
import pathlib
import random
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e" / "lib"))
import sandbox
import upstream
from api import condition, objects
from common import wait_for
from crd_objects import FORMATS, Generator, schemas_in, with_changed_schema, with_typo
from extensions import DEFINITIONS, crd, crd_version, object_schema
from nodes import API_ONLY, Server

BATCH = 40
MAX_CHANGED_BYTES = 6000  # only small CRDs get changed schemas, since upstream validates them whole
APPLY = {"Content-Type": "application/apply-patch+yaml"}
TABLE = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}


def definitions(folder, count, max_bytes):
    """Yields a random sample with distinct names. Descriptions are shortened."""
    files = sorted(file for file in folder.rglob("*.yaml") if file.stat().st_size <= max_bytes)
    random.Random(0).shuffle(files)
    seen = set()
    for one in (one for file in files for one in objects(file)):
        if one.get("apiVersion") != "apiextensions.k8s.io/v1" or one["metadata"]["name"] in seen:
            continue
        seen.add(one["metadata"]["name"])
        one["spec"].pop("conversion", None)
        versions = one["spec"]["versions"]
        if len(versions) == 1:  # some catalogs have a file for each version
            versions[0].update(served=True, storage=True)
        for version in versions:
            for schema in schemas_in(version.get("schema", {}).get("openAPIV3Schema", {})):
                if schema.get("description"):
                    schema["description"] = "d"
        yield json.loads(json.dumps(one))
        if len(seen) == count:
            return


def answer_of(response):
    body = response.body
    answer = {"status": response.status, "warnings": len(response.warnings)}
    if response.status >= 300:
        causes = (body.get("details") or {}).get("causes") or []
        return {
            **answer,
            "causes": sorted({f"{c.get('field')} {c.get('reason')}" for c in causes}),
            "text": body["message"][:600],
        }
    if body["apiVersion"] == "meta.k8s.io/v1":
        dates = [column["type"] == "date" for column in body["columnDefinitions"]]
        is_time = lambda cell, date: date or cell == body["rows"][0]["object"]["metadata"]["creationTimestamp"]
        rows = [[bool(c) if is_time(c, date) else c for c, date in zip(row["cells"], dates)] for row in body["rows"]]
        return {**answer, "cells": rows}
    if body["apiVersion"] == "apiextensions.k8s.io/v1":
        return {**answer, "stored": body["spec"]}
    return {**answer, "stored": {**body, "metadata": body["metadata"].get("generation")}}


class Recorder:
    def __init__(self, api, file):
        self.api, self.file = api, file

    def send(self, method, path, body=None, headers=None, note=""):
        response = self.api.attempt(method, path, body, headers)
        if not response.status:  # some invalid schemas make upstream panic
            return False
        answer = answer_of(response)
        print(json.dumps({"request": [method, path, body, headers], "answer": answer, "note": note}), file=self.file)
        return answer["status"] < 300

    def install(self, batch):
        """Returns the CRDs that are served."""
        created = [one for one in batch if self.send("POST", DEFINITIONS, one)]
        served = [one for one in created if is_established(self.api, one["metadata"]["name"])]
        time.sleep(3)  # upstream delays the creates in a CRD's first two seconds
        return served

    def change_schema(self, chance, definition):
        for _ in range(6 if len(json.dumps(definition)) < MAX_CHANGED_BYTES else 0):
            changed, keywords = with_changed_schema(chance, definition)
            self.send("POST", DEFINITIONS + "?dryRun=All", changed, note=keywords)

    def write_objects(self, chance, definition):
        spec = definition["spec"]
        version = max(spec["versions"], key=lambda one: (one["served"], one["storage"]))
        path = collection(definition, version["name"])

        def generate(oddity):
            fields = Generator(chance, oddity).value(version["schema"]["openAPIV3Schema"])
            kind = {"apiVersion": f"{spec['group']}/{version['name']}", "kind": spec["names"]["kind"]}
            return {**fields, **kind, "metadata": {"name": "a"}}

        for oddity in 0.01, 0.03, 0.1:
            self.send("POST", path + "?dryRun=All", generate(oddity))
        if not any(self.send("POST", path, generate(0)) for _ in range(4)):
            return
        for oddity in 0, 0.03:
            self.send("PATCH", path + "/a", generate(oddity))
            if "status" in (version.get("subresources") or {}):
                self.send("PATCH", path + "/a/status", generate(oddity))
        self.send("GET", path + "/a", None, TABLE)
        self.send("PATCH", path + "/a?fieldManager=a&force=true&dryRun=All", generate(0), APPLY)

    def write_formats(self, chance):
        schema = object_schema(**{name: {"type": "string", "format": name} for name in FORMATS})
        (definition,) = self.install([crd("Format", crd_version(schema))])
        for _ in range(800):
            fields = {name: with_typo(chance, chance.choice(samples)) for name, samples in FORMATS.items()}
            body = {"apiVersion": "example.com/v1", "kind": "Format", "metadata": {"name": "a"}, **fields}
            self.send("POST", collection(definition, "v1") + "?dryRun=All", body)


def collection(definition, version):
    spec = definition["spec"]
    scope = "/namespaces/default" if spec["scope"] == "Namespaced" else ""
    return f"/apis/{spec['group']}/{version}{scope}/{spec['names']['plural']}"


def is_established(api, name):
    def state():
        found = condition(api.expect(200, "GET", f"{DEFINITIONS}/{name}"), "Established")
        return found.get("reason") != "Installing" and found.get("status")

    return wait_for("the CRD " + name, state) == "True"


def record(args):
    api = upstream.start(args.upstream, "--enable-priority-and-fairness=false", "--watch-cache=false")
    with open(args.file, "w") as file:
        recorder, pending = Recorder(api, file), list(definitions(args.folder, args.count, args.max_bytes))[args.skip :]
        recorder.write_formats(random.Random(args.skip))
        for start in range(0, len(pending), BATCH):
            batch = pending[start : start + BATCH]
            for one in batch:
                recorder.change_schema(random.Random(one["metadata"]["name"]), one)
            for one in recorder.install(batch):
                recorder.write_objects(random.Random(one["metadata"]["name"]), one)
            for one in batch:
                print(json.dumps({"delete": one["metadata"]["name"]}), file=file)
                api.request("DELETE", f"{DEFINITIONS}/{one['metadata']['name']}")
            print(f"recorded {start + len(batch)} CRDs", flush=True)


def first_difference(a, b, path=""):
    if isinstance(a, dict) and isinstance(b, dict):
        key = next(key for key in {**a, **b} if a.get(key, ()) != b.get(key, ()))
        return first_difference(a.get(key, "absent"), b.get(key, "absent"), f"{path}.{key}")
    if isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        return next(first_difference(x, y, f"{path}[{i}]") for i, (x, y) in enumerate(zip(a, b)) if x != y)
    return f"{path}: upstream {json.dumps(a)[:300]}, skiff {json.dumps(b)[:300]}"


def replay(args):
    api = Server(*API_ONLY, "--emulated-version", args.release).start().api
    counts = collections.Counter()
    for number, step in enumerate(map(json.loads, open(args.file)), 1):
        if "delete" in step:
            api.request("DELETE", f"{DEFINITIONS}/{step['delete']}")
            continue
        method, path, body, _ = step["request"]
        theirs, ours = step["answer"], answer_of(api.request(*step["request"]))
        if path == DEFINITIONS:
            counts["CRDs"] += 1
            if ours["status"] == 201:
                is_established(api, body["metadata"]["name"])
        counts["requests"] += 1
        counts["accepted by upstream"] += theirs["status"] < 300
        parts = "status", "stored", "cells", "causes", "warnings"
        part = next((part for part in parts if theirs.get(part) != ours.get(part)), None)
        if not part:
            continue
        counts[f"other {part}"] += 1
        print(f"line {number}: {part}: {method} {path} {step['note']} {first_difference(theirs[part], ours[part])}")
        for side, answer in ("upstream", theirs), ("skiff", ours):
            if "text" in answer:
                print(f"    {side}: {answer['text']!r}")
    print(dict(counts))
    return int(counts["other status"] + counts["other stored"] > 0)


def main():
    absolute = lambda text: pathlib.Path(text).resolve()
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)
    recording, replaying = commands.add_parser("record"), commands.add_parser("replay")
    for command, run in (recording, record), (replaying, replay):
        command.add_argument("file", type=absolute, help="the recording")
        command.set_defaults(run=run)
    recording.add_argument("upstream", type=absolute, help="the directory of kube-apiserver and etcd")
    recording.add_argument("folder", type=absolute, help="is searched for YAML files with CRDs")
    recording.add_argument("count", type=int, help="the number of CRDs")
    recording.add_argument("--skip", type=int, default=0, help="leaves out the first of them")
    recording.add_argument("--max-bytes", type=int, default=100_000, help="larger files are left out")
    replaying.add_argument("--release", default="1.34", help="that of the recording, for --emulated-version")
    args = parser.parse_args()
    sandbox.enter()
    with sandbox.script():
        return args.run(args)


if __name__ == "__main__":
    sys.exit(main())
