// Tells cheaply that a container engine's answer about an image cannot have changed, so that its
// program need not run before each container start.
#pragma once

#include <optional>
#include <string>

#include "images/host_session.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::localcluster {

// Returns a text that changes whenever the image `name` of `engine` ("docker" or "podman") does,
// or nullopt if only the engine's program can tell, as for one on another machine.
Task<std::optional<std::string>> engine_version(Env env, HostSession session, std::string engine,
                                                std::string name);

}  // namespace skiff::localcluster
