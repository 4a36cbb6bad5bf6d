"""What OpenAPI does not say about upstream's types: the protobuf numbers, from generated.proto, and the order, embedding,
pointers and comment tags, from the Go declarations beside it."""
import dataclasses
import functools
import re

TYPE_META = "io.k8s.apimachinery.pkg.apis.meta.v1.TypeMeta"
MEMBER = re.compile(r"((?:^\s*//.*\n)*)^\t(?:(\w+) +)?([^\s/]\S*) +`(.*)`", re.M)


class Incomplete(Exception):
    """The descriptions lack something, or contradict each other."""


@dataclasses.dataclass
class Member:
    name: str  # in JSON; "" if it is embedded
    embedded: str  # the OpenAPI name of its type, if so
    number: int  # 0 if it has none
    pointer: bool
    omitted: bool  # from JSON, when it is empty
    tags: list  # the comments that start with "+", without it


def openapi_prefix(doc, proto_package):
    """Before 1.35, doc.go does not state it, and it follows from the import path, as the protobuf package does."""
    if stated := doc.exists() and re.search(r"\+k8s:openapi-model-package=(\S+)", doc.read_text()):
        return stated[1]
    return proto_package.startswith("k8s.io.") and "io.k8s." + proto_package.removeprefix("k8s.io.").replace("_", "-")


class GoGates:
    """What the Go files of releases before 1.34 add to upstream's list of feature gates."""

    def __init__(self, directories):
        found = [(top, path) for top in directories for path in sorted(top.rglob("kube_features.go"))]
        self._go = "".join(path.read_text() for top, path in found if not path.is_relative_to(top / "test"))
        self._constants = dict(re.findall(r'(\w+)(?: +featuregate\.Feature)? += "?(\w+)"?\n', self._go))

    def name(self, identifier):
        return self._constants.get(identifier, identifier)

    def unversioned(self):
        """Go identifier -> the name of its GateState."""
        return {
            identifier: "locked_" * ("LockToDefault: true" in rest) + ("on" if self.name(default) == "true" else "off")
            for identifier, default, rest in re.findall(r"(\w+): +\{Default: (\w+)(.*)\}", self._go)
            if identifier in self._constants
        }


class GoTypes:
    """Names are those of OpenAPI definitions, such as io.k8s.api.apps.v1.Deployment."""

    def __init__(self, proto_files):
        self._protos = {}  # by the prefix of the names
        self._prefixes = {}  # by protobuf package, whose name changes when the Go package moves
        for path in proto_files:
            text = re.sub(r"(?m)^\s*//.*\n", "", path.read_text())
            package = re.search(r"^package (\S+);", text, re.M)[1]
            if prefix := openapi_prefix(path.with_name("doc.go"), package):
                self._protos[prefix] = path.parent, text
                self._prefixes["." + package] = prefix

    @functools.cache
    def _sources(self, prefix):
        if prefix not in self._protos:
            raise Incomplete(f"no directory has the generated.proto and doc.go of {prefix}")
        directory, proto = self._protos[prefix]
        paths = [path for path in sorted(directory.glob("*.go")) if not re.search(r"generated|_test\.go", path.name)]
        return "".join(path.read_text() for path in paths), proto

    @functools.cache
    def members(self, name):
        prefix, _, short = name.rpartition(".")
        go, proto = self._sources(prefix)
        struct = re.search(rf"\ntype {short} struct ?\{{(?:\}}|(.*?)\n\}})", go, re.S)
        message = re.search(rf"\nmessage {short} \{{(.*?)\}}", proto, re.S)
        if not struct or not message:
            raise Incomplete(f"{name} is not in both generated.proto and the Go files beside it")
        numbered = {
            field.lower(): (kind, int(number)) for kind, field, number in re.findall(r"(\S+) (\w+) = (\d+)", message[1])
        }
        found = []
        for comments, go_name, go_type, tag in MEMBER.findall(struct[1] or ""):
            tag = dict(re.findall(r'(\w+):"([^"]*)"', tag))
            json_name, *options = tag.get("json", "-").split(",")
            if json_name == "-":
                continue
            go_name = go_name or go_type.rpartition(".")[2]
            if go_name == "TypeMeta":
                found.append(Member("", TYPE_META, 0, False, False, []))
                continue
            candidates = [json_name, *re.findall(r"name=(\w+)", tag.get("protobuf", "")), go_name]
            kind, number = next((numbered[c.lower()] for c in candidates if c.lower() in numbered), ("", 0))
            if not number and tag.get("protobuf") != "-":
                raise Incomplete(f"generated.proto has no number for {name}.{go_name}")
            package, _, kind = kind.rpartition(".")
            embedded = "" if json_name else f"{self._prefixes.get(package, package or prefix)}.{kind}"
            omitted = bool({"omitempty", "omitzero"} & set(options))
            tags = re.findall(r"// *\+(\S.*)", comments)
            found.append(Member(json_name, embedded, number, go_type.startswith("*"), omitted, tags))
        return found

    def json_names(self, name):
        """Of its fields, including those of embedded types."""
        return set().union(*(self.json_names(m.embedded) if m.embedded else {m.name} for m in self.members(name)))

    def constants(self, name):
        """The values of a string type's constants."""
        prefix, _, short = name.rpartition(".")
        go = self._sources(prefix)[0] if prefix in self._protos else ""
        return re.findall(rf'\n(?:\t|const )\w+ +(?:{short} += |= {short}\()"([^"]*)"', go)
