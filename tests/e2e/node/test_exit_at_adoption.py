"""A container's exit is noticed if it arrives together with the list in which its shim reports it as running."""
import os
import pathlib
import socket
import threading

from common import wait_for
from pods import container_id, host_path, pod_with, start_pods


def relay(source, target):
    while data := source.recv(65536):
        target.sendall(data)


def test_container_ends_while_it_is_adopted(server, api, tmp_path):
    script = "until test -e /v/end; do sleep 0.05; done"
    name = container_id(start_pods(api, pod_with("job", host_path(tmp_path), script, restartPolicy="Never")))
    server.stop()
    (record,) = pathlib.Path(server.state).glob(f"sandboxes/*/containers/{name}")
    path = f"/proc/self/fd/{os.open(record.parent.parent, os.O_PATH)}/shim.sock"  # the real path is too long
    shim = socket.socket(socket.AF_UNIX)
    shim.connect(path)
    os.rename(path, path + ".real")
    listener, delayed = socket.create_server(path, family=socket.AF_UNIX), threading.Event()

    def delay_the_list():
        """Relays between the kubelet and the real shim. The first two requests are the handshake and the list."""
        kubelet, _ = listener.accept()
        shim.sendall(kubelet.recv(65536))
        kubelet.sendall(shim.recv(65536))
        shim.sendall(kubelet.recv(65536))
        held = shim.recv(65536)
        (tmp_path / "end").touch()
        while held.count(name.encode()) < 2:  # once in the list, and once in the exit
            held += shim.recv(65536)
        os.replace(path + ".real", path)
        kubelet.sendall(held)
        delayed.set()
        threading.Thread(target=relay, args=(shim, kubelet), daemon=True).start()
        relay(kubelet, shim)

    threading.Thread(target=delay_the_list, daemon=True).start()
    server.start()
    wait_for("the request for the list", delayed.is_set)
    api.wait_phase("job", "Succeeded", seconds=60)
