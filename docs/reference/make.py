#!/usr/bin/env python3
"""Prints flags.md: the help text of every command. usage: make.py build/skiff > docs/reference/flags.md"""
import os
import re
import subprocess
import sys

COMMANDS = """prepare; up ls pause resume stop start down; save reset saves clone export; cache node connect;
completion; open; tour; server; server remove; agent; install generalize uninstall; upgrade; migrate; status; check; check network;
check security; why; history undo; snapshot; fork; image; token; user; encryption; support; sim; envtest; kind; kubectl;
demo; version"""


def help_of(skiff, command):
    # Show root's defaults, regardless of the current user.
    environment = {"XDG_DATA_HOME": "/var/lib", "HOME": "/root", "PATH": "/usr/bin"}
    done = subprocess.run(
        [skiff, "help", *command.split()], capture_output=True, text=True, env=environment, timeout=20
    )
    if done.returncode != 0 or not done.stdout:
        sys.exit(f"skiff help {command}: {done.stderr or 'no output'}")
    return done.stdout.strip()


def main():
    skiff = os.path.abspath(sys.argv[1])
    overview = help_of(skiff, "all")
    left_out = set(re.findall(r"^  skiff (\S+)", overview, re.M)) - set(re.findall(r"\w+", COMMANDS))
    if left_out:
        sys.exit(f"commands that are not in {__file__}: {left_out}")
    print(
        "# Command-line reference\n\nGenerated from the `--help` output by `./dev docs`. Flags of `skiff server` and "
        "`skiff agent`\ncan also be set in a configuration file (`--config`), without the leading dashes."
    )
    print(f"\n## skiff help\n\n```\n{overview}\n```")
    for group in COMMANDS.replace("\n", " ").split(";"):
        names = (
            [group.strip()] if group.strip() in ("server remove", "check network", "check security") else group.split()
        )
        print("\n## " + ", ".join(f"skiff {name}" for name in names))
        for name in names:
            print(f"\n```\n{help_of(skiff, name)}\n```")


main()
