"""packages.py KIND...: installs or unpacks the missing Debian packages of these kinds (third_party/packages.txt)."""
from __future__ import annotations

import dataclasses
import os
import pathlib
import pwd
import platform
import re
import shutil
import subprocess
import sys
import tempfile

from commands import ROOT, Failure, as_root, locked, main, output, run, say, succeeds

LIST = ROOT / "third_party/packages.txt"
UNPACKED = ROOT / "build/tools/debian"
APT = "env", "DEBIAN_FRONTEND=noninteractive", "apt-get"
MINIMUM_VERSIONS = {"libraft-dev": "0.22", "catch2": "3"}
LLVM_PACKAGE = re.compile(r"-22(-dev)?$")  # Debian 12 has these only in the security suite, which debootstrap omits


@dataclasses.dataclass(frozen=True)
class Package:
    name: str
    from_backports: bool

    def accepts(self, version: str) -> bool:
        minimum = MINIMUM_VERSIONS.get(self.name)
        return minimum is None or succeeds("dpkg", "--compare-versions", version, "ge", minimum)


def has_apt() -> bool:
    return shutil.which("apt-get") is not None


def is_bookworm() -> bool:
    """Every other system uses the package names of trixie."""
    path = pathlib.Path("/etc/os-release")
    return path.exists() and "VERSION_CODENAME=bookworm" in path.read_text().splitlines()


def listed(*kinds: str) -> list[Package]:
    release = "bookworm" if is_bookworm() else "trixie"
    architecture = "amd64" if platform.machine() == "x86_64" else None
    packages = []
    for kind, entry, *limit in (line.split() for line in LIST.read_text().splitlines() if line[:1].isalpha()):
        if kind in kinds and limit in ([], [release], [architecture]):
            name, _, suite = entry.partition("/")
            packages.append(Package(name, suite == "backports" and release == "bookworm"))
    return list(dict.fromkeys(packages))


def installed() -> dict[str, str]:
    """Returns the version of each package. A host without dpkg has none."""
    if not shutil.which("dpkg-query"):
        return {}
    status = output("dpkg-query", "--show", "--showformat=${db:Status-Abbrev} ${Package} ${Version}\n")
    return dict(re.findall(r"^.i +(\S+) (\S+)$", status, re.M))


def missing(packages: list[Package]) -> list[Package]:
    versions = installed()
    other_node = shutil.which("node") and shutil.which("npm")
    return [
        package
        for package in packages
        if not (package.name in versions and package.accepts(versions[package.name]))
        and not (other_node and package.name in ("nodejs", "npm"))
    ]


def unavailable(kind: str) -> list[str]:
    """Returns the packages that apt does not offer, or offers only in too old a version."""
    packages = listed(kind)
    policy = output("apt-cache", "policy", *(package.name for package in packages), env=os.environ | {"LC_ALL": "C"})
    versions = dict(re.findall(r"^(\S+):\n  Installed: .*\n  Candidate: (\d\S*)$", policy, re.M))
    return [each.name for each in packages if not (each.name in versions and each.accepts(versions[each.name]))]


def update_lists() -> None:
    as_root(*APT, "update", "-qq")


def sources() -> list[tuple[str, str]]:
    """Returns the address and the suite of each source of binary packages, as apt reads its configuration."""
    query = "apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI) $(RELEASE) $(SOURCESENTRY)"
    entries = [line.split(" ", 2) for line in output(*query, "Created-By: Packages").splitlines()]
    # Other vendors' repositories have suites named bookworm too, so the system's own files come first.
    entries.sort(key=lambda entry: not re.search(r"/(debian\.sources|sources\.list):", entry[2]))
    return [(uri.rstrip("/"), suite) for uri, suite, _ in entries]


def missing_suites(wanted: list[Package]) -> list[str]:
    """Returns the suites of Debian 12 that these packages need, and that the apt sources lack."""
    needed = ["bookworm-backports"] if any(package.from_backports for package in wanted) else []
    if is_bookworm() and any(LLVM_PACKAGE.search(package.name) for package in wanted):
        needed.append("bookworm-security")
    return [suite for suite in needed if suite not in {name for _, name in sources()}]


