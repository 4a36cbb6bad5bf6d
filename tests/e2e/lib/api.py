"""The tests' client of the Kubernetes API. It keeps a connection for each thread, and waits by watching."""
import base64
import contextlib
import copy
import dataclasses
import http.client
import json
import pathlib
import select
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse

import websocket
import yaml

from common import NOT_YET, TIMEOUT, NotFound, wait_for
from manifests import manifest
from slowdown import scaled

ALL = ""  # as a namespace
CONNECTION_ERRORS = (OSError, http.client.HTTPException)
DISCOVERY = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
PATCH_TYPES = {"merge": "merge-patch+json", "strategic": "strategic-merge-patch+json", "json": "json-patch+json"}


class _Loader(yaml.CSafeLoader):
    """Leaves timestamps and `=` as strings."""


_Loader.add_constructor("tag:yaml.org,2002:timestamp", _Loader.construct_scalar)
_Loader.add_constructor("tag:yaml.org,2002:value", _Loader.construct_scalar)


def objects(*manifests):
    """Yields the objects of dictionaries, Lists, YAML texts and paths of YAML files."""
    for one in manifests:
        if isinstance(one, pathlib.Path):
            one = one.read_text()
        if isinstance(one, str):
            yield from objects(*filter(None, yaml.load_all(one, _Loader)))
        else:
            yield from one["items"] if one.get("kind") == "List" else [one]


def condition(of, kind):
    """Returns the object's condition of this type, or {}."""
    return next((c for c in of.get("status", {}).get("conditions") or [] if c["type"] == kind), {})


def is_ready(pod_or_node):
    return condition(pod_or_node, "Ready").get("status") == "True"


def tls_context(ca=None, certificate=None, key=None):
    """Takes paths. Without `ca`, the server is not verified."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca:
        context.load_verify_locations(ca)
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(certificate, key)
    return context


@dataclasses.dataclass
class Response:
    status: int
    data: bytes
    headers: http.client.HTTPMessage = dataclasses.field(repr=False, default_factory=http.client.HTTPMessage)

    @property
    def text(self):
        return self.data.decode(errors="replace")

    @property
    def body(self):
        """The parsed JSON, or the bytes of another content type."""
        return json.loads(self.data) if self.headers.get_content_type() == "application/json" else self.data

    @property
    def warnings(self):
        return self.headers.get_all("Warning", [])


class ApiError(AssertionError):
    """An unexpected status. The message includes the server's."""

    def __init__(self, request, response):
        self.response, self.status = response, response.status
        body = response.body if response.data else None
        is_status = isinstance(body, dict) and "message" in body
        detail = f"({body.get('reason')}) {body['message']}" if is_status else response.text[:2000]
        super().__init__(f"{request}: {response.status} {detail}")


class ApiNotFound(ApiError, NotFound):
    pass


