#!/usr/bin/env python3
"""The step of action.yml: installs the release at $URL, starts a cluster with $FLAGS, and sets KUBECONFIG."""
import os
import pathlib
import subprocess
import sys

# The script of this checkout, so that the server at the URL need not be trusted.
INSTALLER = pathlib.Path(__file__).resolve().parents[1] / "install.sh"


def as_root(*command: str) -> None:
    status = subprocess.call(command if os.geteuid() == 0 else ("sudo", *command))
    if status != 0:
        sys.exit(status)


def required(name: str) -> str:
    """A runner does not enforce `required`."""
    return os.environ.get(name) or sys.exit(f"failed to start a cluster: the input {name.lower()} is empty")


def main() -> None:
    url, key = required("URL"), required("KEY")
    kubeconfig = os.path.join(os.environ["RUNNER_TEMP"], "skiff.kubeconfig")
    as_root("sh", str(INSTALLER), *(["--unsigned"] if key == "unsigned" else ["--key", key]), url)
    # As root, because Ubuntu restricts unprivileged user namespaces.
    as_root("/usr/local/bin/skiff", "up", "--kubeconfig", kubeconfig, *os.environ["FLAGS"].split())
    as_root("chown", str(os.getuid()), kubeconfig)
    with open(os.environ["GITHUB_ENV"], "a") as variables:
        variables.write(f"KUBECONFIG={kubeconfig}\n")


main()
