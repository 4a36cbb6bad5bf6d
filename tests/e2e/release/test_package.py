"""The output of ./dev package is reproducible and readable by dpkg, names the libraries that were linked, and is refused while
one of them has an update."""
import filecmp
import json
import os
import pathlib
import re
import shutil
import sys

import pytest

import libraries
import releases
import sandbox
import sysroot
from common import ROOT, SKIFF, run

pytestmark = pytest.mark.release_build
# For comparisons with this host's packages. A release that SKIFF selects has those of Debian 13.
HOST_BUILD = ROOT / "build/skiff" if (ROOT / "build/skiff").exists() else SKIFF


def output(*command):
    return run(*command).stdout


@pytest.fixture(scope="module", autouse=True)
def dpkg():
    if shutil.which("dpkg-deb") is None:
        pytest.skip("needs dpkg-deb")


@pytest.fixture(scope="module")
def release():
    directory = sandbox.directory() / "release"
    releases.package(SKIFF, directory)
    return directory


def linked(binary=SKIFF):
    return {each["package"]: each for each in json.loads(output(binary, "version", "-o", "json"))["libraries"]}


def components(directory):
    return {part["name"]: part for part in json.loads(next(directory.glob("*.spdx.json")).read_text())["packages"]}


@pytest.mark.full
def test_two_runs_make_the_same_packages(release, tmp_path):
    releases.package(SKIFF, tmp_path / "again")
    run("diff", "--recursive", "--brief", release, tmp_path / "again")


@pytest.mark.full
def test_the_debian_package_has_the_binary_a_service_and_settings(release, tmp_path):
    run("dpkg-deb", "-x", next(release.glob("*.deb")), tmp_path)
    assert output(tmp_path / "usr/bin/skiff", "version").startswith("skiff v1.")
    service = (tmp_path / "lib/systemd/system/skiff.service").read_text()
    assert "ExecStart=/usr/lib/skiff/skiff server --config /etc/skiff.yaml" in service
    assert (tmp_path / "etc/skiff.yaml").exists()


def test_the_binary_has_at_most_50_mb():
    assert pathlib.Path(SKIFF).stat().st_size <= 50_000_000


@pytest.mark.parametrize("folder", ["src/lib/base", "include/skiff", "build/generated", "build/unity"])
def test_the_binary_does_not_contain_the_checkouts_path(folder):
    count = pathlib.Path(SKIFF).read_bytes().count(b"\0" + bytes(ROOT / folder))
    assert count == 0


def test_the_versions_are_those_of_the_linked_code():
    """OpenSSL and SQLite also carry their own versions."""
    binary, listed = pathlib.Path(SKIFF).read_bytes(), linked()
    for name in ("libssl-dev", "libsqlite3-dev"):
        version = listed[name]["version"]
        assert version.partition("-")[0].encode() + b"\0" in binary, f"{name} {version} is not in the binary"
        assert re.search(rf" {re.escape(version)} +{name}$", output(SKIFF, "version"), re.M), f"{name} is not shown"
    assert "libc6-dev" in listed, listed
    if any(libraries.compiler_packages("clang++-22")):  # a GCC from elsewhere belongs to no package
        assert any(name.startswith("libstdc++") for name in listed), listed
    assert output(SKIFF, "version", "--short").count("\n") == 1, "--short lists the libraries"


@pytest.mark.full
def test_every_component_has_a_package_url(release):
    parts = components(release)
    assert parts.pop("debian")["primaryPackagePurpose"] == "OPERATING-SYSTEM", "no distribution"
    urls = {name: part["externalRefs"][0]["referenceLocator"] for name, part in parts.items()}
    sources = {library["source"] for library in linked().values()}
    assert {name for name, url in urls.items() if url.startswith("pkg:deb/debian/")} == sources, urls
    expected = r"pkg:deb/debian/openssl@3\.[^?]+\?arch=source&distro=debian-\d+"
    assert re.fullmatch(expected, urls["openssl"]), urls["openssl"]
    assert urls["@xterm/xterm"].startswith("pkg:npm/%40xterm/xterm@"), urls["@xterm/xterm"]


