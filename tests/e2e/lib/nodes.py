"""A skiff server or agent. The sandbox stops it at the end, and a failed test shows its log."""
import contextlib
import functools
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess

import images
import node_state
import sandbox
import tools
from api import Api, is_ready
from common import SKIFF, TIMEOUT, run, text_of, wait_for
from manifests import BUSYBOX, busybox_pod
from networks import Network

API_ONLY = ["--disable", "kubelet,network,proxy,dns,ingress,controllers,scheduler"]
# A node loses the right to an object as soon as the last pod or Ingress that names it is deleted, which it learns later.
LATE_READ = r'(list failed|failed to start watch) .*(configmaps|secrets) \\"\S+\\" is forbidden: User \\"system:node:'
# So it does for the status of a pod that has been replaced by one of the same name, as upstream.
LATE_STATUS = r'failed to update pod status.* cannot patch resource \\"pods/status\\"'
_numbers = itertools.count()


class Node:
    """A process with a data directory of its own. Tests may change the attributes before each start."""

    role = None

    def __init__(self, *flags, name=None, network=None, ip=None):
        """`network` is a Network.create() to run in, instead of the sandbox's."""
        self.name, self.network, self.ip, self.flags = name, network, ip, list(flags)
        self.binary = SKIFF
        self.prefix = ["ip", "netns", "exec", network.name] if network else []  # of each command line
        self.options = {}  # for Popen, such as env and preexec_fn
        self.expected_refusal = None  # a regular expression for log lines that check_rights() accepts
        self.files = sandbox.directory()  # for the test's own files
        self.data = sandbox.directory()
        self.log_file = self.files / f"{name or self.role}.log"
        self.process = None
        sandbox.logs.append(self.log_file)
        sandbox.cleanup.callback(self.stop)

    def __repr__(self):
        return f"<{self.role} {self.name or self.data}>"

    @property
    def state(self):
        return node_state.state_dir(self.data)

    @property
    def running(self):
        """Does not reap the process, so `process.returncode` is set only once a test has waited for it."""
        if self.process and self.process.returncode is None:
            with contextlib.suppress(ChildProcessError):  # another thread has just waited
                return not os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        return False

    def log(self):
        return self.log_file.read_text(errors="replace")

    def write(self, name, content):
        """Writes text, or any other value as JSON, to a file in `files`, and returns its path."""
        (self.files / name).write_text(content if isinstance(content, str) else json.dumps(content))
        return self.files / name

    def kubelet_config(self, **fields):
        """Returns the flags for a KubeletConfiguration."""
        return ["--kubelet-config", self.write("kubelet.json", {"kind": "KubeletConfiguration", **fields})]

    def command_line(self, *flags):
        identity = [*(["--node-name", self.name] if self.name else []), *(["--node-ip", self.ip] if self.ip else [])]
        words = [*self.prefix, self.binary, self.role, "--data-dir", self.data, *identity, *self.flags, *flags]
        return [str(word) for word in words]

    def begin(self, *flags):
        """Starts the process with further flags for this start, without waiting."""
        assert not self.running
        self.check_no_crash()
        sandbox.remove_cgroup_later(node_state.group_name(self.state))
        with open(self.log_file, "ab") as log:
            options = {"stdout": log, "stderr": log, "start_new_session": True, **self.options}
            self.process = subprocess.Popen(self.command_line(*flags), **options)
        return self

    def refused(self, *flags):
        """Expects the start to fail, and returns the error line."""
        done = run(*self.command_line(*flags), ok=False, **self.options)
        lines = [line for line in done.stderr.splitlines() if line.startswith("skiff:")]
        assert done.returncode == 1 and len(lines) == 1, done.stderr
        return lines[0]

    def check_no_crash(self):
        """A test that expects a crash calls process.wait(). Exit code 1 is a reported error, such as a refused join."""
        if self.process and self.process.returncode is None:
            assert self.process.poll() in (None, 0, 1), f"{self} crashed with status {self.process.returncode}"

    def kill(self):
        self.check_no_crash()
        self.process.kill()
        self.process.wait()

    def stop(self, seconds=TIMEOUT):
        """The process must exit cleanly, if it runs. Its pods keep running."""
        self.check_no_crash()
        if self.running:
            self.process.send_signal(signal.SIGCONT)
            self.process.terminate()
            assert self.process.wait(seconds) == 0, f"{self} exited with {self.process.returncode}: {self.log()[-500:]}"
            self.check_rights()

    def check_rights(self):
        """The components have upstream's roles and must not need more permissions."""
        refused = [line for line in self.log().splitlines() if 'is forbidden: User \\"system:' in line]
        expected = "|".join(filter(None, [LATE_READ, LATE_STATUS, self.expected_refusal]))
        refused = [line for line in refused if not re.search(expected, line)]
        assert not refused, "a component lacks a permission: " + "\n".join(refused[:3])

    def remove(self):
        """Stops the process and its pods, and deletes their files. The next start is a first start."""
        self.stop()
        node_state.end_pods(self.state)
        node_state.unmount_below(self.state, self.data)
        node_state.remove_network_namespaces(self.state)
        run("rm", "-rf", self.state, self.data, ok=False)  # shutil fails on the deepest volumes

    @contextlib.contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def traced(self, *options):
        """Attaches strace to the server, but not to the programs that it starts. Yields the path of the trace."""
        trace, threads = self.files / "trace", pathlib.Path(f"/proc/{self.process.pid}/task")
        command = ["strace", "-f", "-p", str(self.process.pid), "-b", "execve", "-o", trace, *options]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as strace:
            try:
                wait_for("strace", lambda: all("TracerPid:\t0" not in text_of(p) for p in threads.glob("*/status")))
                yield trace
            finally:
                strace.terminate()

    def shims(self):
        return node_state.shims_of(self.state)

    def skiff(self, *args, **options):
        """Runs a skiff command on this node's data directory. `options` are those of run()."""
        return run(*self.prefix, self.binary, *args, "--data-dir", self.data, **options)

    def load(self, *layers, name=None, command=("true",), **settings):
        """Imports busybox with `layers` on top and returns the image's name. `settings` go into its configuration."""
        name, archive = name or f"image{next(_numbers)}:1", self.files / "image.tar"
        images.docker_archive(archive, name, command, layers=[images.busybox_rootfs(), *layers], **settings)
        self.skiff("image", "import", archive)
        return name

    def pod_network(self, pod):
        """Takes a running Pod of this node, and returns its Network, with the attributes `ip`, `ip6` and `mac`."""
        addresses = [one["ip"] for one in pod["status"]["podIPs"]]
        for pid in (pid for shim in self.shims() for pid in node_state.children_of(shim)):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # another pod has just ended
                network = Network(f"/proc/{pid}/ns/net")
                for link in json.loads(network.sh("ip -j address")):
                    if addresses[0] in (one["local"] for one in link["addr_info"]):
                        network.ip, network.ip6, network.mac = addresses[0], addresses[-1], link["address"]
                        return network
                network.close()
        raise AssertionError(f"no container of {self} has the address {addresses[0]}")


