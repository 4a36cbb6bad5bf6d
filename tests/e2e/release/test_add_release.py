"""./dev add-release changes a small schema and table of gates. The descriptions of "1.38" are made up."""
import json
import sys
import textwrap

import pytest

from common import ROOT, run

TOYS = "io.k8s.api.toys.v1"
GATE_LIST = "test/compatibility_lifecycle/reference/versioned_feature_list.yaml"
VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]
SCHEMA = f"""\
package toys {TOYS} group(toys) version(v1)

enum Color Red \\
    Green

# A comment.
type Kite
  -- Flies.
  color Color! @1 default("Red")
    -- Its color.
  tails []string @2 min(1)
    -- Its tails.
  length int32 @3
    -- Its length.
  weight int32 @4
    -- Its weight.

resource kites Kite namespaced
  sub launch Kite create
  column "Name" string
"""
EXPECTED_SCHEMA = f"""\
package toys {TOYS} group(toys) version(v1)

enum Color Red \\
    Green

# A comment.
type Kite
  -- Flies.
  color Color! @1 default("Red") optional(since(1.38))
    -- Its color.
  strings []Line @7 map(name) merge(name) since(1.38) gate(Strings)
  tails []string @2 min(1) until(1.37)
    -- Its tails.
  tails []string @2 set min(1) since(1.38)
    -- Its tails.
  length int32 @3 until(1.37)
    -- Its length.
  weight int32 @4
    -- Its weight.

type Line atomic
  inline Named @1
  knots int64? @2

type Named
  name string! @1

resource kites Kite namespaced
  sub launch Kite create until(1.37)
  sub status Kite get since(1.38)
  column "Name" string
"""
EXPECTED_GROUP = """\
package games io.k8s.api.games.v1 group(games) version(v1)

type Ball
  line toys.Line? @1

resource balls Ball cluster short(b) verbs(get) since(1.38)
"""
GATES = """\
inline constexpr FeatureGate kGates[] = {
    {"Locked", {{34, off}, {36, on}}, Support::switchable},
    {"Old", {{34, locked_on}}},
    {"Same", {{35, off}}},
    {"Wind", {{36, off}}},
};
"""
EXPECTED_GATES = """\
inline constexpr FeatureGate kGates[] = {
    {"Locked", {{34, off}, {36, on}, {38, locked_on}}, Support::switchable},
    {"Old", {{34, locked_on}, {38, absent}}},
    {"Same", {{35, off}}},
    {"Strings", {{38, off}}},
    {"Wind", {{36, off}, {38, on}}, Support::missing},
};
"""
GO = """
const ColorBlue Color = "Blue"

type Kite struct {
\tColor Color `json:"color"`
\t// Prose.
\t// +featureGate=Strings
\t// +k8s:maxItems=4
\tStrings []Line `json:"strings,omitempty"`
\tTails []string `json:"tails,omitempty"`
\tWeight int64 `json:"weight,omitempty"`
}

type Line struct {
\tNamed `json:",inline"`
\tKnots *int64 `json:"knots,omitempty"`
}

type Named struct {
\tName string `json:"name"`
}
"""
PROTO = """
message Kite { optional string color = 1; repeated Line strings = 7; repeated string tails = 2; optional int64 weight = 4; }
message Line { optional Named named = 1; optional int64 knots = 2; }
message Named { optional string name = 1; }
"""


def write(directory, files):
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return directory


def contents(directory):
    return {path.name: path.read_text() for path in directory.rglob("*") if path.is_file()}


def go_package(group, go, proto):
    return {
        f"{group}/doc.go": f"// +k8s:openapi-model-package=io.k8s.api.{group}.v1\n",
        f"{group}/types.go": go,
        f"{group}/generated.proto": f"package elsewhere.{group};\n{proto}",
    }


def extensions(**values):
    return {"x-kubernetes-" + name.replace("_", "-"): value for name, value in values.items()}


