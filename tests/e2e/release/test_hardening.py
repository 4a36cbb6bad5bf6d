"""The release binary has the exploit mitigations that docs/security.md claims, and loads no library of the host."""
import json
import os
import pathlib
import re
import subprocess
import tempfile

import harness
from harness import Cluster, check

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
FLAGS = {
    "-fPIE",
    "-fstack-protector-strong",
    "-fstack-clash-protection",
    "-D_FORTIFY_SOURCE=2",
    "-D_GLIBCXX_ASSERTIONS",
}


def output(*args):
    return subprocess.run(args, capture_output=True, text=True, check=True).stdout


def the_binary_is_a_static_pie():
    for program in (cluster.skiff, cluster.skiff + "-shim"):  # the second is embedded in the first
        elf = output("readelf", "--wide", "--file-header", "--program-headers", "--dynamic", program)
        assert re.search(r"Type:\s+DYN", elf), f"{program} is not position-independent"
        assert "INTERP" not in elf and "NEEDED" not in elf, f"{program} depends on shared libraries"
        assert "GNU_RELRO" in elf and "NOW" in elf, f"the relocations of {program} stay writable"
        assert re.search(r"GNU_STACK.* RW ", elf) and " RWE " not in elf, f"a segment of {program} is writable and executable"


def all_code_is_compiled_with_checks():
    commands = json.loads((pathlib.Path(cluster.skiff).parent / "compile_commands.json").read_text())
    assert len(commands) > 100, "the compilation database is incomplete"
    for command in commands:
        assert FLAGS <= set(command["command"].split()), f"{command['file']} lacks a hardening flag"
    symbols = output("nm", cluster.skiff + ".debug")
    assert "__glibcxx_assert_fail" in symbols and "__memcpy_chk" in symbols, "the checks are not linked"


def no_host_library_is_loaded():
    """The host's configuration names NSS, OpenSSL and iconv modules, which record that they were loaded."""
    with tempfile.TemporaryDirectory(prefix="skiff-e2e-libraries-") as directory:
        home = pathlib.Path(directory)
        home.chmod(0o777)
        loaded, library = home / "loaded", home / "libnss_canary.so.2"
        source = f"""#include <fcntl.h>
            #include <unistd.h>
            __attribute__((constructor)) static void record_program(void) {{
              char path[4096];
              write(open("{loaded}", O_CREAT | O_WRONLY | O_APPEND, 0666), path, readlink("/proc/self/exe", path, sizeof path));
            }}"""
        subprocess.run(["gcc", "-shared", "-fPIC", "-x", "c", "-", "-o", library], input=source, text=True, check=True)
        (home / "nsswitch.conf").write_text(
            "".join(f"{name}: canary files\n" for name in ("passwd", "group", "hosts", "services"))
        )
        (home / "openssl.cnf").write_text(
            f"openssl_conf=a\n[a]\nproviders=b\nalg_section=d\n[b]\nc=c\n[c]\nmodule={library}\nactivate=1\n"
            "[d]\ndefault_properties=fips=yes\n"
        )
        for name in ("subuid", "subgid"):  # newuidmap refuses these, because the user has no name
            (home / name).write_text("23456:300000:65536\n")
        harness.docker_archive(home / "image.tar", "example:1", ["true"])
        (home / "skiff").write_bytes(pathlib.Path(cluster.skiff).read_bytes())
        (home / "skiff").chmod(0o755)
        env = {"PATH": os.environ["PATH"], "HOME": directory}

        def run(*args):
            """Runs a command as a user that /etc/passwd lacks."""
            script = """set -e; for file in nsswitch.conf subuid subgid ssl/openssl.cnf; do mount --bind "${file##*/}" /etc/$file; done
                exec setpriv --reuid 23456 --regid 23456 --clear-groups "$@" """
            return subprocess.run(
                ["unshare", "--mount", "sh", "-c", script, "sh", "env", f"LD_LIBRARY_PATH={home}", *args],
                env=env,
                cwd=home,
                capture_output=True,
                text=True,
            )

        run("getent", "passwd", "23456")
        assert "/getent" in harness.text_of(loaded), "an ordinary program does not load the module, so this test proves nothing"
        try:
            up = run("./skiff", "up")
            assert up.returncode == 0, f"skiff up: exit code {up.returncode}: {up.stderr}"
            imported = run("./skiff", "image", "import", "image.tar")
            assert imported.returncode == 0, f"skiff image import: exit code {imported.returncode}: {imported.stderr}"
            (home / "absent").write_text((home / ".kube/config").read_text().replace("127.0.0.1", "absent.invalid"))
            lookup = run("./skiff", "kubectl", "--kubeconfig", "absent", "get", "nodes")
            assert lookup.returncode == 1 and "failed to resolve" in lookup.stderr, f"exit code {lookup.returncode}: {lookup.stderr}"
        finally:
            run("./skiff", "down", "default")
        assert "/skiff" not in loaded.read_text(), "skiff has loaded a library of the host"
    symbols = output("nm", cluster.skiff + ".debug")
    # The linker drops unused functions, so these exist only if the C library's calls are redirected to them.
    assert "__wrap_dlopen" in symbols and "__wrap___libc_dlopen_mode" in symbols, "the loaders for shared libraries are not replaced"


raise SystemExit(
    harness.run_steps(
        "hardening", [the_binary_is_a_static_pie, all_code_is_compiled_with_checks, no_host_library_is_loaded], cluster
    )
)
