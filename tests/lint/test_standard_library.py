"""The sources name only what the host's own libstdc++ has. A build cannot show that where Clang's configuration
selects a newer one, which a bare Debian 12 lacks. Member functions are not checked; ./dev newcomer finds those."""
import re
import subprocess

import sources
from common import ROOT

NAME = re.compile(r"(?<![\w:])std::(?:(?:ranges|views|chrono|filesystem|this_thread|pmr|numbers)::)*\w+")
COMPILER = "clang++-22 --no-default-config -std=c++23 -fsyntax-only -w -ferror-limit=0 -xc++ -"


def errors_of_names(code):
    code = re.sub("//.*", "", code)
    lines = sorted(set(re.findall(r"#include <\w+>", code)))
    lines += [f"namespace n{i} {{ using {name}; }}" for i, name in enumerate(sorted(set(NAME.findall(code))))]
    output = subprocess.run(COMPILER.split(), input="\n".join(lines), text=True, capture_output=True).stderr
    return [error for error in re.findall(r"error: (.*)", output) if "cannot refer to a namespace" not in error]


def test_a_missing_name_or_header_is_found():
    (error,) = errors_of_names("#include <ranges>\nusing namespace std::ranges; std::views::take; std::ranges::absent")
    assert "'absent'" in error
    assert errors_of_names("#include <absent>") == ["'absent' file not found"]


def test_the_library_has_every_name_and_header():
    files = [name for name in sources.git(ROOT, "ls-files") if name.endswith((".cpp", ".hpp"))]
    assert files and errors_of_names("\n".join((ROOT / name).read_text() for name in files)) == []
