"""A CSI driver, a device plugin and a DRA driver, written like third-party ones with the official
gRPC library and the standard socket paths.

  plugins.py csi ROOT NAME DIRECTORY        volumes are subdirectories, or loop devices (block)
  plugins.py resources ROOT                 prints the devices that the pod-resources API lists
  plugins.py device ROOT RESOURCE ID...
  plugins.py claims ROOT NAME CDI_FILE      each claim is a CDI device that sets a variable

Each call is logged as a line of JSON on stdout. Messages are written by field numbers: there is no
generated code."""
import json
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
from concurrent import futures

import grpc


def varint(n):
    out = b""
    while n >= 128:
        out += bytes([n % 128 + 128])
        n //= 128
    return out + bytes([n])


def pack(*fields):
    """(number, int | str | bytes | list | dict) ..."""
    out = b""
    for number, value in fields:
        if isinstance(value, bool) or isinstance(value, int):
            out += varint(number << 3) + varint(int(value))
        elif isinstance(value, dict):
            for k, v in value.items():
                out += pack((number, pack((1, k), (2, v))))
        elif isinstance(value, list):
            for v in value:
                out += pack((number, v))
        else:
            data = value.encode() if isinstance(value, str) else value
            out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def unpack(data):
    """number -> [int | bytes]"""

    def number():
        nonlocal data
        shift = value = 0
        while True:
            byte, data = data[0], data[1:]
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    out = {}
    while data:
        tag = number()
        if tag & 7 == 2:
            size = number()
            value, data = data[:size], data[size:]
        else:
            value = number()
        out.setdefault(tag >> 3, []).append(value)
    return out


def text(fields, n):
    return fields.get(n, [b""])[-1].decode()


def strings(fields, n):
    return {text(unpack(e), 1): text(unpack(e), 2) for e in fields.get(n, [])}


def is_mounted(path):
    """Also when the mount is of the same file system, which os.path.ismount does not see."""
    return any(line.split()[1] == str(path) for line in open("/proc/self/mounts"))


def say(what, **more):
    # One write, because calls run on several threads.
    os.write(sys.stdout.fileno(), json.dumps({"call": what, **more}).encode() + b"\n")


def handlers_of(service, methods, streams=None):
    handlers = {}
    for name, method in methods.items():
        handlers[name] = grpc.unary_unary_rpc_method_handler(
            lambda request, context, method=method: method(unpack(request), context)
        )
    for name, method in (streams or {}).items():
        handlers[name] = grpc.unary_stream_rpc_method_handler(
            lambda request, context, method=method: method(unpack(request), context)
        )
    return grpc.method_handlers_generic_handler(service, handlers)


def serve(socket, service, methods, streams=None, others=()):
    pathlib.Path(socket).unlink(missing_ok=True)
    server = grpc.server(futures.ThreadPoolExecutor(8))
    server.add_generic_rpc_handlers([handlers_of(service, methods, streams), *others])
    server.add_insecure_port(f"unix://{socket}")
    server.start()
    return server


