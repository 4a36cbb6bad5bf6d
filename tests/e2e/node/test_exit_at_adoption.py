"""A container's exit is noticed if it arrives together with the list in which its shim reports it as running."""
import os
import pathlib
import socket
import sys
import threading

import harness
from harness import Cluster, busybox_pod, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
delayed = threading.Event()


def phase():
    return cluster.json("get", "pod", "job")["status"]["phase"]


def relay(source, target):
    while data := source.recv(65536):
        target.sendall(data)


def delay_the_list(listener, shim, container_id, end_container):
    """Relays between the restarted server and the real shim. The first two requests are the handshake and the list."""
    server, _ = listener.accept()
    shim.sendall(server.recv(65536))
    server.sendall(shim.recv(65536))
    shim.sendall(server.recv(65536))
    held = shim.recv(65536)
    end_container()
    while held.count(container_id) < 2:  # once in the list, and once in the exit
        held += shim.recv(65536)
    server.sendall(held)
    delayed.set()
    threading.Thread(target=relay, args=(shim, server), daemon=True).start()
    relay(server, shim)


def a_container_ends_while_it_is_adopted():
    cluster.start()
    cluster.import_busybox()
    signals = cluster.data / "signals"
    signals.mkdir()
    container = {"volumeMounts": [{"name": "signals", "mountPath": "/signals"}]}
    volumes = [{"name": "signals", "hostPath": {"path": str(signals)}}]
    script = "until test -e /signals/end; do sleep 0.05; done"
    cluster.apply(busybox_pod("job", script, container, volumes=volumes, restartPolicy="Never"))
    wait_for("the pod", lambda: phase() == "Running", 60)
    name = cluster.json("get", "pod", "job")["status"]["containerStatuses"][0]["containerID"].split("//")[1]
    cluster.stop()
    (sandbox,) = (path.parent.parent for path in pathlib.Path(cluster.state).glob(f"sandboxes/*/containers/{name}"))
    directory = os.open(sandbox, os.O_PATH)  # the whole path is too long for a socket
    path = f"/proc/self/fd/{directory}/shim.sock"
    shim, listener = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
    shim.connect(path)
    os.rename(path, path + ".real")
    listener.bind(path)
    listener.listen()
    arguments = listener, shim, name.encode(), (signals / "end").touch
    threading.Thread(target=delay_the_list, args=arguments, daemon=True).start()
    try:
        cluster.start(60)
        assert delayed.wait(60), "the server did not ask for the list"
    finally:
        os.replace(path + ".real", path)
    wait_for("the pod's end", lambda: phase() == "Succeeded", 60)


sys.exit(harness.run_steps("exit_at_adoption", [a_container_ends_while_it_is_adopted], cluster))
