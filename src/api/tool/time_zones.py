#!/usr/bin/env python3
"""Generates a C++ table of the machine's time zones (Debian's tzdata and tzdata-legacy), each as a small TZif
file (RFC 9636): the transitions since 2024 and the rule for future years.

    time_zones.py OUTPUT.cpp [/usr/share/zoneinfo]"""
import pathlib
import struct
import sys

SINCE = 1_704_067_200  # 2024-01-01; earlier transitions are not needed
HEADER = struct.Struct(">4sc15x6L")  # counts: is UTC, is standard, leap seconds, transitions, types, chars


def encode_tzif(transitions, types, footer):
    """Returns a TZif file with an empty version 1 data block."""
    head = HEADER.pack(b"TZif", b"2", 0, 0, 0, 0, 1, 1) + bytes(7)
    body = HEADER.pack(b"TZif", b"2", 0, 0, 0, len(transitions), len(types), 1)
    body += b"".join(struct.pack(">q", at) for at, _ in transitions) + bytes(t for _, t in transitions)
    body += b"".join(struct.pack(">lBB", offset, 0, 0) for offset in types) + b"\0"
    return head + body + b"\n" + footer + b"\n"


def drop_old_transitions(data):
    """Returns the file without the transitions up to SINCE, or None if it has version 1."""
    magic, version, is_utc, is_standard, leaps, times, kinds, chars = HEADER.unpack_from(data)
    if magic != b"TZif" or version == b"\0":
        return None
    at = HEADER.size + times * 5 + kinds * 6 + chars + leaps * 8 + is_standard + is_utc
    _, _, is_utc, is_standard, leaps, times, kinds, chars = HEADER.unpack_from(data, at)
    at += HEADER.size
    transition_times = struct.unpack_from(f">{times}q", data, at)
    type_indexes = data[at + times * 8 : at + times * 9]
    at += times * 9
    offsets = [struct.unpack_from(">l", data, at + i * 6)[0] for i in range(kinds)]
    footer = data[at + kinds * 6 + chars + leaps * 12 + is_standard + is_utc :].split(b"\n")[1]
    past = [offsets[k] for when, k in zip(transition_times, type_indexes) if when <= SINCE]
    future = [(when, offsets[k]) for when, k in zip(transition_times, type_indexes) if when > SINCE]
    types = list(dict.fromkeys([past[-1] if past else offsets[0]] + [offset for _, offset in future]))
    return encode_tzif([(when, types.index(offset)) for when, offset in future], types, footer)


def literal(data):
    plain = set(range(0x20, 0x7F)) - set(b'"\\?')
    return '"' + "".join(chr(b) if b in plain else f"\\{b:03o}" for b in data) + '"sv'


def main():
    root = pathlib.Path(sys.argv[2] if len(sys.argv) > 2 else "/usr/share/zoneinfo")
    zones = {}
    for path in sorted(p for p in root.rglob("*") if p.is_file()):
        name = path.relative_to(root).as_posix()
        if name.split("/")[0] in ("posix", "right", "localtime", "posixrules"):
            continue
        data = path.read_bytes()
        small = drop_old_transitions(data) if data.startswith(b"TZif") else None
        if small:
            zones[name] = small
    if "Europe/Berlin" not in zones:
        sys.exit(f"no time zones in {root}: install the package tzdata")
    lines = [f'    {{"{name}", {literal(zones[name])}}},' for name in sorted(zones)]
    pathlib.Path(sys.argv[1]).write_text(
        '// Made by src/api/tool/time_zones.py.\n#include "helpers/time_zone_table.hpp"\n\nnamespace skiff::api {\nnamespace {\n'
        "using namespace std::string_view_literals;\nconstexpr TimeZoneFile kFiles[] = {\n"
        + "\n".join(lines)
        + "\n};\n}  // namespace\n\nstd::span<const TimeZoneFile> time_zone_files() { return kFiles; }\n\n"
        "}  // namespace skiff::api\n"
    )


main()
