"""Builds web/ with npm and embeds the compressed files in C++: build_dashboard.py WEB OUTPUT.

If the packages are unavailable (no npm, no network), the output contains no dashboard and the
reason is printed once. The folder `dist` beside the output is then missing, so that the next build tries again."""
import fcntl
import gzip
import hashlib
import pathlib
import shutil
import subprocess
import sys

TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".woff2": "font/woff2",
    ".png": "image/png",
}
TRIES = 3
SECONDS = 150  # timeout of one attempt


def install(web):
    """node_modules as the lock file says, unless they are that already."""
    wanted = hashlib.sha256((web / "package-lock.json").read_bytes()).hexdigest()
    stamp = web / "node_modules" / ".skiff-lock"
    if stamp.exists() and stamp.read_text() == wanted:
        return ""
    why = ""
    for _ in range(TRIES):
        try:
            done = subprocess.run(
                ["npm", "ci", "--ignore-scripts", "--engine-strict", "--prefer-offline", "--fetch-timeout=20000"],
                cwd=web,
                capture_output=True,
                text=True,
                timeout=SECONDS,
            )
        except subprocess.TimeoutExpired:
            why = f"no answer within {SECONDS} s"
            continue
        if done.returncode == 0:
            stamp.write_text(wanted)
            return ""
        why = " ".join(done.stderr.split())[-300:]
    return "failed to install the dashboard's npm packages: " + why


def files_of(dist):
    for path in sorted(p for p in dist.rglob("*") if p.is_file()):
        name = "/" + str(path.relative_to(dist))
        # No time stamp: the build is reproducible.
        yield "/" if name == "/index.html" else name, TYPES[path.suffix], gzip.compress(path.read_bytes(), 9, mtime=0)


def source_of(files, folder):
    lines = ["// Generated from web/ by src/features/dashboard/tool/build_dashboard.py.", '#include "assets.hpp"', ""]
    rows = []
    for number, (name, kind, data) in enumerate(files):
        packed = folder / f"asset{number}.gz"
        packed.write_bytes(data)
        symbol = f"skiff_page_asset{number}"
        lines.append(f'asm(".section .rodata\\n{symbol}:\\n.incbin \\"{packed}\\"\\n.previous\\n.globl {symbol}\\n");')
        lines.append(f'extern "C" const char {symbol}[];  // {hashlib.sha256(data).hexdigest()}')
        rows.append(f'      {{"{name}", "{kind}", {{{symbol}, {len(data)}}}}},')
    lines += ["", "namespace skiff::dashboard {", "", "std::span<const Asset> assets() noexcept {"]
    if rows:
        lines += ["  static const Asset all[] = {", *rows, "  };", "  return all;"]
    else:
        lines.append("  return {};")
    return "\n".join(lines + ["}", "", "}  // namespace skiff::dashboard", ""])


def build(web, output):
    """ "Returns "" on success, or the reason why the dashboard was not built."""
    if shutil.which("npm") is None:
        return "npm is missing"
    with open(output.parent / ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        why = install(web)
    if why:
        return why
    dist = output.parent / "dist"
    done = subprocess.run(
        [
            "node",
            "node_modules/vite/bin/vite.js",
            "build",
            "--logLevel",
            "warn",
            "--emptyOutDir",
            "--outDir",
            str(dist),
        ],
        cwd=web,
        capture_output=True,
        text=True,
    )
    if done.returncode != 0:
        sys.exit("failed to build the dashboard:\n" + done.stdout + done.stderr)
    output.write_text(source_of(list(files_of(dist)), output.parent))
    return ""


def main():
    web, output = (pathlib.Path(p).resolve() for p in sys.argv[1:])
    why = build(web, output)
    if why:
        print(f"skiff is built without the dashboard (skiff open): {why}", file=sys.stderr)
        shutil.rmtree(output.parent / "dist", ignore_errors=True)
        empty = source_of([], output.parent)
        if not output.exists() or output.read_text() != empty:
            output.write_text(empty)


if __name__ == "__main__":
    main()
