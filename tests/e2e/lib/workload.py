"""Seeded writes of ConfigMaps and Secrets, and the state that a server must have after them."""
import base64

KINDS = "configmaps", "secrets"
NAMESPACE = "/api/v1/namespaces/default"


class Workload:
    def __init__(self, rng):
        self.rng = rng
        self.values = {}  # by (kind, name)
        self.uncertain = {}  # the write that was not answered; None stands for a deletion

    def write(self, api, count):
        """Creates, updates and deletes objects, and writes Events between them. Stops when the server does."""
        for _ in range(count):
            key = kind, name = self.rng.choice(KINDS), f"w-{self.rng.randrange(60)}"
            size = self.rng.choice([30, 300, 300, 1500, 6000])
            value = base64.b64encode(self.rng.randbytes(size)).decode()
            body = {"metadata": {"name": name}, "data": {"a": value}}
            if key not in self.values:
                request = "POST", f"{NAMESPACE}/{kind}", body
            elif self.rng.randrange(4):
                request = "PUT", f"{NAMESPACE}/{kind}/{name}", body
            else:
                request, value = ("DELETE", f"{NAMESPACE}/{kind}/{name}"), None
            self.uncertain = {key: value}
            if not 200 <= api.attempt(*request).status < 300:
                return
            self.values, self.uncertain = self.with_uncertain(), {}
            if not self.rng.randrange(5):
                event = {"metadata": {"generateName": "e-"}, "involvedObject": {"namespace": "default"}}
                api.attempt("POST", f"{NAMESPACE}/events", event)

    def with_uncertain(self):
        return {key: value for key, value in {**self.values, **self.uncertain}.items() if value is not None}

    @staticmethod
    def read(api):
        items = ((kind, one) for kind in KINDS for one in api.expect(200, "GET", f"{NAMESPACE}/{kind}")["items"])
        named = (((kind, one["metadata"]["name"]), one) for kind, one in items)
        return {key: one["data"]["a"] for key, one in named if key[1].startswith("w-")}

    def differences(self, found):
        """Returns the objects that lack an acknowledged write, as a salvage names them."""
        allowed = self.values, self.with_uncertain()
        wrong = (key for key in {*found, *self.values} if all(found.get(key) != one.get(key) for one in allowed))
        return sorted(f"{kind} default/{name}" for kind, name in wrong)

    def continue_from(self, found):
        self.values, self.uncertain = found, {}
