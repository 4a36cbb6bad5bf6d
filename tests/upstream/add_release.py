#!/usr/bin/env python3
"""Adds a release of Kubernetes to the schema, the table of feature gates and version.hpp, and lists what needs a person.

The release is the one after the newest, or the one before the oldest. The command takes names, types, protobuf numbers
and merge markers, but no descriptions. The other releases stay as they are. It can be repeated for the newest and the
oldest release. See "Adding a release" in docs/internals/upstream.md.
"""
import argparse
import collections
import json
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import api_diff
import gate_table
from common import ROOT
from go_types import GoGates, GoTypes, Incomplete
from schema_files import Schema, covers

# The shapes of api_diff.fields() that have another name in the schema language.
SCALARS = {
    "boolean": "bool",
    "byte": "bytes",
    "double": "number",
    "object": "any",
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "quantity",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Duration": "duration",
    "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime": "microtime",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Time": "time",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "intstr",
}
ELEMENT = re.compile(r"[\w.<>-]+")  # of a type such as []{Name}?
MARKERS = ("map", "set", "atomic", "granular", "merge", "retain-keys", "replace")
STANDARD_VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]
# Upstream's comment tags that state a default or a constraint.
RULE_TAG = re.compile(r"default|k8s:(?!.*\b(optional|required|list[A-Z]\w+|opaqueType|conversion-gen)\b)")
ENABLED = ("on", "locked_on")
# Where upstream lists its gates, from which release on. Before 1.33, some or all are only in the Go files.
GATE_LISTS = {
    32: "test/featuregates_linter/test_data/versioned_feature_list.yaml",
    33: "test/compatibility_lifecycle/reference/versioned_feature_list.yaml",
}
BOUNDS = "kOldestRelease", "kNewestRelease"  # in version.hpp

# The sections of the report.
UNCHANGED = "Not changed, because the schema language cannot limit it to a release"
PACKAGES = "New packages: add them to src/api/module.cmake, and a group also to group_priority.cpp"
RESOURCES = "New resources: columns, strategy, validation, default roles and behavior"
FIELDS = "New types and fields: description, default, validation and behavior; check the gate"
CHANGED = "Changed: check validation and the code that uses them"
REMOVED = "Removed: check the code that uses them"
VALUES = "Constants that an enum lacks: add those that upstream's validation accepts"
GATES_ON = "Gates that are now enabled: implement them and remove Support::missing, or list them in the manual"
GATES = "Other gates whose default changed"
SECTIONS = UNCHANGED, PACKAGES, RESOURCES, FIELDS, CHANGED, REMOVED, VALUES, GATES_ON, GATES


def is_struct(field):
    return field["type"].startswith("io.") and field["type"] not in SCALARS


def markers(field):
    """The attributes for server-side apply and strategic merge patch, for an entry of api_diff.fields()."""
    strategies, key = re.split("[,|]", field["patch-strategy"] or ""), field["patch-merge-key"]
    wanted = {
        f"map({' '.join(field['list-map-keys'] or ())})": field["list-type"] == "map",
        "set": field["list-type"] == "set",
        "atomic": field["list-type" if field["type"] == "byte" else "map-type"] == "atomic",
        "granular": field["map-type"] == "granular" and not field["type"].startswith("{"),
        f"merge({key})" if key else "merge": "merge" in strategies,
        "retain-keys": "retainKeys" in strategies,
        "replace": "replace" in strategies,
    }
    return [marker for marker, applies in wanted.items() if applies]


