"""pch_checksum.py SOURCE_DIR COMPILER ARGUMENT...: runs the compiler, and writes FILE.sum beside a precompiled header.

Clang 22 stores absolute paths in a precompiled header, even with -relocatable-pch (LLVM issue 179482). ccache hashes
FILE.sum in its place, which covers the options and the inputs, and is the same in every checkout."""
import hashlib
import pathlib
import shlex
import subprocess
import sys


def main(source_dir: str, *command: str) -> int:
    status = subprocess.call(command)
    if status == 0 and "-emit-pch" in command:
        header, rule = (pathlib.Path(command[command.index(option) + 1]) for option in ("-o", "-MF"))
        digest = hashlib.sha256("\0".join(command).replace(source_dir, "").encode())
        for name in shlex.split(rule.read_text().replace("\\\n", "").replace("'", "\\'"))[1:]:
            digest.update(pathlib.Path(name).read_bytes().replace(source_dir.encode(), b""))
        pathlib.Path(f"{header}.sum").write_text(digest.hexdigest() + "\n")
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
