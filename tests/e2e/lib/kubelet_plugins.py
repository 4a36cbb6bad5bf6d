"""Runs the plugins of tests/support/plugins.py."""
import json
import subprocess
import sys

import sandbox
from common import ROOT, wait_for

COMMAND = [sys.executable, ROOT / "tests/support/plugins.py"]


class Plugin:
    def __init__(self, node, kind, *args, refused=False):
        """Waits until the plugin has registered, or was refused."""
        root, self.log = node.data / "kubelet", node.files / f"{kind}.log"
        sandbox.logs.append(self.log)
        wait_for(
            "the kubelet", (root / ("device-plugins/kubelet.sock" if kind == "device" else "plugins_registry")).exists
        )
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([*COMMAND, kind, root, *args], stdout=log, stderr=log)
        registration = wait_for("the registration", lambda: self.calls("registered"))[0]
        assert kind == "device" or registration["ok"] != refused, registration

    def calls(self, name, **wanted):
        calls = [json.loads(line) for line in self.log.read_text().splitlines() if line.startswith("{")]
        return [call for call in calls if call["call"] == name and wanted.items() <= call.items()]
