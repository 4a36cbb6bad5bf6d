#!/usr/bin/env python3
"""Lists how skiff's resources, fields, default roles and feature gates differ from an upstream release.

Starts build/skiff in a network namespace of its own. Lines start with "-" for what only upstream has, "+" for what only
skiff has, and "~" for what differs. Alpha and beta API versions are left out. The exit status is 1 if anything differs.
See docs/internals/upstream.md.
"""
import argparse
import json
import pathlib
import re
import subprocess
import sys

import yaml

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import gate_table
import sandbox
import tools
from common import KUBERNETES
from nodes import API_ONLY, Server

IGNORED = re.compile(r"\bv\d+(alpha|beta)\d+\b|helm\.cattle\.io")  # unstable versions, and CRDs that skiff installs
FREE_FORM = re.compile(r"\.(RawExtension|FieldsV1|JSON|JSONSchemaPropsOr\w+|Patch|CustomResourceSubresourceStatus)$")
RBAC = "/apis/rbac.authorization.k8s.io/v1/"
RBAC_RESOURCES = ("clusterroles", "clusterrolebindings", "roles", "rolebindings")
DISCOVERED = ("singularName", "namespaced", "group", "version", "kind", "verbs", "shortNames", "categories")
MARKERS = ("list-type", "list-map-keys", "map-type", "patch-strategy", "patch-merge-key")


def resource_paths(document):
    """The paths of an OpenAPI v2 document, without discovery, proxies and the deprecated /watch/ paths."""
    return {
        path: item
        for path, item in document["paths"].items()
        if path.startswith("/api") and not re.search(r"/$|/watch/|/proxy", path) and not IGNORED.search(path)
    }


def operations(document):
    return {
        (method.upper(), path): True
        for path, item in resource_paths(document).items()
        for method in item
        if method != "parameters"
    }


def shape(schema):
    if "$ref" in schema:
        return "object" if FREE_FORM.search(schema["$ref"]) else schema["$ref"].rpartition("/")[2]
    if "items" in schema:
        return "[]" + shape(schema["items"])
    if "additionalProperties" in schema:
        return "{%s}" % shape(schema["additionalProperties"])
    return schema.get("format") or schema.get("type", "object")


def fields(document):
    """(type, field) -> its properties, for the types that stable resources use. The type itself has the field ""."""
    definitions, found = document["definitions"], {}
    pending = re.findall(r'#/definitions/([^"]+)', json.dumps(resource_paths(document)))
    while pending:
        name = pending.pop()
        if (name, "") in found or name not in definitions or FREE_FORM.search(name):
            continue
        definition = definitions[name]
        pending += re.findall(r'#/definitions/([^"]+)', json.dumps(definition))
        found[name, ""] = {"map-type": definition.get("x-kubernetes-map-type")}
        for field, schema in definition.get("properties", {}).items():
            markers = {marker: schema.get("x-kubernetes-" + marker) for marker in MARKERS}
            if "items" in schema:
                markers["list-type"] = markers["list-type"] or "atomic"
            if "additionalProperties" in schema:
                markers["map-type"] = markers["map-type"] or "granular"
            found[name, field] = {"type": shape(schema), "required": field in definition.get("required", []), **markers}
    return found


def resources(documents):
    """(group version, resource) -> its entry, for the stable versions among APIResourceLists."""
    return {
        (document["groupVersion"], name): name == "" or entry
        for document in documents
        if "resources" in document and not IGNORED.search(document["groupVersion"])
        for name, entry in [("", None)]
        + [(r["name"], {key: r.get(key) for key in DISCOVERED}) for r in document["resources"]]
    }


def read_discovery(directory):
    return [json.loads(path.read_text()) for path in sorted(directory.glob("*.json"))]


def discovery_of(get):
    versions = [version["groupVersion"] for group in get("/apis")["groups"] for version in group["versions"]]
    return [get("/api/v1")] + [get("/apis/" + version) for version in versions]


def grants(objects):
    """(kind, name, grant) for each single permission of the default roles, and each subject of their bindings."""
    found = {}
    for item in objects:
        metadata = item["metadata"]
        if metadata.get("labels", {}).get("kubernetes.io/bootstrapping") != "rbac-defaults":
            continue
        owner = item["kind"], "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))
        found[(*owner, "")] = True
        for subject in item.get("subjects") or []:
            found[(*owner, f"{item['roleRef']['name']} to {subject['kind']} {subject['name']}")] = True
        for rule in [] if item.get("aggregationRule") else item.get("rules") or []:
            targets = [
                ".".join(filter(None, (resource, group))) + (f"[{name}]" if name else "")
                for group in rule.get("apiGroups", [])
                for resource in rule.get("resources", [])
                for name in rule.get("resourceNames") or [""]
            ]
            found.update(
                {
                    (*owner, f"{verb} {target}"): True
                    for verb in rule["verbs"]
                    for target in targets + rule.get("nonResourceURLs", [])
                }
            )
    return found


