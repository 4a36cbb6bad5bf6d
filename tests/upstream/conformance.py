#!/usr/bin/env python3
"""Runs Kubernetes' end-to-end suite on a server and an agent of build/skiff or $SKIFF, and prints a table of the results.

Needs root. The nodes run in namespaces without a route. They pull the test images through a proxy, or from the archives of
--images. The output directory gets the logs of the nodes, and the files of a CNCF submission: e2e.log, junit_01.xml,
README.md and PRODUCT.yaml. The empty fields of the last are for the submitter to fill in."""
import argparse
import collections
import contextlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import urllib.parse
import urllib.request
from xml.etree import ElementTree

import yaml

import sandbox
import tools
from clusters import BRIDGE_IP, Cluster, wait_for_kubelet
from common import BUILD, SKIFF, run
from images import Registry

PROXY_PORT = 3128


def parse_arguments():
    def existing(text):
        if not os.path.exists(text):
            raise argparse.ArgumentTypeError(f"{text} does not exist")
        return pathlib.Path(text).absolute()

    parser = argparse.ArgumentParser("./dev conformance", description=__doc__)
    add = parser.add_argument
    add("e2e_test", type=existing, metavar="E2E_TEST", help="the program e2e.test of a Kubernetes release")
    add("--images", type=existing, metavar="DIR", help="use the `docker save` archives DIR/*.tar instead of pulling")
    add("--focus", default=r"\[Conformance\]", metavar="REGEX", help="the specs to run (default: %(default)s)")
    add("--skip", metavar="REGEX", help="specs to leave out")
    add("--jobs", type=int, default=1, metavar="N", help="specs at a time; needs the program ginkgo beside E2E_TEST")
    add(
        "--server-flags", type=shlex.split, default=[], metavar="FLAGS", help="as in --server-flags='--disable traefik'"
    )
    add(
        "--output",
        type=os.path.abspath,
        default=BUILD / "conformance",
        metavar="DIR",
        help="default: build/conformance",
    )
    options = parser.parse_args()
    options.output = pathlib.Path(options.output)
    if os.geteuid() != 0:
        parser.error("the nodes need root")
    if options.jobs > 1 and not options.e2e_test.with_name("ginkgo").exists():
        parser.error(f"--jobs needs {options.e2e_test.with_name('ginkgo')}")
    if options.images and not any(options.images.glob("*.tar")):
        parser.error(f"{options.images} has no .tar files")
    return options