class Agent(Node):
    role = "agent"


class Server(Node):
    role = "server"

    @property
    def kubeconfig(self):
        return self.data / "kubeconfig"

    @functools.cached_property
    def api(self):
        """The administrator's client. It connects from the server's own network, unless the server has an `ip`."""
        return Api(network=None if self.ip else self.network)

    def with_users(self, *users):
        """Adds users whose token is their name, and "admin" in system:masters. Call before the start."""
        lines = ["admin,admin,admin,system:masters", *(f"{user},{user},{user}" for user in users)]
        self.flags += ["--token-auth-file", self.write("tokens.csv", "\n".join(lines) + "\n")]
        return self

    def read_kubeconfig(self):
        """Gives `api` the current address and credentials."""
        current = Api.from_kubeconfig(self.kubeconfig)
        self.api.close()
        self.api.tls = current.tls
        self.api.url = f"https://{self.ip}:{current.url.rpartition(':')[2]}" if self.ip else current.url

    def wait_until_ready(self, seconds=TIMEOUT):
        def ready():
            assert self.running, f"{self} ended: {self.log()[-2000:]}"
            if self.kubeconfig.exists():
                self.read_kubeconfig()
                return self.api.attempt("GET", "/readyz", timeout=5).status == 200

        wait_for(f"/readyz of {self}", ready, seconds)
        return self

    def start(self, *flags):
        """Waits for the API server only."""
        return self.begin(*flags).wait_until_ready()

    def restart(self, *flags):
        self.stop()
        return self.start(*flags)

    def start_node(self, *flags):
        """Waits until pods can run, and imports BUSYBOX."""
        self.start(*flags)
        self.api.wait_list("node", lambda nodes: any(map(is_ready, nodes)))
        self.api.wait("serviceaccount", "default")
        self.load(name=BUSYBOX, command=["sh"])
        return self

    def kubectl(self, *args, **options):
        """Runs the real kubectl, which takes a hundred times the CPU time of `api`. `options` are those of run()."""
        with self.network.entered() if self.network else contextlib.nullcontext():
            return run(tools.kubectl(), "--kubeconfig", self.kubeconfig, *args, **options)

    def run_pods(self, **pods):
        """Takes each pod's label "app" by its name, or (label, container ports). Returns a list of their Networks, which serve
        the pods' names."""
        for name, value in pods.items():
            app, ports = value if isinstance(value, tuple) else (value, [])
            self.api.create(busybox_pod(name, "exec sleep 3600", {"ports": ports}, {"labels": {"app": app}}))
        networks = [self.pod_network(self.api.wait_ready(name)) for name in pods]
        for name, network in zip(pods, networks):
            network.serve(name)
        return networks

    def run_script(self, image, script="true", mounts=None, spec=None, **fields):
        """Returns the output of a pod with single spaces, or "REASON: message" if its container does not start.

        `mounts` maps mount paths to volume sources. `spec` and `fields` extend the pod's spec and the container."""
        name, mounts = f"pod{next(_numbers)}", mounts or {}
        volumes = [{"name": f"v{i}", **source} for i, source in enumerate(mounts.values())]
        mounts = [{"name": f"v{i}", "mountPath": path} for i, path in enumerate(mounts)]
        container = {"name": "main", "image": image, "imagePullPolicy": "Never", "volumeMounts": mounts, **fields}
        spec = {"restartPolicy": "Never", "automountServiceAccountToken": False, "volumes": volumes, **(spec or {})}
        self.api.create(busybox_pod(name, script, container, **spec))

        def outcome(pod):
            for status in pod["status"]["containerStatuses"]:
                for state in status["state"].values():
                    if state.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
                        return state

        state = outcome(self.api.wait("pod", name, outcome))
        if state["reason"] in ("Completed", "Error"):
            return " ".join(self.api.logs(name, container="main").split())
        return f"{state['reason']}: {state.get('message')}"
