"""Load generators and a web server, for benchmarks that put the same traffic through skiff and its peers."""
import argparse
import dataclasses
import functools
import re
import shutil
import statistics
from collections.abc import Callable, Mapping

from common import sh

SECONDS = 2


@dataclasses.dataclass(frozen=True)
class Load:
    """`command` has the fields {host} and {port}. The first group of `pattern` is the rate in its output."""

    name: str
    command: str
    pattern: str

    def rate(self, host: str, port: int, shell: Callable[[str], str] = sh) -> float:
        report = shell(self.command.format(host=host, port=port))
        found = re.search(self.pattern, report)
        assert found and not re.search(r"Non-2xx|Socket errors|[1-9]\d* ([45]xx|failed)", report), report
        return float(found[1])


@functools.cache
def program(name: str) -> str:
    path = shutil.which(name)
    assert path, f"{name} is not in PATH"
    return path


def wrk(name: str, arguments: str) -> Load:
    return Load(name, f"wrk -t1 -d{SECONDS} {arguments}", r"Requests/sec: +(\S+)")


def nginx_config(http: str) -> str:
    """For one process in the foreground, without an access log. It creates directories in its prefix."""
    kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    paths = "".join(f"{kind}_temp_path {kind}; " for kind in kinds)
    return (
        "daemon off; master_process off; user root root; pid /dev/null; error_log stderr; events {}\n"
        f"http {{ access_log off; keepalive_requests 100000000; {paths} {http} }}\n"
    )


def parse_arguments(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each load, of which the median counts")
    parser.add_argument("--only", default="", help="a regular expression that selects rows")
    return parser.parse_args()


def compare(arguments: argparse.Namespace, row: str, sides: Mapping[str, Callable[[], float]]) -> None:
    """The sides take turns. A ratio is the rate of the first side over that of another."""
    if not re.search(arguments.only, row):
        return
    rounds = [[measure() for measure in sides.values()] for _ in range(arguments.rounds)]
    cells = []
    for index, name in enumerate(sides):
        cells.append(f"{name} {statistics.median(rates[index] for rates in rounds):,.1f}")
        if index > 0:
            cells[-1] += f" ({statistics.median(rates[0] / rates[index] for rates in rounds):.2f}x)"
    print(f"{row:<34}", *(f"{cell:<28}" for cell in cells), flush=True)
