"""Seccomp filters that hide newer system calls from this process and all that it starts."""
import ctypes
import errno
import struct

LOAD, IF_EQUAL, IF_AT_LEAST, IF_BITS, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x50000


def load_filter(*instructions):
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in instructions))
    description = struct.pack("HP", len(instructions), ctypes.addressof(program))
    assert ctypes.CDLL(None).prctl(22, 2, description) == 0, "PR_SET_SECCOMP"


def hide_calls_after_linux_5_4():
    load_filter((LOAD, 0, 0, 0), (IF_AT_LEAST, 0, 1, 436), (RETURN, 0, 0, FAIL | errno.ENOSYS), (RETURN, 0, 0, ALLOW))


def fail_call(number, error):
    load_filter((LOAD, 0, 0, 0), (IF_EQUAL, 0, 1, number), (RETURN, 0, 0, FAIL | error), (RETURN, 0, 0, ALLOW))
