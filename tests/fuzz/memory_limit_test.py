"""The fuzz driver fails an input that makes the live heap grow by more than 128 MiB, and no other."""
import os
import pathlib
import resource
import subprocess
import sys
import tempfile


def exceeds_limit(*inputs):
    """Runs allocating_target.cpp on the inputs, in one process."""
    with tempfile.TemporaryDirectory() as directory:
        paths = [pathlib.Path(directory, str(i)) for i in range(len(inputs))]
        for path, text in zip(paths, inputs):
            path.write_text(text)
        done = subprocess.run([sys.argv[1], *paths], capture_output=True, text=True)
    reported = "exceeded the memory limit of 128 MiB" in done.stderr
    assert reported == (done.returncode != 0), done
    return reported


resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
os.environ["SKIFF_SANITIZER_REPORTS"] = os.devnull
# ThreadSanitizer does not call the allocation hook for aligned_alloc.
for step in "nmcr" if os.environ.get("SKIFF_SANITIZER") == "thread" else "nmcar":
    assert exceeds_limit(step * 3 + "f"), f"{step}: the peak counts, even if it is freed afterwards"
    assert not exceeds_limit((step * 2 + "f") * 2), f"{step}: freed memory does not count"
assert not exceeds_limit("mm", "mmf"), "what an earlier input has kept does not count"
