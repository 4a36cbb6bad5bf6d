"""Records scenarios on one cluster, and replays them on another. See docs/internals/upstream.md.

A step is one action and the state in which the cluster settles after it. Since nothing else happens until then, the state does
not depend on how fast a component is. A state maps each object's alias to its fields, by their paths."""
import collections
import concurrent.futures
import contextlib
import itertools
import json
import random
import re
import threading
import time

from api import ALL, CONNECTION_ERRORS, ApiError
from scenario_differences import is_listed

Difference = collections.namedtuple("Difference", "category field step alias recorded seen path", defaults=[""])


def dig(value, path):
    for key in path.split("."):
        value = (value or {}).get(key)
    return value


def nest(path, value):
    for key in reversed(path.split(".")):
        value = {key: value}
    return value


def background(function, *args):
    threading.Thread(target=function, args=args, daemon=True).start()


class Cluster:
    """Runs scenarios at the same time. Each has a namespace, and names its cluster-scoped objects NAMESPACE-*.

    A subclass has `api`, the `kinds` to watch, view(namespace) and restart()."""

    def catch_up(self):
        """Blocks while the cluster is busy. `clock` counts only the other seconds, so a slow cluster does not look settled."""
        self.api.text("/version")

    def await_turn(self):
        """Blocks until a scenario may perform its next action."""

    def run(self, function, scenarios, tick=0.5):
        """Returns function(self, scenario) for each. They look at the cluster every `tick` seconds."""
        self.objects, self.clock = collections.defaultdict(dict), 0
        self._ticked, self._restarted, self._awaiting_restart = threading.Condition(), threading.Event(), []
        for kind in self.kinds:
            background(self._watch, kind)
        results = [concurrent.futures.Future() for _ in scenarios]
        for result, scenario in zip(results, scenarios):
            background(self._play, result, function, scenario)
        while active := sum(not result.done() for result in results):
            if active == len(self._awaiting_restart) and not self._restarted.is_set():
                self.restart()
                self._restarted.set()
            time.sleep(tick)
            self.catch_up()
            with self._ticked:
                self.clock += tick
                self._ticked.notify_all()
        return [result.result() for result in results]

    def _play(self, result, function, scenario):
        try:
            result.set_result(function(self, scenario))
        except Exception as error:
            result.set_exception(error)

    def _watch(self, kind):
        while True:
            with contextlib.suppress(*CONNECTION_ERRORS, ApiError):  # the server restarts
                listed = self.api.get(kind, None, ALL)
                current = {self._store(kind, one) for one in listed["items"]}
                for owner, objects in list(self.objects.items()):
                    for key in list(objects):
                        if key[0] == kind and (owner, key) not in current:
                            del objects[key]
                for event in self.api.watch(kind, ALL, None, resourceVersion=listed["metadata"]["resourceVersion"]):
                    if event["type"] == "ERROR":
                        break
                    owner, key = self._store(kind, event["object"])
                    if event["type"] == "DELETED":
                        del self.objects[owner][key]
            time.sleep(0.5)

    def _store(self, kind, one):
        name = one["metadata"]["name"]
        owner = one["metadata"].get("namespace") or (dig(one, "spec.nodeName") or name).split("-")[0]
        one["metadata"].pop("managedFields", None)
        self.objects[owner][kind, name] = {**one, "kind": kind}
        return owner, (kind, name)

    def await_restart(self):
        """There is one restart, when every scenario has either asked for it or ended."""
        self._awaiting_restart.append(threading.current_thread())
        self._restarted.wait()

    def states(self, view):
        """Yields the state at each tick, and for how long it has not changed. Ends if it never settles."""
        last, began, since = None, self.clock, self.clock
        while since < began + 300:
            with self._ticked:
                self._ticked.wait()
            if (state := view.observe()) != last:
                last, since = state, self.clock
            yield last, self.clock - since


def changed_fields(old, new):
    return {path: new.get(path) for path in sorted({*old, *new}) if old.get(path) != new.get(path)}


def changes(old, new):
    """None stands for a removed object or field."""
    return {alias: one and changed_fields(old.get(alias, {}), one) for alias, one in changed_fields(old, new).items()}


def with_changes(state, changed):
    merged = {alias: fields and {**state.get(alias, {}), **fields} for alias, fields in changed.items()}
    return {
        alias: {path: value for path, value in fields.items() if value is not None}
        for alias, fields in {**state, **merged}.items()
        if fields
    }


