"""The life of one real pod. Most of its containers and hooks run until a step ends them, so the states between the steps show
the order in which the kubelet starts and signals them. scenario_views.PodView describes their files."""
from scenario_clusters import PodNode
from scenario_differences import awaited, outdated_statuses

LONG = 3600  # seconds that never pass


def await_exit(process):
    """A signal interrupts `wait` with a status above 128."""
    pipe = f"/s/{process}.pipe"
    reader = f"busybox mkfifo {pipe} 2>&-; (read code <>{pipe}; exit $code) &"
    return reader + " while wait $!; code=$?; [ $code -gt 128 ]; do :; done; exit $code"


def hook(s, name, kind):
    if s.chance(0.15):
        return {"sleep": {"seconds": 0}}
    ending = s.one("true", await_exit(f"{name}.{kind}"))
    script = f"until [ -e /up ]; do sleep 0.1; done; echo {kind} >>/s/{name}.log; {ending}"
    return {"exec": {"command": ["sh", "-c", script]}}


def resources(s):
    return {
        "requests": {"cpu": s.one("2m", "4m"), "memory": "8Mi"},
        "limits": {"memory": s.one("32Mi", "40Mi", "48Mi")},
    }


def container(s, name):
    """Those named i and j are init containers, and s and t are sidecars."""
    fields, port = {"restartPolicy": "Always" if name in "st" else None}, 8000 + ord(name)

    def probe(kind, failures, **more):
        action = {"port": port, "path": f"/{name}.{kind}"}
        return {"httpGet": action, "periodSeconds": 2, "timeoutSeconds": 60, "failureThreshold": failures, **more}

    if name not in "st" and s.chance(0.12):
        rule = {"action": "Restart", "exitCodes": {"operator": s.one("In", "NotIn"), "values": [0, 42][s.one(0, 1) :]}}
        fields.update(restartPolicy=s.one("Never", "OnFailure"), restartPolicyRules=s.maybe([rule], 0.6))
    if name not in "ij":
        fields.update(
            startupProbe=s.maybe(probe("startup", LONG), 0.15),
            readinessProbe=s.maybe(probe("readiness", 1), 0.25),
            livenessProbe=s.maybe(probe("liveness", 3, terminationGracePeriodSeconds=s.maybe(2)), 0.25),
            lifecycle={kind: s.maybe(hook(s, name, kind), p) for kind, p in (("postStart", 0.2), ("preStop", 0.35))},
            resources=s.maybe(resources(s), 0.4),
        )
    script = [
        f"trap 'echo TERM >>/s/{name}.log; {s.one(':', ':', 'exit 0', 'exit 143')}' TERM",
        f": >/s/{name}.liveness; httpd -p {port} -h /s",
        s.one(":", ":", "echo bye >/dev/termination-log"),
        f"echo start >>/s/{name}.log; : >/up",
        await_exit(name),
    ]
    return {
        "name": name,
        "image": PodNode.IMAGES[0],
        "command": ["sh", "-c", "; ".join(script)],
        "volumeMounts": [{"name": "s", "mountPath": "/s"}],
        **fields,
    }


