"""The release binary has the exploit mitigations that docs/reference/security.md claims, and loads no library of the host."""
import json
import pathlib
import platform
import re

import pytest

from common import SKIFF, build_output, run, text_of
from local_clusters import LocalUser
from networks import override_file

pytestmark = pytest.mark.release_build
FLAGS = {
    "-fPIE",
    "-fstack-protector-strong",
    "-fstack-clash-protection",
    "-D_FORTIFY_SOURCE=3",
    "-ftrivial-auto-var-init=zero",
    "-fcf-protection=full" if platform.machine() == "x86_64" else "-mbranch-protection=standard",
    "-D_GLIBCXX_ASSERTIONS",
}
CANARY = """
#include <fcntl.h>
#include <unistd.h>
__attribute__((constructor)) static void record_program(void) {
  char path[4096];
  write(open("%s", O_WRONLY | O_APPEND), path, readlink("/proc/self/exe", path, sizeof path));
}"""


@pytest.fixture(scope="module")
def symbols():
    """Their addresses, by name."""
    lines = run("nm", "--no-sort", "--defined-only", build_output(SKIFF + ".debug")).stdout.splitlines()
    return {name: int(address, 16) for address, _, name in (line.split(" ", 2) for line in lines)}


@pytest.mark.parametrize("suffix", ["", "-shim"], ids=["skiff", "embedded shim"])
def test_the_binary_is_a_static_pie(suffix):
    program = build_output(SKIFF + suffix)
    elf = run("readelf", "--wide", "--file-header", "--program-headers", "--dynamic", program).stdout
    assert re.search(r"Type:\s+DYN", elf)
    assert "INTERP" not in elf and "NEEDED" not in elf
    assert "GNU_RELRO" in elf and "NOW" in elf
    assert re.search(r"GNU_STACK.* RW ", elf) and " RWE " not in elf


def test_the_embedded_shim_is_the_one_that_was_built():
    shim = pathlib.Path(build_output(SKIFF + "-shim")).read_bytes()
    assert pathlib.Path(SKIFF).read_bytes().count(shim) == 1


def test_all_code_is_compiled_with_checks():
    commands = json.loads(build_output(pathlib.Path(SKIFF).with_name("compile_commands.json")).read_text())
    assert len(commands) > 100, "the compilation database is incomplete"
    for command in commands:
        assert FLAGS <= set(command["command"].split()), f"{command['file']} lacks a hardening flag"
        if "-U _FORTIFY_SOURCE" in command["command"]:
            assert re.search(r" -o (tests/|CMakeFiles/skiff_schema_compiler)", command["command"]), command["file"]


# The linker drops unused functions, so the last two exist only if the C library's calls are redirected to them.
@pytest.mark.parametrize(
    "function", ["__glibcxx_assert_fail", "__memcpy_chk", "__wrap_dlopen", "__wrap___libc_dlopen_mode"]
)
def test_a_protective_function_is_linked(symbols, function):
    assert any(function in name for name in symbols)


def test_the_targets_of_indirect_branches_are_marked(symbols):
    """For CET on x86-64, and BTI on arm64. Virtual destructors ("D0") are always called indirectly."""
    destructors = sorted(name for name in symbols if re.fullmatch(r"_ZN5skiff\w+D0Ev", name))
    assert len(destructors) > 100
    for name in "main", *destructors[:: len(destructors) // 10]:
        limits = f"--start-address={symbols[name]}", f"--stop-address={symbols[name] + 4}"
        assert re.search(r"\b(endbr64|bti|paciasp)\b", run("objdump", "--disassemble", *limits, SKIFF).stdout), name


@pytest.mark.isolated
def test_no_host_library_is_loaded():
    """The host's configuration names NSS and OpenSSL modules, which record that they were loaded."""
    user = LocalUser(23456)  # whom /etc/passwd lacks
    user.env["LD_LIBRARY_PATH"] = str(user.home)
    loaded, library = user.write("loaded", "", 0o666), user.home / "libnss_canary.so.2"
    run("gcc", "-shared", "-fPIC", "-x", "c", "-", "-o", library, input=CANARY % loaded)
    databases = "passwd", "group", "hosts", "services"
    override_file("/etc/nsswitch.conf", "".join(f"{name}: canary files\n" for name in databases))
    override_file(
        "/etc/ssl/openssl.cnf",
        f"openssl_conf=a\n[a]\nproviders=b\nalg_section=d\n[b]\nc=c\n[c]\nmodule={library}\nactivate=1\n"
        "[d]\ndefault_properties=fips=yes\n",
    )
    for path in "/etc/subuid", "/etc/subgid":  # newuidmap refuses these, because the user has no name
        override_file(path, "23456:300000:65536\n")

    user.run("getent", "passwd", "23456", ok=False)
    assert "/getent" in text_of(loaded), "an ordinary program does not load the module, so this test proves nothing"
    user.skiff("up")
    user.load()
    user.write("absent", user.config.read_text().replace("127.0.0.1", "absent.invalid"))
    assert "failed to resolve" in user.refused("kubectl --kubeconfig absent get nodes")
    user.skiff("down default")
    assert "/skiff" not in text_of(loaded)
