#!/usr/bin/env python3
"""Fetches the libraries for a cross build: sysroot.py ARCHITECTURE DIRECTORY

Unpacks Debian 13's packages for ARCHITECTURE into DIRECTORY, from the host's mirrors. Those of Debian 12 have a time_t of
32 bits on armhf. apt uses a private list directory and dpkg's database is not touched, so the host is unchanged and root
is not needed. DIRECTORY/packages lists them for packaging/libraries.py."""
import os
import pathlib
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
SUITE, DISTRIBUTION = "trixie", {"id": "debian", "version": "13"}
LIBRARIES = ("lib", "rapidjson", "zlib")  # name prefixes of linked packages
KERNEL_HEADERS = "linux-libc-dev"  # not listed, because scanners would report the kernel's advisories
PACKAGE_FORMAT = "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}\n"


def release():
    """Returns the Debian release whose package names apply to this host."""
    return (
        "bookworm"
        if "VERSION_CODENAME=bookworm" in pathlib.Path("/etc/os-release").read_text().splitlines()
        else "trixie"
    )


def libraries(suite, architecture, kind="build"):
    """Returns the packages of the libraries that third_party/packages.txt lists for that release and architecture."""
    words = [line.split() for line in (ROOT / "third_party" / "packages.txt").read_text().splitlines()]
    limits = [], [suite], [architecture]
    names = [w[1] for w in words if w[:1] == [kind] and w[1].startswith(LIBRARIES) and w[2:] in limits]
    return [name.removesuffix("/backports") for name in names]


def source(label, suite):
    """Returns a line of sources.list for the host's mirror of the archive with that label."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", f"Label: {label}"]
    mirrors = subprocess.run(query, check=True, capture_output=True, text=True).stdout.split()
    if not mirrors:
        sys.exit(f"failed to find a mirror for {suite}: apt has no index with the label {label}; run apt-get update")
    return f"deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirrors[0]} {suite} main\n"


def private_apt(architecture, state, suite):
    """Creates an empty state for apt in `state`, and returns the options that select it, the architecture and the release."""
    for folder in ("state/lists/partial", "cache/archives/partial"):
        (state / folder).mkdir(parents=True)
    (state / "status").touch()
    settings = [
        f"APT::Architecture={architecture}",
        f"APT::Architectures={architecture}",
        f"Dir::State={state}/state",
        f"Dir::State::status={state}/status",
        f"Dir::Cache={state}/cache",
        "Acquire::Languages=none",
        "APT::Sandbox::User=root",
    ]
    if suite != release():
        sources = source("Debian", suite)
        if suite == SUITE:
            sources += source("Debian", f"{suite}-updates") + source("Debian-Security", f"{suite}-security")
        (state / "sources.list").write_text(sources)
        settings += [f"Dir::Etc::SourceList={state}/sources.list", "Dir::Etc::SourceParts=/dev/null"]
    return ["-q", *(f"--option={setting}" for setting in settings)]


def fill(architecture, target):
    state = target.with_name(target.name + ".apt")
    fresh = target.with_name(target.name + ".new")
    for folder in (state, fresh):
        shutil.rmtree(folder, ignore_errors=True)
    options = private_apt(architecture, state, SUITE)
    (state / "packages").mkdir()
    subprocess.run(["apt-get", *options, "update"], check=True, stdout=subprocess.DEVNULL)
    names = KERNEL_HEADERS, *libraries(SUITE, architecture), *libraries(SUITE, architecture, "sysroot")
    subprocess.run(
        ["apt-get", *options, "download", *names], check=True, stdout=subprocess.DEVNULL, cwd=state / "packages"
    )
    fresh.mkdir()
    # Merge /lib into /usr/lib. Files get the current time, so that dependent objects are rebuilt.
    (fresh / "usr" / "lib").mkdir(parents=True)
    (fresh / "lib").symlink_to("usr/lib")
    taken = []
    for package in sorted((state / "packages").glob("*.deb")):
        with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", package], stdout=subprocess.PIPE) as unpacked:
            subprocess.run(
                ["tar", "-xm", "--keep-directory-symlink", "--no-same-owner", "-C", fresh],
                stdin=unpacked.stdout,
                check=True,
            )
        if unpacked.returncode != 0:
            sys.exit(f"{package.name} is damaged")
        taken.append(
            subprocess.run(
                ["dpkg-deb", "-W", "--showformat", PACKAGE_FORMAT, package], check=True, capture_output=True, text=True
            ).stdout
        )
    # Clang names the C++ headers lib/gcc/.../../../include/c++, and ninja removes the ".." without following the link lib.
    # If it finds no file there, every build starts over.
    for headers in fresh.glob("usr/include/**/c++"):
        link = fresh / headers.relative_to(fresh / "usr")
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(os.path.relpath(headers, link.parent))
    (fresh / "packages").write_text("".join(line for line in taken if not line.startswith(KERNEL_HEADERS)))
    shutil.rmtree(state)
    shutil.rmtree(target, ignore_errors=True)
    fresh.rename(target)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    fill(sys.argv[1], pathlib.Path(sys.argv[2]).resolve())
