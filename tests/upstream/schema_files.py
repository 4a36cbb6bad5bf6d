"""The files of src/api/schema, for editing. A line that is not changed keeps its text. See the README there."""
import dataclasses
import re

TOKEN = re.compile(r'(?:"[^"]*"|\((?:"[^"]*"|\([^)]*\)|[^)])*\)|[^\s"(])+')
LINE = re.compile(r"(?:.*\\\n)*.*\n")


def covers(words, minor):
    """Whether `since(...)` and `until(...)` among `words` include that release."""
    bounds = dict(re.findall(r"(?:^| )(since|until)\(1\.(\d+)\)", " ".join(words)))
    return int(bounds.get("since", 0)) <= minor <= int(bounds.get("until", minor))


class Line:
    """A declaration or a member, with the descriptions and comments that are indented below it."""

    def __init__(self, words, indent="", text=None):
        self.words, self.indent, self.description = list(words), indent, ""
        self.members = []
        self.before = "" if text or indent else "\n"  # empty lines and comments
        self._read = list(words), text

    def attribute(self, name):
        """What is in the parentheses, "" without them, or None. The first two words are no attributes."""
        return next((word[len(name) + 1 : -1] for word in self.words[2:] if word.split("(")[0] == name), None)

    def discard(self, *names):
        self.words[2:] = [word for word in self.words[2:] if word.split("(")[0] not in names]

    def add(self, words, index=None):
        member = Line(words, "  ")
        self.members.insert(len(self.members) if index is None else index, member)
        return member

    def text(self):
        words, text = self._read
        own = text if text and words == self.words else self.indent + " ".join(self.words) + "\n"
        return self.before + own + self.description + "".join(member.text() for member in self.members)


@dataclasses.dataclass
class Package:
    header: Line
    file: list  # all declarations of its file, which can hold several packages

    @property
    def name(self):
        return self.header.words[1]

    @property
    def prefix(self):
        return self.header.words[2]

    @property
    def group_version(self):
        return f"{self.header.attribute('group')}/{self.header.attribute('version')}".removeprefix("core/")

    def all(self, *keywords):
        found = []
        for line in self.file[self.file.index(self.header) + 1 :]:
            if line.words[0] == "package":
                break
            found += [line] * (line.words[0] in keywords)
        return found

    def find(self, keyword, name):
        return next((line for line in self.all(keyword) if line.words[1] == name), None)

    def add(self, words, after=None):
        """Inserts a declaration, by default at the end; a type comes before the resources."""
        earlier = self.all("enum", "type") if words[0] == "type" else self.all("enum", "type", "resource")
        line = Line(words)
        self.file.insert(self.file.index(after or [self.header, *earlier][-1]) + 1, line)
        return line


def parse(text):
    declarations, last, before = [], None, ""
    for raw in LINE.findall(text.rstrip("\n") + "\n"):
        if raw.strip()[:1] in ("", "#"):
            before += raw
            continue
        if raw.lstrip().startswith("-- "):
            last.description += before + raw
        else:
            indent = "  " * raw.startswith(" ")
            last = Line(TOKEN.findall(raw.replace("\\\n", "")), indent, raw)
            last.before = before
            (declarations[-1].members if indent else declarations).append(last)
        before = ""
    return declarations, before


class Schema:
    def __init__(self, directory):
        self.directory, self.files, self._ends, self.packages = directory, {}, {}, []
        for path in sorted(directory.glob("*.schema")):
            file, self._ends[path.stem] = parse(path.read_text())
            self.files[path.stem] = file
            self.packages += [Package(line, file) for line in file if line.words[0] == "package"]

    def package(self, **wanted):
        """The package with that name, prefix or group_version, or None."""
        ((key, value),) = wanted.items()
        return next((package for package in self.packages if getattr(package, key) == value), None)

    def add_package(self, prefix, attributes=()):
        """A further version of a group goes into the group's file, and has the version in its name."""
        *_, group, version = prefix.split(".")
        file = self.files.setdefault(group, [])
        file.append(Line(["package", f"{group}_{version}" if file else group, prefix, *attributes]))
        self.packages.append(Package(file[-1], file))
        return self.packages[-1]

    def texts(self):
        """Path -> content."""
        return {
            self.directory / f"{name}.schema": "".join(map(Line.text, file)).lstrip("\n") + self._ends.get(name, "")
            for name, file in self.files.items()
        }