@pytest.mark.full
def test_a_cross_build_lists_its_own_libraries(tmp_path):
    """The host's binary, with another architecture in its ELF header and another OpenSSL in its list."""
    (tmp_path / "sysroot").mkdir()
    (tmp_path / "sysroot/packages").write_text("libssl-dev 9.9-arm arm64 openssl 9.9-arm\n")
    listed = json.dumps(libraries.installed("c++", tmp_path / "sysroot", False)).encode()
    binary = bytearray(pathlib.Path(SKIFF).read_bytes())
    own = json.dumps(libraries.embedded(binary)).encode()
    binary = binary.replace(own, listed.ljust(len(own), b"\0"))
    binary[18:20] = (183).to_bytes(2, "little")
    (tmp_path / "skiff-arm64").write_bytes(binary)
    shutil.copy(SKIFF + ".debug", tmp_path / "skiff-arm64.debug")
    releases.package(tmp_path / "skiff-arm64", tmp_path / "arm")
    fields = output("dpkg-deb", "-f", next(tmp_path.glob("arm/skiff_*_arm64.deb")), "Architecture")
    assert fields == "arm64\n"
    parts = components(tmp_path / "arm")
    assert parts["openssl"]["versionInfo"] == "9.9-arm" and "sqlite3" not in parts, parts


def apt_configuration(suites):
    """Returns a file for APT_CONFIG with a local archive, whose suites (suffix -> package -> version) offer only these packages."""
    archive = sandbox.directory()
    architecture, sources = output("dpkg", "--print-architecture").strip(), ""
    for suffix, offers in suites.items():
        suite = sysroot.release() + suffix
        sources += f"deb [trusted=yes] file:{archive} {suite} main\n"
        if offers is None:
            continue  # unreachable
        index = archive / f"dists/{suite}/main/binary-{architecture}/Packages"
        index.parent.mkdir(parents=True)
        index.write_text(
            "".join(f"Package: {name}\nVersion: {v}\nArchitecture: {architecture}\n\n" for name, v in offers.items())
        )
        digest = output("sha256sum", index).split()[0]
        (index.parents[2] / "Release").write_text(
            f"Codename: {suite}\nDate: Sat, 01 Jan 2022 00:00:00 UTC\nComponents: main\nArchitectures: {architecture}\n"
            f"SHA256:\n {digest} {index.stat().st_size} main/binary-{architecture}/Packages\n"
        )
    (archive / "sources.list").write_text(sources)
    (archive / "apt.conf").write_text(f'Dir::Etc::sourcelist "{archive}/sources.list"; Dir::Etc::sourceparts "-";\n')
    return archive / "apt.conf"


def package_with_archive(suites):
    release = sandbox.directory() / "release"
    done = releases.make(HOST_BUILD, release, ok=False, APT_CONFIG=str(apt_configuration(suites)))
    assert (done.returncode == 0) == release.exists(), f"{done.returncode}: {done.stderr}"
    return done


@pytest.mark.full
@pytest.mark.parametrize("in_container", [False, True])
def test_a_source_build_warns_of_pending_updates(in_container):
    def warning(suites):
        configuration = apt_configuration(suites)
        environment = {**os.environ, "APT_CONFIG": str(configuration)}
        if in_container:
            environment["SKIFF_IN_CONTAINER"] = "1"
        else:
            (configuration.parent / "lists/partial").mkdir(parents=True)
            with open(configuration, "a") as file:
                file.write(f'Dir::State::lists "{configuration.parent}/lists"; Dir::Cache "{configuration.parent}";\n')
            run("apt-get", "update", env=environment)
        return run(sys.executable, ROOT / "packaging/libraries.py", "clang++-22", "--warn", env=environment).stderr

    current = {each["package"]: each["version"] for each in libraries.installed("clang++-22", None, False)["libraries"]}
    suites = {"": current, "-security": {"libssl-dev": "1.0-1"}, "-backports": current}
    assert warning(suites) == ""
    text = warning({**suites, "-security": {"libssl-dev": "99-1"}})
    assert re.findall(r"(?m)^  (.*)", text) == [f"libssl-dev {current['libssl-dev']} -> 99-1"]
    assert text.endswith("./dev update-libraries\n" if in_container else "--only-upgrade libssl-dev\n")
    if in_container:
        assert warning({**suites, "-security": None}).startswith("warning: failed to check")


