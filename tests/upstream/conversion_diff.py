#!/usr/bin/env python3
"""Sends the same random writes of custom objects with two versions to kube-apiserver and to skiff.

Each seed is one object's sequence of writes by three managers, with a controller-runtime conversion webhook or with the
strategy None. In some, the webhook is down for a while. After each write, the status, the response and the object in
both versions must be equal, including managedFields; after the sequence, the watch events too. Exit status 1 otherwise.
"""
import argparse
import base64
import collections
import itertools
import json
import pathlib
import random
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e" / "lib"))
import languages
import sandbox
import upstream
from api import Api
from common import wait_for
from extensions import establish
from manifests import manifest
from nodes import API_ONLY, Server
from widgets import COUNTS, SPECS, definition
from x509 import new_certificate

WITH_WEBHOOK, WITHOUT_WEBHOOK = "example.com", "none.example.com"
STEPS = 20
IDENTITY = "uid", "resourceVersion", "creationTimestamp"


class Webhook:
    ADDRESS = "127.0.0.1:9443"

    def __init__(self, program):
        stem = new_certificate(sandbox.directory() / "hook", "/CN=hook", "-addext", "subjectAltName=IP:127.0.0.1")
        self.command, self.process = [program, self.ADDRESS, stem.with_suffix(".crt"), stem.with_suffix(".key")], None
        bundle = base64.b64encode(stem.with_suffix(".crt").read_bytes()).decode()
        self.client_config = {"url": "https://" + self.ADDRESS, "caBundle": bundle}

    def set_running(self, wanted):
        if wanted and not self.process:
            self.process = subprocess.Popen(self.command, stderr=subprocess.DEVNULL)
            wait_for("the webhook", lambda: Api(self.client_config["url"]).attempt("GET", "/").status)
        elif self.process and not wanted:
            self.process.kill()
            self.process.wait()
            self.process = None


def value_of(schema):
    if schema["type"] == "object":
        return {name: value_of(inner) for name, inner in schema["properties"].items()}
    if schema["type"] == "array":
        return [{"name": name, "port": random.randint(1, 2)} for name in random.sample("abc", random.randint(1, 2))]
    return random.randint(1, 3) if schema["type"] == "integer" else random.choice("xy")


def collection(group, version):
    return f"/apis/{group}/{version}/namespaces/default/widgets"


def has_owned_count(one, count):
    """Otherwise upstream does not track an update of a Scale. 1.34 also fails every apply that changes one."""
    owners = str(one and one["metadata"].get("managedFields"))
    return ("f:size" in owners or "f:replicas" in owners) and count in one.get("spec", {})


def random_write(group, name, live):
    """Returns the method, path, body and content type. `live` has the object in each version, or None."""
    version = random.choice(list(SPECS))
    count, ready = COUNTS[version]
    # Without a webhook, most applies with a field of only one version are refused.
    chance = lambda field: 0.4 if group == WITH_WEBHOOK or field in ("color", "mode") else 0.05
    spec = {field: value_of(schema) for field, schema in SPECS[version].items() if random.random() < chance(field)}
    metadata = {"labels": {random.choice("kl"): random.choice("xy")}} if random.random() < 0.4 else {}
    body = manifest("Widget", name, f"{group}/{version}", metadata, spec=spec or {"color": "x"})
    query = f"?fieldManager={random.choice('ABC')}" + "&dryRun=All" * (random.random() < 0.1)
    path, current = f"{collection(group, version)}/{name}", live[version]
    verb = random.choices(["apply", "patch", "put", "touch", "delete"], [10, 4, 2, 1, 0.5])[0]
    if not current and verb in ("put", "touch"):
        return "POST", collection(group, version) + query, body, "json"
    if verb == "delete":
        return "DELETE", path, None, "json"
    if current and "managedFields" in current["metadata"] and random.random() < 0.2:
        # Only the status changes, because 1.34 tracks the ownership of the rest otherwise than 1.36.
        rest = current if verb == "put" else manifest("Widget", name, f"{group}/{version}")
        path, body = path + "/status", {**rest, "status": {ready: random.randint(1, 3)}}
    elif verb in ("patch", "put") and has_owned_count(current, count) and random.random() < 0.3:
        spec = {"replicas": current["spec"][count] % 3 + 1}
        path, body = path + "/scale", manifest("Scale", name, "autoscaling/v1", spec=spec)
    elif verb == "patch":
        body["spec"][random.choice(list(SPECS[version]))] = None
    if verb == "apply":
        return "PATCH", path + query + "&force=true" * (random.random() < 0.5), body, "apply-patch+yaml"
    if verb == "put":
        return "PUT", path + query, body, "json"
    return "PATCH", path + query, body if verb == "patch" else {}, "merge-patch+json"