class Recorder(random.Random):
    """Makes a scenario's random choices, and performs its steps. In names and bodies, NS stands for its namespace.

    A step has settled after `quiet` seconds without a change. A method that is given None as a name does nothing."""

    def __init__(self, cluster, family, seed):
        super().__init__(f"{family.__name__} {seed}")
        self.cluster, self.family, self.namespace = cluster, family, f"{family.__name__}{seed}"
        self.view, self.state, self.steps = cluster.view(self.namespace), {}, []
        self.quiet, self.serial, self.restarts = 1, itertools.count(1), self.chance(0.5)
        self.retry_delay = lambda: 0  # how long upstream may take to leave the current state

    def record(self):
        self.create("Namespace", "NS")
        self.family(self)
        return {"name": self.namespace, "steps": self.steps, "events": self.view.events()}

    def step(self, *action, quiet=0):
        quiet = max(quiet, self.quiet)
        self.cluster.await_turn()
        accepted = self.view.perform(*action)
        for state, unchanged in self.cluster.states(self.view):
            if unchanged >= max(quiet, self.retry_delay()):
                break
        changed, self.state = changes(self.state, state), state
        self.steps.append({"action": action, "accepted": accepted, "quiet": max(quiet, unchanged), "changes": changed})

    def write(self, method, kind, name, body, subresource=None, patch="merge", **options):
        if method == "POST" and not subresource:
            alias = None
        elif self.get(kind, name):
            alias = self.view.aliases[kind, name.replace("NS", self.namespace)]
        else:
            return
        body = json.loads(re.sub(r"\bNS\b", self.namespace, json.dumps(body)))
        self.step("write", method, kind, alias, subresource, patch, body, **options)

    def create(self, kind, name, spec=None, metadata=None, **fields):
        body = {"metadata": {"name": name, **(metadata or {})}, "spec": spec, **fields}
        self.write("POST", kind, None, without_nulls(body))

    def set(self, kind, name, path, value, patch="merge", **options):
        subresource = "status" if path.startswith("status") else None
        self.write("PATCH", kind, name, nest(path, value), subresource, patch, **options)

    def delete(self, kind, name, policy="Background", grace=None):
        self.write("DELETE", kind, name, {"propagationPolicy": policy, "gracePeriodSeconds": grace})

    def get(self, kind, name, path=None):
        one = name and self.view.objects.get((kind, name.replace("NS", self.namespace)))
        return dig(one, path) if path else one

    def all(self, kind, holds=bool):
        return [name for its_kind, name in self.view.aliases if its_kind == kind and holds(self.get(kind, name))]

    def any(self, kind, holds=bool):
        return self.choice(self.all(kind, holds) or [None])

    def one(self, *values):
        return self.choice(values)

    def some(self, values, most=2):
        return self.sample(values, self.randint(1, most))

    def chance(self, probability):
        return self.random() < probability

    def maybe(self, value, probability=0.3):
        return value if self.chance(probability) else None

    def maybe_restart(self, probability):
        if self.restarts and self.chance(probability):
            self.restarts = False
            self.step("restart", quiet=12)

    def walk(self, count, *actions, after=lambda: None):
        """Calls `count` of the actions, which are pairs of a weight and a function, and `after` after each."""
        weights, functions = zip(*actions)
        for left in range(count, 0, -1):
            self.maybe_restart(1 / left)
            before = len(self.steps)
            for function in self.choices(functions, weights, k=3):  # some find nothing to do
                function()
                if len(self.steps) > before:
                    after()
                    break


def without_nulls(value):
    if isinstance(value, dict):
        return {key: without_nulls(item) for key, item in value.items() if item is not None}
    return [without_nulls(item) for item in value] if isinstance(value, list) else value


def compare(recorded, seen, number, step):
    for alias in changed_fields(recorded, seen):
        kind, theirs, ours = alias.split("/")[0], recorded.get(alias), seen.get(alias)
        if not (theirs and ours):
            yield Difference("state", kind, number, alias, bool(theirs), bool(ours))
            continue
        for path, value in changed_fields(theirs, ours).items():
            if path == "spec.nodeName" and value in step.get("tied_nodes", ()):
                continue
            field = kind + "." + re.sub(r"\[\w+\]", "[]", path)
            category = "message" if path.endswith(".message") else "state"
            yield Difference(category, field, number, alias, theirs.get(path), value, path)


def replay(cluster, scenario, timeout=15, settle=True):
    """Returns the first Difference of each field that lasts for `timeout` seconds. Stops once the objects are not the same.

    Without `settle`, each step follows as soon as the recorded state is reached."""

    def classified(one):
        return one._replace(category="listed") if is_listed(one, recorded, state, scenario) else one

    view, recorded, found = cluster.view(scenario["name"]), {}, {}
    for number, step in enumerate(scenario["steps"]):
        recorded, compared = with_changes(recorded, step["changes"]), None
        cluster.await_turn()
        if (accepted := view.perform(*step["action"])) != step["accepted"]:
            return [*found.values(), Difference("state", "accepted", number, "", step["accepted"], accepted)]
        for state, unchanged in cluster.states(view):
            if state is not compared:
                compared, differences = state, compare(recorded, state, number, step)
                differences = [classified(one) for one in differences]
                new = {one[:2]: one for one in differences if one[:2] not in found}
            if unchanged >= step["quiet"] * settle + timeout * any(category != "listed" for category, _ in new):
                break
        found.update(new)
        if any(re.fullmatch(r"\w+(\.spec\..*|.*deletionTimestamp)?|Process.*", field) for _, field in new):
            return list(found.values())
    for event, message in changed_fields(scenario["events"], view.events()).items():
        if message is None or event not in scenario["events"]:
            field = re.sub(r"\{\w+\}", "", event) + (" missing" if message is None else " extra")
            one = Difference("event", field, number, event, scenario["events"].get(event), message)
            found[event] = classified(one)
    return list(found.values())


def append(file, scenario):
    """Makes one write, so that threads can share the file."""
    with file.open("ab", buffering=0) as output:
        output.write(json.dumps(scenario, separators=(",", ":")).encode() + b"\n")


def load(file):
    return [json.loads(line) for line in file.read_text().splitlines()]
