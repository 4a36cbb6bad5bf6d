#!/usr/bin/env python3
"""Sends the same damaged documents to two Kubernetes API servers and reports where the answers differ.

    write_diff.py REFERENCE.kubeconfig SUBJECT.kubeconfig SEED COUNT FOLDER... [--kinds REGEX] [--log FILE]

A round stores one manifest on both servers, makes some twenty writes of it (create, update, status, the three patches,
apply by three managers) and deletes it. Each write has one mutation: a value is damaged, or a field is added from the
reference's OpenAPI. Compared are code, the causes' fields, warnings, and the object with defaults and managedFields.
Differences are grouped by class, field path and kind; --log keeps a JSON line for each case. Exit status 1 if any differ.

Use throw-away servers: webhooks and roles are really stored. Run both without controllers, scheduler, kubelet and the
ServiceAccount plug-in, with the same IPv4 service range, CRDs, default classes and feature gates. Needs PyYAML.
See docs/internals/upstream.md.
"""
import argparse
import base64
import collections
import copy
import functools
import http.client
import itertools
import json
import pathlib
import random
import re
import ssl
import sys
import tempfile
import time

import yaml

CLASSES = [
    "crashes",
    "refuses",
    "stores",
    "accepts",
    "owners",
    "code",
    "causes",
    "warnings",
    "nulls",
]  # the subject; worst first
VERBS = {"create": 6, "update": 4, "status": 3, "merge": 1, "json": 1, "strategic": 2, "apply": 4}
MEDIA = {
    "merge": "merge-patch+json",
    "json": "json-patch+json",
    "strategic": "strategic-merge-patch+json",
    "apply": "apply-patch+yaml",
}
SERVER_META = (
    "uid",
    "resourceVersion",
    "creationTimestamp",
    "generation",
    "managedFields",
    "selfLink",
    "deletionTimestamp",
)
CHOSEN = re.compile(r"(Time|Timestamp|timeAdded|clusterIPs?(\[\])?|[nN]odePort)$")  # only presence counts
LINGERS = re.compile("Webhook|Admission|Class$|Definition|APIService|Quota|LimitRange|CIDR")  # act on later requests
WORDS = [
    "",
    "Bogus",
    "other",
    "not valid!",
    "a" * 64,
    "a" * 254,
    "../up",
    "/abs",
    "-1",
    "0",
    "150%",
    "*",
    "a.b/c",
    "10.1.2.3",
    " x ",
]
SAMPLES = {
    "Quantity": ["1", "0.5", "1500m", "1024Mi", "-1", "1e3", "0.0001", 2],
    "IntOrString": [0, 1, 8080, "50%", "http"],
    "Time": ["2030-01-02T03:04:05Z"],
    "MicroTime": ["2030-01-02T03:04:05.000006Z"],
    "boolean": [True, False],
    "integer": [-1, 0, 1, 1, 2, 10, 3600],
    "number": [0, 1.5],
    "string": ["abc", "abc", "example.com/abc", "True"],
}
DROP, UID = object(), "00000000-0000-0000-0000-000000000000"
NAMESPACE = {"metadata": {"name": "differ"}}
Answer = collections.namedtuple("Answer", "code body warnings")


class Server:
    """One API server. The uid of the object at hand is UID to the caller, in requests and answers."""

    def __init__(self, kubeconfig):
        config = yaml.safe_load(pathlib.Path(kubeconfig).read_text())
        named = lambda part, name: next(e[part] for e in config[part + "s"] if e["name"] == name)
        context = named("context", config["current-context"])
        given = {**named("cluster", context["cluster"]), **named("user", context["user"])}
        pem = (
            lambda key: pathlib.Path(given[key]).read_text()
            if key in given
            else base64.b64decode(given.get(key + "-data", "")).decode()
        )
        tls = ssl.create_default_context(cadata=pem("certificate-authority") or None)
        if given.get("insecure-skip-tls-verify"):
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        if pem("client-key"):
            with tempfile.NamedTemporaryFile("w") as file:
                print(pem("client-certificate"), pem("client-key"), sep="\n", file=file, flush=True)
                tls.load_cert_chain(file.name)
        self.headers = {"Authorization": "Bearer " + given["token"]} if "token" in given else {}
        self.link = http.client.HTTPSConnection(given["server"].split("/")[2], context=tls, timeout=60)
        self.uid = UID

    def request(self, method, url, body=None, media="json"):
        if method != "PUT":
            return self.send(method, url, body, media)
        for _ in range(3):  # the server's own controllers write the status of some kinds
            version = self.send("GET", url.split("?")[0]).body.get("metadata", {}).get("resourceVersion")
            answer = self.send(method, url, changed(body, ("metadata", "resourceVersion"), version), media)
            if answer.code != 409:
                break
        return answer

    def send(self, method, url, body=None, media="json"):
        data = None if body is None else json.dumps(body).replace(UID, self.uid).encode()
        try:
            self.link.request(method, url, data, {**self.headers, "Content-Type": "application/" + media})
            reply = self.link.getresponse()
            text = reply.read().decode()
            uid = json.loads(text).get("metadata", {}).get("uid") or self.uid
        except (OSError, ValueError, http.client.HTTPException) as error:
            self.link.close()
            return Answer(599, {"message": repr(error)}, [])
        if reply.status == 201 and "dryRun" not in url:
            self.uid = uid
        return Answer(reply.status, json.loads(text.replace(uid, UID)), reply.headers.get_all("Warning", []))

    @functools.cache
    def get(self, url):
        return self.request("GET", url).body