class Pod:
    def __init__(self, s):
        self.s, policy = s, s.one("Always", "OnFailure", "Never")
        spec = {
            "nodeName": "node",
            "serviceAccountName": "p",
            "restartPolicy": policy,
            "terminationGracePeriodSeconds": s.one(LONG, LONG, LONG, LONG, 4, 0),
            "initContainers": [container(s, name) for name in s.sample("ijst", s.one(0, 0, 1, 1, 2, 3))],
            "containers": [container(s, name) for name in s.one("a", "a", "ab")],
            "volumes": [{"name": "s", "hostPath": {"path": s.view.directory}}],
        }
        self.containers = {one["name"]: one for one in spec["initContainers"] + spec["containers"]}
        for one in self.containers.values():
            if one.get("resources") and policy != "Never":
                one["resizePolicy"] = s.maybe([{"resourceName": "memory", "restartPolicy": "RestartContainer"}])
        s.create("ServiceAccount", "p", automountServiceAccountToken=False)
        s.quiet, s.retry_delay = 8, lambda: 60 * self.is_behind()
        # A finalizer keeps the last status visible.
        s.create("Pod", "p", spec, {"finalizers": s.maybe(["example.com/hold"], 0.8)})
        self.finish_hooks()

    def log(self, name):
        return self.s.state["Processes"].get(f"log[{name[0]}]", [])

    def pick(self, field="name"):
        """A running container with this field, whose next back-off is at most 10 s."""
        running = [name for name in self.s.view.running() if self.containers.get(name, {}).get(field)]
        return self.s.choice([name for name in running if self.log(name).count("start") < 3] or [None])

    def quiet(self, name):
        """Long enough for the back-off if the container ends, and for the sync after it."""
        starts = self.log(name).count("start")
        return 10 if starts < 2 or self.s.get("Pod", "p", "metadata.deletionTimestamp") else 10 + 10 * starts

    def exit(self, name, *codes):
        if name:
            self.s.step("exit", name, self.s.choice(codes), quiet=self.quiet(name))

    def toggle(self, kind):
        if name := self.pick(kind + "Probe"):
            self.s.step("toggle", f"{name}.{kind}", quiet=self.quiet(name) if kind == "liveness" else 0)

    def change(self, name, subresource=None, **fields):
        if name:
            patch = {"spec": {"containers" if name in "ab" else "initContainers": [{"name": name, **fields}]}}
            self.s.write("PATCH", "Pod", "p", patch, subresource, "strategic", quiet=self.quiet(name))

    def awaited(self):
        return awaited(self.s.state["Processes"])

    def is_behind(self):
        """Whether the kubelet has yet to notice something, as an overloaded one can for many seconds."""
        state = self.s.view.observe()
        pod, processes = state.get("Pod/p"), state["Processes"]
        if not pod or awaited(processes):
            return False
        if pod["status.phase"] in ("Succeeded", "Failed"):
            return pod.get("metadata.deletionGracePeriodSeconds", 0) > 0
        return pod.get("status.observedGeneration") != pod["metadata.generation"] or any(
            outdated_statuses(pod, processes)
        )

    def finish_hooks(self):
        """Upstream does nothing else for the pod until then."""
        while names := self.awaited():
            name = self.s.choice(names)
            self.exit(name, *([0, 0, 1] if self.log(name).count("start") < 2 else [0]))

    def initialize(self):
        for name, one in self.containers.items():
            if name in self.s.view.running() and self.s.chance(0.9):
                if name in "ij":
                    self.exit(name, 0, 0, 0, 0, 1)
                elif one["startupProbe"]:
                    self.s.step("toggle", f"{name}.startup")
                self.finish_hooks()


def lifecycle(s):
    pod = Pod(s)
    pod.initialize()
    s.walk(
        3,
        (3, lambda: pod.exit(pod.pick(), 0, 0, 1, 42)),
        (4, lambda: pod.toggle("readiness")),
        (4, lambda: pod.toggle("liveness")),
        (3, lambda: pod.change(pod.pick("resources"), "resize", resources=resources(s))),
        (0.7, lambda: pod.change(pod.pick(), image=PodNode.IMAGES[1])),
        (0.3, lambda: s.set("Pod", "p", "spec.activeDeadlineSeconds", 1)),
        after=pod.finish_hooks,
    )
    s.delete("Pod", "p", grace=s.one(None, None, None, None, 4, 0))
    if pod.awaited():
        s.restarts = ("restart",) not in (step["action"] for step in s.steps)
        s.maybe_restart(0 if "preStop" in str(pod.awaited()) else 0.3)  # a second hook would share the pipe
        if s.chance(0.15):
            s.delete("Pod", "p", grace=1)
    pod.finish_hooks()


FAMILIES = (lifecycle,)
