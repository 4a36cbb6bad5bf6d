"""The real age, for encrypted snapshots."""
import contextlib
import os
import pty

PASSPHRASE = "correct horse battery staple\n"


def age(*args):
    """Runs age, which takes passphrases from a terminal only."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("age", ["age", *args])
    output = b""
    with contextlib.suppress(OSError):  # it has ended
        while True:
            output += os.read(terminal, 1000)
            if output.endswith(b": "):
                os.write(terminal, PASSPHRASE.encode())
                output = b""
    assert os.waitpid(pid, 0)[1] == 0, output
