"""`skiff --help` lists the everyday commands, and `skiff help` shows the help of each without running it."""
import re

import pytest

from common import SKIFF, run


def listed(*args):
    return re.findall(r"(?m)^  skiff (\w+)", run(SKIFF, *args).stdout)


def test_the_first_page_is_short_and_leads_to_the_rest():
    assert len(listed("--help")) == 12
    assert listed("--help") == listed("help")
    assert "skiff help all" in run(SKIFF, "--help").stdout
    assert {*listed("--help"), "snapshot", "sim"} <= set(listed("help", "all"))


def test_every_command_has_help():
    for command in listed("help", "all"):
        assert run(SKIFF, "help", command).stdout == run(SKIFF, command, "--help").stdout != ""


@pytest.mark.parametrize("words", ["server remove", "check network", "image load", "node stop", "snapshot restore"])
def test_a_subcommand_has_help(words):
    assert f"skiff {words} " in run(SKIFF, "help", *words.split()).stdout


@pytest.mark.parametrize("words", ["down --cluster", "connect -- true", "kubectl exec pod -- true", "demo get URL"])
def test_help_runs_nothing(words):
    assert run(SKIFF, "help", *words.split()).stdout.startswith(f"usage: skiff {words.split()[0]} ")


@pytest.mark.parametrize("name, advice", [("snapshoot", "did you mean: skiff snapshot"), ("xyzzy", "skiff help all")])
def test_an_unknown_command_is_named(name, advice):
    done = run(SKIFF, "help", name, ok=False)
    assert done.returncode == 1 and f'unknown command "{name}"' in done.stderr and advice in done.stderr