def openapi():
    reference = lambda name: {"$ref": "#/definitions/" + name}
    kind = lambda group, name: extensions(group_version_kind=[{"group": group, "version": "v1", "kind": name}])
    string, int64, line = {"type": "string"}, {"type": "integer", "format": "int64"}, reference(TOYS + ".Line")
    by_name = extensions(list_type="map", list_map_keys=["name"], patch_strategy="merge", patch_merge_key="name")
    kite = {
        "color": string,
        "strings": {"items": line, "description": "Prose.", **by_name},
        "tails": {"items": string, **extensions(list_type="set")},
        "weight": int64,
    }
    definitions = {
        TOYS + ".Kite": {"properties": kite, **kind("toys", "Kite")},
        TOYS
        + ".Line": dict(extensions(map_type="atomic"), properties={"name": string, "knots": int64}, required=["name"]),
        "io.k8s.api.games.v1.Ball": {"properties": {"line": line}, **kind("games", "Ball")},
    }
    paths = {
        "/apis/toys/v1/kites": {"get": reference(TOYS + ".Kite")},
        "/apis/games/v1/balls": {"get": reference("io.k8s.api.games.v1.Ball")},
    }
    return {"definitions": definitions, "paths": paths}


@pytest.fixture
def upstream(tmp_path):
    def resource(name, kind, verbs, **more):
        return {"name": name, "singularName": "", "kind": kind, "verbs": verbs, "namespaced": kind == "Kite", **more}

    def gate(name, version, default, locked=False):
        return {"name": name, "versionedSpecs": [{"version": version, "default": default, "lockToDefault": locked}]}

    kites = [resource("kites", "Kite", VERBS), resource("kites/status", "Kite", ["get"])]
    balls = [resource("balls", "Ball", ["get"], shortNames=["b"])]
    gates = [gate("Locked", "1.38", True, True), gate("Same", "1.35", False)]
    gates += [gate("Strings", "1.38", False), gate("Wind", "1.38", True)]
    files = {
        "api/openapi-spec/swagger.json": openapi(),
        "api/discovery/toys.json": {"groupVersion": "toys/v1", "resources": kites},
        "api/discovery/games.json": {"groupVersion": "games/v1", "resources": balls},
        "api/discovery/beta.json": {"groupVersion": "games/v2beta1", "resources": balls},
        GATE_LIST: gates,
        **go_package("toys", GO, PROTO),
        **go_package(
            "games",
            '\ntype Ball struct {\n\tLine *toys.Line `json:"line,omitempty"`\n}\n',
            "message Ball { optional .elsewhere.toys.Line line = 1; }",
        ),
    }
    return write(tmp_path / "upstream", files)


@pytest.fixture
def tree(tmp_path):
    files = {
        "include/skiff/api/version.hpp": "kOldestRelease{36}; kNewestRelease{37};\n",
        "src/api/schema/meta.schema": "releases 1.36 1.37\n",
        "src/api/schema/toys.schema": SCHEMA,
        "src/api/schema/gate_table.hpp": GATES,
    }
    return write(tmp_path / "tree", files)


def add_release(release, upstream, tree, ok=True):
    return run(sys.executable, ROOT / "tests/upstream/add_release.py", release, upstream, "--root", tree, ok=ok)


def test_a_release_is_added_once(upstream, tree):
    report = add_release("1.38", upstream, tree).stdout
    expected = {
        "version.hpp": "kOldestRelease{36}; kNewestRelease{38};\n",
        "meta.schema": "releases 1.36 1.37 1.38\n",
        "toys.schema": EXPECTED_SCHEMA,
        "games.schema": EXPECTED_GROUP,
        "gate_table.hpp": EXPECTED_GATES,
    }
    assert contents(tree) == expected
    sections = [section.partition("\n") for section in report.split("\n\n")]
    listed = {title.split(":")[0].split(",")[0]: textwrap.dedent(lines).splitlines() for title, _, lines in sections}
    assert listed["Not changed"] == ["toys.Kite.weight is now int64, not int32"]
    assert listed["New packages"] == ["games"]
    assert listed["New resources"] == ["games/v1 balls", "toys/v1 kites/status"]
    assert any(".strings " in line and line.endswith(" +k8s:maxItems=4") for line in listed["New types and fields"])
    assert [line.split(":")[0] for line in listed["Changed"]] == ["toys.Kite.color", "toys.Kite.tails"]
    assert listed["Removed"] == ["toys.Kite.length", "toys/v1 kites/launch"]
    assert listed["Constants that an enum lacks"] == ["toys.Color: Blue"]
    assert listed["Gates that are now enabled"] == ["Wind: off -> on"]

    # Someone has implemented the gate, and the command is repeated for a later patch release.
    expected["gate_table.hpp"] = EXPECTED_GATES.replace(", Support::missing", "")
    write(tree, {"src/api/schema/gate_table.hpp": expected["gate_table.hpp"]})
    assert add_release("1.38", upstream, tree).stdout.startswith("Files written (0)")
    assert contents(tree) == expected