def root(version):
    return "/api/v1" if version == "v1" else "/apis/" + version


def manifests(folders):
    """Documents by (apiVersion, kind). Of a file that is no YAML, what comes before the fault is taken."""

    class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
        pass

    for tag in ("timestamp", "value", "binary"):
        Loader.add_constructor("tag:yaml.org,2002:" + tag, Loader.construct_scalar)
    found = collections.defaultdict(list)
    for file in sorted(
        f for d in folders for f in pathlib.Path(d).rglob("*") if f.suffix in (".yaml", ".yml", ".json")
    ):
        try:
            for doc in (
                [json.loads(file.read_text())] if file.suffix == ".json" else yaml.load_all(file.read_text(), Loader)
            ):
                for item in doc.get("items") or [doc] if isinstance(doc, dict) else []:
                    if isinstance(item["metadata"], dict):
                        found[str(item["apiVersion"]), str(item["kind"])].append(json.dumps(item))
        except (yaml.YAMLError, OSError, ValueError, KeyError, TypeError):
            pass
    return found


def dotted(path):
    return "".join("[]" if isinstance(step, int) else "." + step for step in path)[1:]


def changed(node, path, value):
    """A copy of node with value at path."""
    node = copy.copy(node)
    if len(path) > 1:
        node[path[0]] = changed(node[path[0]], path[1:], value)
    elif value is DROP:
        del node[path[0]]
    else:
        node[path[0]] = value
    return node


def fragment(node, path, value, whole_lists):
    """Only what leads to value at path. Lists stay whole, or are cut to one item with its scalars (the merge keys)."""
    if not path:
        return None if value is DROP else value
    if isinstance(node, dict):
        return {path[0]: fragment(node.get(path[0]), path[1:], value, whole_lists)}
    item = node[path[0]]
    if whole_lists or not isinstance(item, dict) or (len(path) == 1 and value is not DROP):
        return changed(node, path, value)
    keys = {k: v for k, v in item.items() if not isinstance(v, (dict, list))}
    return [{**keys, **(fragment(item, path[1:], value, False) if path[1:] else {"$patch": "delete"})}]


