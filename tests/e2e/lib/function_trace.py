"""Finds the functions that running processes call on amd64, with a breakpoint in each that stays until it is hit."""
import collections.abc
import contextlib
import ctypes
import multiprocessing
import multiprocessing.connection
import os
import pathlib
import signal
import subprocess
import time

PEEK_USER, POKE_USER, CONTINUE, DETACH, SEIZE = 3, 6, 7, 17, 0x4206
TRACE_CHILDREN_AND_EXEC, EVENT_EXEC, ALL_TASKS = 0x1E, 4, 0x40000000
INSTRUCTION_POINTER = 16 * 8  # in struct user
BREAKPOINT, RETURN = 0xCC, 0xC3
# It would discard the pages that have the breakpoints.
DISABLED = "_ZN5skiff3sys18drop_program_pagesEv"
libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes, libc.ptrace.restype = [ctypes.c_long] * 4, ctypes.c_long


def functions(symbol_file: str) -> dict[int, str]:
    """One name for each address. The linker may have folded equal functions."""
    table = subprocess.run(["readelf", "--wide", "--syms", symbol_file], check=True, capture_output=True, text=True)
    rows = map(str.split, table.stdout.splitlines())
    return {int(row[1], 16): row[7] for row in rows if len(row) == 8 and row[3] == "FUNC" and row[6].isdigit()}


class Tracer:
    """Leaves the processes with private copies of their code, so their memory says nothing afterwards."""

    def __init__(self, names: dict[int, str], pids: list[int]) -> None:
        self.names, self.called = names, set[str]()
        self.first, self.size = min(names), max(names) + 1 - min(names)
        self.starts = {pid: self.load_address(pid) + self.first for pid in pids}
        with open(f"/proc/{pids[0]}/mem", "rb") as memory:
            self.code = os.pread(memory.fileno(), self.size, self.starts[pids[0]])

    @staticmethod
    def load_address(task: int) -> int:
        program = os.readlink(f"/proc/{task}/exe")
        with open(f"/proc/{task}/maps") as maps:
            return next(int(line.partition("-")[0], 16) for line in maps if line.endswith(f" {program}\n"))

    @staticmethod
    def write(task: int, address: int, data: bytes) -> None:
        with open(f"/proc/{task}/mem", "r+b") as memory:
            os.pwrite(memory.fileno(), data, address)

    def set_breakpoints(self) -> None:
        code = bytearray(self.code)
        for address, name in self.names.items():
            code[address - self.first] = RETURN if name == DISABLED else BREAKPOINT
        for pid, start in self.starts.items():
            for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
                libc.ptrace(SEIZE, int(task.name), 0, TRACE_CHILDREN_AND_EXEC)  # fails if it is traced already
            self.write(pid, start, bytes(code))

    def remove_breakpoints(self) -> None:
        for pid, start in self.starts.items():
            self.write(pid, start, self.code)

    def handle_stops(self) -> None:
        """Returns once no task is stopped."""
        while (stopped := os.waitpid(-1, ALL_TASKS | os.WNOHANG))[0]:
            task, status = stopped
            if not os.WIFSTOPPED(status):
                continue
            event, number = status >> 16, os.WSTOPSIG(status)
            if not event and number == signal.SIGTRAP:
                address = libc.ptrace(PEEK_USER, task, INSTRUCTION_POINTER, 0) - 1
                offset = next(address - start for start in self.starts.values() if 0 <= address - start < self.size)
                self.called.add(self.names[self.first + offset])
                self.write(task, address, self.code[offset : offset + 1])
                libc.ptrace(POKE_USER, task, INSTRUCTION_POINTER, address)
            passed_on = 0 if event or number == signal.SIGTRAP else number
            libc.ptrace(DETACH if event == EVENT_EXEC else CONTINUE, task, 0, passed_on)

    def run(self, parent: multiprocessing.connection.Connection) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
        self.set_breakpoints()
        parent.send(None)
        while not parent.poll():
            signal.sigtimedwait([signal.SIGCHLD], 0.1)
            self.handle_stops()
        self.remove_breakpoints()
        for _ in range(10):  # a task may have hit one just before
            time.sleep(0.05)
            self.handle_stops()
        parent.send(self.called)


@contextlib.contextmanager
def trace(names: dict[int, str], pids: list[int]) -> collections.abc.Iterator[set[str]]:
    """At the end of the block, the set has the functions that were called in it. The processes run the same program."""
    called: set[str] = set()
    ours, theirs = multiprocessing.Pipe()
    tracer = multiprocessing.get_context("fork").Process(target=Tracer(names, pids).run, args=[theirs], daemon=True)
    tracer.start()
    theirs.close()
    ours.recv()
    yield called
    ours.send(None)
    called |= ours.recv()
    tracer.join()