class Update:
    """Changes a Schema and the gates in memory, so that release `minor` is as upstream describes it."""

    def __init__(self, schema, gates, minor, is_oldest, fields, go_types):
        self.schema, self.gates, self.minor, self.fields, self.go_types = schema, gates, minor, fields, go_types
        self.is_oldest = is_oldest
        # The attributes that limit a line to this release, and to the others.
        self.only_this = f"until(1.{minor})" if is_oldest else f"since(1.{minor})"
        self.only_others = f"since(1.{minor + 1})" if is_oldest else f"until(1.{minor - 1})"
        self.notes = collections.defaultdict(list)
        self.visited = set()

    def update_gates(self, states):
        for name in sorted(self.gates.keys() | states.keys()):
            gate, state = self.gates.setdefault(name, gate_table.Gate({})), states.get(name, "absent")
            before = gate.state(self.minor)
            if state == before:
                continue
            gate.changes.pop(self.minor, None)
            never_enabled = not set(gate.changes.values()) & set(ENABLED)
            if state != gate.state(self.minor):
                gate.changes[self.minor] = state
            if not gate.changes:
                del self.gates[name]
            if state in ENABLED and never_enabled and before not in ENABLED and gate.support == "fixed":
                gate.support = "missing"  # skiff must not claim a feature that nobody has looked at
            if state in ENABLED and gate.support == "missing":
                self.notes[GATES_ON].append(f"{name}: {before} -> {state}")
            elif state != "absent" and (state in ENABLED) != (before in ENABLED):
                self.notes[GATES].append(f"{name}: {before} -> {state}")

    def prepend_gates(self, states):
        for name in sorted(self.gates.keys() | states.keys()):
            gate, state = self.gates.setdefault(name, gate_table.Gate({})), states.get(name, "absent")
            after = gate.state(self.minor + 1)
            if state != gate.state(self.minor) and after != "absent" and (state in ENABLED) != (after in ENABLED):
                self.notes[GATES].append(f"{name}: {state} -> {after}")
            later = {minor: one for minor, one in gate.changes.items() if minor > self.minor + 1}
            first = {self.minor: state} if state != "absent" else {}
            gate.changes = first | ({self.minor + 1: after} if after != state else {}) | later
            if not gate.changes:
                del self.gates[name]

    def end(self, line, siblings):
        """Leaves `line` to the other releases."""
        if self.only_this in line.words:
            siblings.remove(line)
        else:
            line.words.append(self.only_others)

    def package(self, prefix, attributes=()):
        if not (package := self.schema.package(prefix=prefix)):
            package = self.schema.add_package(prefix, attributes)
            self.notes[PACKAGES].append(package.name)
        return package

    def spell(self, shape, package):
        """A shape of api_diff.fields() as a type in `package`."""

        def element(match):
            prefix, _, name = SCALARS.get(match[0], match[0]).rpartition(".")
            return name if prefix in ("", package.prefix) else f"{self.package(prefix).name}.{name}"

        return ELEMENT.sub(element, shape)

    def plain_type(self, written, package):
        """A type of the schema without what OpenAPI does not show."""

        def element(match):
            owner, _, name = match[0].rpartition(".")
            if match[0].startswith("any<") or api_diff.FREE_FORM.search("." + name):
                return "any"
            return "string" if self.schema.package(name=owner or package.name).find("enum", name) else match[0]

        return ELEMENT.sub(element, written.rstrip("?!"))

    def update_type(self, name, user=None, outer=None):
        """Also updates the types that it contains. A new type follows the declaration `user`, if that is in its package.
        OpenAPI lists the fields of an embedded type in `outer`."""
        if name in self.visited or name in SCALARS or "." not in name:
            return
        self.visited.add(name)
        prefix, _, short = name.rpartition(".")
        package, definition = self.package(prefix), self.fields.get((name, ""))
        atomic = definition and definition["map-type"] == "atomic"
        line = package.find("type", short)
        if is_new := not line:
            # The types of meta are in the tables even if no resource contains them.
            words = ["type", short] + ["atomic"] * bool(atomic) + [self.only_this] * (package.name == "meta")
            line = package.add(words, user if user in package.all("type") else None)
            self.notes[FIELDS].append(f"{package.name}.{short}")
        elif definition and atomic != ("atomic" in line.words):
            self.notes[UNCHANGED].append(f"{package.name}.{short} is {'now' if atomic else 'no longer'} atomic")
        owner = name if definition else outer
        if definition:
            self.check_fields(name)
        contained = self.update_members(package, line, self.go_types.members(name), owner, is_new)
        for shape in reversed(contained):
            self.update_type(ELEMENT.search(shape)[0], line, owner)

    def check_fields(self, name):
        """A field that was overlooked in the Go files would count as removed."""
        in_openapi = {field for owner, field in self.fields if owner == name and field}
        for field in sorted(in_openapi ^ self.go_types.json_names(name)):
            source = "OpenAPI" if field in in_openapi else "Go"
            raise Incomplete(f"only {source} has {name}.{field}; are all files of the same release?")

    def update_members(self, package, line, members, owner, is_new):
        """Returns the shapes of the members."""
        title, contained, kept, position = f"{package.name}.{line.words[1]}", [], [], 0
        for member in members:
            field = self.fields[owner, member.name]
            contained.append(member.embedded or field["type"])
            kind = self.spell(contained[-1], package)
            key = ["inline", kind] if member.embedded else [member.name]
            declared = [other for other in line.members if other.words[: len(key)] == key]
            current = next((other for other in declared if covers(other.words, self.minor)), None)
            if declared:  # they are in the order of their releases
                position = line.members.index(declared[0]) if self.is_oldest else line.members.index(declared[-1]) + 1
            subject = f"{title}.{member.name}" if member.name else f"{title}: inline {kind}"
            if member.embedded and not current and not is_new:
                self.notes[UNCHANGED].append(subject + " is new")
            elif not current:
                words = key + [f"@{member.number}"] * bool(member.number)
                current = line.add(words if member.embedded else self.new_field(member, field, kind, is_new), position)
                if not member.embedded:
                    rules = [f"+{tag}" for tag in member.tags if RULE_TAG.match(tag)]
                    self.notes[FIELDS].append(" ".join([subject, *current.words[1:], *rules]))
            elif not member.embedded:
                current = self.update_field(package, line, current, subject, member, field, kind)
                self.add_gates(current, subject, member)
            if current:
                position = max(index for index, other in enumerate(line.members) if other.words[: len(key)] == key) + 1
            kept.append(current)
        for other in [other for other in line.members if other not in kept and covers(other.words, self.minor)]:
            if other.words[0] == "inline":
                self.notes[UNCHANGED].append(f"{title}: inline {other.words[1]} is removed")
            else:
                self.end(other, line.members)
                self.notes[REMOVED].append(f"{title}.{other.words[0]}")
        return contained

    def new_field(self, member, field, kind, in_new_type):
        always = field["required"] or not (member.omitted or is_struct(field) and not member.pointer)
        words = [member.name, kind + "?" * member.pointer + "!" * always]
        words += [f"@{member.number}"] * bool(member.number) + markers(field)
        words += ["optional"] * (always and not field["required"]) + [self.only_this] * (not in_new_type)
        gates = self.tagged_gates(member, "on", "off")
        return words + [f"gate({' '.join(gates)})"] * bool(gates)

    def tagged_gates(self, member, *states):
        tagged = [name for tag in member.tags if tag.startswith("featureGate=") for name in tag[12:].split(",")]
        return [name for name in tagged if name in self.gates and self.gates[name].state(self.minor) in states]

    def add_gates(self, line, subject, member):
        """A field that later releases always store may have been behind a disabled gate."""
        gates = self.tagged_gates(member, "off") if self.is_oldest and line.attribute("gate") is None else []
        if gates := [name for name in gates if self.gates[name].state(self.minor + 1) in ENABLED]:
            line.words.append(f"gate({' '.join(gates)})")
            self.notes[CHANGED].append(f"{subject}: {line.words[-1]}")

    def update_field(self, package, parent, line, subject, member, field, kind):
        """Returns the line that declares the field in the new release."""
        written, before = line.words[1], " ".join(line.words[1:])
        pointer = member.pointer or (kind[0] in "[{" and "?" in written)  # Go's lists and maps can be nil
        if (self.plain_type(written, package), "?" in written) != (kind, pointer):
            self.notes[UNCHANGED].append(f"{subject} is now {kind}{'?' * member.pointer}, not {written.rstrip('!')}")
            return line
        optional = line.attribute("optional")
        required = "!" in written and (optional is None or not covers([optional], self.minor))
        never_empty = line.attribute("default") is not None or is_struct(field) and not pointer
        always = field["required"] or ("!" in written if never_empty or optional else not member.omitted)
        # OpenAPI does not show whether an `any` value is atomic.
        wanted = markers(field) + ["atomic"] * (kind == "any" and "atomic" in line.words[2:])
        wanted = [f"@{member.number}"] * bool(member.number) + list(dict.fromkeys(wanted))
        own = [word for word in line.words[2:] if word.split("(")[0] in MARKERS or word.startswith("@")]
        same = set(own) == set(wanted) and ("!" in written) == always
        if same and required == field["required"]:
            return line
        if same and not optional and self.only_this not in line.words:
            line.discard("optional")
            line.words.append(f"optional({self.only_others if field['required'] else self.only_this})")
        else:
            other, line = line, parent.add(line.words, parent.members.index(line) + (not self.is_oldest))
            line.description = other.description
            self.end(other, parent.members)
            line.discard("optional", "since", "until", *(word.split("(")[0] for word in own))
            line.words[1:2] = [written.rstrip("!") + "!" * always, *wanted]
            line.words += ["optional"] * (always and not field["required"]) + [self.only_this]
        # The schema language has no required field that is left out when it is empty.
        encoded = "!" not in written and always and member.omitted and not never_empty
        remark = "; unlike upstream, skiff now encodes it when it is empty" * encoded
        self.notes[CHANGED].append(f"{subject}: {before} -> {' '.join(line.words[1:])}{remark}")
        return line

    def update_resources(self, resources, kinds):
        """`resources` is from api_diff.resources(), and `kinds` maps (group version, kind) to a definition's name."""
        kept = []
        for (version, name), entry in sorted(resources.items()):
            if not name:
                continue
            plural, _, sub = name.partition("/")
            definition = kinds.get((version, resources[version, plural]["kind"]))
            if not definition:
                raise Incomplete(f"OpenAPI has no kind for {plural} in {version}; are all files of the same release?")
            group, _, short = version.rpartition("/")
            package = self.package(definition.rpartition(".")[0], [f"group({group or 'core'})", f"version({short})"])
            resource = package.find("resource", plural)
            if sub:
                other = "/".join(filter(None, (entry["group"], entry["version"]))) or version
                body = kinds.get((other, entry["kind"]))
                words = ["sub", sub, self.spell(body, package) if body else "=" + entry["kind"], *entry["verbs"]]
                subs = [member for member in resource.members if member.words[0] == "sub"]
                line = next((member for member in subs if member.words[1] == sub), None)
            else:
                body, words, line = definition, resource_words(plural, entry), resource
            self.update_type(body or "")
            if not line:
                words += [self.only_this] * (not sub or self.only_this not in resource.words)
                line = resource.add(words, len(subs)) if sub else package.add(words)
                self.notes[RESOURCES].append(f"{version} {name}")
            elif not covers(line.words, self.minor) or set(words) != set(filter(is_discovered, line.words)):
                self.notes[UNCHANGED].append(f"{version} {name} is now: {' '.join(words)}")
            kept.append(line)
        for package in self.schema.packages:
            for resource in [] if api_diff.IGNORED.search(package.prefix) else package.all("resource"):
                self.end_resource(package, resource, kept)

    def end_resource(self, package, resource, kept):
        """Ends the resource, or else its subresources, unless they are in `kept`."""
        subs = [member for member in resource.members if member.words[0] == "sub"]
        for line in subs if resource in kept else [resource]:
            if line not in kept and covers(line.words, self.minor):
                self.end(line, package.file if line is resource else resource.members)
                name = resource.words[1] + ("" if line is resource else "/" + line.words[1])
                self.notes[REMOVED].append(f"{package.group_version} {name}")

    def update_other_types(self):
        """Those that the schema has and no resource contains, such as Status."""
        for package in list(self.schema.packages):
            for line in package.all("type"):
                if (name := f"{package.prefix}.{line.words[1]}", "") in self.fields:
                    self.update_type(name)

    def compare_enums(self):
        for package in self.schema.packages:
            for line in package.all("enum"):
                known = {"", *(word.strip('"') for word in line.words[2:])}
                if new := sorted(set(self.go_types.constants(f"{package.prefix}.{line.words[1]}")) - known):
                    self.notes[VALUES].append(f"{package.name}.{line.words[1]}: {', '.join(new)}")


