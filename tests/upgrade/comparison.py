"""Compares all objects of a cluster, in every version that it serves, with an earlier state."""
import itertools
import json
import re

from api import ALL, DISCOVERY
from common import NotFound, wait_for

# These record the passing of time, or the load.
UNCOMPARED = re.compile(r"(events|leases)[ .]|\S+\.metrics\.k8s\.io/|configmaps v1 history/k")
# The expected differences. Each expression matches the start of a line from differences().
ANY_UPGRADE = [
    r"\S+ \S+ \S+ \.metadata\.managedFields\[(\S+\]\.time:|\S+,status\])",
    r"nodes v1 \S+ \.status\.conditions\S+\.lastHeartbeatTime:",
    r"nodes v1 \S+ \.status\.images",  # reported with a delay; Contents checks the images themselves
    r"nodes v1 \S+ \.status\.nodeInfo\.\w+Version:",
    r"nodes v1 \S+ \.metadata\S+skiff\.io/cluster-versions:",
    r"endpointslices\S+ v1 default/kubernetes \.metadata\.generation:",  # servers leave it while they are stopped
    r"clusterrole(binding)?s\S+ v1 /system:\S+ (added|\.rules)",  # each release maintains its default roles
]
# Also in the other direction. CHANGELOG.md has them under "Before you upgrade", unless they only add information.
FROM_0_1_0 = [
    r"configmaps v1 kube-system/kube-apiserver-legacy-service-account-token-tracking added",
    r"customresourcedefinitions\S+ v1 \S+ \.status\.conditions\[KubernetesAPIApprovalPolicyConformant\]",
    # 0.1.0 stored this object in the version of its request, and added the defaults of the version that was read.
    r'customresourcedefinitions\S+ v1 /widgets\.converted\.old\S+ \.status\.storedVersions\[1\]: absent -> "v1"',
    r"widgets\.converted\.old\S+ v2 old/a \.spec\.mode:",
]
FROM_0_2_0 = [r"configmaps v1 kube-public/local-registry-hosting \.data\S+ .*hostFromClusterNetwork"]


def _read_objects(api):
    """Returns the fields of all objects by their paths, by "RESOURCE.GROUP VERSION NAMESPACE/NAME"."""
    found = {}
    for root in "/api", "/apis":
        for group in api.expect(200, "GET", root, headers=DISCOVERY)["items"]:
            name = group["metadata"].get("name", "")
            for version in group["versions"]:
                for resource in version.get("resources") or []:
                    kind = f"{resource['resource']}.{name}".rstrip(".") + " " + version["version"]
                    if "watch" not in resource["verbs"] or UNCOMPARED.match(kind):
                        continue
                    path = "/".join(filter(None, [root, name, version["version"], resource["resource"]]))
                    for one in api.expect(200, "GET", path)["items"]:
                        key = f"{kind} {one['metadata'].get('namespace', ALL)}/{one['metadata']['name']}"
                        found[key] = dict(_fields(_by_permission(one) if "aggregationRule" in one else one))
    return {key: fields for key, fields in found.items() if not UNCOMPARED.match(key)}


def _by_permission(role):
    """A release may order and group the rules of its default roles differently."""
    parts = "verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs"
    granted = (itertools.product(*(rule.get(part) or [""] for part in parts)) for rule in role.get("rules") or [])
    permissions = {",".join(one): True for one in itertools.chain.from_iterable(granted)}
    return role | {"rules": permissions, "metadata": role["metadata"] | {"managedFields": []}}


def _fields(value, path=""):
    if isinstance(value, dict) and value:
        for name, member in value.items():
            yield from _fields(member, f"{path}.{name}")
    elif isinstance(value, list) and value:
        for index, item in enumerate(value):
            if path.endswith(".conditions"):
                index = item["type"]
            elif path.endswith(".managedFields"):
                index = ",".join(item.get(name, "") for name in ("manager", "operation", "subresource"))
            yield from _fields(item, f"{path}[{index}]")
    elif path != ".metadata.resourceVersion":
        yield path, json.dumps(value)


def differences(before, after):
    """Yields "OBJECT added", "OBJECT removed" and "OBJECT PATH: OLD -> NEW"."""
    for key in sorted(before.keys() | after.keys()):
        if key not in before or key not in after:
            yield f"{key} {'added' if key in after else 'removed'}"
            continue
        for path in sorted(before[key].keys() | after[key].keys()):
            if (old := before[key].get(path, "absent")) != (new := after[key].get(path, "absent")):
                yield f"{key} {path}: {old} -> {new}"


def _unexpected(before, after, expected):
    allowed = re.compile("|".join(expected))
    return [line[:300] for line in differences(before, after) if not allowed.match(line)]


def read_objects(api):
    """Returns the state for check_unchanged(), once the controllers have stopped changing it."""
    states = []

    def is_settled():
        states.append(_read_objects(api))
        if "is stale" in str([fields for key, fields in states[-1].items() if key.startswith("nodes ")]):
            return False  # a node has not caught up since the last restart
        return len(states) > 1 and not _unexpected(*states[-2:], ANY_UPGRADE)

    wait_for("settled objects", is_settled, pause=2)
    return states[-1]


def check_unchanged(api, before, *expected):
    """Waits until the objects differ from `before` only as the lists above and the further expressions allow."""

    def is_unchanged():
        if lines := _unexpected(before, _read_objects(api), [*ANY_UPGRADE, *FROM_0_1_0, *FROM_0_2_0, *expected]):
            raise NotFound(*lines)  # for the message of a timeout
        return True

    wait_for("unchanged objects", is_unchanged, 30, pause=3)
    print(f"     {len(before)} objects compared")
