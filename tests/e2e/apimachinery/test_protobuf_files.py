"""Checks JSON and protobuf encoding against the fully populated fixtures of every kind in the Go
module k8s.io/api, for each emulated version. This test fetches them; an API server unit test does the comparison."""
import json
import os

import pytest

import languages
from common import BUILD, build_output, run

MODULES = {"1.34": "v0.34.3", "1.35": "v0.35.12", "1.36": "v0.36.0", "1.37": "v0.37.4"}


@pytest.mark.release_build
@pytest.mark.parametrize("release", MODULES)
def test_encodings_match_upstreams_files(release):
    with languages.building("protobuf-files", "Go", "go"):  # `go mod download` works with an older Go too
        env = dict(os.environ, GOTOOLCHAIN="local")
        module = json.loads(
            run("go", "mod", "download", "-json", f"k8s.io/api@{MODULES[release]}", cwd="/", env=env).stdout
        )
    env = dict(os.environ, SKIFF_PROTOBUF_FILES=module["Dir"] + "/testdata/HEAD", SKIFF_PROTOBUF_RELEASE=release)
    run(build_output(BUILD / "tests/test_apiserver"), "[files]", env=env)
