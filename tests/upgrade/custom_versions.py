#!/usr/bin/env python3
"""Moves custom objects with two versions from 0.1.0 to this build.

    custom_versions.py BINARY_OF_0_1_0 [ARCHIVE]

ARCHIVE receives the data directory that 0.1.0 has written, for the end-to-end test crd_storage.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import sandbox
from common import SKIFF, run, wait_for
from nodes import API_ONLY, Server
from widgets import Widgets, conversion_webhook

OLD, *ARCHIVE = [pathlib.Path(word).resolve() for word in sys.argv[1:]] or sys.exit(__doc__)

sandbox.enter()
server, hook = Server("--node-name", "one", *API_ONLY), conversion_webhook()
api = server.api
w, removed = Widgets(api, "example.com"), Widgets(api, "removed.example.com")


def switch_to(binary):
    server.binary = binary
    server.restart()


def the_old_release_stores_the_requests_version():
    switch_to(OLD)
    for widgets in w, removed:
        api.apply(widgets.define(hook).new("v1", size=3))
    removed.define(versions=["v2"])
    assert w.stored_versions() == ["v2"]
    server.stop()
    if ARCHIVE:
        left_out = [f"--exclude=./{name}" for name in ("reserve", "owner.json", "snapshots", "crashes", "kubeconfig")]
        run("tar", "-caf", ARCHIVE[0], *left_out, "-C", server.data, ".")


def this_build_reads_and_lists_it():
    switch_to(SKIFF)
    wait_for("v1", lambda: w.stored_versions() == ["v1", "v2"])
    assert w.spec("v1")["size"] == w.spec("v2")["replicas"] == 3


sandbox.run_steps(the_old_release_stores_the_requests_version, this_build_reads_and_lists_it)
