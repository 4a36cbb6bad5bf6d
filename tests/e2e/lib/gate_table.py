"""Reads and writes the rows of src/api/schema/gate_table.hpp."""

import dataclasses
import re

from common import ROOT

PATH = "src/api/schema/gate_table.hpp"
ROWS = re.compile(r"(?<=FeatureGate kGates\[\] = \{\n).*?(?=^\};)", re.S | re.M)
ROW = re.compile(r'\{"(\w+)",\{((?:\{\d+,\w+\},?)+)\}(?:,Support::(\w+))?\},')


@dataclasses.dataclass
class Gate:
    changes: dict  # minor release -> the name of a GateState, oldest first
    support: str = "fixed"

    def state(self, minor):
        return ([state for since, state in self.changes.items() if since <= minor] or ["absent"])[-1]


def parse(text):
    """Name -> Gate."""
    rows = re.sub(r"\s", "", ROWS.search(text)[0])
    if rest := ROW.sub("", rows):
        raise ValueError(f"failed to read {PATH}: expected a gate, but found {rest[:60]}")
    return {
        name: Gate({int(minor): state for minor, state in re.findall(r"(\d+),(\w+)", changes)}, support or "fixed")
        for name, changes, support in ROW.findall(rows)
    }


def read():
    return parse((ROOT / PATH).read_text())


def replace_rows(text, gates):
    """The header `text` with these gates."""
    rows = []
    for name, gate in sorted(gates.items()):
        parts = [f'"{name}"', "{%s}" % ", ".join(f"{{{minor}, {state}}}" for minor, state in gate.changes.items())]
        parts += [f"Support::{gate.support}"] * (gate.support != "fixed")
        rows.append("    {%s}," % ", ".join(parts))
    return ROWS.sub(lambda _: "\n".join(rows) + "\n", text)
