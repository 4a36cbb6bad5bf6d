// The controller of auto-deploying manifests, for a temporary copy of a cluster.
#pragma once

#include "skiff/api/controller/controller.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::manifests {

// Applies the files below `directory`, except those whose absolute path is `ignored`. Writes no
// file. `registry` outlives the controller.
std::unique_ptr<controllers::Controller> make_preview_controller(
    Env env, registry::Registry& registry, const std::string& directory,
    std::function<bool(const std::string& path)> ignored);

}  // namespace skiff::manifests
