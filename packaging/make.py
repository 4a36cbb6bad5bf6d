#!/usr/bin/env python3
"""Writes the files of a release for one architecture: the binary, its debug symbols, a Debian package,
a tarball, a container image, a bill of materials (SPDX 2.3) and the install script. SHA256SUMS
covers all files in DIRECTORY, including those for other architectures.

The output is reproducible: files are sorted, owned by root, and have the time of the last commit
(or SOURCE_DATE_EPOCH)."""
import argparse
import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import struct
import subprocess
import sys
import tarfile
import time

import libraries
import sbom

ROOT = pathlib.Path(__file__).resolve().parents[1]
CHECKS = "CHECKS.txt"  # the table of check.py
ARCHITECTURES = {62: "amd64", 183: "arm64", 40: "armv7"}  # e_machine in an ELF header
# Git pathspecs of what the files of a release are made from.
SOURCES = ["CMakeLists.txt", "CMakePresets.json", "Dockerfile", "LICENSE", "cmake", "configs", "include", "packaging"]
SOURCES += ["src", "third_party", "web", ":!packaging/check.py", ":!*.md"]

CONTROL = """Package: skiff
Version: {version}
Architecture: {architecture}
Maintainer: The skiff authors <skiff@localhost>
Installed-Size: {size}
Section: admin
Priority: optional
Description: lightweight Kubernetes distribution in a single binary
 skiff contains the API server, scheduler, controllers, kubelet, Service proxy
 and container runtime in one static binary without runtime dependencies.
 .
 The service is not started automatically. To start it, run
 "systemctl enable --now skiff".
"""
# packaging/debian/postinst makes the copy that the package's service runs. The first upgrade writes the hook.
PACKAGED_START = """ExecStartPre=-/usr/lib/skiff/skiff.hook start skiff
ExecStopPost=-/usr/lib/skiff/skiff.hook stop skiff
ExecStart=/usr/lib/skiff/skiff"""
# RFC 8536, version 1: no transitions, and one local time type with the offset 0.
UTC_ZONE = struct.pack(">4s32xII6x4s", b"TZif", 1, 4, b"UTC")


def git(*arguments):
    return subprocess.run(["git", "-C", str(ROOT), *arguments], capture_output=True, text=True).stdout.split()


