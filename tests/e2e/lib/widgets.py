"""A custom resource whose two versions differ, and its conversion webhook."""
from common import wait_for
from extensions import admission_webhook, crd, crd_version, establish, object_schema
from manifests import manifest

INTEGER, STRING = {"type": "integer"}, {"type": "string"}
PORTS = {
    "type": "array",
    "x-kubernetes-list-type": "map",
    "x-kubernetes-list-map-keys": ["name"],
    "items": {**object_schema(name=STRING, port=INTEGER), "required": ["name"]},
}
# The fields of each version's spec. tests/upstream/go/conversion_webhook converts all of them.
SPECS = {
    "v1": {"size": INTEGER, "image": STRING, "ports": PORTS, "color": STRING, "mode": STRING, "old": STRING},
    "v2": {
        "replicas": INTEGER,
        "template": object_schema(image=STRING),
        "endpoints": PORTS,
        "color": STRING,
        "mode": {**STRING, "default": "auto"},
        "tier": STRING,
    },
}
COUNTS = {"v1": ("size", "ready"), "v2": ("replicas", "readyReplicas")}  # in the spec and in the status


def definition(group, client_config=None, storage="v2", versions=("v1", "v2"), unserved=()):
    """Without `client_config`, the strategy is None."""

    def version(name):
        count, ready = COUNTS[name]
        scale = {"specReplicasPath": ".spec." + count, "statusReplicasPath": ".status." + ready}
        return crd_version(
            object_schema(spec=object_schema(**SPECS[name]), status=object_schema(**{ready: INTEGER})),
            name,
            storage=name == storage,
            served=name not in unserved,
            subresources={"status": {}, "scale": scale},
            selectableFields=[{"jsonPath": ".spec." + field} for field in (count, "mode")],
            additionalPrinterColumns=[{"name": "Count", "type": "integer", "jsonPath": ".spec." + count}],
        )

    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": client_config}
    conversion = {"strategy": "Webhook", "webhook": webhook} if client_config else {"strategy": "None"}
    return crd("Widget", *map(version, versions), group=group, conversion=conversion)


def converted(widget, api_version):
    """Renames the counts, drops what the version lacks, and sets the label "version" if there is one."""
    source, target = widget["apiVersion"][-2:], api_version[-2:]
    names = dict(zip(COUNTS[source], COUNTS[target]))
    for part in widget.keys() & {"spec", "status"}:
        renamed = {names.get(name, name): value for name, value in (widget[part] or {}).items()}
        widget[part] = {name: value for name, value in renamed.items() if part == "status" or name in SPECS[target]}
    if "version" in (widget.setdefault("metadata", {}).get("labels") or {}):
        widget["metadata"]["labels"]["version"] = target
    return {**widget, "apiVersion": api_version}


def conversion_webhook(**options):
    """It fails unless its attribute `works` returns true. `options` are those of Webhook."""

    def decide(_, request):
        if not hook.works():
            return {"result": {"status": "Failure", "message": "out of order"}}
        objects = [converted(one, request["desiredAPIVersion"]) for one in request["objects"]]
        return {"result": {"status": "Success"}, "convertedObjects": objects}

    hook = admission_webhook(decide, **options)
    hook.works = lambda: True
    return hook


class Widgets:
    """The Widgets of one API group. `v1` and `v2` are kinds for the methods of Api."""

    def __init__(self, api, group):
        self.api, self.group, self.crd = api, group, "widgets." + group
        self.v1, self.v2 = f"{group}/v1/widget", f"{group}/v2/widget"
        self._changes = 0

    def define(self, hook=None, **options):
        """Returns once requests use the new definition, which a deprecation warning shows."""
        self._changes += 1
        wanted = definition(self.group, hook and hook.client_config("/"), **options)
        served = next(one for one in wanted["spec"]["versions"] if one["served"])
        served.update(deprecated=True, deprecationWarning=f"change {self._changes}")
        establish(self.api, wanted)
        path = f"/apis/{self.group}/{served['name']}/namespaces/default/widgets/absent"
        wait_for("the CRD", lambda: served["deprecationWarning"] in str(self.api.request("GET", path).warnings))
        return self

    def new(self, version, name="a", labels=None, **spec):
        return manifest("Widget", name, f"{self.group}/{version}", labels and {"labels": labels}, spec=spec)

    def spec(self, version, name="a"):
        return self.api.get(getattr(self, version), name)["spec"]

    def stored_versions(self):
        return sorted(self.api.get("crd", self.crd)["status"]["storedVersions"])