def roles_of(get):
    lists = [get(RBAC + resource) for resource in RBAC_RESOURCES]
    return [{**item, "kind": one["kind"].removesuffix("List")} for one in lists for item in one["items"]]


def upstream_gates(path, version):
    """Name -> the name of its GateState, for the gates of `version`."""
    numbers = lambda text: [int(part) for part in text.split(".")]
    found = {}
    for gate in yaml.safe_load(path.read_text()):
        stages = [stage for stage in gate["versionedSpecs"] if numbers(stage["version"]) <= numbers(version)]
        if stages:
            found[gate["name"]] = "locked_" * stages[-1]["lockToDefault"] + ("on" if stages[-1]["default"] else "off")
    return found


def latest_gate_change(path):
    """The minor version of the release that a list of gates belongs to."""
    gates = yaml.safe_load(path.read_text())
    return max(int(stage["version"].split(".")[1]) for gate in gates for stage in gate["versionedSpecs"])


def own_gates(version):
    return {name: gate.state(int(version.split(".")[1])) for name, gate in gate_table.read().items()}


def gate_entries(states):
    return {(name,): {"state": state} for name, state in states.items() if state != "absent"}


def report(title, theirs, ours):
    """Prints the differences of two dictionaries and returns their number. Members of a missing parent are not listed."""
    lines = []
    for key in sorted(theirs.keys() | ours.keys()):
        name, parent = " ".join(key).strip(), (*key[:-1], "")
        if key in theirs and key in ours:
            if theirs[key] != ours[key]:
                lines += [
                    f"~ {name}: {what} is {json.dumps(ours[key][what])}, upstream {json.dumps(value)}"
                    for what, value in theirs[key].items()
                    if ours[key][what] != value
                ]
        elif key == parent or (parent in theirs) == (parent in ours):
            lines.append(("- " if key in theirs else "+ ") + name)
    print(f"{title}: {len(lines)} differences", *lines, sep="\n  ")
    return len(lines)


def read_upstream(args):
    """The OpenAPI document and the default RBAC objects, each None if no argument names a source for it."""

    def get(path):
        command = [tools.kubectl(), "--kubeconfig", args.kubeconfig, "get", "--raw", path]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    document = json.loads(args.openapi.read_text()) if args.openapi else get("/openapi/v2") if args.kubeconfig else None
    roles = [item for path in args.roles for item in yaml.safe_load(path.read_text())["items"]]
    return document, roles or (roles_of(get) if args.kubeconfig else None)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--openapi", type=pathlib.Path, metavar="FILE", help="upstream's OpenAPI v2 document (default: the server's)"
    )
    parser.add_argument(
        "--kubeconfig", metavar="FILE", help="kubeconfig of an upstream server, from which the default roles are read"
    )
    parser.add_argument(
        "--roles",
        type=pathlib.Path,
        nargs="+",
        default=[],
        metavar="FILE",
        help="YAML lists of roles and bindings to use instead",
    )
    parser.add_argument("--discovery", type=pathlib.Path, metavar="DIR", help="upstream's api/discovery")
    parser.add_argument("--gates", type=pathlib.Path, metavar="FILE", help="upstream's versioned_feature_list.yaml")
    parser.add_argument("--version", default=KUBERNETES, help="the release that skiff emulates (default %(default)s)")
    args = parser.parse_args()
    if not (args.openapi or args.kubeconfig or args.roles or args.discovery or args.gates):
        parser.error("name at least one of --openapi, --kubeconfig, --roles, --discovery and --gates")
    document, roles = read_upstream(args)  # the upstream server cannot be reached from the sandbox
    sandbox.enter()
    with sandbox.script():
        api, count = Server(*API_ONLY, "--emulated-version", args.version).start().api, 0
        get = lambda path: api.expect(200, "GET", path, headers={"Accept": "application/json"})
        if document:
            own = get("/openapi/v2")
            count += report("Operations", operations(document), operations(own))
            count += report("Fields", fields(document), fields(own))
        if args.discovery:
            count += report("Discovery", resources(read_discovery(args.discovery)), resources(discovery_of(get)))
        if roles:
            count += report("Default roles", grants(roles), grants(roles_of(get)))
    if args.gates:
        theirs, ours = upstream_gates(args.gates, args.version), own_gates(args.version)
        count += report("Feature gates", gate_entries(theirs), gate_entries(ours))
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main())