class Storage:
    def __init__(self, root, name, directory):
        self.name, self.directory = name, pathlib.Path(directory)
        home = pathlib.Path(root) / "plugins" / name
        home.mkdir(parents=True, exist_ok=True)
        self.socket = str(home / "csi.sock")
        self.servers = [
            serve(
                self.socket,
                "csi.v1.Node",
                {
                    "NodeGetInfo": lambda r, c: pack(
                        (1, "node-" + name),
                        (2, 3 if self.has("small") else 7),
                        (3, pack((1, {"topology.test/zone": "z1"}))),
                    ),
                    "NodeGetCapabilities": lambda r, c: pack(*[(1, pack((1, pack((1, k))))) for k in (1, 2, 3)]),
                    "NodeGetVolumeStats": lambda r, c: pack((1, pack((1, 600), (2, 1000), (3, 400), (4, 1)))),
                    "NodeStageVolume": self.stage,
                    "NodeUnstageVolume": self.unstage,
                    "NodePublishVolume": self.publish,
                    "NodeUnpublishVolume": self.unpublish,
                    "NodeExpandVolume": self.expand,
                },
            ),
            serve(
                pathlib.Path(root) / "plugins_registry" / f"{name}-reg.sock",
                "pluginregistration.Registration",
                {
                    "GetInfo": lambda r, c: pack(
                        (1, "CSIPlugin"),
                        (2, name),
                        (3, self.socket),
                        (4, ["0.3.0" if self.has("version") else "1.0.0"]),
                    ),
                    "NotifyRegistrationStatus": lambda r, c: say("registered", ok=bool(r.get(1)), error=text(r, 2))
                    or b"",
                },
            ),
        ]

    def has(self, fault):
        """The test switches a fault on by creating a file."""
        return (self.directory / f"{fault}.fault").exists()

    def volume(self, handle, context):
        path = self.directory / handle
        if handle == "vol-missing":
            context.abort(grpc.StatusCode.NOT_FOUND, "volume missing: 100% gone")
        path.mkdir(parents=True, exist_ok=True)
        return path

    def stage(self, r, context):
        handle, staging = text(r, 1), text(r, 3)
        say(
            "stage",
            handle=handle,
            staging=staging,
            publish_context=strings(r, 2),
            secrets=strings(r, 5),
            volume_context=strings(r, 6),
        )
        path = self.volume(handle, context)
        if 1 not in unpack(r[4][0]) and not is_mounted(staging):
            subprocess.run(["mount", "--bind", path, staging], check=True)
        return b""

    def unstage(self, r, context):
        say("unstage", handle=text(r, 1))
        if self.has("unstage"):
            context.abort(grpc.StatusCode.INTERNAL, "the device is busy")
        subprocess.run(["umount", text(r, 2)], capture_output=True)
        return b""

    def publish(self, r, context):
        handle, staging, target = text(r, 1), text(r, 3), text(r, 4)
        block = 1 in unpack(r[5][0])
        say(
            "publish",
            handle=handle,
            target=target,
            block=block,
            read_only=bool(r.get(6, [0])[-1]),
            volume_context=strings(r, 8),
        )
        if self.has("timeout"):
            (self.directory / "timeout.fault").unlink()
            context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "too slow")
        if "refuse" in strings(r, 8):
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "unknown attribute")
        path = self.volume(handle, context)
        if block:
            if not os.path.exists(target):
                pathlib.Path(target).touch()
                subprocess.run(["mount", "--bind", "/dev/zero", target], check=True)
        elif not is_mounted(target):
            os.makedirs(target, exist_ok=True)
            subprocess.run(["mount", "--bind", staging or path, target], check=True)
        return b""

    def unpublish(self, r, _):
        say("unpublish", handle=text(r, 1))
        subprocess.run(["umount", text(r, 2)], capture_output=True)
        return b""

    def expand(self, r, context):
        size = unpack(r[3][0])[1][0]
        say("expand", handle=text(r, 1), bytes=size)
        if self.has("expand"):
            context.abort(grpc.StatusCode.INTERNAL, "the file system is damaged")
        return pack((1, size))


class DevicePlugin:
    def __init__(self, root, resource, ids):
        self.directory, self.resource, self.ids = pathlib.Path(root) / "device-plugins", resource, ids
        self.endpoint = resource.replace("/", "-") + ".sock"
        self.sick = threading.Event()
        signal.signal(signal.SIGUSR1, lambda *_: self.sick.set())
        self.server = serve(
            self.directory / self.endpoint,
            "v1beta1.DevicePlugin",
            {
                "GetDevicePluginOptions": lambda r, c: pack((2, len(ids) > 2)),
                "GetPreferredAllocation": self.prefer,
                "Allocate": self.allocate,
            },
            {"ListAndWatch": self.watch},
        )
        channel = grpc.insecure_channel(f"unix://{self.directory}/kubelet.sock")
        register = channel.unary_unary("/v1beta1.Registration/Register")
        register(pack((1, "v1beta1"), (2, self.endpoint), (3, resource)), timeout=10)
        say("registered")

    def watch(self, _, context):
        def devices(sick):
            return pack(
                *[(1, pack((1, i), (2, "Unhealthy" if sick and i == self.ids[0] else "Healthy"))) for i in self.ids]
            )

        yield devices(False)
        while context.is_active():
            if self.sick.wait(0.2):
                yield devices(True)
                break
        while context.is_active():
            time.sleep(0.2)

    def prefer(self, r, _):
        """The last device, or the first two once the kubelet has chosen one itself."""
        return pack((1, pack((1, list(self.ids[:2] if 2 in unpack(r[1][0]) else self.ids[-1:])))))

    def allocate(self, r, _):
        answers = []
        for one in r[1]:
            ids = [i.decode() for i in unpack(one).get(1, [])]
            say("allocate", ids=ids)
            answers.append(
                pack(
                    (1, {"TEST_DEVICES": ",".join(ids), "SET_BY": "plugin"}),
                    (3, pack((1, "/dev/test-device"), (2, "/dev/null"), (3, "rw"))),
                    (3, pack((1, "/dev/test-device"), (2, "/dev/absent"), (3, "rw"))),  # the first one wins
                )
            )
        return pack((1, answers))