def is_discovered(word):
    return word.split("(")[0] not in ("since", "until", "stored", "volatile")


def resource_words(plural, entry):
    words = ["resource", plural, entry["kind"], "namespaced" if entry["namespaced"] else "cluster"]
    attributes = {
        "singular": entry["singularName"] not in ("", entry["kind"].lower()) and [entry["singularName"]],
        "short": entry["shortNames"],
        "categories": entry["categories"],
        "verbs": sorted(entry["verbs"]) != STANDARD_VERBS and sorted(entry["verbs"]),
    }
    return words + [f"{name}({' '.join(values)})" for name, values in attributes.items() if values]


def kinds_of(document):
    return {
        ("/".join(filter(None, (kind["group"], kind["version"]))), kind["kind"]): name
        for name, definition in document["definitions"].items()
        for kind in definition.get("x-kubernetes-group-version-kind", ())
    }


def locate(directories, relative):
    for directory in directories:
        if (directory / relative).exists():
            return directory / relative
    raise Incomplete(f"no directory has {relative}")


def gate_states(directories, minor):
    """Name -> the name of its GateState."""
    go = GoGates(directories if minor < 34 else [])
    states = go.unversioned()
    if known := [path for since, path in GATE_LISTS.items() if since <= minor]:
        gate_list = locate(directories, known[-1])
        if (latest := api_diff.latest_gate_change(gate_list)) != minor:
            raise Incomplete(f"the feature gates are those of 1.{latest}")
        states |= api_diff.upstream_gates(gate_list, f"1.{minor}")
    if not states:
        raise Incomplete("no directory has a table of feature gates")
    return {go.name(identifier): state for identifier, state in states.items()}


