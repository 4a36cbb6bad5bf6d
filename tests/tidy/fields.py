"""Catches misspelled API fields: every chain such as pod["spec"]["nodeName"] must match the types
in src/api/schema. Applies to code that handles API documents; exceptions are listed below."""
import collections
import re

PLACES = (
    "api/defaults",
    "api/validation",
    "apiserver/authz/node_",
    "apiserver/admission/node_",
    "apiserver/printers",
    "src/controlplane/scheduler/",
    "controller/",
    "controllers/",
    "dns/",
    "kubelet/",
    "network/",
    "proxy/",
    "registry/",
    "scheduler/",
    "simulated/",
)

# Documents of other shapes in those places.
OTHERS = (
    "kubelet/server/configz.cpp",  # the wrapper around the KubeletConfiguration
    "simulated/rules.cpp",  # rules for simulated pods
    "simulated/scenario.cpp",  # the scenario of skiff sim
    "scheduler/extender.cpp",  # scheduler extender requests and responses
    "proxy/health",  # health check responses
    "network/cni",  # the Container Network Interface
    "dns/settings.cpp",  # settings in a ConfigMap
)
NAMES = {
    "$patch",
    "$retainKeys",  # directives of strategic merge patches
    "cpu",
    "memory",  # resource names
    "metricName",
    "targetAverageUtilization",  # metrics as autoscaling/v1 keeps them in annotations
    "password",  # a key that Secrets of one type must have
    "none",  # a name for no value at all
    "Accept",  # an HTTP header
    "NodeResourcesFit",  # the name of a scheduler plugin
}

# Code in which a misspelled field could allow a request (docs/decisions/0024-typed-views.md).
TYPED_ONLY = (
    "api/apply/managers.",
    "api/cel/device_selector.",
    "api/selector_label.",
    "feature/builtin_objects.",
    "api/defaults/",
    "api/helpers/",
    "api/validation/",
    "src/node/proxy/",
    "src/node/dns/",
    "src/node/network/",
    "agent/offline_client.",
    "agent/pod_cidr.",
    "server/aggregated_client.",
    "server/builtins.",
    "membership/apiserver_endpoints.",
    "membership/tunnel_server.",
    "features/simulated/",
    "features/helm/",
    "diagnostics/support_bundle.",
    "features/kubectl/describe/",
    "features/kubectl/debug/",
    "features/kubectl/targets.",
    "kubectl/cmd/apply.",
    "kubectl/cmd/drain.",
    "kubectl/cmd/events_top.",
    "kubectl/cmd/exec.",
    "kubectl/cmd/logs.",
    "kubectl/cmd/port_forward.",
    "kubectl/cmd/set.",
    "history/diff.",
    "history/restore_owners.",
    "history/restore_volumes.",
    "history/restore_writes.",
    "history/undo_admission.",
    "diagnostics/workloads.",
    "backup/fork_nodes.",
    "client/endpoints.",
    "client/event_recorder.",
    "client/kubeconfig.",
    "client/resource.",
    "client/status.",
    "ingress/config/",
    "ingress/feature.",
    "ingress/nginx/annotations.",
    "ingress/nginx/reader.",
    "ingress/node/",
    "ingress/policy/",
    "ingress/routing/",
    "ingress/server/",
    "apiserver/authz/",
    "apiserver/admission/",
    "apiserver/aggregator/aggregator.",
    "apiserver/audit/policy.",
    "apiserver/handlers/discovery.",
    "apiserver/flowcontrol/",
    "apiserver/handlers/reviews.",
    "apiserver/printers/",
    "apiserver/proxy/",
    "registry/admission/",
    "registry/bootstrap/",
    "registry/core/",
    "registry/strategy/",
    "registry/write/plan_pod.",
    "registry/write/plan_subresources.",
    "kubelet/",
    "src/controlplane/scheduler/",
    "controller/",
    "controllers/",
)
# Keys of labels, annotations and resource lists contain "." or "/", or are listed here.
FIELD = r'"(?!(?:cpu|memory|storage)")[a-z][A-Za-z0-9]*"'
STRING_KEY = re.compile(
    rf"\[{FIELD}\]|(?<!expressions)(?<!query)(?:\.|->)(?:set|member|has|erase|find)\({FIELD}|Value::object\(\{{\{{{FIELD}|scan::find\([^;]*\{{{FIELD}"
)

ACCESS = r'(?:\[|\.(?:member|has|erase)\()"([A-Za-z$][A-Za-z0-9]*)"[\])]'
LINK = re.compile(ACCESS)
CHAIN = re.compile(rf"(?:{ACCESS.replace('([A', '(?:[A')}\s*)+")


class Schema:
    """type -> its fields; what a field holds is the name of a type, or "" for scalars, and whether it is a map."""

    def __init__(self, directory):
        self.types = collections.defaultdict(dict)
        inlined = collections.defaultdict(list)
        for path in sorted(directory.glob("*.schema")):
            current = None
            for line in path.read_text().replace("\\\n", " ").splitlines():
                words = line.split()
                if line.startswith("type "):
                    current = words[1]
                elif line and not line.startswith(" "):
                    current = None
                elif current and line.startswith("  ") and line[2] != " " and words[0] != "--":
                    if words[0] == "inline":
                        inlined[current].append(words[1])
                    else:
                        self.types[current].setdefault(words[0], set()).add(words[1])
        for name in list(inlined):
            self.merge_inlined(name, inlined)
        self.owners = collections.defaultdict(set)
        for fields in self.types.values():
            for field, kinds in fields.items():
                self.owners[field] |= kinds

    def merge_inlined(self, name, inlined):
        for other in inlined.pop(name, ()):
            self.merge_inlined(other, inlined)
            for field, kinds in self.types[other].items():
                self.types[name].setdefault(field, set()).update(kinds)

    def step(self, kinds, field):
        """What `field` of something of these kinds holds; None when none of them has it."""
        out = set()
        for kind in kinds:
            if kind.startswith("{"):  # a map: any key
                out.add(kind.strip("{}!?"))
            elif kind.startswith("any"):
                out.add(kind)
            else:
                out |= self.types.get(kind.strip("[]!?").split(".")[-1], {}).get(field, set())
        return out or None


def string_keys(path, text):
    """Yields the lines of `text` that access a field by string key where only typed access is allowed."""
    if not any(part in path for part in TYPED_ONLY) or path.startswith("tests/"):
        return
    if any(part in path for part in OTHERS):
        return
    for access in STRING_KEY.finditer(text):
        yield text.count("\n", 0, access.start()) + 1, "field access by string key; use a typed view or editor"


def problems(schema, path, text):
    """Yields the lines of `text` with a chain of keys that the schema does not have."""
    yield from string_keys(path, text)
    below = re.sub(r"^src/(api/(?=client|controller|wellknown)|(?!api/)\w+/)?", "", path)  # from the module's name on
    if below == path or not below.startswith(PLACES) or below.startswith(OTHERS):
        return
    for chain in CHAIN.finditer(text):
        kinds = None
        for link in LINK.finditer(chain.group()):
            name = link.group(1)
            if name in NAMES:
                break
            kinds = schema.owners.get(name) if kinds is None else schema.step(kinds, name)
            if not kinds:
                number = text.count("\n", 0, chain.start()) + 1
                shown = re.sub(r"\s+", "", chain.group())
                yield number, f'no type of the schema has {shown}: "{name}" is not a field'
                break
