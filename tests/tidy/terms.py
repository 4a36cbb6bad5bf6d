"""Rejects non-standard terms in sources and documents, in prose and as parts of identifiers."""
import pathlib
import re

# Pattern -> standard term. Words that also have an ordinary technical meaning are not listed.
WORDS = {
    r"patience": "timeout",
    r"desks?": "local cluster",
    r"doors?": "public header, interface or frontend",
    r"(?<!zoo )keepers?": "supervisor, scheduler or controller",
    r"ledgers?": "allocation manager or state",
    r"deciders?": "leader",
    r"custom kinds?": "CRD or custom resource",
    r"control groups?": "cgroup",
    r"plug-ins?": "plugin",
    r"further nodes?": "agent node",
    r"write road": "write path",
    r"network guard": "anti-spoofing",
    r"node traces": "node cleanup",
    r"put aside": "rotated",
    r"house rules?": "project conventions",
    r"(?:quota|range) book": "QuotaUsage or CidrAllocator",
}
IDENTIFIERS = {
    r"k(?:Most(?!Allocated)|Longest|Largest)\w*": "kMax...",
    r"k(?:Least(?!Allocated)|Shortest|Smallest)\w*": "kMin...",
    r"again_after": "requeue_after",
    r"ask_others": "authenticate_and_authorize",
    r"(?:Runtime|Cgroups)Body": "...Impl",
    r"InnerApi": "LoopbackClient",
    r"ServerGroup": "RaftMembership",
    r"Lab": "TestCluster",
}
WORD_BOUNDARY = re.compile(r"_|(?<=[a-z])(?=[A-Z])")


def find(table, text):
    terms = list(table.values())
    pattern = "|".join(f"({word})" for word in table)
    for match in re.finditer(rf"\b(?:{pattern})\b", text):
        line = text.count("\n", 0, match.start()) + 1
        yield line, f'non-standard term "{match[0]}"; use {terms[match.lastindex - 1]}'


def problems(path, text):
    """Yields (line number, message) for each non-standard term in text, the contents of path."""
    if pathlib.PurePath(path).match("tidy/terms.py"):
        return
    words = WORD_BOUNDARY.sub(" ", text).lower()
    yield from sorted([*find(WORDS, words), *find(IDENTIFIERS, text)])
