// The shim: one small process per pod, started as `skiff shim DIR`.
//
// It holds the pod's namespaces, is the parent of the pod's containers, owns their stdio and exit
// codes, and writes their logs in the CRI format (TIMESTAMP stdout F line; lines over 16 KiB are
// split into P parts), rotating them by size. It lives in a session and a cgroup of its own, so it
// outlives skiff, which controls it through DIR/shim.sock (src/node/runtime/protocol.hpp).
#pragma once

namespace skiff::runtime {

// The exit code of a shim that could not start because it lacks a privilege (EX_NOPERM).
inline constexpr int kShimExitForbidden = 77;

// Runs a shim: `argv[1]` is the sandbox's state directory, which holds shim.plan. The starting
// process returns 0 once the shim is ready (the socket accepts, the namespaces are pinned), or
// prints one line saying what failed and returns 1 or kShimExitForbidden; a child lives on as the
// shim. Call it as the first thing in main(), before anything else allocates: what is touched here
// stays resident.
int shim_main(int argc, char** argv);

// The entry point of `skiff unpack-layer`, which the image store starts for each layer. `argv[0]`
// is "unpack-layer". Does not return once it has confined itself.
int unpack_main(int argc, char** argv);

}  // namespace skiff::runtime