@pytest.mark.full
def test_pending_updates_stop_a_release():
    current = {name: each["version"] for name, each in linked(HOST_BUILD).items()}
    fixed = {"libssl-dev": current["libssl-dev"] + "+fix1"}
    older = {"libssl-dev": "1.0-1"}
    suites = {"": current, "-security": older, "-backports": {**current, "libssl-dev": "99-1~bpo"}}
    done = package_with_archive(suites)
    assert done.returncode == 0, f"a backport or an older version counts as an update: {done.stderr}"
    without_zlib = {name: version for name, version in current.items() if name != "zlib1g-dev"}
    for change, message in (
        ({"-security": fixed}, f"-security has {fixed['libssl-dev']}"),
        ({"": {**current, **fixed}}, f"{sysroot.release()} has {fixed['libssl-dev']}"),  # a point release
        ({"-security": None}, "apt has no index"),
        ({"": without_zlib}, "zlib1g-dev is not in"),
    ):
        done = package_with_archive({**suites, **change})
        assert done.returncode == 1 and message in done.stderr, f"expected {message}: {done.stderr}"


@pytest.fixture(scope="module")
def archives():
    """The paths of the libraries in the binary's link command, by their packages."""
    rules = ROOT / "build/build.ninja"
    if not rules.exists():
        pytest.skip("build/ was not made by cmake")
    command = re.search(r"(?ms)^build skiff: .*?^  LINK_LIBRARIES = (.*?)$", rules.read_text())[1]
    paths = {pathlib.Path(path).name: path for path in re.findall(r"/usr/lib/[^\s,]+\.a", command)}
    owners = output("dpkg-query", "-S", *(f"*/{name}" for name in paths))
    found = {}
    for package, name in re.findall(r"(?m)^([^:\s]+)\S*: \S*/(\S+)$", owners):
        found.setdefault(package, set()).add(paths[name])
    assert "libssl-dev" in found
    return found


def test_a_link_does_not_write_into_its_previous_output(tmp_path):
    """The linker may leave parts of that file as they were, so the program would depend on the builds before it."""
    shim = ROOT / "build/skiff-shim"
    if not (ROOT / "build/build.ninja").exists() or not shim.exists():
        pytest.skip("build/ has no static build by cmake")
    old, new, garbage = tmp_path / "old", tmp_path / "new", b"A" * shim.stat().st_size
    old.write_bytes(garbage)
    os.link(old, new)
    command = output("ninja", "-C", shim.parent, "-t", "commands", "-s", shim.name).splitlines()[-1]
    command = re.sub(r"(?<=--dependency-file=)\S+", str(tmp_path / "dependencies"), command)
    run("sh", "-c", command.replace(f" {shim.name} ", f" {new} "), cwd=shim.parent)
    assert filecmp.cmp(new, shim, shallow=False)
    assert set(old.read_bytes()) == set(garbage)


def test_the_list_has_the_libraries_of_the_link_and_no_others(archives):
    """A library that third_party/packages.txt omits would be missing from the list, and from the cross build."""
    implicit = r"lib(c6|stdc\+\+-\d+|gcc-\d+)-dev|tzdata"
    headers = r"(libboost[\d.]+|libfmt|libprotozero|libtomlplusplus|rapidjson)-dev"
    others = f"{implicit}|{headers}|libisal-dev"  # which is compiled from its source
    assert {name for name in linked(HOST_BUILD) if not re.fullmatch(others, name)} == archives.keys()
    assert ("libisal-dev" in linked(HOST_BUILD)) == (" isal_inflate\n" in output("nm", f"{HOST_BUILD}.debug"))


@pytest.mark.full
def test_the_binary_has_code_of_every_library_of_the_link(archives):
    def functions(*paths):
        return set(re.findall(r"(?m) [Tt] (\S+)$", output("nm", "--defined-only", *paths)))

    present = functions(f"{HOST_BUILD}.debug")
    assert [package for package, paths in archives.items() if not present & functions("--extern-only", *paths)] == []