class Api:
    """`kind` is any name that kubectl accepts for a resource. `namespace` defaults to the client's. Further keyword arguments
    are query parameters, such as labelSelector or dryRun. Failures raise ApiError, or one of CONNECTION_ERRORS."""

    def __init__(self, url="https://127.0.0.1:6443", tls=None, token=None, network=None):
        """`network` is the Network to connect from."""
        self.url, self.tls, self.network, self.namespace = url, tls or tls_context(), network, "default"
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._local, self._resources = threading.local(), {}

    @classmethod
    def from_kubeconfig(cls, path, context=None, network=None):
        (config,) = objects(pathlib.Path(path))

        def entry(section, name):
            return next(e[section] for e in config[section + "s"] if e["name"] == name)

        context = entry("context", context or config["current-context"])
        fields = {**entry("cluster", context["cluster"]), **entry("user", context["user"])}
        with tempfile.TemporaryDirectory() as directory:
            files = ("certificate-authority", "client-certificate", "client-key")
            for name in files:
                if data := fields.get(name + "-data"):
                    fields[name] = pathlib.Path(directory, name)
                    fields[name].write_bytes(base64.b64decode(data))
            return cls(fields["server"], tls_context(*map(fields.get, files)), fields.get("token"), network)

    def _with(self, **fields):
        other = copy.copy(self)
        vars(other).update(fields)
        return other

    def in_namespace(self, namespace):
        return self._with(namespace=namespace)

    def as_user(self, token=None, certificate=None, key=None):
        """A client with other credentials, or with none."""
        other = Api(self.url, tls_context(None, certificate, key), token, self.network)
        return other._with(namespace=self.namespace, _resources=self._resources)

    def impersonating(self, user, *groups):
        return self._with(headers={**self.headers, "Impersonate-User": user, "Impersonate-Group": list(groups)})

    def connect(self, timeout=TIMEOUT):
        """Returns a new, open connection."""
        address = urllib.parse.urlsplit(self.url).netloc
        connection = http.client.HTTPSConnection(address, timeout=timeout, context=self.tls)
        with self.network.entered() if self.network else contextlib.nullcontext():
            connection.connect()
        return connection

    def close(self):
        """Closes the calling thread's connection. The next request opens another."""
        if connection := vars(self._local).pop("connection", None):
            connection.close()

    def _send(self, connection, method, path, body=None, headers=None):
        fields = http.client.HTTPMessage()
        defaults = {}
        if body is not None:
            body = body if isinstance(body, bytes) else json.dumps(body).encode()
            defaults["Content-Type"] = "application/merge-patch+json" if method == "PATCH" else "application/json"
        for name, values in {"User-Agent": "e2e", **defaults, **self.headers, **(headers or {})}.items():
            for value in values if isinstance(values, list) else [values]:
                fields[name] = value  # appends
        connection.request(method, path, body, fields)
        return connection.getresponse()

    def request(self, method, path, body=None, headers=None, timeout=TIMEOUT):
        """Returns the Response, whatever its status. `body` is bytes or a JSON value. Never repeats a request."""
        kept = getattr(self._local, "connection", None)
        if not (kept and kept.sock) or _is_readable(kept.sock):  # the server has closed it
            self.close()
            kept = self._local.connection = self.connect(timeout)
        try:
            kept.sock.settimeout(scaled(timeout))
            response = self._send(kept, method, path, body, headers)
            return Response(response.status, response.read(), response.headers)
        except BaseException:
            self.close()
            raise

    def attempt(self, *args, **options):
        """Like request(), but the status is 0 if there is no response."""
        try:
            return self.request(*args, **options)
        except CONNECTION_ERRORS as problem:
            return Response(0, repr(problem).encode())

    def expect(self, status, method, path, body=None, headers=None):
        """Returns the body of a response with this status, or with one of these."""
        __tracebackhide__ = True
        response = self.request(method, path, body, headers)
        if response.status not in ([status] if isinstance(status, int) else status):
            raise (ApiNotFound if response.status == 404 else ApiError)(f"{method} {path}, want {status}", response)
        return response.body

    def post(self, collection, name, code=201, metadata=None, **fields):
        """Sends an object without a kind to the path of a collection, and expects that status."""
        __tracebackhide__ = True
        return self.expect(code, "POST", collection, {"metadata": {"name": name, **(metadata or {})}, **fields})

    def text(self, path):
        response = self.request("GET", path)
        if response.status != 200:
            raise (ApiNotFound if response.status == 404 else ApiError)(f"GET {path}", response)
        return response.text

    def _discover(self, wanted):
        for root in "/api", "/apis":
            for group in self.expect(200, "GET", root, headers=DISCOVERY)["items"]:
                name = group["metadata"].get("name", "")
                for version in group["versions"]:
                    api_version = f"{name}/{version['version']}".lstrip("/")
                    for one in version.get("resources") or []:
                        found = f"{root}/{api_version}", one["resource"], one["scope"] == "Namespaced"
                        kind = one.get("responseKind", {}).get("kind", "").lower()
                        for alias in kind, one["resource"], *one.get("shortNames", []):
                            for key in alias, f"{alias}.{name}", f"{api_version}/{alias}":
                                self._resources.setdefault(key, found)
        return self._resources.get(wanted)

    def path(self, kind, name=None, namespace=None, subresource=None, **query):
        """Waits for discovery to list the kind, which may be that of a new CRD."""
        kind = kind.lower()
        root, plural, namespaced = self._resources.get(kind) or wait_for(kind, lambda: self._discover(kind), 30)
        namespace = self.namespace if namespace is None else namespace
        parts = [root, namespaced and namespace and f"namespaces/{namespace}", plural, name, subresource]
        query = {k: json.dumps(v) if isinstance(v, bool) else v for k, v in query.items() if v is not None}
        return "/".join(filter(None, parts)) + ("?" + urllib.parse.urlencode(query, doseq=True) if query else "")

    def get(self, kind, name, namespace=None, **query):
        return self.expect(200, "GET", self.path(kind, name, namespace, **query))

    def find(self, kind, name, namespace=None):
        """Returns the object, or None."""
        with contextlib.suppress(NotFound):
            return self.get(kind, name, namespace)

    def list(self, kind, namespace=None, **query):
        return self.get(kind, None, namespace, **query)["items"]

    def names(self, kind, namespace=None, **query):
        return [one["metadata"]["name"] for one in self.list(kind, namespace, **query)]

    def _write(self, method, manifests, headers=None, namespace=None, **query):
        written = None
        for one in objects(*manifests):
            kind, metadata = f"{one['apiVersion']}/{one['kind']}", one.get("metadata", {})
            name = None if method == "POST" else metadata["name"]
            path = self.path(kind, name, metadata.get("namespace", namespace), fieldValidation="Strict", **query)
            written = self.expect((200, 201), method, path, one, headers)
            if kind == "apiextensions.k8s.io/v1/CustomResourceDefinition":
                self._resources.clear()
        return written

    def create(self, *manifests, **query):
        """Takes what objects() takes, and returns the last object. So do apply(), which is server-side, and replace()."""
        return self._write("POST", manifests, **query)

    def apply(self, *manifests, **query):
        headers = {"Content-Type": "application/apply-patch+yaml"}
        return self._write("PATCH", manifests, headers, **{"fieldManager": "e2e", "force": True, **query})

    def replace(self, *manifests, **query):
        return self._write("PUT", manifests, **query)

    def patch(self, kind, name, patch, namespace=None, type="merge", **query):
        headers = {"Content-Type": "application/" + PATCH_TYPES[type]}
        return self.expect(200, "PATCH", self.path(kind, name, namespace, **query), patch, headers)

    def delete(self, kind, *names, namespace=None, wait=True, **options):
        """Like kubectl, deletes dependents in the background and waits. `options` are fields of DeleteOptions."""
        options = {"propagationPolicy": "Background", **options}
        results = [self.expect((200, 202), "DELETE", self.path(kind, name, namespace), options) for name in names]
        for name, result in zip(names, results):
            if wait and result["kind"] != "Status":
                self.wait_gone(kind, name, namespace, uid=result["metadata"]["uid"])

    def create_namespace(self, name, **metadata):
        """Returns a client for a new namespace, once pods can be created in it. Needs the controllers."""
        self.create(manifest("Namespace", name, metadata=metadata))
        self.wait("serviceaccount", "default", namespace=name)
        return self.in_namespace(name)

    def token(self, account, namespace=None, **spec):
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
        return self.expect(201, "POST", self.path("sa", account, namespace, "token"), request)["status"]["token"]

    def watch(self, kind, namespace=None, timeout=TIMEOUT, **query):
        """Yields events until the server ends the watch. Raises TimeoutError after `timeout` seconds without one."""
        path = self.path(kind, None, namespace, watch=True, **query)
        with contextlib.closing(self.connect(timeout)) as connection:
            response = self._send(connection, "GET", path)
            if response.status != 200:
                raise ApiError(f"GET {path}", Response(response.status, response.read(), response.headers))
            yield from (json.loads(line) for line in response if line.endswith(b"\n"))

    def _states(self, kind, namespace, query):
        """Yields the list of objects now and after each change, until the watch ends."""

        def key(one):
            return one["metadata"].get("namespace", ""), one["metadata"]["name"]

        listed = self.get(kind, None, namespace, **query)
        known, version = {key(one): one for one in listed["items"]}, listed["metadata"]["resourceVersion"]
        yield listed["items"]
        for event in self.watch(kind, namespace, 10, resourceVersion=version, **query):
            if event["type"] == "ERROR":
                return
            known[key(event["object"])] = event["object"]
            if event["type"] == "DELETED":
                del known[key(event["object"])]
            yield [known[name] for name in sorted(known)]

    def wait_list(self, kind, holds=bool, namespace=None, seconds=TIMEOUT, **query):
        """Returns the list of objects once holds(list) is true. Continues through restarts of the server and elections."""
        __tracebackhide__ = True
        end, items, problem = time.monotonic() + scaled(seconds), None, None
        while time.monotonic() < end:
            try:
                for items in self._states(kind, namespace, query):
                    try:
                        if holds(items):
                            return items
                    except NOT_YET as missing:
                        problem = missing
                    if time.monotonic() > end:
                        break
            except (*CONNECTION_ERRORS, ApiError) as error:
                if isinstance(error, ApiError) and error.status not in (429, 503, 504):
                    raise
                problem = problem if isinstance(error, socket.timeout) else error
            time.sleep(0.1)
        for one in items or []:
            one["metadata"].pop("managedFields", None)
        seen = json.dumps(
            [{"name": one["metadata"]["name"], "status": one.get("status"), **one} for one in items or []]
        )
        raise AssertionError(f"timed out waiting for {kind} {query}; last error: {problem!r}; last seen: {seen[:5000]}")

    def wait(self, kind, name, holds=bool, namespace=None, seconds=TIMEOUT):
        """Returns the object once it exists and holds(object) is true."""
        __tracebackhide__ = True
        selector = f"metadata.name={name}"
        return self.wait_list(kind, lambda one: one and holds(one[0]), namespace, seconds, fieldSelector=selector)[0]

    def wait_gone(self, kind, name, namespace=None, seconds=TIMEOUT, uid=None):
        def gone(found):
            return not found or uid not in (None, found[0]["metadata"]["uid"])

        self.wait_list(kind, gone, namespace, seconds, fieldSelector=f"metadata.name={name}")

    def wait_condition(self, kind, name, type="Ready", status="True", **options):
        return self.wait(kind, name, lambda one: condition(one, type)["status"] == status, **options)

    def wait_ready(self, pod, **options):
        return self.wait("pod", pod, is_ready, **options)

    def wait_phase(self, pod, *phases, **options):
        return self.wait("pod", pod, lambda one: one["status"]["phase"] in phases, **options)

    def wait_rollout(self, kind, name, **options):
        """For a Deployment, StatefulSet or DaemonSet: all pods are current and available, and no others remain."""

        def complete(one):
            status = one["status"]
            if "replicas" in one["spec"]:
                wanted, counts = one["spec"]["replicas"], ("replicas", "updatedReplicas", "availableReplicas")
            else:
                wanted, counts = status["desiredNumberScheduled"], ("updatedNumberScheduled", "numberAvailable")
            is_observed = status["observedGeneration"] == one["metadata"]["generation"]
            return is_observed and all(status.get(count, 0) == wanted for count in counts)

        return self.wait(kind, name, complete, **options)

    def wait_event(self, name, reason=None, text="", **options):
        """Returns an Event about the object `name`, with this reason and with `text` in its message."""

        def matching(events):
            return [e for e in events if reason in (None, e.get("reason")) and text in e.get("message", "")]

        return matching(self.wait_list("event", matching, fieldSelector=f"involvedObject.name={name}", **options))[0]

    def logs(self, pod, namespace=None, **query):
        return self.text(self.path("pod", pod, namespace, "log", **query))

    def stream(self, path):
        """Returns what the channels of an exec or attach request carried."""
        channels = [b""] * 4
        with contextlib.closing(self.connect()) as connection:
            options = {"socket": connection.sock, "header": self.headers, "subprotocols": ["v5.channel.k8s.io"]}
            try:
                stream = websocket.create_connection(self.url.replace("https", "wss", 1) + path, **options)
                while not channels[3] and (frame := stream.recv()):
                    channels[frame[0]] += frame[1:]
            except websocket.WebSocketException as problem:
                channels[2] += repr(problem).encode()
        return channels

    def exec(self, pod, *command, container=None, namespace=None, ok=True):
        """Returns a CompletedProcess with text. With `ok`, the exit code must be 0."""
        path = self.path("pod", pod, namespace, "exec", command=command, container=container, stdout=True, stderr=True)
        channels, code = self.stream(path), 1
        if channels[3]:
            status = json.loads(channels[3])
            causes = {cause.get("reason"): cause["message"] for cause in status.get("details", {}).get("causes", [])}
            code = int(causes.get("ExitCode", status["status"] != "Success"))
            channels[2] += status.get("message", "").encode()
        done = subprocess.CompletedProcess(command, code, *(data.decode(errors="replace") for data in channels[1:3]))
        assert code == 0 or not ok, f"in {pod}: {done}"
        return done

    def sh(self, pod, script, **options):
        return self.exec(pod, "sh", "-c", script, **options).stdout


def _is_readable(connection):
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(0))
