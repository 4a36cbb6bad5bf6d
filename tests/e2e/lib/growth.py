"""Measures what an input costs a complete server, to find costs that grow faster than the input.

The inputs are the fields of inflate.py, and the pairs of products.py and repeated_inputs.py."""
import collections
import contextlib
import itertools
import json
import os
import pathlib
import re
import time

import repeated_inputs  # noqa: F401 (it adds to PRODUCTS)
from api import CONNECTION_ERRORS
from common import text_of
from inflate import NAMESPACE, Inflater
from manifests import RESTRICTED, binding, demo_pod, manifest
from memory_cgroup import peak_kib
from products import OWN_DOMAIN, Request
from slowdown import cpu_factor, scaled

# `input` is in bytes. `seconds` is CPU time, and `mib` the rise of the peak memory. The rest are counts.
Cost = collections.namedtuple("Cost", "input seconds mib inodes watches writes")
COUNTS = ("inodes", "watches", "writes")
# A cost below this says nothing about its growth.
NOISE = Cost(input=0, seconds=0.15, mib=24, inodes=400, watches=20, writes=100)
MAX_EXCESS = 2  # between n and 4n, a linear cost has 1, and a quadratic one 4
MAX_BUSY_SECONDS = 10  # of CPU time without a pause
MAX_REFUSALS = 3  # of a pair's objects of one kind, such as by a quota; the rest are not sent
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"
TABLE = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}


class StaysBusy(Exception):
    """The server does not become idle, so the cost is unknown, and would be added to that of the next input."""


def excess(small, large, measures=Cost._fields[1:]):
    """Returns, by measure, how many times faster than the input it has grown, if that is too much."""
    out = {}
    for name in measures:
        noise = getattr(NOISE, name)
        factor = getattr(large, name) / max(getattr(small, name), noise / 8) / (large.input / small.input)
        if getattr(large, name) >= noise and factor > MAX_EXCESS:
            out[name] = round(factor, 1)
    return out


def make_restricted(value):
    """Gives all containers in a manifest the settings that Pod Security asks for."""
    for key, child in value.items() if isinstance(value, dict) else enumerate(value if isinstance(value, list) else []):
        if key in ("containers", "initContainers") and isinstance(child, list):
            for container in child:
                container["securityContext"] = {**container.get("securityContext", {}), **RESTRICTED}
        elif isinstance(child, (dict, list)):
            make_restricted(child)
    return value


def has_settled(row):
    """Whether the pod's node, if it has one, has tried its containers."""
    return row["Node"] == "<none>" or row["Status"] not in ("Pending", "ContainerCreating")