class Mutator:
    """Chooses mutations for one kind, preferring the places it has tried least."""

    def __init__(self, schemas, kind):
        self.schemas, self.tried = schemas, collections.Counter()
        self.top = next(
            (
                s
                for s in schemas.values()
                if any(g["kind"] == kind for g in s.get("x-kubernetes-group-version-kind", []))
            ),
            {},
        )

    def resolve(self, schema):
        if not isinstance(schema, dict):
            return {}
        name = schema.get("allOf", [schema])[0].get("$ref", "").split("/")[-1]
        return {**self.schemas[name], "name": name.split(".")[-1]} if name else schema

    def places(self, node, schema, path=(), label=""):
        """(label, path, value or DROP if absent, schema) of all that is there or could be."""
        schema = self.resolve(schema)
        fields = schema.get("properties", {})
        if path and label not in (".metadata", ".kind", ".apiVersion", ".metadata.namespace"):
            yield label, path, node, schema
        if isinstance(node, list):
            for i, item in enumerate(node):
                yield from self.places(item, schema.get("items"), path + (i,), label + "[]")
        for key in {**node, **fields} if isinstance(node, dict) else ():
            if label.endswith(".metadata") and key in SERVER_META:
                continue
            inner = fields.get(key, schema.get("additionalProperties"))
            yield from self.places(
                node.get(key, DROP), inner, path + (key,), label + "." + (key if key in fields or not path else "*")
            )

    def invent(self, schema, depth=0):
        schema = self.resolve(schema)
        samples = schema.get("enum") or SAMPLES.get(schema.get("name")) or SAMPLES.get(schema.get("type"))
        if samples:
            return random.choice(samples)
        if "items" in schema:
            return [self.invent(schema["items"], depth + 1)]
        if "additionalProperties" in schema:
            return {
                random.choice(["cpu", "memory", "storage", "example.com/abc"]): self.invent(
                    schema["additionalProperties"], depth + 1
                )
            }
        fields = schema.get("properties", {})
        return {
            k: self.invent(s, depth + 1)
            for k, s in fields.items()
            if k in schema.get("required", [])
            or (depth < 4 and k not in SERVER_META and random.random() < 1.3 / len(fields))
        }

    def choose(self, doc, status):
        """(path, new value, whether the path was there)."""
        places, absent = list(self.places(doc, self.top)), random.random() < 0.4
        places = [p for p in places if (p[1][0] == "status") == status or random.random() < 0.03] or places
        places = [p for p in places if (p[2] is DROP) == absent] or places
        cost = lambda p: (self.tried[p[0], absent] + random.random() * 2) * (4 if ".metadata" in p[0] else 1)
        label, path, old, schema = min(places, key=cost)
        self.tried[label, absent] += 1
        if old is DROP:
            old = self.invent(schema)
            return path, old if random.random() < 0.7 else random.choice(damaged(old)), False
        other_type = 7 if isinstance(old, str) else "text"
        return (
            path,
            random.choices(
                [random.choice(damaged(old)), DROP, None, self.invent(schema), other_type], [12, 4, 1, 3, 0.5]
            )[0],
            True,
        )


def damaged(value):
    if isinstance(value, bool):
        return [not value]
    if isinstance(value, (int, float)):
        return [-1, 0, value + 1, 101, 65536, 2**31 - 1, 2**31]
    if isinstance(value, str):
        return WORDS + ["", "Bogus", value.swapcase(), value + "x"]
    if isinstance(value, list):
        return [[], value + value[:1], value + value[-1:], value[::-1], value + [None]]
    if isinstance(value, dict):
        return [{}, {}, {**value, "not valid!": next(iter(value.values()), "x")}, {**value, "extra": "x"}]
    return [{}, ""]


def delta(a, b, path=()):
    """(path, reference's, subject's) wherever two values differ."""
    if isinstance(a, dict) and isinstance(b, dict):
        for key in {**a, **b}:
            yield from delta(a.get(key, "<absent>"), b.get(key, "<absent>"), path + (key,))
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for i, pair in enumerate(zip(a, b)):
            yield from delta(*pair, path + (i,))
    elif a != b and not (a and b and "<absent>" not in (a, b) and CHOSEN.search(dotted(path))):
        yield dotted(path), a, b


def compare(a, b, where):
    """(class, field, reference's, subject's) for every difference between two answers."""
    causes = lambda x: {
        re.sub(r"\[\d+\]", "[]", c.get("field", "")) for c in (x.body.get("details") or {}).get("causes", [])
    }
    output = ["%d %s" % (x.code, x.body.get("message", "") if x.code >= 400 else "") for x in (a, b)]
    if b.code == 599:
        return [("crashes", where, *output)]
    if a.code < 300 <= b.code:
        return [("refuses", min(causes(b), default=where), *output)]
    if b.code < 300 <= a.code:
        return [("accepts", min(causes(a), default=where), *output)]
    if a.code != b.code:
        return [("code", "%d is %d" % (a.code, b.code), *output)]
    if a.code >= 300:
        return [("causes", field, *output) for field in sorted(causes(a) ^ causes(b))[:1]]
    owners = lambda x: {
        "/".join((e.get("manager", ""), e["operation"], e.get("subresource", ""))): e.get("fieldsV1")
        for e in x.body.get("metadata", {}).get("managedFields", [])
    }
    rest = lambda x: {
        **x.body,
        "metadata": {**x.body.get("metadata", {}), "managedFields": None, "resourceVersion": None},
    }
    found = [
        ("nulls" if all(x in (None, [], "<absent>") for x in d[1:]) else "stores", *d) for d in delta(rest(a), rest(b))
    ]
    found += [
        ("owners", re.sub(r"^[^/]*/|f:|(?<=[kv]):\{.*?\}", "", p), x, y) for p, x, y in delta(owners(a), owners(b))
    ]
    return found + [
        ("warnings", re.sub(r'\\".*?\\"|\d+', "_", w[7:])[:110], a.warnings, b.warnings)
        for w in sorted(set(a.warnings) ^ set(b.warnings))
    ]


def bare(doc):
    return {**doc, "metadata": {k: v for k, v in doc["metadata"].items() if k not in SERVER_META}}