def add_release(root, minor, directories):
    """Returns the new content of each file, and the notes by section."""
    header, table = root / "include/skiff/api/version.hpp", root / gate_table.PATH
    oldest, newest = (int(re.search(rf"{name}\{{(\d+)\}}", header.read_text())[1]) for name in BOUNDS)
    if minor not in (oldest - 1, oldest, newest, newest + 1):
        raise Incomplete(f"the releases are 1.{oldest} to 1.{newest}; name one of these two, or its neighbor outside")
    is_oldest = minor < newest
    document = json.loads(locate(directories, "api/openapi-spec/swagger.json").read_text())
    resources = api_diff.resources(api_diff.read_discovery(locate(directories, "api/discovery")))
    if not resources:
        raise Incomplete("api/discovery lists no resource")
    states = gate_states(directories, minor)
    go_types = GoTypes(path for directory in directories for path in sorted(directory.rglob("generated.proto")))

    schema, gates = Schema(root / "src/api/schema"), gate_table.parse(table.read_text())
    update = Update(schema, gates, minor, is_oldest, api_diff.fields(document), go_types)
    (update.prepend_gates if is_oldest else update.update_gates)(states)
    update.update_resources(resources, kinds_of(document))
    update.update_other_types()
    update.compare_enums()
    bounds = min(oldest, minor), max(newest, minor)
    releases = next(line for line in schema.files["meta"] if line.words[0] == "releases")
    releases.words[1:] = [f"1.{one}" for one in range(bounds[0], bounds[1] + 1)]
    texts = schema.texts()
    if gates != gate_table.parse(table.read_text()):  # otherwise, rows that clang-format has wrapped stay so
        texts[table] = gate_table.replace_rows(table.read_text(), gates)
    texts[header] = header.read_text()
    for name, bound in zip(BOUNDS, bounds):
        texts[header] = re.sub(rf"{name}\{{\d+\}}", f"{name}{{{bound}}}", texts[header])
    return texts, update.notes


