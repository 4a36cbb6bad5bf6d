"""Generates objects from the schemas of CRDs, and changes those schemas. Most results are valid, and the rest nearly."""
import copy
import re
from re import _parser as regex_parser

FORMATS = {
    "date-time": ["2026-02-28T10:00:00Z", "2024-02-29t23:59:59.5+01:00"],
    "date": ["2026-02-28", "2024-02-29"],
    "duration": ["1h30m", "3 days", "1.5µs", "0"],
    "byte": ["YWJj", "YQ==", "YWI="],
    "uri": ["https://u:p@example.com:443/a%20b?c#d", "/a", "mailto:a", "http://[fe80::1%25a]:1/", "a://b:1,c:2"],
    "email": ["a.b@example.com", '"A B" (c) <a@[10.0.0.1]>', 'g: "a"@b;'],
    "hostname": ["a.example.com", "a-b", "bücher-1.example"],
    "ipv4": ["10.0.0.1", "::ffff:1.2.3.4"],
    "ipv6": ["fd00::1", "1:2:3:4:5:6:7:8", "::1.2.3.4"],
    "cidr": ["10.0.0.1/8", "fd00::/64"],
    "mac": ["00:11:22:aa:bb:cc", "0011.22aa.bbcc"],
    **dict.fromkeys(["uuid", "uuid3", "uuid4", "uuid5"], [f"123e4567-e89b-{n}2d3-a456-426614174000" for n in "345"]),
    **dict.fromkeys(["isbn", "isbn10", "isbn13"], ["0-8044-2957-X", "978 0321751041"]),
    "creditcard": ["4111 1111 1111 1111", "378282246310005", "30569309025904", "6011111111111117"],
    "ssn": ["123-45-6789"],
    "hexcolor": ["#fA0", "00ff00"],
    "rgbcolor": ["rgb(255, 0,19)"],
    "bsonobjectid": ["507f1f77bcf86cd799439011"],
}
WORDS = ["a", "b", "web", "my-name", "example.com", "10", "5m", "1Gi", "True", "Ready", "", "é ü"]
ODD_VALUES = [
    None,
    True,
    0,
    -1,
    1.5,
    2.0,
    2**31,
    2**63 - 1,
    1e21,
    "",
    "a",
    "x" * 300,
    [],
    {},
    [None],
    {"a": {"b": 1}},
]
INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
KEYWORDS = {
    "type": ["object", "array", "string", "integer", "number", "null", ""],
    "default": ODD_VALUES + [{"metadata": {"name": "a/b"}}, {"apiVersion": "v1", "kind": "A"}],
    "description": ["a"],
    "nullable": [True],
    "format": ["date-time", "int32", "unknown"],
    "enum": [["a"], [1, None]],
    "pattern": ["^a", "(", "(?=a)"],
    "required": [["a"]],
    "minProperties": [1],
    "uniqueItems": [True],
    "items": [{}, {"type": "string"}, [], [{"type": "string"}]],
    "properties": [{}, {"a": {}}, {"metadata": {"type": "object", "default": {"labels": {"a": "-"}}}}],
    "additionalProperties": [True, False, {}, {"type": "integer", "default": "a"}],
    "anyOf": [INT_OR_STRING, [{"required": ["a"]}], [{"properties": {"a": {"minimum": 1}}}]],
    "allOf": [[{"anyOf": INT_OR_STRING}], [{}, {"anyOf": INT_OR_STRING}], [{"items": {}}]],
    "oneOf": [INT_OR_STRING, [{"additionalProperties": False}], [{"nullable": True}], [{"properties": {"spec": {}}}]],
    "not": [{}, {"default": 1}, {"properties": {"metadata": {}}}],
    "$ref": ["", "#/a"],
    "definitions": [{}, {"a": {}}],
    "x-kubernetes-preserve-unknown-fields": [True, False],
    "x-kubernetes-embedded-resource": [True],
    "x-kubernetes-int-or-string": [True],
    "x-kubernetes-list-type": ["set", "map", "atomic", ""],
    "x-kubernetes-list-map-keys": [["name"], ["type", "type"]],
    "x-kubernetes-map-type": ["atomic", "granular", "set"],
}


def with_typo(random, text):
    at = random.randint(0, len(text))
    return text[:at] + random.choice(["", *'0019aXt -.:/@%[]()"\\_$é\n']) + text[at + random.randint(0, 1) :]


