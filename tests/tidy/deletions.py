"""Every call that deletes a file is accounted for: deletions.txt gives the number of such calls in
each source file, and the rows of docs/reference/deletion.md that describe them. So are the
deletions of API objects that upstream's controllers do not make."""
import re

FILES = re.compile(
    r"::(unlink|unlinkat|rmdir)\((?!const|\))|\b(fs|filesystem)::remove(_all)?\(|"
    r"(?<!void )(?<!> )(?<!Impl::)\b(remove_tree|remove_all|remove_cluster_files)\(|\bbucket\w*(\.|->)remove\("
)
OBJECTS = re.compile(r"\bclient\w*(\.|->)remove\(|co_await remove\(|\.remove\(\w+, &?outcome\b")
BEYOND_UPSTREAM = (
    "src/program/",
    *(
        f"src/features/{feature}/"
        for feature in ("backup", "diagnostics", "envtest", "helm", "install", "localcluster", "manifests")
    ),
    "src/controlplane/controllers/storage/local_path.cpp",
)
LIST = "tests/tidy/deletions.txt"
PAGE = "docs/reference/deletion.md"


def count_calls(name, text):
    code = re.sub(r"//.*", "", text)
    patterns = [FILES, OBJECTS] if name.startswith(BEYOND_UPSTREAM) else [FILES]
    return sum(1 for pattern in patterns for _ in pattern.finditer(code))


def problems(root):
    rows = set(re.findall(r"^\| ([^|]+?) \|", (root / PAGE).read_text(), re.M))
    listed = {}
    for line in (root / LIST).read_text().splitlines():
        if line and not line.startswith("#"):
            name, count, described = line.split(maxsplit=2)
            listed[name] = int(count)
            yield from (f'{LIST}: {PAGE} has no row "{row}"' for row in described.split("; ") if row not in rows)
    found = {}
    for path in [*root.glob("src/**/*.[ch]pp"), *root.glob("include/**/*.hpp")]:
        name = str(path.relative_to(root))
        found[name] = count_calls(name, path.read_text())
    for name in sorted(listed.keys() | found.keys()):
        if found.get(name, 0) != listed.get(name, 0):
            yield (
                f"{name}: {found.get(name, 0)} calls that delete, but {LIST} has {listed.get(name, 0)}; "
                f"check them against the rules of {PAGE}, and update both"
            )
