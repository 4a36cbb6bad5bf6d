"""The client libraries that most programs use (clients/): Go's client-go in protobuf, Python's and JavaScript's. Each
lists, watches, patches, applies, keeps a cache and elects leaders."""
import subprocess
import sys

import harness
import languages
from harness import Cluster


def run(cluster, language, command):
    def step():
        done = subprocess.run([*command, str(cluster.kubeconfig)], capture_output=True, text=True, timeout=180)
        print("".join(f"     {language}: {line}\n" for line in done.stdout.splitlines()), end="")
        assert done.returncode == 0, (done.stdout + done.stderr)[-3000:]

    step.__name__ = language
    return step


def main():
    commands = {}
    for language, prepare in (("go", languages.go), ("python", languages.python), ("javascript", languages.javascript)):
        try:
            commands[language] = prepare("clients")
        except languages.Missing as why:
            harness.skip_case(why)
    harness.fetch_kubectl()
    harness.enter_namespace()
    cluster = Cluster(flags=["--disable", "kubelet,network,proxy"])

    def start():
        cluster.start()

    return harness.run_steps("client libraries", [start, *(run(cluster, *c) for c in commands.items())], cluster)


if __name__ == "__main__":
    sys.exit(main())