def test_an_older_release_is_added_once(upstream, tree):
    """1.31 has no list of gates, and its doc.go does not name the types."""
    table = 'Strings featuregate.Feature = "Strings"\nBreeze featuregate.Feature = "Wind"\nOld = "Old"\n'
    table += "Strings: {Default: true, LockToDefault: true},\nBreeze: {Default: false},\nOld: {Default: true},\n"
    files = {
        "features/kube_features.go": table,
        "games/doc.go": "",
        "games/generated.proto": "package k8s.io.api.games.v1;\nmessage Ball { optional .elsewhere.toys.Line line = 1; }",
        "toys/types.go": GO.replace("\tColor Color", "\t// +featureGate=Wind\n\tColor Color"),
    }
    rows = lambda *rows: "inline constexpr FeatureGate kGates[] = {\n%s};\n" % "".join(f"    {row},\n" for row in rows)
    own = {
        "include/skiff/api/version.hpp": "kOldestRelease{32}; kNewestRelease{33};\n",
        "src/api/schema/gate_table.hpp": rows('{"New", {{32, on}}}', '{"Old", {{32, on}}}', '{"Wind", {{32, on}}}'),
    }
    report = add_release("1.31", write(upstream, files), write(tree, own)).stdout
    written = contents(tree)
    assert written["version.hpp"] == "kOldestRelease{31}; kNewestRelease{33};\n"
    assert written["meta.schema"] == "releases 1.31 1.32 1.33\n"
    assert written["gate_table.hpp"] == rows(
        '{"New", {{32, on}}}',
        '{"Old", {{31, on}}}',
        '{"Strings", {{31, locked_on}, {32, absent}}}',
        '{"Wind", {{31, off}, {32, on}}}',
    )
    assert [line.strip() for line in written["toys.schema"].splitlines() if "(1.3" in line] == [
        'color Color! @1 default("Red") optional(until(1.31)) gate(Wind)',
        "strings []Line @7 map(name) merge(name) until(1.31)",
        "tails []string @2 set min(1) until(1.31)",
        "tails []string @2 min(1) since(1.32)",
        "length int32 @3 since(1.32)",
        "sub launch Kite create since(1.32)",
        "sub status Kite get until(1.31)",
    ]
    assert "resource balls Ball cluster short(b) verbs(get) until(1.31)" in written["games.schema"]
    assert "Wind: off -> on" in report
    assert add_release("1.31", upstream, tree).stdout.startswith("Files written (0)")


@pytest.mark.full
@pytest.mark.parametrize(
    "release, files, message",
    [
        ("1.39", {}, "the releases are 1.36 to 1.37"),
        ("1.37", {}, "the feature gates are those of 1.38"),
        ("1.38", {"toys/doc.go": ""}, f"no directory has the generated.proto and doc.go of {TOYS}"),
        ("1.38", go_package("toys", GO, PROTO.replace("knots", "loops")), f"no number for {TOYS}.Line.Knots"),
        ("1.38", {"toys/types.go": GO.replace("Tails", "// Tails")}, f"only OpenAPI has {TOYS}.Kite.tails"),
    ],
)
def test_incomplete_descriptions_change_nothing(upstream, tree, release, files, message):
    before = contents(tree)
    done = add_release(release, write(upstream, files), tree, ok=False)
    assert done.returncode == 1 and message in done.stderr
    assert contents(tree) == before