def main():
    parser = argparse.ArgumentParser(
        prog="./dev add-release", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("release", metavar="RELEASE", help="such as 1.38")
    parser.add_argument(
        "directories",
        type=pathlib.Path,
        nargs="+",
        metavar="DIR",
        help="the source of that release, or k8s.io/kubernetes and the other Go modules that have its API types",
    )
    parser.add_argument("--root", type=pathlib.Path, default=ROOT, help="the tree to change (default: this one)")
    args = parser.parse_args()
    if not re.fullmatch(r"1\.\d+", args.release):
        parser.error("expected a release such as 1.38, without a patch number")
    try:
        texts, notes = add_release(args.root, int(args.release[2:]), args.directories)
    except (Incomplete, OSError, ValueError) as error:
        sys.exit(f"failed to add Kubernetes {args.release}: {error}")
    changed = [path for path, text in sorted(texts.items()) if not path.exists() or path.read_text() != text]
    for path in changed:
        path.write_text(texts[path])
    print(f"Files written ({len(changed)})", *(path.relative_to(args.root) for path in changed), sep="\n  ")
    for section in filter(notes.get, SECTIONS):
        print(f"\n{section} ({len(notes[section])})", *sorted(notes[section]), sep="\n  ")


if __name__ == "__main__":
    main()