def prepare(doc, name, reference):
    """Gives the document a name of its own, and fixes what each server would choose differently."""
    doc = bare(doc)
    meta, spec = doc["metadata"], doc.get("spec") or {}
    for key in ("namespace", "generateName"):
        meta.pop(key, None)
    if doc["kind"] in ("CustomResourceDefinition", "APIService"):
        spec["group"] = name + ".example.com"
        name = "%s.%s" % (spec.get("version") or spec.get("names", {}).get("plural"), spec["group"])
    if doc["kind"] != "IPAddress":
        meta["name"] = name
    if (
        (doc["apiVersion"], doc["kind"]) == ("v1", "Service")
        and spec.get("type") != "ExternalName"
        and spec.get("clusterIP") != "None"
    ):
        spec["clusterIP"] = reference.get("/api/v1/namespaces/default/services/kubernetes")["spec"]["clusterIP"] + "3"
        for i, port in enumerate(spec.get("ports") or [] if spec.get("type") in ("NodePort", "LoadBalancer") else []):
            port["nodePort"] = 30001 + i
        if (spec.get("type"), spec.get("externalTrafficPolicy")) == ("LoadBalancer", "Local"):
            spec["healthCheckNodePort"] = 30000
    return doc


def request(verb, doc, path, value, present):
    """(method, body) that makes the mutation by this verb."""
    if verb == "json":
        pointer = "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in path)
        step = (
            {"op": "remove"}
            if value is DROP
            else {"op": random.choice(["replace", "add"]) if present else "add", "value": value}
        )
        return "PATCH", [{**step, "path": pointer}]
    if verb == "strategic" and isinstance(value, (dict, list)) and random.random() < 0.3:
        directive = random.choice([{"$patch": "replace"}, {"$patch": "delete"}, {"$retainKeys": list(value)}])
        value = {**value, **directive} if isinstance(value, dict) else value + [{"$patch": "replace"}]
    if verb in ("merge", "strategic"):
        return "PATCH", fragment(doc, path, value, verb == "merge")
    if verb == "apply" and value is not DROP and random.random() < 0.4:
        part = fragment(doc, path, value, False)
        meta = {"name": doc["metadata"]["name"], **part.get("metadata", {})}
        return "PATCH", {**part, "apiVersion": doc["apiVersion"], "kind": doc["kind"], "metadata": meta}
    return {"create": "POST", "apply": "PATCH"}.get(verb, "PUT"), changed(doc, path, value)


def remove(server, url):
    deleted = server.request("DELETE", url + "?gracePeriodSeconds=0&propagationPolicy=Background")
    if deleted.body.get("metadata", {}).get("finalizers"):
        server.request("PATCH", url, {"metadata": {"finalizers": None}}, MEDIA["merge"])


def have_parted(case):
    """Whether the servers have stored different objects."""
    return "dryRun" not in case["url"] and any(d[0] in CLASSES[:5] for d in case["differences"])


def one_round(servers, doc, collection, has_status, mutator):
    """Yields cases. What differs in the unmutated object counts once; the round ends where the stored states part."""
    url, known = collection + "/" + doc["metadata"]["name"], set()
    settle = lambda: time.sleep(0.3 if LINGERS.search(doc["kind"]) else 0)

    def case(verb, method, target, body, path=(), value=None):
        a, b = (s.request(method, target, body, MEDIA.get(verb, "json")) for s in servers)
        found = [d for d in compare(a, b, dotted(path)) if d[:2] not in known]
        if not path:
            known.update(d[:2] for d in found)
        return {
            "kind": doc["kind"],
            "verb": verb,
            "path": dotted(path),
            "value": "<dropped>" if value is DROP else value,
            "codes": [a.code, b.code],
            "differences": found,
            "method": method,
            "url": target,
            "body": body,
        }

    yield (first := case("create", "POST", collection + "?fieldManager=a&dryRun=All", doc))
    if first["codes"] != [201, 201]:
        return
    verbs = random.choices(list(VERBS), VERBS.values(), k=20)
    for _ in range(verbs.count("create")):
        path, value, _ = mutator.choose(doc, False)
        yield case("create", "POST", collection + "?fieldManager=a&dryRun=All", changed(doc, path, value), path, value)
    try:
        verb, method, target = random.choice([("create", "POST", collection), ("apply", "PATCH", url)])
        yield (last := case(verb, method, target + "?fieldManager=a", doc))
        settle()
        for verb in (
            [v for v in verbs if v != "create" and (has_status or v != "status")] if last["codes"] == [201, 201] else []
        ):
            if "dryRun" not in last["url"] and last["codes"][0] < 300:
                stored = servers[0].request("GET", url)
            if stored.code != 200:
                return
            status = verb == "status" or (has_status and random.random() < 0.1)
            base = doc if verb == "apply" and not status else bare(stored.body)
            if status and doc.get("status"):
                base = base if verb == "json" else {**base, "status": doc["status"]}
            path, value, present = mutator.choose(base, status)
            method, body = request(verb, base, path, value, present)
            target = url + "/status" * status + "?fieldManager=" + random.choice("abc")
            target += random.choice(["", "&force=true"] if verb == "apply" else ["", "&dryRun=All"])
            yield (last := case(verb, method, target, body, path, value))
            if have_parted(last):
                return
    finally:
        for server in servers:
            remove(server, url)
        settle()


