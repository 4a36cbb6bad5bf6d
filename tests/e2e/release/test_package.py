"""The output of ./dev package is reproducible and readable by dpkg, names the libraries that were linked, and is refused while
one of them has an update."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import harness
import releases
from harness import ROOT, check

sys.path.insert(0, str(ROOT / "packaging"))
import libraries  # noqa: E402
import sysroot  # noqa: E402

SKIFF = os.environ.get("SKIFF", str(ROOT / "build" / "skiff"))


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def linked():
    return {each["package"]: each for each in json.loads(output(SKIFF, "version", "-o", "json"))["libraries"]}


def components(directory):
    return {part["name"]: part for part in json.loads(next(directory.glob("*.spdx.json")).read_text())["packages"]}


def two_runs_make_the_same_packages():
    assert releases.package(SKIFF, home / "one") == releases.package(SKIFF, home / "two"), "the packages differ"
    output("dpkg-deb", "-x", next(home.glob("one/*.deb")), home / "root")
    assert output(home / "root/usr/bin/skiff", "version").startswith("skiff v1."), "the binary does not run"
    service = (home / "root/lib/systemd/system/skiff.service").read_text()
    assert "ExecStart=/usr/lib/skiff/skiff server --config /etc/skiff.yaml" in service
    assert (home / "root/etc/skiff.yaml").exists(), "no configuration file"


def the_binary_does_not_contain_the_checkouts_path():
    binary = pathlib.Path(SKIFF).read_bytes()
    for folder in ("src/base", "include/skiff", "build/generated", "build/unity"):
        assert not re.search(b"\0" + re.escape(bytes(ROOT / folder)), binary), f"the binary contains {ROOT / folder}"


def the_versions_are_those_of_the_linked_code():
    """OpenSSL and SQLite also carry their own versions."""
    binary, listed = pathlib.Path(SKIFF).read_bytes(), linked()
    for name in ("libssl-dev", "libsqlite3-dev"):
        version = listed[name]["version"]
        assert version.partition("-")[0].encode() + b"\0" in binary, f"{name} {version} is not in the binary"
        assert re.search(rf" {re.escape(version)} +{name}$", output(SKIFF, "version"), re.M), f"{name} is not shown"
    assert any(name.startswith("libstdc++") for name in listed) and "libc6-dev" in listed, listed
    assert output(SKIFF, "version", "--short").count("\n") == 1, "--short lists the libraries"


def every_component_has_a_package_url():
    parts = components(home / "one")
    assert parts.pop("debian")["primaryPackagePurpose"] == "OPERATING-SYSTEM", "no distribution"
    urls = {name: part["externalRefs"][0]["referenceLocator"] for name, part in parts.items()}
    sources = {library["source"] for library in linked().values()}
    assert {name for name, url in urls.items() if url.startswith("pkg:deb/debian/")} == sources, urls
    expected = r"pkg:deb/debian/openssl@3\.[^?]+\?arch=source&distro=debian-\d+"
    assert re.fullmatch(expected, urls["openssl"]), urls["openssl"]
    assert urls["@xterm/xterm"].startswith("pkg:npm/%40xterm/xterm@"), urls["@xterm/xterm"]


def a_cross_build_lists_its_own_libraries():
    """The host's binary, with another architecture in its ELF header and another OpenSSL in its list."""
    (home / "sysroot").mkdir()
    (home / "sysroot/packages").write_text("libssl-dev 9.9-arm arm64 openssl 9.9-arm\n")
    listed = json.dumps(libraries.installed("c++", home / "sysroot", False)).encode()
    binary = bytearray(pathlib.Path(SKIFF).read_bytes())
    own = json.dumps(libraries.embedded(binary)).encode()
    binary = binary.replace(own, listed.ljust(len(own), b"\0"))
    binary[18:20] = (183).to_bytes(2, "little")
    (home / "skiff-arm64").write_bytes(binary)
    shutil.copy(SKIFF + ".debug", home / "skiff-arm64.debug")
    releases.package(home / "skiff-arm64", home / "arm")
    fields = output("dpkg-deb", "-f", next(home.glob("arm/skiff_*_arm64.deb")), "Architecture")
    assert fields == "arm64\n"
    parts = components(home / "arm")
    assert parts["openssl"]["versionInfo"] == "9.9-arm" and "sqlite3" not in parts, parts


def package_with_archive(suites):
    """Packages with apt reading a local archive, whose suites (suffix -> package -> version) offer only these packages."""
    archive = pathlib.Path(tempfile.mkdtemp(dir=home))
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
    done = releases.make(SKIFF, archive / "release", APT_CONFIG=str(archive / "apt.conf"))
    assert (done.returncode == 0) == (archive / "release").exists(), f"{done.returncode}: {done.stderr}"
    return done


def pending_updates_stop_a_release():
    current = {name: each["version"] for name, each in linked().items()}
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


def every_library_is_known():
    """A library that third_party/packages.txt omits would be missing from the list, and from the cross build."""
    cache = ROOT / "build" / "CMakeCache.txt"
    if not cache.exists():
        harness.skip_case("build/ was not made by cmake")
        return
    archives = re.findall(r"^SKIFF_LIB_\w+:FILEPATH=.*/(\S+)$", cache.read_text(), re.MULTILINE)
    assert "libssl.a" in archives
    owners = output("dpkg-query", "-S", *(f"*/{name}" for name in archives)).splitlines()
    known = set(linked())
    for name in archives:
        packages = {line.partition(":")[0] for line in owners if line.endswith("/" + name)}
        assert packages & known, f"{name} is in {packages}: add its package to third_party/packages.txt"


class Files:
    def tail(self, lines):
        return ""

    def remove(self):
        shutil.rmtree(home)


if shutil.which("dpkg-deb") is None:
    harness.skip("needs dpkg-deb")
home = pathlib.Path(tempfile.mkdtemp(prefix="skiff-package-"))
STEPS = [
    two_runs_make_the_same_packages,
    the_binary_does_not_contain_the_checkouts_path,
    the_versions_are_those_of_the_linked_code,
    every_component_has_a_package_url,
    a_cross_build_lists_its_own_libraries,
    pending_updates_stop_a_release,
    every_library_is_known,
]
sys.exit(harness.run_steps("package", STEPS, Files()))
