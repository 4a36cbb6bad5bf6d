"""deletions.txt lists the source files that delete a file, or an API object that upstream's
controllers do not delete, so that a new one is checked against docs/reference/deletion.md."""
import re

FILES = re.compile(
    r"::(unlink|unlinkat|rmdir)\((?!const|\))|\b(fs|filesystem)::remove(_all)?\(|"
    r"(?<!void )(?<!> )(?<!Impl::)\b(remove_tree|remove_tree_in_parallel|remove_all|remove_cluster_files)\(|\bbucket\w*(\.|->)remove\("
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


def deletes(name, text):
    code = re.sub(r"//.*", "", text)
    return FILES.search(code) or (name.startswith(BEYOND_UPSTREAM) and OBJECTS.search(code))


def problems(root):
    listed = {line for line in (root / LIST).read_text().splitlines() if line and not line.startswith("#")}
    names = (str(path.relative_to(root)) for path in [*root.glob("src/**/*.[ch]pp"), *root.glob("include/**/*.hpp")])
    found = {name for name in names if deletes(name, (root / name).read_text())}
    for name in sorted(found - listed):
        yield f"{name}: deletes something; check it against the rules of {PAGE}, and add it to {LIST}"
    for name in sorted(listed - found):
        yield f"{LIST}: {name} deletes nothing; remove it from the list"
