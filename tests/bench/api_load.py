"""Drives the load generator api_load.cpp against an API server on 127.0.0.1."""
import select
import subprocess

from cluster_bench import TOKEN
from common import BUILD

PROGRAM = BUILD / "tests" / "bench" / "api_load"
TIMEOUT = 120


class Load:
    """One run of api_load, which has opened its connections once the constructor returns."""

    def __init__(self, mode, path, connections, *arguments, credential=TOKEN, port=6443):
        self.name = f"{mode} {path}"
        self.process = subprocess.Popen(
            [PROGRAM, str(port), credential, mode, path, str(connections), *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        try:
            self.expect("open")
        except BaseException:
            self.stop()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def read(self):
        assert select.select([self.process.stdout], [], [], TIMEOUT)[0], f"{self.name}: timed out after {TIMEOUT} s"
        fields = self.process.stdout.readline().decode().split()
        assert fields, f"{self.name}: the load generator failed"
        return fields

    def expect(self, word):
        fields = self.read()
        assert fields[0] == word, f"{self.name}: want '{word}' from the load generator, got {fields}"
        return int(fields[1])

    def begin(self):
        self.process.stdin.write(b"\n")

    def run(self):
        """Sends the requests and returns their number."""
        self.begin()
        return self.expect("done")

    def figures(self):
        """For watches: seconds from the first event to the last, events, and watches that ended."""
        self.process.stdin.write(b"\n")
        seconds, events, ended = self.read()
        return float(seconds), int(events), int(ended)

    def stop(self):
        self.process.kill()
        self.process.communicate()