def digest_of_files(pathspecs):
    """Returns a digest of the names and current contents of the tracked files that match."""
    listed = subprocess.run(["git", "-C", ROOT, "ls-files", "-z", "--", *pathspecs], capture_output=True).stdout
    digest = hashlib.sha256()
    for name in filter(None, listed.split(b"\0")):
        if (path := ROOT / os.fsdecode(name)).is_file():
            digest.update(name + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


def debian_name(architecture):
    return "armhf" if architecture == "armv7" else architecture


def oci_platform(architecture):
    return {"architecture": "arm", "variant": "v7"} if architecture == "armv7" else {"architecture": architecture}


def epoch():
    if "SOURCE_DATE_EPOCH" in os.environ:
        return int(os.environ["SOURCE_DATE_EPOCH"])
    if not (committed := git("log", "-1", "--format=%ct")):
        sys.exit("failed to read the time of the last commit; set SOURCE_DATE_EPOCH")
    return int(committed[0])


def project_version():
    version = re.search(r"project\(skiff VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text()).group(1)
    tags = git("tag", "--points-at", "HEAD", "v*")
    if tags and f"v{version}" not in tags:
        sys.exit(f"the commit has the tag {tags[0]}, but CMakeLists.txt has the version {version}")
    return version


def archive(files, when):
    """Returns a tar archive of files (path -> (bytes, mode)) and their parent directories. In place
    of the bytes, None makes a directory and a string makes a symlink."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as tar:
        directories = {str(parent) for path in files for parent in pathlib.PurePosixPath(path).parents}
        for path in sorted(directories | set(files)):
            info = tarfile.TarInfo(path if path == "." else "./" + path)
            info.mtime, info.uname, info.gname = when, "root", "root"
            data, info.mode = files.get(path, (None, 0o755))
            if data is None:
                info.type = tarfile.DIRTYPE
            elif isinstance(data, str):
                info.type, info.linkname = tarfile.SYMTYPE, data
            else:
                info.size = len(data)
            tar.addfile(info, io.BytesIO(data) if info.size else None)
    return out.getvalue()


def compressed(data):
    """The tests, which package many times, set a faster level."""
    return gzip.compress(data, int(os.environ.get("SKIFF_GZIP_LEVEL", 6)), mtime=0)


def ar(members, when):
    """A Debian package is an ar archive (deb(5))."""
    out = b"!<arch>\n"
    for name, data in members:
        out += (
            f"{name:<16}{when:<12}{0:<6}{0:<6}{'100644':<8}{len(data):<10}`\n".encode() + data + b"\n" * (len(data) % 2)
        )
    return out


def refuse_outdated(linked, architecture):
    pending = libraries.pending_updates(linked, debian_name(architecture))
    if not pending:
        return
    lines = [f"  {each['package']} {each['version']}: {suite} has {version}" for each, version, suite in pending]
    sys.exit(
        "failed to package skiff: it was built with libraries that Debian has updated:\n"
        + "\n".join(lines)
        + "\nRun ./dev update-libraries and package again. For packages that you will not publish, add --allow-outdated."
    )


def public_authorities():
    """Returns Mozilla's CA certificates. The host's own bundle may also hold private CAs, which a release must not trust."""
    files = sorted(pathlib.Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    if not files:
        sys.exit("failed to find the public CA certificates; install the Debian package ca-certificates")
    return b"".join(path.read_bytes().rstrip() + b"\n" for path in files)


def container_image(version, architecture, binary, when):
    """Returns an OCI image layout that `docker load` and `podman load` both read."""
    layer = archive(
        {
            "bin/skiff": (binary, 0o755),
            "bin/kubectl": ("skiff", 0o777),
            "bin/skiff-entrypoint": ("skiff", 0o777),
            "etc/skiff-image": (b"", 0o644),  # see cmdutil::in_container_image()
            # Charts mount these from the node, like /lib/modules.
            "etc/os-release": (f'ID=skiff\nNAME=skiff\nPRETTY_NAME="skiff {version}"\n'.encode(), 0o644),
            "etc/localtime": (UTC_ZONE, 0o644),
            "etc/passwd": (b"root:x:0:0:root:/root:/bin/skiff\n", 0o644),
            "etc/group": (b"root:x:0:\n", 0o644),
            "etc/ssl/certs/ca-certificates.crt": (public_authorities(), 0o644),
            **{directory: (None, 0o755) for directory in ("lib/modules", "root", "run", "var/lib/skiff", "var/log")},
            "tmp": (None, 0o1777),
        },
        when,
    )
    files = {"oci-layout": (b'{"imageLayoutVersion": "1.0.0"}', 0o644)}

    def blob(media_type, data):
        digest = hashlib.sha256(data).hexdigest()
        files[f"blobs/sha256/{digest}"] = (data, 0o644)
        return {"mediaType": "application/vnd.oci.image." + media_type, "digest": "sha256:" + digest, "size": len(data)}

    # The data directory is a volume, because overlayfs cannot keep its upper directories on another overlayfs.
    config = blob(
        "config.v1+json",
        json.dumps(
            {
                **oci_platform(architecture),
                "os": "linux",
                "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(when)),
                "config": {
                    "Entrypoint": ["/bin/skiff-entrypoint"],
                    "Cmd": ["up"],
                    "Env": ["PATH=/bin", "KUBECONFIG=/var/lib/skiff/kubeconfig", "SKIFF_FULL_GRACE_PERIODS=1"],
                    "ExposedPorts": {"6443/tcp": {}},
                    "Volumes": {"/var/lib/skiff": {}, "/var/log": {}},
                    "Labels": {"org.opencontainers.image.version": version},
                },
                "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]},
            }
        ).encode(),
    )
    layers = [blob("layer.v1.tar+gzip", compressed(layer))]
    manifest = blob(
        "manifest.v1+json",
        json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": "application/vnd.oci.image.manifest.v1+json",
                "config": config,
                "layers": layers,
            }
        ).encode(),
    )
    name = f"localhost/skiff:{version}"
    manifest["annotations"] = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
    files["index.json"] = (json.dumps({"schemaVersion": 2, "manifests": [manifest]}).encode(), 0o644)
    config_path, layer_path = ("blobs/" + part["digest"].replace(":", "/") for part in (config, layers[0]))
    files["manifest.json"] = (
        json.dumps([{"Config": config_path, "RepoTags": [name], "Layers": [layer_path]}]).encode(),
        0o644,
    )
    return archive(files, when)


def release_files(binary, symbols, architecture, linked):
    """Returns the files by their names."""
    version, when = project_version(), epoch()
    materials = sbom.document(version, binary, linked, digest_of_files(SOURCES), when)
    service = (ROOT / "configs" / "skiff.service").read_text()
    service = service.replace("ExecStart=/usr/local/bin/skiff", PACKAGED_START).encode()
    license_text = (ROOT / "LICENSE").read_bytes()
    installed = {
        "usr/bin/skiff": (binary, 0o755),
        "lib/systemd/system/skiff.service": (service, 0o644),
        "usr/share/doc/skiff/copyright": (license_text, 0o644),
        "usr/share/doc/skiff/skiff.spdx.json": (materials, 0o644),
        "etc/skiff.yaml": ((ROOT / "configs" / "skiff.yaml").read_bytes(), 0o644),
    }
    size = sum(len(data) for data, _ in installed.values()) // 1024 + 1
    control = {
        "control": (CONTROL.format(version=version, architecture=debian_name(architecture), size=size).encode(), 0o644),
        "conffiles": (b"/etc/skiff.yaml\n", 0o644),  # upgrades keep local changes
        **{name: ((ROOT / "packaging" / "debian" / name).read_bytes(), 0o755) for name in ("postinst", "prerm")},
        "md5sums": (
            "".join(
                f"{hashlib.md5(data).hexdigest()}  {path}\n" for path, (data, _) in sorted(installed.items())
            ).encode(),
            0o644,
        ),
    }
    top = f"skiff-{version}"
    loose = {
        f"{top}/{name}": content
        for name, content in {
            "skiff": (binary, 0o755),
            "skiff.service": ((ROOT / "configs" / "skiff.service").read_bytes(), 0o644),
            "skiff.yaml": installed["etc/skiff.yaml"],
            "LICENSE": (license_text, 0o644),
            "skiff.spdx.json": (materials, 0o644),
        }.items()
    }
    return {
        f"skiff_{version}_{debian_name(architecture)}.deb": ar(
            [
                ("debian-binary", b"2.0\n"),
                ("control.tar.gz", compressed(archive(control, when))),
                ("data.tar.gz", compressed(archive(installed, when))),
            ],
            when,
        ),
        f"skiff-{version}-linux-{architecture}.tar.gz": compressed(archive(loose, when)),
        f"skiff-{version}-linux-{architecture}.spdx.json": materials,
        f"skiff-{version}-linux-{architecture}.oci.tar": container_image(version, architecture, binary, when),
        f"skiff-linux-{architecture}": binary,
        f"skiff-linux-{architecture}.debug.gz": compressed(symbols),
        "install.sh": (ROOT / "packaging" / "install.sh").read_bytes(),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", metavar="BINARY")
    parser.add_argument("target", metavar="DIRECTORY", type=pathlib.Path)
    parser.add_argument("--allow-outdated", action="store_true", help="do not check for updates of the libraries")
    parser.add_argument("--image", action="store_true", help="write only the container image, to the file DIRECTORY")
    options = parser.parse_args()
    binary, target = pathlib.Path(options.binary).read_bytes(), options.target
    architecture = ARCHITECTURES.get(int.from_bytes(binary[18:20], "little"))
    if binary[:4] != b"\x7fELF" or architecture is None:
        sys.exit(f"{options.binary} is not an executable for {' or '.join(ARCHITECTURES.values())}")
    if options.image:
        target.write_bytes(container_image(project_version(), architecture, binary, 0))
        return
    symbols = pathlib.Path(options.binary + ".debug").read_bytes()
    if b"skiff_page_asset0" not in symbols:
        sys.exit(
            f"{options.binary} was built without the dashboard; make npm and its packages available, and build again"
        )
    linked = libraries.embedded(binary)
    if not linked or not linked["libraries"]:
        sys.exit(f"{options.binary} does not list its libraries; build it on Debian with ./dev build")
    if not options.allow_outdated:
        refuse_outdated(linked, architecture)
    made = release_files(binary, symbols, architecture, linked)
    if (profile := pathlib.Path(options.binary + ".profile")).exists():
        made[f"skiff-linux-{architecture}.profdata"] = profile.read_bytes()
    target.mkdir(parents=True, exist_ok=True)
    for outdated in "SHA256SUMS.sig", CHECKS:
        (target / outdated).unlink(missing_ok=True)
    for name, data in made.items():
        (target / name).write_bytes(data)
    (target / f"skiff-linux-{architecture}").chmod(0o755)
    sums = "".join(
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
        for path in sorted(target.iterdir())
        if path.name != "SHA256SUMS"
    )
    (target / "SHA256SUMS").write_text(sums)
    print(sums, end="")


if __name__ == "__main__":
    main()