def matching(random, nodes):
    """Returns a text for a parsed regular expression."""
    out = ""
    for operation, argument in nodes:
        name = str(operation)
        if name == "LITERAL":
            out += chr(argument)
        elif name == "RANGE":
            out += chr(random.randint(*argument))
        elif name == "CATEGORY":
            out += "1" if "DIGIT" in str(argument) else "a"
        elif name == "IN" and str(argument[0][0]) != "NEGATE":
            out += matching(random, [random.choice(argument)])
        elif name == "BRANCH":
            out += matching(random, random.choice(argument[1]))
        elif name == "SUBPATTERN":
            out += matching(random, argument[3])
        elif name.endswith("_REPEAT"):
            low, high, inner = argument
            out += "".join(matching(random, inner) for _ in range(random.randint(low, min(high, low + 2))))
        elif name != "AT":
            out += "a"
    return out


class Generator:
    """`oddity` is the probability that a value ignores its schema."""

    def __init__(self, random, oddity):
        self.random, self.oddity = random, oddity

    def is_odd(self, weight=1):
        return self.random.random() < self.oddity * weight

    def value(self, schema, depth=0):
        choose = self.random.choice
        if depth and (self.is_odd() or "type" not in schema and not schema.get("x-kubernetes-int-or-string")):
            return copy.deepcopy(choose(ODD_VALUES))
        if schema.get("nullable") and self.random.random() < 0.3:
            return None
        if schema.get("enum"):
            return copy.deepcopy(choose(schema["enum"]))
        kind = choose(["integer", "string"]) if schema.get("x-kubernetes-int-or-string") else schema.get("type")
        if kind == "string":
            return with_typo(self.random, self.string(schema)) if self.is_odd(2) else self.string(schema)
        if kind in ("integer", "number"):
            limits = [schema[name] for name in ("minimum", "maximum") if name in schema] or [0, 1, 80]
            limit = choose(limits)
            return (int(limit) if limit % 1 == 0 else limit) + (choose([-1, 1, 0.5]) if self.is_odd(4) else 0)
        if kind == "array":
            count = max(schema.get("minItems", 0), choose([0, 1, 1, 2]))
            items = [self.value(schema["items"], depth + 1) for _ in range(min(count, 10))]
            return items + items[:1] * self.is_odd(4)
        return choose([True, False]) if kind == "boolean" else self.object(schema, depth)

    def string(self, schema):
        if schema.get("format") in FORMATS:
            return self.random.choice(FORMATS[schema["format"]])
        try:
            text = matching(self.random, regex_parser.parse(schema["pattern"]))
            return text.encode(errors="replace").decode()
        except (KeyError, re.error):
            return self.random.choice(WORDS).ljust(schema.get("minLength", 0), "a")

    def object(self, schema, depth):
        properties = schema.get("properties", {})
        share = 1 if depth == 0 else min(0.6, 5 / (1 + len(properties))) / (1 + depth // 4)
        branch = self.random.choice(schema.get("oneOf") or schema.get("anyOf") or [{}])
        required = [name for name in schema.get("required", []) + branch.get("required", []) if not self.is_odd()]
        names = [name for name in properties if name in required or self.random.random() < share]
        out = {name: self.value(properties[name], depth + 1) for name in names}
        if additional := schema.get("additionalProperties"):
            out[self.random.choice("ab")] = self.value({} if additional is True else additional, depth + 1)
        elif self.random.random() < (0.7 if schema.get("x-kubernetes-preserve-unknown-fields") else 0.1):
            out["unknown"] = copy.deepcopy(self.random.choice(ODD_VALUES))
        if schema.get("x-kubernetes-embedded-resource"):
            metadata = {"name": "a", "labels": {"a": self.random.choice(WORDS)}, "creationTimestamp": None, "other": 1}
            fields = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
            out.update({k: self.random.choice(ODD_VALUES) if self.is_odd(4) else v for k, v in fields.items()})
        return out


def schemas_in(schema):
    yield schema
    for child in [*schema.get("properties", {}).values(), schema.get("items"), schema.get("additionalProperties")]:
        if isinstance(child, dict):
            yield from schemas_in(child)


def with_changed_schema(random, definition):
    """Sets one or two keywords of one schema in a copy of the CRD. Returns that, and the keywords."""
    changed = copy.deepcopy(definition)
    root = random.choice(changed["spec"]["versions"])["schema"]["openAPIV3Schema"]
    keywords = {name: random.choice(KEYWORDS[name]) for name in random.sample(sorted(KEYWORDS), random.randint(1, 2))}
    random.choice(list(schemas_in(root))).update(keywords)
    return changed, keywords