class ClaimDriver:
    """Speaks v1.DRAPlugin. Which devices were chosen stands in the claims; here one per claim is enough. Those of pods called
    hooked also get the CDI device nvidia.com/gpu=0. SIGUSR1: it no longer works."""

    def __init__(self, root, name, cdi_file):
        self.name, self.cdi_file, self.prepared = name, pathlib.Path(cdi_file), {}
        home = pathlib.Path(root) / "plugins" / name
        home.mkdir(parents=True, exist_ok=True)
        socket = str(home / "dra.sock")
        self.sick = threading.Event()
        signal.signal(signal.SIGUSR1, lambda *_: self.sick.set())
        health = handlers_of("v1alpha1.DRAResourceHealth", {}, {"NodeWatchResources": self.watch})
        self.servers = [
            serve(
                socket,
                "k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin",
                {"NodePrepareResources": self.prepare, "NodeUnprepareResources": self.unprepare},
                others=[health],
            ),
            serve(
                pathlib.Path(root) / "plugins_registry" / f"{name}-reg.sock",
                "pluginregistration.Registration",
                {
                    "GetInfo": lambda r, c: pack(
                        (1, "DRAPlugin"), (2, name), (3, socket), (4, ["v1beta1.DRAPlugin", "v1.DRAPlugin"])
                    ),
                    "NotifyRegistrationStatus": lambda r, c: say("registered", ok=bool(r.get(1)), error=text(r, 2))
                    or b"",
                },
            ),
        ]

    def watch(self, _, context):
        def report(health, message=""):
            return pack((1, pack((1, pack((1, "pool"), (2, "gpu-0"))), (2, health), (4, 600), (5, message))))

        yield report(1)
        while context.is_active() and not self.sick.wait(0.2):
            pass
        yield report(2, "too hot")
        while context.is_active():
            time.sleep(0.2)

    def write(self):
        self.cdi_file.parent.mkdir(parents=True, exist_ok=True)
        devices = [{"name": uid, "containerEdits": {"env": [f"CLAIM={claim}"]}} for uid, claim in self.prepared.items()]
        self.cdi_file.write_text(json.dumps({"cdiVersion": "0.6.0", "kind": f"{self.name}/claim", "devices": devices}))

    def each(self, request, what, answer):
        out = []
        for one in request[1]:
            claim = unpack(one)
            uid, name = text(claim, 2), text(claim, 3)
            say(what, claim=name, namespace=text(claim, 1))
            out.append((1, pack((1, uid), (2, answer(uid, name)))))
        self.write()
        return pack(*out)

    def prepare(self, r, _):
        def answer(uid, name):
            self.prepared[uid] = name
            devices = [f"{self.name}/claim={uid}", *(["nvidia.com/gpu=0"] if "hooked" in name else [])]
            return pack((1, pack((1, ["gpu"]), (2, "pool"), (3, "gpu-0"), (4, devices))))

        return self.each(r, "prepare", answer)

    def unprepare(self, r, _):
        return self.each(r, "unprepare", lambda uid, name: self.prepared.pop(uid, None) and b"" or b"")


def list_pod_resources(root):
    call = grpc.insecure_channel(f"unix://{root}/pod-resources/kubelet.sock").unary_unary("/v1.PodResourcesLister/List")
    for pod in map(unpack, unpack(call(b"", timeout=10)).get(1, [])):
        for container in map(unpack, pod.get(3, [])):
            for device in map(unpack, container.get(2, [])):
                print(text(pod, 1), text(container, 1), text(device, 1), text(device, 2))


if __name__ == "__main__":
    if sys.argv[1] == "resources":
        sys.exit(list_pod_resources(sys.argv[2]))
    kind, where, called, *rest = sys.argv[1:]
    if kind == "csi":
        plugin = Storage(where, called, rest[0])
    elif kind == "claims":
        plugin = ClaimDriver(where, called, rest[0])
    else:
        plugin = DevicePlugin(where, called, rest)
    signal.pause()
    while True:
        signal.pause()