class Meter(Inflater):
    """The administrator creates the objects. The user "editor" has that role in the namespace."""

    def replace_server(self):
        super().replace_server()
        self.api.create(binding("edit", "edit", "editor", "RoleBinding"))
        # The node may still poll a Secret when the Ingress that names it has been deleted.
        self.server.expected_refusal = "ingress: failed to read objects"
        self.writer = self.api
        self.clients = {user: self.api.as_user(user) for user in ("editor", None)}
        self.created, self.input, self.refusals = [], 0, []

    def cpu_seconds(self):
        """Of the server's own process: not of shims, DNS or the Ingress proxy."""
        return time.clock_gettime(~self.server.process.pid << 3 | 2)  # as clock_getcpuclockid(3) encodes it

    def wait_until_idle(self, busy_seconds=MAX_BUSY_SECONDS):
        def is_runnable():
            threads = pathlib.Path(f"/proc/{self.server.process.pid}/task").glob("*/stat")
            return any(re.search(r"\) [RD] ", text_of(path)) for path in threads)

        began = before = self.cpu_seconds()
        while self.server.running:
            if before - began > busy_seconds * cpu_factor():
                raise StaysBusy()
            time.sleep(0.06)
            now = self.cpu_seconds()
            if now - before < 0.003 and not is_runnable():
                return
            before = now

    def wait_for_pods(self, holds, seconds, busy_seconds=MAX_BUSY_SECONDS):
        """`holds` gets the rows of `kubectl get pods -o wide`, which are far smaller than the pods. Gives up silently,
        because a hostile pod may never get there."""
        path = self.api.path(
            "pods", fieldSelector="spec.nodeName!=absent,metadata.name!=resident", includeObject="None"
        )
        end = time.monotonic() + scaled(seconds)
        while True:
            self.wait_until_idle(busy_seconds)
            table = self.api.expect(200, "GET", path, headers=TABLE)
            columns = [column["name"] for column in table["columnDefinitions"]]
            pods = [dict(zip(columns, row["cells"])) for row in table["rows"]]
            if holds(pods) or time.monotonic() > end:
                return
            time.sleep(0.3)

    def counts(self):
        disks = map(os.statvfs, ("/run", self.server.data))
        watches = re.search(r"(?m)^skiff_store_watchers (\d+)", self.api.text("/metrics"))[1]
        revision = self.api.get("namespace", None, limit=1)["metadata"]["resourceVersion"]
        return sum(disk.f_files - disk.f_ffree for disk in disks), int(watches), int(revision)

    def write(self, method, path, body, kind="application/json"):
        self.input += len(body)
        response = self.writer.request(method, path, body, {"Content-Type": kind}, timeout=300)
        if response.status >= 300:
            self.refusals.append(f"{response.status} {response.text.partition('message')[2][:200]!r}")
        return response.status < 300

    def prepare(self, one):
        return one

    def add_product(self, product, n, copies=1, last_kinds=()):
        """The copies have other names, and so all refer to the objects of the first. Objects of `last_kinds` follow all others."""
        parts = [one if isinstance(one, Request) else self.prepare(one) for one in product.make(n)]
        last = [one for one in parts if isinstance(one, dict) and one["kind"] in last_kinds]
        self.add_copies([one for one in parts if not isinstance(one, dict) or one["kind"] not in last_kinds], copies)
        if last and any(refusal.startswith("429") for refusal in self.refusals):
            for _ in range(len(self.created) // 10):  # to make room
                self.send("DELETE", self.created.pop())
        self.add_copies(last, copies)

    def add_copies(self, parts, copies):
        refusals = collections.Counter()
        for copy, one in itertools.product(range(copies), parts):
            if isinstance(one, Request):
                self.input += len(one.path) + len(str(one.headers))
                self.clients[one.user].attempt("GET", one.path, headers=one.headers)
                continue
            if refusals[one["kind"]] > MAX_REFUSALS:
                continue
            name = one["metadata"]["name"] + (f"-{copy}" if copy else "")
            body = json.dumps({**one, "metadata": {**one["metadata"], "name": name}})
            body = body.replace(OWN_DOMAIN, f".copy{copy}.test").encode()
            path = self.api.path(f"{one['apiVersion']}/{one['kind']}")
            if self.write("POST", path, body):
                self.created.append(f"{path}/{name}")
                if "status" in one:
                    self.write("PATCH", self.created[-1] + "/status", body, MERGE)
            else:
                refusals[one["kind"]] += 1

    def field_requests(self, case, n):
        """Like creation(), with the changes of prepare()."""
        path, requests = self.creation(case, next(self.numbers), n, self.prepare)
        self.created.append(path)
        return path, requests

    def refusal(self, case, n):
        """Returns the response if a dry run with n items is refused."""
        *before, (method, target, body, *kind) = self.field_requests(case, n)[1]
        for request in before:
            self.write(*request)
        headers = {"Content-Type": kind[0] if kind else "application/json"}
        response = self.writer.request(method, target + "?dryRun=All", body, headers, timeout=300)
        if before:
            self.delete_all()
        self.created.clear()
        return response.text if response.status >= 300 else None

    def accepted_items(self, case, n):
        """Returns about the most items, up to n, with which the field is accepted; 0 if it never is."""
        n = min(n, self.schemas.resolve(case.schemas[-1])[1].get("maxItems", n))
        while n > 0 and (refusal := self.refusal(case, n)):
            limit = re.search(r"must have at most (\d+) items", refusal)
            below = int(limit[1]) - int(limit[1]) // 100 if limit else n  # admission adds some
            n = below if below < n else n // 4
        return n

    def add_field(self, case, n, copies=1):
        """Creates the object, and applies the first copy again as another manager."""
        path, requests = self.field_requests(case, n)
        name = path.rpartition("/")[2]
        for copy in reversed(range(copies)):
            suffix = f"-{copy}" if copy else ""
            self.created += [path + suffix] if copy else []
            for method, target, body, *kind in requests:
                body = body.replace(f'"{name}"'.encode(), f'"{name}{suffix}"'.encode())
                if not self.write(method, target.replace(name, name + suffix), body, *kind):
                    return
        if "managedFields" not in case.path:
            self.write("PATCH", (path if method == "POST" else target) + "?fieldManager=other&force=true", body, APPLY)

    def delete_all(self):
        for path in reversed(self.created):
            status, response = self.send("DELETE", path + "?propagationPolicy=Background&gracePeriodSeconds=0")
            if status < 300 and b'"finalizers"' in response:
                self.send("PATCH", path, b'{"metadata": {"finalizers": null}}', MERGE)
        self.created = []
        self.wait_for_pods(lambda pods: not pods and len(os.listdir(self.server.data / "kubelet/pods")) <= 1, 5)
        self.send("DELETE", self.api.path("persistentvolumeclaims"))  # those of a StatefulSet outlive it

    def measure(self, add, *arguments):
        """Calls add_product() or add_field(), and deletes the objects again. Returns the Cost."""
        pid, self.input, self.refusals = self.server.process.pid, 0, []
        self.wait_until_idle()
        before = self.counts()
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        kib, seconds = peak_kib(pid), self.cpu_seconds()
        add(*arguments)
        self.wait_for_pods(lambda pods: all(map(has_settled, pods)), 5)
        counts = [now - start for now, start in zip(self.counts(), before)]
        self.delete_all()
        return Cost(self.input, round(self.cpu_seconds() - seconds, 3), (peak_kib(pid) - kib) >> 10, *counts)


# `restarted` is also true if the server hung. `stall` and `pod` are seconds of CPU time: the most that the event loop used
# while another namespace's request was unanswered, and what the server used until that namespace's new pod was ready. `pod` is
# None if it did not start, and `peak_mib` if the server has ended, or stays busy after the deletions. `fault` is a
# log line of an internal error or of a helper process's end, why the pod did not start, or None.
Outcome = collections.namedtuple("Outcome", "restarted stall pod peak_mib fault")
FAULT = re.compile(rb"unexpected exception|component failed|the process exited")


class Attacker(Meter):
    """The editor creates the objects, under Pod Security's level `restricted` and a quota, on a server with 512 MiB."""

    def __init__(self):
        super().__init__(512 << 20)

    def replace_server(self):
        super().replace_server()
        self.api.patch(
            "namespace", NAMESPACE, {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}
        )
        # The role `edit` does not include the Gateway API, but clusters that use it grant this.
        rules = [{"apiGroups": ["gateway.networking.k8s.io"], "resources": ["*"], "verbs": ["*"]}]
        gateways = binding("gateways", "gateways", "editor", "RoleBinding", "Role")
        self.api.create(manifest("Role", "gateways", "rbac.authorization.k8s.io/v1", rules=rules), gateways)
        self.api.create(manifest("ResourceQuota", "q", spec={"hard": {"pods": "10", "services": "10"}}))
        self.api.wait("resourcequota", "q", lambda quota: quota["status"]["used"])
        self.writer, self.victim = self.clients["editor"], self.api.in_namespace("default")

    def seed(self, kind):
        """Pod Security would refuse that of a pod, which prepare() has not seen yet."""
        return super().seed(kind._replace(collection=self.victim.path("pods")) if kind.plural == "pods" else kind)

    def editable_cases(self):
        """The fields of the kinds that the editor may create."""

        def may_create(kind):
            return self.writer.request("POST", kind.collection + "?dryRun=All", {}).status != 403

        kinds = {kind.name for kind in self.kinds() if may_create(kind)}
        return [case for case in self.cases() if case.kind.name in kinds and case.path[0] != "status"]

    def prepare(self, one):
        """Pods run for real."""
        one.pop("status", None)
        if one.get("spec", {}).get("nodeName") == "absent":
            del one["spec"]["nodeName"]
        return make_restricted(one)

    def add_ballast(self):
        """Fills the memory with objects that a controller holds, until just below where the server refuses more."""
        path, annotations = self.api.path("poddisruptionbudgets"), {"ballast": "x" * 250_000}
        for i in itertools.count():
            one = manifest("PodDisruptionBudget", f"ballast-{i}", "policy/v1", {"annotations": annotations})
            if not self.write("POST", path, json.dumps(one).encode()):
                break
            self.created.append(f"{path}/ballast-{i}")
        self.refusals.pop()
        for _ in range(i // 16):
            self.send("DELETE", self.created.pop())

    def attack(self, moves):
        """`moves` are add_product or add_field, each with its arguments. Returns the Outcome."""
        pid, self.prober.longest, pod = self.server.process.pid, 0.0, None
        fault = None
        self.refusals, logged, restarted, peak_mib = [], self.server.log_file.stat().st_size, False, None
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
        try:
            for add, *arguments in moves:
                add(*arguments)
            name, before = f"victim-{next(self.numbers)}", self.cpu_seconds()
            try:
                self.victim.create(demo_pod(name))
                self.victim.wait_ready(name, seconds=30)
                pod = round(self.cpu_seconds() - before, 2)
            except AssertionError as problem:  # it is refused, or does not start
                fault = str(problem)[:300]
            # Containers that fail can keep the node at work, which is harmless if it ends with their pods.
            with contextlib.suppress(StaysBusy):
                self.wait_for_pods(lambda pods: all(map(has_settled, pods)), 1, busy_seconds=2)
            self.send("DELETE", self.victim.path("pod", name))
            self.delete_all()
            peak_mib = peak_kib(pid) >> 10
        except StaysBusy:
            pass
        except CONNECTION_ERRORS:
            self.server.process.wait(10)
            restarted = True
        with open(self.server.log_file, "rb") as log:
            log.seek(logged)
            fault = next((line[:300].decode(errors="replace") for line in log if FAULT.search(line)), fault)
        return Outcome(restarted, round(self.prober.longest, 2), pod, peak_mib, fault)
