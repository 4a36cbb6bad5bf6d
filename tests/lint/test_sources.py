"""The sources are formatted, and the new ones pass the linters. See "Code style" in CONTRIBUTING.md."""
import shutil

import pytest

import clang_tidy
import linters
import sources
from common import BUILD, ROOT

pytestmark = pytest.mark.long
JAVASCRIPT = (".js", ".jsx", ".mjs", ".cjs", ".ts", ".tsx", ".mts")


def select(which, suffixes):
    if not sources.has_commit(ROOT, sources.BASELINE):
        pytest.skip("needs the Git history: git fetch --unshallow")
    return sources.with_suffix(ROOT, which(ROOT, sources.BASELINE), suffixes)


def expect_none(findings):
    if findings:
        pytest.fail(findings, pytrace=False)


@pytest.mark.parametrize(
    "linter, which, suffixes",
    [
        pytest.param(linters.clang_format, sources.changed, linters.CPP, id="clang-format"),
        pytest.param(linters.black, sources.changed, (".py",), id="black"),
        pytest.param(linters.flake8_errors, sources.changed, (".py",), id="flake8-errors"),
        pytest.param(linters.flake8, sources.created, (".py",), id="flake8"),
        pytest.param(linters.mypy, sources.created, (".py",), id="mypy"),
        pytest.param(linters.eslint, sources.created, JAVASCRIPT, id="eslint"),
        pytest.param(linters.shellcheck, sources.created, (".sh", ".bash"), id="shellcheck"),
        pytest.param(linters.go_vet, sources.created, (".go",), id="go-vet"),
    ],
)
def test_linter_finds_nothing(linter, which, suffixes):
    if names := select(which, suffixes):
        if linter is linters.go_vet and not shutil.which("go"):
            pytest.skip("needs Go")
        expect_none(linter(ROOT, names))


def test_clang_tidy_finds_nothing():
    expect_none(clang_tidy.check(ROOT, BUILD, select(sources.created, linters.CPP)))


def test_tsc_finds_nothing():
    expect_none(linters.findings(ROOT / "web", "node", "node_modules/typescript/bin/tsc", "--noEmit"))