def rounds(servers, docs, seed, wanted_kinds=""):
    """Yields the cases of one round after another, as long as the servers answer."""
    reference, mutators = servers[0], {}
    served = lambda s, v, kind: {
        r["name"]: r for r in s.get(root(v)).get("resources", []) if r["kind"] == kind and "patch" in r["verbs"]
    }
    kinds = [k for k in sorted(docs) if re.search(wanted_kinds, "/".join(k)) and all(served(s, *k) for s in servers)]
    if not kinds:
        sys.exit("no manifest is of a kind that both servers serve")
    for server in servers:
        server.request("POST", "/api/v1/namespaces", NAMESPACE)
    for number in itertools.count(1):
        if not all(s.request("GET", "/version").code == 200 for s in servers):
            return
        random.seed(name := "d%d-%d" % (seed, number))
        version, kind = key = random.choices(kinds, [len(docs[k]) ** 0.35 for k in kinds])[0]
        if key not in mutators:
            mutators[key] = Mutator(
                reference.get("/openapi/v3" + root(version)).get("components", {}).get("schemas", {}), kind
            )
        resources = served(reference, *key)
        plural = min(resources)
        collection = root(version) + "/namespaces/differ" * resources[plural]["namespaced"] + "/" + plural
        doc = prepare(json.loads(random.choice(docs[key])), name, reference)
        yield one_round(servers, doc, collection, plural + "/status" in resources, mutators[key])


class Report:
    def __init__(self, log):
        self.log, self.total = log, 0
        self.tally, self.groups = collections.defaultdict(collections.Counter), collections.defaultdict(list)

    def add(self, case):
        self.total += 1
        worst = min((d[0] for d in case["differences"]), key=CLASSES.index, default="alike")
        for row in (case["verb"], "all"):
            self.tally[row][worst] += 1
        for what, field, *sides in case["differences"]:
            self.groups[CLASSES.index(what), re.sub(r".*template\.spec\b", "spec", field)].append((case, sides))
        if self.log:
            print(json.dumps(case), file=self.log, flush=True)

    def print(self):
        """Returns the exit status."""
        for (rank, field), cases in sorted(self.groups.items(), key=lambda g: (g[0][0], -len(g[1]))):
            case, sides = cases[0]
            kinds = ", ".join(sorted({c["kind"] for c, _ in cases}))
            print("%s %s: %d in %s" % (CLASSES[rank], field, len(cases), kinds))
            print("    %s %s %s = %.120s" % (case["verb"], case["kind"], case["path"], json.dumps(case["value"])))
            print("    reference: %.240s\n    subject:   %.240s" % tuple(sides))
        for verb, row in sorted(self.tally.items()):
            print(
                "%-10s %6d cases, %.1f%% alike;" % (verb, row.total(), 100 * row["alike"] / row.total()),
                *("%s %d" % (c, row[c]) for c in CLASSES),
            )
        other = sum(self.tally["all"][c] for c in ("crashes", "refuses", "accepts"))
        print("%.2f%% have the same verdict" % (100 - 100 * other / max(self.total, 1)))
        return int(bool(self.groups))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, kind in (("reference", Server), ("subject", Server), ("seed", int), ("count", int)):
        parser.add_argument(name, type=kind)
    parser.add_argument("folders", nargs="+")
    parser.add_argument("--kinds", default="", help="only those whose apiVersion/Kind matches")
    parser.add_argument("--log", type=argparse.FileType("w"))
    args = parser.parse_args()
    servers, report = (args.reference, args.subject), Report(args.log)
    for cases in rounds(servers, manifests(args.folders), args.seed, args.kinds):
        for case in cases:
            report.add(case)
        if report.total >= args.count:
            return report.print()
    report.print()
    return "a server stopped answering after %d cases" % report.total


if __name__ == "__main__":
    sys.exit(main())
