"""Finds types with the same name in one namespace. The linker does not report this ODR violation,
and gives both the same destructor."""
import collections
import re

OPENS = re.compile(r"namespace ?([\w:]*) \{$")
TYPE = re.compile(r"(?:class|struct) (\w+)(?: final)?(?: : .*)? \{")


def twice_defined(root):
    places = collections.defaultdict(list)
    for path in sorted([*root.glob("src/**/*.?pp"), *root.glob("include/**/*.hpp")]):
        spaces = []
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if opened := OPENS.match(line):
                spaces.append(opened[1])
            elif line.startswith("}  // namespace") and spaces:
                spaces.pop()
            elif (named := TYPE.match(line)) and "" not in spaces:
                places["::".join([*spaces, named[1]])].append(f"{path.relative_to(root)}:{number}")
    return [f"{found[1]}: {name} is defined in {found[0]} too" for name, found in places.items() if len(found) > 1]
