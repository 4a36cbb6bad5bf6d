// Runs a container's OCI hooks (runtime-spec, "POSIX-platform Hooks"), except those of
// startContainer, which are part of its launch plan. All functions block.
#pragma once

#include "cri/files.hpp"

namespace skiff::runtime {

// The other side of Step::await_hooks: runs the prestart, createRuntime and createContainer hooks.
// An error fails the launch, which reports it.
Result<void> serve_create_hooks(const ContainerContext& container, int socket);
Result<void> run_poststart_hooks(const ContainerContext& container, int pid);
// Does nothing unless serve_create_hooks() has run since the last call. Logs errors.
void run_poststop_hooks(const std::string& bundle, const std::string& id);

}  // namespace skiff::runtime
