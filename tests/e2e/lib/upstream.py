"""Runs a test against kube-apiserver instead of skiff, to check the test's expectations."""
import argparse
import pathlib
import subprocess

from harness import Failure, wait_for
from rest import RestCluster


class UpstreamCluster(RestCluster):
    """kube-apiserver and etcd from the directory `programs`, without controllers."""

    def __init__(self, programs):
        super().__init__()
        self.programs, self.processes = programs, []

    def start(self, *flags):
        key = self.data / "service-account.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        server = [
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--token-auth-file={self.data}/tokens.csv",
            f"--cert-dir={self.data}",
            *flags,
        ]
        for program, *flags in (["etcd", f"--data-dir={self.data}/etcd"], server):
            self.processes.append(subprocess.Popen([self.programs / program, *flags], stdout=self.log, stderr=self.log))

        def ready():
            try:
                return self.expect(200, "GET", "/readyz")
            except (OSError, Failure):
                return False

        wait_for("kube-apiserver", ready, 120, 0.5)

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes = []


def cluster_from_arguments(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--upstream", type=pathlib.Path, metavar="DIR", help="test kube-apiserver and etcd from DIR")
    programs = parser.parse_args().upstream
    return UpstreamCluster(programs) if programs else RestCluster()
