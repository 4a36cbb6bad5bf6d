"""One scenario's objects and processes, without what each cluster chooses freely: names, IDs, times and the order of sets."""
import collections
import json
import os
import re
import time
import zlib

from api import PATCH_TYPES
from common import text_of
from scenarios import dig

FREE_FIELDS = re.compile(r"^(apiVersion|resourceVersion|podCIDRs?)$|/ttl$|trigger-time$")
ALLOCATED = "clusterIP clusterIPs nodePort healthCheckNodePort containerID imageID".split()
SETS = """subsets addresses notReadyAddresses ports endpoints taints finalizers ownerReferences active
    volumesAttached""".split()
# Events of a write that has met another, and of a probe that has met a container's start or exit.
RACES = re.compile(r"has been modified|probe failed.*onnection (refused|reset|was lost)")
UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
GENERATED_SUFFIX = re.compile(r"-[b-df-hj-np-tv-xz24-9]{5}\b")


def timestamp(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def flatten(value, path="", key=""):
    """Yields the path and the value of each field."""
    if isinstance(value, dict):
        for name, item in sorted(value.items()):
            if not FREE_FIELDS.search(name):
                yield from flatten(item, f"{path}.{name}" if path else name, name)
    elif key == "conditions":
        yield from flatten({item["type"]: {**item, "type": None} for item in value or []}, path)
    elif isinstance(value, list):
        items = sorted(value, key=lambda item: str(list(flatten(item)))) if key in SETS else value
        for index, item in enumerate(items):
            yield from flatten(item, f"{path}[{index}]", key)
    elif key in ALLOCATED and value and value != "None":
        yield path, "SET"
    elif isinstance(value, str) and re.fullmatch(r"\d{4}-.*Z", value) and "schedule" not in key.lower():
        yield path, "TIME"
    elif value is not None:
        yield path, value


class View:
    """`objects` and `aliases` are those of the last observe(), by kind and name."""

    def __init__(self, cluster, namespace):
        self.cluster, self.api, self.began = cluster, cluster.api.in_namespace(namespace), time.time()
        self.objects, self.aliases, self._state, self._hashes, self._cache = {}, {}, {}, {}, {}

    def fields(self, one):
        text = UID.sub("UID", json.dumps(one))
        for real, alias in self._hashes.items():
            text = text.replace(real, alias)
        fields = dict(flatten(json.loads(GENERATED_SUFFIX.sub("-*", text))))
        if one["kind"] in ("EndpointSlice", "ReplicaSet"):  # these count how changes were batched
            fields.pop("metadata.generation", None)
            fields.pop("status.observedGeneration", None)
        fields.pop("status.conditions.PodScheduled.message", None)  # counts the nodes of other scenarios
        return fields

    def _name_templates(self):
        for (kind, name), one in self.objects.items():
            real = name.partition("-")[2]
            if kind in ("ReplicaSet", "ControllerRevision") and real and real not in self._hashes:
                spec = dig(one.get("data", one), "spec.template.spec")
                checksum = zlib.crc32(str(list(flatten(spec))).encode())
                self._hashes[real] = f"{spec['containers'][0]['image']}.{checksum % 4096:03x}"
                self._cache.clear()

    def _in_order(self, entries):
        """Pods that look alike are told apart by whether their owner exists, and by the other pods on their node."""
        uids, on_node = {one["metadata"]["uid"] for one in self.objects.values()}, collections.defaultdict(list)
        for _, text, key, _ in sorted(entries):
            on_node[dig(self.objects[key], "spec.nodeName")].append(text)

        def rank(entry):
            one = self.objects[entry[2]]
            owned = [owner["uid"] in uids for owner in one["metadata"].get("ownerReferences", [])]
            return entry[:2], owned, on_node[dig(one, "spec.nodeName")]

        return sorted(entries, key=rank)

    def observe(self):
        objects = dict(self.cluster.objects[self.api.namespace])
        objects.pop(("ConfigMap", "kube-root-ca.crt"), None)
        if objects == self.objects:
            return self._state
        self.objects, self.aliases, self._state, entries = objects, {}, {}, []
        self._name_templates()
        for key, one in objects.items():
            version = key, one["metadata"]["resourceVersion"]
            if version not in self._cache:
                fields = self.fields(one)
                number = fields.get("status.podIP", "").rpartition(".")[2]
                alias = f"{key[0]}/{fields['metadata.name']}".replace("*", "*" + number)
                self._cache[version] = alias, str(fields), key, fields
            entries.append(self._cache[version])
        for alias, _, key, fields in self._in_order(entries):
            while alias in self._state:
                alias += "'"
            self.aliases[key], self._state[alias] = alias, fields
        return self._state

    def events(self):
        """One message for each subject, type and reason."""
        found = {}
        for event in self.api.list("event"):
            subject, message = event["involvedObject"], event.get("message", "")
            if not RACES.search(message):
                found[f"{subject.get('fieldPath') or subject['kind']} {event['type']} {event['reason']}"] = message
        return found

    def perform(self, method, *args):
        """Calls one of the methods below, which return whether the action was accepted."""
        return getattr(self, method)(*args)

    def restart(self):
        self.cluster.await_restart()
        self.api.close()
        return True

    def write(self, method, kind, alias, subresource, patch, body):
        """In the body, SELF is the object's name, uid:NAME a UID, and ago:SECONDS a time before the scenario began."""
        name = alias and next(name for (_, name), its_alias in self.aliases.items() if its_alias == alias)
        uids = {name: one["metadata"]["uid"] for (_, name), one in self.objects.items()}
        text = re.sub(r"uid:([\w-]+)", lambda found: uids.get(found[1], "absent"), json.dumps(body))
        text = re.sub(r"ago:(\d+)", lambda found: timestamp(self.began - int(found[1])), text)
        headers = {"Content-Type": "application/" + (PATCH_TYPES[patch] if method == "PATCH" else "json")}
        path = self.api.path(kind, name, subresource=subresource)
        return self.api.request(method, path, text.replace("SELF", name or "").encode(), headers).status < 300


class PodView(View):
    """Also has the processes of containers and hooks. They share `directory`, where each appends what happens to it to
    CONTAINER.log, and reads its exit code from the pipe PROCESS.pipe. Probes fetch files from there."""

    ROOT = "/run/scenarios"

    def __init__(self, cluster, namespace):
        super().__init__(cluster, namespace)
        self.directory = f"{self.ROOT}/{namespace}"
        os.makedirs(self.directory)

    def fields(self, one):
        fields = super().fields({**one, "spec": None})
        return {
            path: "SET" if re.match(r"status\.(pod|host)IP", path) else value
            for path, value in fields.items()
            if ".user.linux." not in path  # only containerd 2 reports it
        }

    def _files(self, suffix):
        return sorted(name.removesuffix(suffix) for name in os.listdir(self.directory) if name.endswith(suffix))

    def _send(self, process, text):
        try:
            with open(os.open(f"{self.directory}/{process}.pipe", os.O_WRONLY | os.O_NONBLOCK), "w") as pipe:
                pipe.write(text)
        except OSError:  # nothing reads the pipe
            return False
        return True

    def running(self):
        return [process for process in self._files(".pipe") if self._send(process, "")]

    def observe(self):
        logs = {f"log[{name}]": text_of(f"{self.directory}/{name}.log").split() for name in self._files(".log")}
        return {**super().observe(), "Processes": {"running": self.running(), **logs}}

    def exit(self, process, code):
        return self._send(process, f"{code}\n")

    def toggle(self, probe):
        path = f"{self.directory}/{probe}"
        if os.path.exists(path):
            os.remove(path)
        else:
            os.mknod(path)
        return True