def comparable(one):
    """Without identities, times and the wording of errors."""
    if one["kind"] == "Status":
        return sorted(cause.get("field", "") for cause in one.get("details", {}).get("causes", []))
    metadata = {k: v for k, v in one["metadata"].items() if k not in IDENTITY}
    entries = [{**entry, "time": None} for entry in metadata.get("managedFields", [])]
    metadata["managedFields"] = sorted(entries, key=lambda entry: json.dumps(entry, sort_keys=True))
    return {**one, "metadata": metadata}


class Side:
    """One object on one server."""

    def __init__(self, api, group, name, storage):
        self.api, self.group, self.name, self.live = api, group, name, dict.fromkeys(SPECS)
        self.since = api.get(f"{group}/{storage}/widget", None, limit=1)["metadata"]["resourceVersion"]

    def write(self, method, path, body, content_type):
        if method == "PUT":
            current = next(filter(None, self.live.values()))["metadata"]
            body = {**body, "metadata": {**body["metadata"], **{key: current[key] for key in IDENTITY}}}
        self.response = self.api.request(method, path, body, {"Content-Type": "application/" + content_type})
        reads = {
            version: self.api.request("GET", f"{collection(self.group, version)}/{self.name}") for version in SPECS
        }
        self.live = {version: read.body if read.status == 200 else None for version, read in reads.items()}
        return {what: (one.status, comparable(one.body)) for what, one in {"response": self.response, **reads}.items()}

    def events(self, storage, versions):
        """Ends the sequence. Omits repeated events: whether a timestamp changes depends on the clock."""
        self.api.request("DELETE", f"{collection(self.group, storage)}/{self.name}")
        self.api.create(manifest("Widget", self.name, f"{self.group}/{storage}", spec={"color": "end", "mode": "x"}))
        seen = {}
        for version, more in itertools.product(versions, ["", ",spec.mode=x"]):
            query = {"resourceVersion": self.since, "fieldSelector": f"metadata.name={self.name}{more}"}
            stream = self.api.watch(f"{self.group}/{version}/widget", **query)
            stream = itertools.takewhile(lambda event: event["object"].get("spec", {}).get("color") != "end", stream)
            stream = itertools.groupby(stream, lambda event: (event["type"] == "DELETED", comparable(event["object"])))
            seen[f"watch {version}{more}"] = [(next(same)["type"], state) for state, same in stream]
        self.api.delete(f"{self.group}/{storage}/widget", self.name)
        return seen


def agree(seed, writes, results):
    what = next((what for what in results[0] if results[0][what] != results[1][what]), None)
    if what:
        print(f"seed {seed} differs in: {what}", *writes, sep="\n  ")
        for title, result in zip(("upstream", "skiff"), results):
            print(f"{title:8}", json.dumps(result[what], sort_keys=True))
    return not what


def run_sequence(seed, apis, webhook, storage, outages, statuses):
    random.seed(seed)
    group = WITH_WEBHOOK if outages or seed % 4 else WITHOUT_WEBHOOK
    webhook.set_running(True)
    sides, writes = [Side(api, group, f"w{seed}", storage) for api in apis], []
    down = range(begin := random.randrange(3, STEPS - 6), begin + 5) if outages else []
    for step in range(STEPS):
        webhook.set_running(step not in down)
        write = random_write(group, f"w{seed}", sides[0].live)
        results = [side.write(*write) for side in sides]
        writes.append((*write, *(side.response.body.get("message") for side in sides), *["down"] * (step in down)))
        statuses[sides[0].response.status] += 1
        if not agree(seed, writes, results):
            return False
    # After an outage, upstream's watch cache of the other version starts again.
    return agree(seed, writes, [side.events(storage, [storage] if outages else SPECS) for side in sides])


def main():
    absolute = lambda text: pathlib.Path(text).resolve()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("upstream", type=absolute, help="the directory of kube-apiserver and etcd")
    parser.add_argument("first_seed", type=int)
    parser.add_argument("count", type=int, help="the number of sequences; the last quarter has outages")
    parser.add_argument("--storage", choices=SPECS, default="v2")
    parser.add_argument("--webhook", type=absolute, help="a build of go/conversion_webhook")
    args = parser.parse_args()
    program = args.webhook or languages.go("conversion_webhook", HERE / "go")[0]
    sandbox.enter()
    with sandbox.script():
        webhook, statuses = Webhook(program), collections.Counter()
        apis = upstream.start(args.upstream), Server(*API_ONLY, "--https-port", "7443").start().api
        for api, (group, config) in itertools.product(
            apis, [(WITH_WEBHOOK, webhook.client_config), (WITHOUT_WEBHOOK, None)]
        ):
            establish(api, definition(group, config, args.storage))
            for version in SPECS:
                wait_for("the watch cache", lambda: api.request("GET", collection(group, version)).status == 200)
        alike = sum(
            run_sequence(args.first_seed + i, apis, webhook, args.storage, i >= args.count * 3 / 4, statuses)
            for i in range(args.count)
        )
        print(f"{alike} of {args.count} sequences are alike; writes by status: {dict(statuses)}")
    return int(alike < args.count)


if __name__ == "__main__":
    sys.exit(main())
