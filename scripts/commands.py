"""Runs other programs for the commands of ./dev. The programs in this folder need only Python 3.9, as macOS has it."""
from __future__ import annotations

import contextlib
import fcntl
import os
import pathlib
import shutil
import signal
import subprocess
import sys
from typing import Any, Callable, Iterator, Union

ROOT = pathlib.Path(__file__).resolve().parents[1]
Word = Union[str, pathlib.Path]


class Failure(Exception):
    """An error with a message for the user."""


class Interrupted(BaseException):
    def __init__(self, number: int) -> None:
        self.number = number


def say(message: str) -> None:
    print(f"./dev: {message}", file=sys.stderr, flush=True)


def call(*command: Word, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a program. After a signal, waits for the program, which may have to clean up."""
    starting.append([])  # an exception within Popen() would leave the program running
    try:
        process = subprocess.Popen(command, text=True, **options)
    except OSError as error:
        for number in starting.pop():
            interrupt(number, None)
        raise Failure(f"failed to run {command[0]}: {error.strerror}") from error
    try:
        for number in starting.pop():
            interrupt(number, None)
        out, errors = process.communicate()
    except Interrupted as interruption:
        if interruption.number != signal.SIGINT:  # a terminal sends that one to the whole process group
            process.send_signal(interruption.number)
        process.communicate()
        raise
    return subprocess.CompletedProcess(command, process.returncode, out, errors)


def run(*command: Word, **options: Any) -> None:
    call(*command, **options).check_returncode()


def output(*command: Word, **options: Any) -> str:
    done = call(*command, stdout=subprocess.PIPE, **options)
    done.check_returncode()
    return done.stdout.rstrip("\n")


def succeeds(*command: Word, **options: Any) -> bool:
    return call(*command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options).returncode == 0


def as_root(*command: Word, **options: Any) -> None:
    if os.geteuid() == 0:
        run(*command, **options)
    elif shutil.which("sudo"):
        run("sudo", *command, **options)
    else:
        line = " ".join(map(str, command))
        raise Failure(
            f'failed to run "{line}" as root: sudo is not installed; ask root to install sudo or to run ./dev install'
        )


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[None]:
    with path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


starting: list[list[int]] = []  # while call() starts a program: the signals that have arrived


def interrupt(number: int, _frame: object) -> None:
    if starting:
        starting[-1].append(number)
        return
    raise Interrupted(number)


def main(function: Callable[..., None]) -> None:
    """Calls `function` with the command line's arguments, in the checkout. A signal unwinds it, as an error does."""
    os.chdir(ROOT)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, interrupt)
    try:
        function(*sys.argv[1:])
    except Failure as failure:
        say(str(failure))
        sys.exit(1)
    except subprocess.CalledProcessError as error:  # the program has said why
        sys.exit(error.returncode if error.returncode > 0 else 128 - error.returncode)
    except Interrupted as interruption:
        sys.exit(128 + interruption.number)