def relay(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def serve_tunnel(client):
    """Answers one CONNECT request, or passes it on if the host has a proxy itself."""
    with client, contextlib.suppress(OSError):
        request = re.match(rb"CONNECT (\S+):(\d+) ", client.recv(4096, socket.MSG_PEEK))
        if not request:
            return
        host, port = request[1].decode(), int(request[2])
        parent = None if urllib.request.proxy_bypass(host) else urllib.request.getproxies().get("https")
        if parent:
            url = urllib.parse.urlsplit(parent if "://" in parent else f"http://{parent}")
            host, port = url.hostname, url.port or 80
        with socket.create_connection((host, port)) as server:
            if not parent:
                with client.makefile("rb") as head:  # the client sends no more until it has the response
                    while head.readline().strip():
                        pass
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            threading.Thread(target=relay, args=(client, server), daemon=True).start()
            relay(server, client)


def start_proxy():
    """Call before entering the sandbox, because the proxy needs the host's routes and resolver. Returns a socket over which
    to send it the socket to listen on."""
    ours, theirs = socket.socketpair()
    if os.fork() == 0:
        try:
            sandbox.call("prctl", sandbox.PR_SET_PDEATHSIG, signal.SIGKILL)
            listener = socket.socket(fileno=socket.recv_fds(theirs, 1, 1)[1][0])
            while True:
                threading.Thread(target=serve_tunnel, args=(listener.accept()[0],), daemon=True).start()
        finally:
            os._exit(1)
    return ours


def pull_through_proxy(cluster, proxy):
    with socket.create_server((BRIDGE_IP, PROXY_PORT)) as listener:
        socket.send_fds(proxy, [b"."], [listener.fileno()])
    direct = ",".join(node.ip for node in cluster)
    for node in cluster:
        node.options["env"] = {**os.environ, "HTTPS_PROXY": f"http://{BRIDGE_IP}:{PROXY_PORT}", "NO_PROXY": direct}


def pull_from_archives(cluster, folder):
    """Through a mirror, because an import would not satisfy `imagePullPolicy: Always`."""
    registry = Registry(sandbox.directory(), host=BRIDGE_IP)
    for archive in sorted(folder.glob("*.tar")):
        registry.push_archive(archive)
    mirrors = {"mirrors": {"*": {"endpoint": [f"http://{registry.host}:{registry.port}"]}}}
    for node in cluster:
        node.flags += ["--registries", node.write("registries.yaml", mirrors)]


def run_suite(server, options):
    """Returns the exit code."""
    selection = {"focus": options.focus, "skip": options.skip, "timeout": "24h", "no-color": "true", "v": "true"}
    selection = [f"{name}={value}" for name, value in selection.items() if value]
    flags = [f"--kubeconfig={server.kubeconfig}", f"--kubectl-path={tools.kubectl()}", f"--report-dir={options.output}"]
    if options.jobs > 1:
        ginkgo = [options.e2e_test.with_name("ginkgo"), f"--procs={options.jobs}"]
        command = [*ginkgo, *(f"--{one}" for one in selection), options.e2e_test, "--", *flags]
    else:
        command = [options.e2e_test, *(f"--ginkgo.{one}" for one in selection), *flags]
    print(f"The suite writes to {options.output}/e2e.log.", file=sys.stderr)
    with open(options.output / "e2e.log", "w") as log:
        return subprocess.run([*server.prefix, *command], stdout=log, stderr=log).returncode


def print_results(report):
    """Returns the number of specs that passed."""
    counts, failures = collections.defaultdict(collections.Counter), []
    for case in ElementTree.parse(report).iter("testcase"):
        name, problem = case.get("name"), next((one for one in case if one.tag in ("failure", "error")), None)
        if problem is not None:
            failures.append(f"FAILED {name}\n  {' '.join((problem.text or problem.get('message', '')).split())[:300]}")
        # A spec that skips itself has a reason, unlike one that was not selected.
        skipped = case.find("skipped")
        if name.startswith("[It]") and (skipped is None or skipped.get("message") not in ("skipped", "pending")):
            result = "failed" if problem is not None else "passed" if skipped is None else "skipped"
            group = re.search(r"\[(sig-[^]]+)", name)
            counts[group[1] if group else "other"][result] += 1
    total, columns = sum(counts.values(), collections.Counter()), ("passed", "failed", "skipped")
    print(*failures, f"{'':24}" + "".join(f"{column:>8}" for column in columns), sep="\n")
    for group, count in [*sorted(counts.items()), ("all", total)]:
        print(f"{group:24}" + "".join(f"{count[column]:8}" for column in columns))
    return total["passed"]


def describe_submission(output, version):
    """Keeps the files that exist, because the submitter edits them."""
    unknown = "vendor website_url repo_url documentation_url product_logo_url contact_email_address".split()
    product = {"name": "skiff", "version": f"v{version}", "type": "distribution"}
    product |= {"description": "Kubernetes in one static binary", **dict.fromkeys(unknown, "")}
    readme = f"""# skiff {version}

As root on Debian, in a checkout of this version, with the program e2e.test of the Kubernetes release:

```
./dev package
SKIFF=build/package/skiff-linux-amd64 {shlex.join(["./dev", "conformance", *sys.argv[1:]])}
```

This starts a server and an agent in network namespaces, runs the suite, and writes these files.
"""
    for name, text in ("PRODUCT.yaml", yaml.safe_dump(product, sort_keys=False)), ("README.md", readme):
        if not (output / name).exists():
            (output / name).write_text(text)


def main():
    options = parse_arguments()
    report = options.output / "junit_01.xml"
    options.output.mkdir(parents=True, exist_ok=True)
    report.unlink(missing_ok=True)
    proxy = None if options.images else start_proxy()
    sandbox.enter()
    with sandbox.script():
        cluster = Cluster(*options.server_flags, servers="a", agents="b")
        for node in cluster:
            sandbox.cleanup.callback(shutil.copy, node.log_file, options.output)
            node.log_file.touch()
        if proxy:
            pull_through_proxy(cluster, proxy)
        else:
            pull_from_archives(cluster, options.images)
        for node in cluster.start().wait_for_nodes():
            wait_for_kubelet(cluster["a"], node)
        code = run_suite(cluster["a"], options)
        version = run(SKIFF, "version").stdout.splitlines()[0]
        print(version)
        describe_submission(options.output, version.partition("+skiff.")[2])
        if not report.exists():
            sys.exit(f"{options.e2e_test} wrote no report; see {options.output}/e2e.log")
        if not print_results(report) and code == 0:
            sys.exit("no spec has run")
    sys.exit(code)


if __name__ == "__main__":
    main()
