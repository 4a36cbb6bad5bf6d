// The Runtime and the ImageService of a CRI runtime such as containerd (k8s.io/cri-api,
// runtime.v1). See docs/decisions/0073-cri-runtimes.md.
//
// They differ from the built-in ones in these ways:
// - run_sandbox() also runs the CNI plugins; see SandboxStatus::ips.
// - Statuses come from a cache, which follows the runtime within about a second.
// - A container without an image_id gets the image of its sandbox.
// - A configuration that the runtime would ignore fails with invalid.
// - A call that gets no answer fails with the reason kRuntimeUnreachable.
//
// Use only on the node's strand.
#pragma once

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

struct RemoteOptions {
  std::string socket;
  // Volatile, and visible to the runtime. It also identifies the node's own sandboxes; all others
  // are left alone.
  std::string state_dir;
  std::string data_dir;
  std::string seccomp_profile_root;  // localhost profiles are relative to it
};

// Does not connect: recover() does, and waits up to 30 s for the runtime. Fails with forbidden
// without root.
Result<std::unique_ptr<Runtime>> make_remote_runtime(Env env, RemoteOptions options);

// `default_registry` is as in ImageOptions. Reads the records of private images; blocks.
Result<std::unique_ptr<ImageService>> make_remote_images(Env env, const RemoteOptions& options,
                                                         std::string default_registry);

// Returns the runtime's name and version, or why skiff cannot use it.
Task<Result<std::string>> check_remote_runtime(Env env, std::string socket);

}  // namespace skiff::runtime
