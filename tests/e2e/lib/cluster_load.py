"""Clients that keep a cluster busy while a test injects faults."""
import itertools
import shutil
import subprocess
import threading
import time

import languages
import sandbox
import tools
from clusters import MAPS, create_eventually, http_status, named
from common import ROOT, run, wait_for


class Load:
    """Within its context, creates ConfigMaps. Takes for each writer the servers that it fails over between."""

    _numbers = itertools.count()

    def __init__(self, writers, timeout):
        self.acknowledged = {}  # revisions by name
        self.refusals = set()  # statuses
        self._counts, self._stopped = [0] * len(writers), False
        self._threads = [threading.Thread(target=self._write, args=(*one, timeout)) for one in enumerate(writers)]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._stopped = True
        for thread in self._threads:
            thread.join()

    def _write(self, writer, servers, timeout):
        turn = 0
        while not self._stopped:
            name = f"load-{next(self._numbers)}"  # never used again, because a failed write may have happened
            response = servers[turn % len(servers)].api.attempt("POST", MAPS, named(name), timeout=timeout)
            if response.status == 201:
                self.acknowledged[name] = int(response.body["metadata"]["resourceVersion"])
                self._counts[writer] += 1
            else:
                self.refusals.add(response.status)
                turn += 1
                time.sleep(0.05)

    def continues(self):
        """Waits until every writer has had several more writes acknowledged, which therefore began after this call."""
        before = list(self._counts)
        wait_for("writes", lambda: all(now >= count + 10 for now, count in zip(self._counts, before)))


class History:
    """cluster/go/checker sends requests and watches to all servers, and checks the results with Porcupine."""

    def __init__(self):
        self.checker = languages.go("checker", ROOT / "tests/e2e/cluster/go")
        self.file = sandbox.directory() / "history.json"

    def record(self, servers):
        self.servers = servers
        create_eventually(servers[0], "/api/v1/namespaces", named("history"))
        for server in servers:
            wait_for(f"the namespace at {server}", lambda: http_status(server, "/api/v1/namespaces/history") == 200)
        pki = shutil.copytree(servers[0].data / "pki", self.file.with_name("pki"))  # faults may wipe any server
        urls = [server.api.url for server in servers]
        urls *= 2 if len(urls) == 1 else 1  # the recorder follows a write with one at another server
        self.recorder = subprocess.Popen([*self.checker, "record", self.file, pki, *urls], stdin=subprocess.PIPE)

    def check(self, command="check", damaged=False):
        """Ends the recording. `damaged`: the test has damaged files."""
        self.recorder.stdin.close()
        assert self.recorder.wait(300) == 0, "the recorder failed"
        for server in () if damaged else self.servers:
            assert not (server.data / "damaged").exists(), f"the intact database of {server} was replaced"
        done = run(*self.checker, command, self.file, ok=False, timeout=None)
        print(done.stdout, done.stderr)
        if done.returncode != 0:
            kept = shutil.copy(self.file, tools.tools_dir("clients") / "failed-history.json")
            raise AssertionError(f"checker {command} failed on {kept}")