def add_suite(suite: str) -> None:
    """Adds the suite from the mirror that the host already uses, if that mirror has it."""
    name = suite.removeprefix("bookworm-")
    mirrors = [uri for uri, each in sources() if each in ("bookworm", "oldstable")]
    if not mirrors:
        raise Failure(f"failed to add {suite}: no Debian mirror in the apt sources; add it manually")
    uri = mirrors[0] + ("-security" if name == "security" else "")
    added = pathlib.Path(f"/etc/apt/sources.list.d/skiff-{name}.sources")
    if added.exists():
        raise Failure(f"failed to add {suite}: it is disabled in {added}; enable it, or delete that file")
    say(f"adding {suite} to the apt sources")
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(f"Types: deb\nURIs: {uri}\nSuites: {suite}\nComponents: main\n")
        file.write("Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg\n")
        file.flush()
        as_root("install", "-m", "644", file.name, added)
    try:
        update_lists()
    except subprocess.CalledProcessError as error:
        as_root("rm", added)
        raise Failure(f"failed to add {suite} from {uri}; add it manually") from error


def apt_install(*arguments: str) -> None:
    """Fails if a package conflicts with an installed one, instead of removing that."""
    try:
        as_root(*APT, "install", "-y", "-q", "--no-install-recommends", "--no-remove", *arguments, stdout=sys.stderr)
    except subprocess.CalledProcessError as error:
        line = " ".join(arguments)
        say(f"failed to install the packages without removing others; see: apt-get install --simulate {line}")
        raise Failure(
            "to build in a Debian container instead, set SKIFF_CONTAINER_ENGINE to podman or docker"
        ) from error


def unpack(packages: list[Package]) -> None:
    """Installing these packages would enable their services, or replace others, such as Docker's containerd."""
    names = [package.name for package in packages if not (UNPACKED / "unpacked" / package.name).exists()]
    if not names:
        return
    say(f"unpacking {' '.join(names)}")
    for folder in "unpacked", "etc", "usr/bin", "usr/sbin", "usr/lib":
        (UNPACKED / folder).mkdir(parents=True, exist_ok=True)
    for folder in "bin", "sbin", "lib":
        if not (UNPACKED / folder).is_symlink():
            (UNPACKED / folder).symlink_to(f"usr/{folder}")
    with tempfile.TemporaryDirectory(dir=UNPACKED) as archives:
        user = pwd.getpwuid(os.getuid()).pw_name
        download = "apt-get", "download", "-qq", "-o", f"APT::Sandbox::User={user}", *names
        if not succeeds(*download, cwd=archives):
            update_lists()
            run(*download, cwd=archives)
        for name in names:
            (archive,) = pathlib.Path(archives).glob(f"{name}_*.deb")
            with tempfile.TemporaryFile(dir=archives) as content:
                run("dpkg-deb", "--fsys-tarfile", archive, stdout=content)
                content.seek(0)
                run("tar", "-x", "--keep-directory-symlink", "-C", UNPACKED, stdin=content)
            (UNPACKED / "unpacked" / name).touch()


def plan(*kinds: str) -> list[str]:
    """Describes what install() would change."""
    wanted = missing(listed(*kinds)) if has_apt() else []
    changes = [f"add {suite} to the apt sources" for suite in missing_suites(wanted)]
    if wanted:
        changes.append(f"install with apt, as root: {' '.join(package.name for package in wanted)}")
    return changes


def install(*kinds: str) -> None:
    if not has_apt():
        say("apt is not available; install the equivalents of the packages in third_party/packages.txt yourself")
        return
    with locked(LIST):  # apt fails while another one runs, and the checks of a release start together
        unpack(listed(*(f"{kind}-unpacked" for kind in kinds)))
        wanted = missing(listed(*kinds))
        if not wanted:
            return
        say(f"installing {' '.join(package.name for package in wanted)}")
        plain = [package.name for package in wanted if not package.from_backports]
        backports = [package.name for package in wanted if package.from_backports]
        for suite in missing_suites(wanted):
            add_suite(suite)
        update_lists()
        if plain:
            apt_install(*plain)
        if backports:
            apt_install("-t", "bookworm-backports", *backports)


def try_to_install(*kinds: str) -> bool:
    try:
        install(*kinds)
    except Failure as failure:
        say(str(failure))
    except subprocess.CalledProcessError:
        pass  # the program has said why
    else:
        return True
    return False


if __name__ == "__main__":
    main(install)
