#!/usr/bin/env python3
"""controller-runtime's envtest package starts skiff and receives all five kinds of webhook (clients/go/envtest)."""
import os
import subprocess
import sys
import tempfile

import harness
import languages

try:
    command = languages.go("envtest")
except languages.Missing as why:
    harness.skip(str(why))
harness.enter_namespace()
with tempfile.TemporaryDirectory(prefix="skiff-envtest-") as home:
    subprocess.run([os.environ.get("SKIFF", harness.ROOT / "build" / "skiff"), "envtest", home], check=True, capture_output=True)
    sys.exit(subprocess.run(command, env=dict(os.environ, KUBEBUILDER_ASSETS=home, TMPDIR=home, HOME=home)).returncode)
