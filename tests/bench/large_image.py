"""An image of about 210 MB, compressed: busybox, and this machine's Go toolchain and JDK."""
import gzip
import pathlib
import shutil
import subprocess

import images

NAME = "localhost:5000/large:1"


def build(directory):
    """Writes the layers to `directory`, unless it has them."""
    if not shutil.which("go") or not shutil.which("javac"):
        raise SystemExit("the row `pull` needs Go and a JDK")
    roots = {
        "go": subprocess.check_output(["go", "env", "GOROOT"], text=True).strip(),
        "jdk": pathlib.Path(shutil.which("javac")).resolve().parents[1],
    }
    directory.mkdir(parents=True, exist_ok=True)
    for name, root in roots.items():
        if not (directory / f"{name}.gz").exists():
            script = 'tar -c -C "$0" --transform="s,^\\.,$1,S" . | gzip -n > new && mv new "$1.gz"'
            subprocess.run(["bash", "-o", "pipefail", "-c", script, root, name], cwd=directory, check=True)


def serve(directory, scratch):
    """Starts a registry that has the image, and returns that and the image's size in MB."""
    blobs = [gzip.compress(images.busybox_rootfs()), *((directory / f"{n}.gz").read_bytes() for n in ("go", "jdk"))]
    registry = images.Registry(scratch)
    registry.push("large", "1", ["sh"], [gzip.decompress(blob) for blob in blobs], gzipped=blobs)
    return registry, sum(map(len, blobs)) / 1e6
